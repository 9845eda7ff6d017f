"""Registers the result rows of a select in SQLAlchemy. They arrive as tuples with names, or as dicts.

The collections of relationships and the mutable types of columns arrive as plain containers.
"""

from sqlalchemy import Row, RowMapping, quoted_name
from sqlalchemy.ext.mutable import MutableDict, MutableList, MutableSet
from sqlalchemy.orm.collections import InstrumentedList, InstrumentedSet

from littlehorse._values.notes.stand_ins import add_plain_subclass
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, add_state_encoding
from littlehorse._values.registry.result_rows import ResultRow

add_encoding(TypeEncoding("sqlalchemy.Row", Row, lambda row: ResultRow(row, map(str, row._fields)), None, tuple))
add_encoding(TypeEncoding("sqlalchemy.RowMapping", RowMapping, dict, None, dict, is_working_object=True))
for _cls in (InstrumentedList, InstrumentedSet, MutableDict, MutableList, MutableSet, quoted_name):
    add_plain_subclass(_cls)
for _mutable, _base in ((MutableDict, dict), (MutableList, list), (MutableSet, set)):
    add_state_encoding(f"sqlalchemy.{_mutable.__name__}", _mutable, _base, _base)
