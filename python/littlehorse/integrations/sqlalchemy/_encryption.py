"""Finds the columns that the database has only in encrypted form, so that a history does not show them (03/E-4507).

Most `TypeDecorator`s only convert a UUID, a time or JSON, and their columns must stay readable. So each is given a
sample text, once: if what it would write lacks that text, it encrypts.
"""

from __future__ import annotations

import sqlalchemy as sa
from sqlalchemy.engine.default import DefaultDialect
from sqlalchemy.orm import Mapper, class_mapper

from littlehorse.text.class_names import cached_by_class

_SAMPLE = "sampletext"


@cached_by_class
def encrypted_columns(cls: type) -> frozenset[str]:
    """Returns the attributes of a mapped class whose types encrypt them."""
    mapper: Mapper[object] = class_mapper(cls, configure=False)
    return frozenset(name for name, column in mapper.columns.items() if _encrypts(column.type))


def _encrypts(column_type: object) -> bool:
    if not isinstance(column_type, sa.TypeDecorator):
        return False
    if any("crypt" in base.__name__.lower() for base in type(column_type).__mro__):
        return True
    sql_function = getattr(column_type.bind_expression(sa.bindparam("value")), "name", "")
    if "crypt" in str(sql_function).lower():  # the database does it
        return True
    return any(_hides(column_type, sample) for sample in (_SAMPLE, _SAMPLE.encode())) or _encrypts(column_type.impl)


def _hides(column_type: sa.TypeDecorator[object], sample: str | bytes) -> bool:
    try:
        written = column_type.process_bind_param(sample, DefaultDialect())
    except Exception:  # it takes values of another class
        return False
    if isinstance(written, bytes):
        written = written.decode("latin-1")
    return isinstance(written, str) and len(written) >= len(_SAMPLE) and _SAMPLE not in written.lower()
