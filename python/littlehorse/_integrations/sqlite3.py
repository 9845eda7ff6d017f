"""Registers the rows of sqlite3. They arrive as tuples with names."""

from sqlite3 import Row

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding
from littlehorse._values.registry.result_rows import ResultRow

add_encoding(
    TypeEncoding("sqlite3.Row", Row, lambda row: ResultRow(row, row.keys()), None, tuple, is_working_object=True)
)
