"""Checks the bounds and validators in `Annotated` outside a model, with Pydantic. No value is changed (03/E-1355).

    async def charge(cents: Annotated[int, Field(gt=0)]) -> str: ...

Pydantic applies such a *condition* only to the fields of its own models. This module finds the conditions in a
parameter's annotation, at any depth, and builds one function that checks them all.
"""

from __future__ import annotations

import dataclasses
import functools
import importlib.util
import types
import typing
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from inspect import Parameter
from typing import Any, get_args, get_origin

from littlehorse._values.classes import NO_DEFAULT, is_named_tuple, is_typeddict, record_fields
from littlehorse._values.converter import UnsupportedAnnotation, ValueMismatch
from littlehorse._values.converter.reflection import container_of, hints_of, is_alias, is_union, unqualified, unwrapped
from littlehorse.exceptions import SerdeException

Check = Callable[[Any], None]

_CODE = ("AfterValidator", "Not", "Predicate")
"""The names of the conditions that run the user's code, which the server cannot do."""
_OF_PYDANTIC = ("AfterValidator", "AllowInfNan", "UuidVersion", "_PydanticGeneralMetadata")
_CONVERTING = ("BeforeValidator", "PlainValidator", "SkipValidation", "WrapValidator")
"""The names of the validators that expect the raw input instead of the converted value.

The conditions beside such a validator are not checked, because they apply to what the validator returns.
"""
_BOUNDS = ("ge", "gt", "le", "lt", "multiple_of", "min_length", "max_length", "pattern", "max_digits", "decimal_places")
# The first item of the tuple in which `storable_bounds` stores bounds as plain data.
_STORED = "littlehorse bounds"


def flattened(metadata: Iterable[Any]) -> Iterator[Any]:
    """Yields the metadata, each followed by the constraints that it contains."""
    for each in metadata:
        if getattr(each, "__is_annotated_types_grouped_metadata__", False):
            yield from flattened(each)
        elif type(each) is tuple and each[:1] == (_STORED,):
            yield from (it for name, bound in each[1:] for it in _restored(name, bound))
        else:
            yield each
            yield from flattened(each.metadata if is_field_info(each) else ())


def _restored(name: str, stored: Any) -> list[Any]:
    from annotated_types import Predicate
    from pydantic import AfterValidator, Field

    of_code = {"AfterValidator": AfterValidator, "Predicate": Predicate}.get(name)
    return [of_code(stored)] if of_code else Field(**{name: stored}).metadata


def storable_bounds(metadata: Iterable[object]) -> tuple[Any, ...]:
    """Returns the conditions among metadata as one item that a run can store; empty if there are none."""
    own = [it for it in flattened(metadata) if type(it).__module__.startswith(("annotated_types", "pydantic"))]
    found = [(name, bound) for it in own for name in _BOUNDS if (bound := getattr(it, name, None)) is not None]
    found += [(type(it).__name__, it.func) for it in own if type(it).__name__ in ("AfterValidator", "Predicate")]
    is_checked = (
        found and importlib.util.find_spec("pydantic") and not any(type(it).__name__ in _CONVERTING for it in own)
    )
    return (_STORED, *found) if is_checked else ()


def is_field_info(value: object) -> bool:
    """Returns whether this is the result of Pydantic's `Field`."""
    return any(cls.__name__ == "FieldInfo" for cls in type(value).__mro__)


class _Conditions:
    """The conditions at any depth of an annotation."""

    def __init__(self, annotation: object) -> None:
        self.names: set[str] = set()
        self._known: dict[Any, Check] = {}
        self.check = self._of(annotation)

    def _of(self, annotation: Any) -> Check:
        annotation = unqualified(annotation)
        origin, arguments = get_origin(annotation), get_args(annotation)
        if origin is typing.Annotated:
            return self._annotated(arguments[0], list(flattened(arguments[1:])))
        if is_union(annotation):
            return functools.partial(_check_union, [(_class_of(each), self._of(each)) for each in arguments])
        if found := container_of(annotation):
            checks = [self._of(each) for each in found.parts]
            if found.is_row:
                return functools.partial(_check_fields, dict(enumerate(checks)))
            return functools.partial(_check_items, checks)
        named = origin or annotation
        if not (isinstance(named, type) or is_alias(named)):
            return _accept
        if named not in self._known:
            self._known[named] = lambda value: self._known[named](value)  # it may contain itself
            self._known[named] = self._record(named) if isinstance(named, type) else self._of(named.__value__)
        return self._known[named]

    def _record(self, cls: type) -> Check:
        is_record = dataclasses.is_dataclass(cls) or is_typeddict(cls) or is_named_tuple(cls)
        try:
            hints = hints_of(cls) if is_record and not hasattr(cls, "__pydantic_validator__") else {}
        except UnsupportedAnnotation:  # the converter reports it
            hints = {}
        return functools.partial(_check_fields, {name: self._of(each) for name, each in hints.items()})

    def _annotated(self, plain: object, metadata: list[Any]) -> Check:
        inner = self._of(plain)
        own = list(filter(_is_condition, metadata))
        if not own or any(type(it).__name__ in _CONVERTING for it in metadata):
            return inner
        if importlib.util.find_spec("pydantic") is None:  # `annotated_types` works without it, for the server's check
            return inner
        from pydantic import ValidationError

        self.names |= {type(it).__name__ for it in own}
        adapter = functools.cache(lambda: _adapter_of_row(plain, own))

        def check(value: object) -> None:
            inner(value)
            try:
                if value is not None:
                    adapter().validate_python((value,))
            except ValidationError as error:
                raise ValueMismatch(error.errors()[0]["msg"]) from None
            except Exception as error:  # a validator may raise anything
                raise ValueMismatch(f"its check has raised {error!r}") from error

        return check


def _is_condition(metadata: object) -> bool:
    cls = type(metadata)
    # `union_mode` only says how to choose a member of a union, and refuses no value.
    if cls.__name__ == "_PydanticGeneralMetadata" and vars(metadata).keys() == {"union_mode"}:
        return False
    return cls.__module__ == "annotated_types" or cls.__name__ in _OF_PYDANTIC


def _adapter_of_row(plain: object, conditions: list[object]) -> Any:
    """Returns a TypeAdapter that checks the conditions on a tuple with one value.

    The tuple is needed because TypeAdapter refuses a `config` for a dataclass or a model.
    """
    from pydantic import TypeAdapter

    row: Any = types.GenericAlias(tuple, typing.Annotated[(plain, *conditions)])
    adapter = TypeAdapter[Any](row, config={"arbitrary_types_allowed": True})
    # The annotation may have names that only its own module knows. The conditions are then checked without it.
    return adapter if adapter.pydantic_complete else _adapter_of_row(Any, conditions)


def _accept(value: object) -> None:
    pass


def _class_of(annotation: object) -> Any:
    """Returns what `isinstance` needs to recognise a member of a union; an empty tuple, if nothing can match."""
    plain = unwrapped(annotation)
    cls = dict if is_typeddict(plain) else get_origin(plain) or plain
    return (int, float) if cls is float else cls if isinstance(cls, type) and cls is not Any else ()


def _check_union(members: list[tuple[Any, Check]], value: object) -> None:
    mismatches = []
    for cls, check in members:
        try:
            if isinstance(value, cls):
                return check(value)
        except ValueMismatch as mismatch:
            mismatches.append(mismatch)
    if mismatches:
        raise mismatches[0]
    return None


def _check_part(check: Check, value: object, name: object) -> None:
    try:
        check(value)
    except ValueMismatch as mismatch:
        raise mismatch.inside(name) from mismatch.__cause__


def _check_items(checks: list[Check], value: object) -> None:
    """Checks the parts of a container. `checks` has one check for its items, or two for a dict's keys and values."""
    if isinstance(value, Collection) and not isinstance(value, (str, bytes)):
        for position, item in enumerate(value):
            _check_part(checks[0], item, position)
            if isinstance(value, Mapping):
                _check_part(checks[-1], value[item], item)


def _check_fields(checks: dict[Any, Check], value: object) -> None:
    for name, check in checks.items():
        if isinstance(name, int):
            part = value[name] if isinstance(value, (list, tuple)) and name < len(value) else None
        else:
            part = value.get(name) if isinstance(value, dict) else getattr(value, name, None)
        if part is not None and not _is_default(part, _default_of(value, name)):
            _check_part(check, part, name)


def _default_of(record: object, name: object) -> object:
    field = record_fields(type(record)).get(str(name))
    return NO_DEFAULT if field is None else field.default


def _is_default(value: object, default: object) -> bool:
    """Returns whether a value is a default, which Pydantic does not check either."""
    return type(value) is type(default) and bool(value == default)


_cached = functools.lru_cache(maxsize=1024)(_Conditions)


def _conditions_of(annotation: object) -> _Conditions:
    try:
        return _cached(annotation)
    except TypeError:  # the metadata of Annotated is not hashable
        return _Conditions(annotation)


def has_conditions(parameter: Parameter) -> bool:
    """Returns whether `require_conditions` can refuse a value."""
    return bool(_conditions_of(parameter.annotation).names)


def has_own_code(parameter: Parameter) -> bool:
    """Returns whether a parameter has a condition that only a worker can check."""
    return has_validators(parameter.annotation)


def has_validators(annotation: object) -> bool:
    """Returns whether an annotation has a condition that runs the user's code."""
    return not _conditions_of(annotation).names.isdisjoint(_CODE)


def require_conditions(value: object, parameter: Parameter) -> None:
    """Raises ValueMismatch if a converted argument breaks a condition. Its path begins with the parameter."""
    conditions = _conditions_of(parameter.annotation)
    if conditions.names and not _is_default(value, parameter.default):
        _check_part(conditions.check, value, parameter.name)


def require_validators(content: object, annotation: object, what: str) -> None:
    """Runs the user's conditions on an event, a request or an answer. Raises SerdeException, beginning with `what`."""
    if has_validators(annotation):
        try:
            _conditions_of(annotation).check(content)
        except ValueMismatch as mismatch:
            raise SerdeException(f"{what} is not valid: {mismatch}") from mismatch
