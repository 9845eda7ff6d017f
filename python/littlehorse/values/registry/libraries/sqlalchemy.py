"""Registers the result rows of a select in SQLAlchemy. They arrive as tuples with names, or as dicts."""

from sqlalchemy import Row, RowMapping

from littlehorse.values.registry.forms import TypeForm, add_form, add_later_form
from littlehorse.values.registry.result_rows import ResultRow

add_form(TypeForm("sqlalchemy.Row", Row, lambda row: ResultRow(row, map(str, row._fields)), None, tuple))
add_later_form("sqlalchemy.RowMapping", RowMapping, dict, None, dict)
