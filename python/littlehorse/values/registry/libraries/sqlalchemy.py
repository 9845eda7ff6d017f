"""Registers the result rows of a select in SQLAlchemy. They arrive as tuples."""

from sqlalchemy import Row

from littlehorse.values.registry.forms import TypeForm, add_form

add_form(TypeForm("sqlalchemy.Row", Row, tuple, None, tuple))
