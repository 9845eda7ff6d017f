"""Decides which attributes of a value a step may use.

In a WfSpec of the first compiler, a *step* is a task that evaluates one Python operation (see `__init__.py`). The
WfSpec names the attributes and methods that its steps use. Without a check, a name such as `__class__` would let it
reach any code in the worker. `str.format` reads attributes too, as in `"{0.__class__}"`, so its templates are checked.
"""

from __future__ import annotations

import _string  # type: ignore[import-not-found]  # the parser of `str.format`
import contextlib
import itertools
import string
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

MODEL_METHODS = ("model_copy", "model_dump", "model_dump_json")
"""The methods that a pydantic model inherits and a step may call."""


class ForbiddenAttribute(LookupError):
    """A step names an attribute that it must not use."""


def require_public(name: str, receiver: Any) -> None:
    """Raises ForbiddenAttribute unless a step may use this attribute of a value."""
    owner = next((cls for cls in type(receiver).__mro__ if name in vars(cls)), None)
    is_inherited = owner is not None and owner.__module__.startswith("pydantic") and name not in MODEL_METHODS
    if not name.isidentifier() or name.startswith("__") or isinstance(receiver, type) or is_inherited:
        raise ForbiddenAttribute(f"A step cannot use {name} of this {type(receiver).__name__}")


def require_public_fields(template: str, method: str, arguments: Sequence[Any], keywords: dict[str, Any]) -> None:
    """Raises ForbiddenAttribute if `format` or `format_map` would read an attribute that a step must not use."""
    named = arguments[0] if method == "format_map" and arguments else keywords
    numbers = itertools.count()
    for field in _fields(template):
        first, rest = _string.formatter_field_name_split(field)
        first, path = next(numbers) if first == "" else first, list(_until_error(rest))
        try:
            _require_public_path(arguments if isinstance(first, int) else named, [(False, first), *path])
        except ForbiddenAttribute as error:
            raise ForbiddenAttribute(f"A step cannot use {method} with this text. {error}") from None
        except Exception:  # `format` itself will raise the same error to the workflow
            continue


def _fields(template: str, is_nested: bool = False) -> Iterator[str]:
    """Yields the names of the fields in the order in which `format` reads them."""
    for _, field, specification, _ in _until_error(string.Formatter().parse(template)):
        if field is not None:
            yield field
            if specification and not is_nested:
                yield from _fields(specification, is_nested=True)


def _until_error(parts: Iterable[Any]) -> Iterator[Any]:
    with contextlib.suppress(ValueError):  # `format` raises it, too, but only after it has read the parts before
        yield from parts


def _require_public_path(value: Any, path: list[tuple[bool, Any]]) -> None:
    """Checks each attribute on a path of attributes and keys. It reads only the parts before the last attribute."""
    if private := next((key for is_attribute, key in path if is_attribute and key.startswith("_")), None):
        raise ForbiddenAttribute(f"It reads {private}")
    for position, (is_attribute, key) in enumerate(path, start=1):
        if is_attribute:
            require_public(key, value)
        if any(reads_attribute for reads_attribute, _ in path[position:]):
            value = getattr(value, key) if is_attribute else value[key]
