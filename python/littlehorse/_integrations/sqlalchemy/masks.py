"""Finds the columns that the history of a run must not show (03/E-4507).

A column can declare its mask with `info={"masked": True}` or `False`. Otherwise, it is masked if its `TypeDecorator`
encrypts. Most decorators only convert a UUID, a time or a list, and their columns must stay readable. The difference is
taken from the names in the decorator's code. That code is never called, because it expects real values and keys.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from functools import partial
from types import CodeType, FunctionType, MethodType
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Mapper, class_mapper

from littlehorse._text.class_names import cached_by_class
from littlehorse._values.classes import is_installed

_ENCRYPTION_WORDS = ("crypt", "cipher", "fernet")

_WRITING_METHODS = ("process_bind_param", "bind_processor", "bind_expression")
"""The methods through which a value passes on its way to the database."""


@cached_by_class
def masked_columns(cls: type) -> frozenset[str]:
    """Returns the attributes of a mapped class that are masked. Raises TypeError for an invalid declaration."""
    mapper: Mapper[object] = class_mapper(cls, configure=False)
    masked = set()
    for name, column in mapper.columns.items():
        declared = column.info.get("masked") if isinstance(column, sa.Column) else None
        if declared is not None and not isinstance(declared, bool):
            raise TypeError(f'The column {cls.__name__}.{name} has info={{"masked": {declared!r}}}: give True or False')
        if _encrypts(column.type) if declared is None else declared:
            masked.add(name)
    return frozenset(masked)


def _encrypts(column_type: object) -> bool:
    if not isinstance(column_type, sa.TypeDecorator):
        return False
    names = [base.__name__ for base in type(column_type).__mro__]
    names += _names_in_writing_code(column_type)
    text = " ".join(names).lower()
    return any(word in text for word in _ENCRYPTION_WORDS) or _encrypts(column_type.impl)


def _names_in_writing_code(column_type: object) -> Iterator[str]:
    """Yields the names that the writing methods of a type use, also through the program's own helper functions."""
    methods = (inspect.getattr_static(column_type, name) for name in _WRITING_METHODS)
    functions = [method for method in methods if isinstance(method, FunctionType)]
    owners = {id(column_type): column_type}
    own_names: set[str] = set()
    for function in functions:  # the list grows
        names = set(_names_in(function.__code__))
        yield from names
        if is_installed(function):
            continue
        own_names |= names
        named = [function.__globals__.get(name) for name in names]
        named += type(column_type).__mro__ if "super" in names else ()
        owners |= {id(value): value for value in named}
        helpers = map(_own_function, _reachable(owners, own_names))
        functions += set(filter(None, helpers)).difference(functions)


def _names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in(constant)


def _reachable(owners: dict[int, object], names: set[str]) -> list[object]:
    """Returns the owners, and what paths of the names lead to, as in `services.vault.seal` or `get_vault().seal`."""
    seen = set(owners)
    found = list(owners.values())
    for owner in found:  # the list grows
        for name in names:
            member = inspect.getattr_static(owner, name, None)
            if id(member) not in seen:
                seen.add(id(member))
                found.append(member)
    return found


def _own_function(value: Any) -> FunctionType | None:
    """Returns the program's function behind a method, a partial function or a cache; None if there is none."""
    if type(value) in (staticmethod, classmethod, MethodType):
        return _own_function(value.__func__)
    if type(value) is partial:
        return _own_function(value.func)
    if type(value) is FunctionType and not is_installed(value):
        return value
    wrapped = inspect.getattr_static(value, "__wrapped__", None)
    return _own_function(wrapped) if type(wrapped) is FunctionType else None
