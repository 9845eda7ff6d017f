"""Applies the bounds and validators in `Annotated` outside a model, with Pydantic (03/E-1355, E-8050).

    async def invite(email: Annotated[str, AfterValidator(str.lower)], seats: Annotated[int, Field(gt=0)]) -> str: ...

Pydantic applies such a *condition* only to the fields of its own models. This module finds the conditions in an
annotation, at any depth, and builds one function that applies them all. A *validator* is a condition that runs code or
changes its value, so that only a worker can apply it, and only once. `entrances.py` reads the values for it.
"""

from __future__ import annotations

import collections
import copy
import dataclasses
import functools
import importlib.util
import types
import typing
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from inspect import Parameter
from typing import Any, ClassVar, get_args, get_origin
from uuid import UUID

from littlehorse._values.classes import NO_DEFAULT, is_named_tuple, is_typeddict, record_fields
from littlehorse._values.converter import UnsupportedAnnotation, ValueMismatch
from littlehorse._values.converter.codec_builder import substitute, type_arguments_of
from littlehorse._values.converter.reflection import (
    Container,
    container_of,
    hints_of,
    is_alias,
    is_union,
    members_of,
    unqualified,
)
from littlehorse._values.files.content import stored_field
from littlehorse._values.notes.annotations import is_passable
from littlehorse._values.notes.derived import is_described_by_metadata

Step = Callable[[Any], Any]
"""Returns a value after some conditions, without changing the original. Raises ValueMismatch."""

_OF_RAW_INPUT = ("BeforeValidator", "PlainValidator", "WrapValidator")
"""The names of the validators that expect the input before its conversion."""
_FUNCTIONS = ("AfterValidator", "Not", "Predicate", *_OF_RAW_INPUT)
_OF_PYDANTIC = ("AllowInfNan", "UuidVersion", "_PydanticGeneralMetadata", *_FUNCTIONS)
_ADDS_NO_RULE = (
    *("Discriminator", "InstanceOf", "PlainSerializer", "SerializeAsAny", "Tag", "WrapSerializer"),
    *("_AllowAnyJson", "_OnErrorOmit"),
    "EncodedBytes",  # our JSON has bytes as base64 already, and no other format encodes them
)
"""The names of the metadata that has a schema of Pydantic, but no rule that our readers lack."""
_RELATIVE_TIMES = {"FutureDate": date, "FutureDatetime": datetime, "PastDate": date, "PastDatetime": datetime}
"""The classes of Pydantic that stand for a date or a time together with a validator."""
_OWN_SCHEMA = "own schema"
"""The name under which a marker is stored as it is."""
_TEXT_CHANGES = ("strip_whitespace", "to_upper", "to_lower")
_BOUNDS = ("ge", "gt", "le", "lt", "multiple_of", "min_length", "max_length", "pattern", "max_digits", "decimal_places")
_BOUNDED_CLASSES = (bytes, date, datetime, Decimal, float, int, str, time, timedelta, UUID, types.NoneType)
# The first item of the tuple in which `storable_conditions` stores conditions as plain data and functions.
_STORED = "littlehorse bounds"

finished_records: ContextVar[Iterable[object]] = ContextVar("littlehorse_finished_records", default=())
"""The records in the value that is being read whose fields have already passed their validators."""


class Unbuilt:
    """The given fields of a record, as a dict or a list. Its constructor must wait for their validators."""

    cls: ClassVar[type]
    build: ClassVar[Step]


def flattened(metadata: Iterable[Any]) -> Iterator[Any]:
    """Yields the metadata, each followed by the constraints that it contains."""
    for each in metadata:
        if getattr(each, "__is_annotated_types_grouped_metadata__", False):
            yield from flattened(each)
        elif _is_stored(each):
            yield from flattened(_restored(name, stored) for name, stored in each[1:])
        else:
            yield each
            yield from flattened(each.metadata if is_field_info(each) else ())


def _is_stored(metadata: object) -> bool:
    return type(metadata) is tuple and metadata[:1] == (_STORED,)


def _restored(name: str, stored: Any) -> Any:
    import annotated_types
    import pydantic

    if name == _OWN_SCHEMA:
        return stored
    if name in _FUNCTIONS:
        return getattr(pydantic if name.endswith("Validator") else annotated_types, name)(stored)
    marker: Any = pydantic.StringConstraints if name in _TEXT_CHANGES else pydantic.Field
    return marker(**{name: stored})


def storable_conditions(annotated: object) -> tuple[Any, ...]:
    """Returns the conditions of an `Annotated`, in their order, as one item that a run can store; empty for none."""
    found: list[tuple[str, object]] = []
    for it in _own_conditions(annotated):
        if _has_own_schema(it):
            found.append((_OWN_SCHEMA, it))
            continue
        found += [(type(it).__name__, it.func)] if type(it).__name__ in _FUNCTIONS else []
        bounds = ((name, getattr(it, name, None)) for name in (*_TEXT_CHANGES, *_BOUNDS, "allow_inf_nan"))
        found += [(name, bound) for name, bound in bounds if bound is not None]
    return (_STORED, *found) if found else ()


def is_field_info(value: object) -> bool:
    """Returns whether this is the result of Pydantic's `Field`."""
    return any(cls.__name__ == "FieldInfo" for cls in type(value).__mro__)


def _own_conditions(annotated: object) -> list[Any]:
    """Returns the conditions in the metadata of an `Annotated`, without those of its parts."""
    plain, *metadata = get_args(annotated)
    names = {type(it).__name__ for it in flattened(metadata)}
    # `annotated_types` works without Pydantic, for the server's check.
    if "SkipValidation" in names or importlib.util.find_spec("pydantic") is None:
        return []
    if any(map(_is_raw_validator, flattened(metadata))) and is_passable(annotated):
        classes = (get_origin(member) or member for member in members_of(plain))
        if any(map(is_described_by_metadata, classes)):  # every reader needs these validators to get a value at all
            return []
    return list(filter(_is_condition, flattened(metadata)))


def _is_condition(metadata: object) -> bool:
    cls = type(metadata)
    # `union_mode` only says how to choose a member of a union, and refuses no value.
    if cls.__name__ == "_PydanticGeneralMetadata" and vars(metadata).keys() == {"union_mode"}:
        return False
    return cls.__module__ == "annotated_types" or cls.__name__ in _OF_PYDANTIC or _has_own_schema(metadata)


def _has_own_schema(metadata: object) -> bool:
    """Returns whether this is a marker, such as that of `Base64Str`, whose rule only Pydantic knows."""
    name = (metadata if isinstance(metadata, type) else type(metadata)).__name__
    return hasattr(metadata, "__get_pydantic_core_schema__") and name not in (*_OF_PYDANTIC, *_ADDS_NO_RULE)


def _is_raw_validator(condition: object) -> bool:
    return type(condition).__name__ in _OF_RAW_INPUT or _has_own_schema(condition)


def _is_validator(condition: object) -> bool:
    changes_text = any(getattr(condition, name, None) for name in _TEXT_CHANGES)
    return type(condition).__name__ in _FUNCTIONS or changes_text or _has_own_schema(condition)


def _is_relative_time(annotation: object) -> bool:
    is_of_pydantic = isinstance(annotation, type) and annotation.__module__ == "pydantic.types"
    return is_of_pydantic and getattr(annotation, "__name__", "") in _RELATIVE_TIMES


def _resolved(annotation: object) -> Any:
    """Returns the annotation behind a qualifier, a NewType or an alias."""
    annotation = unqualified(annotation)
    if not is_alias(alias := get_origin(annotation) or annotation):
        return annotation
    return _resolved(substitute(alias.__value__, dict(zip(alias.__type_params__, get_args(annotation), strict=False))))


def takes_raw_input(annotation: object) -> bool:
    """Returns whether a validator gets the whole value before its conversion."""
    annotation = _resolved(annotation)
    if get_origin(annotation) is typing.Annotated:
        return any(map(_is_raw_validator, _own_conditions(annotation))) or takes_raw_input(get_args(annotation)[0])
    return is_union(annotation) and any(map(takes_raw_input, get_args(annotation)))


class _Conditions:
    """The conditions at any depth of an annotation."""

    def __init__(self, annotation: object) -> None:
        self.found: list[Any] = []
        self.needs_unconverted_parts = False
        self._known: dict[Any, Step] = {}
        self.apply = self._of(annotation)
        self.has_validators = any(map(_is_validator, self.found))

    def _of(self, annotation: Any) -> Step:
        named = get_origin(annotation := unqualified(annotation)) or annotation
        if not (is_alias(named) or _is_record(named)):
            return self._of_type(annotation)
        key = named, repr(get_args(annotation))
        if key not in self._known:
            self._known[key] = lambda value: self._known[key](value)  # it may contain itself
            self._known[key] = self._of(_resolved(annotation)) if is_alias(named) else self._record(annotation)
        return self._known[key]

    def _of_type(self, annotation: Any) -> Step:
        parts = get_args(annotation)
        if get_origin(annotation) is typing.Annotated:
            inner, own = self._of(parts[0]), _own_conditions(annotation)
            self.found += own
            step = _in_turn(inner, _by_pydantic(_bounded_classes(parts[0]), own)) if own else inner
        elif is_union(annotation):
            step = functools.partial(_apply_to_union, [(each, self._of(each)) for each in parts])
        elif found := container_of(annotation) or _collection_of(annotation):
            steps = [self._of(each) for each in found.parts]
            if found.is_row:
                return functools.partial(_apply_to_fields, dict(enumerate(steps)))
            return functools.partial(_apply_to_items, steps)
        elif _is_relative_time(annotation):
            self.found.append(annotation)
            return _by_pydantic(annotation, [])
        else:
            return _keep
        if not takes_raw_input(annotation):
            return step
        self.needs_unconverted_parts = True
        return _by_pydantic(_with_markers(annotation), [])

    def _record(self, annotation: Any) -> Step:
        cls = get_origin(annotation) or annotation
        try:
            hints = hints_of(cls)
        except UnsupportedAnnotation:  # the converter reports it
            hints = {}
        known = type_arguments_of(cls, get_args(annotation))
        steps: dict[Any, Step] = {name: self._of(substitute(each, known)) for name, each in hints.items()}
        self.needs_unconverted_parts |= not is_typeddict(cls)
        if is_named_tuple(cls):
            steps = {at: steps[name] for at, name in enumerate(record_fields(cls)) if name in steps}
        return functools.partial(_apply_to_fields, steps)


def _is_record(cls: object) -> bool:
    """Returns whether this is a class with fields that Pydantic does not validate by itself."""
    is_record = isinstance(cls, type) and (dataclasses.is_dataclass(cls) or is_typeddict(cls) or is_named_tuple(cls))
    return is_record and not hasattr(cls, "__pydantic_validator__")


def _collection_of(annotation: object) -> Container | None:
    origin, parts = get_origin(annotation), get_args(annotation)
    is_known = origin in (collections.OrderedDict, collections.defaultdict, collections.deque)
    return Container(origin, parts) if origin and is_known and parts else None


def _bounded_classes(plain: object) -> Any:
    """Returns an annotation that tells Pydantic what the bounds mean, but has no part that it would validate again."""
    classes = [found.cls if (found := container_of(it)) else it for it in members_of(plain)]
    if not all(it in (*_BOUNDED_CLASSES, dict, frozenset, list, set, tuple) for it in classes):
        return Any
    return typing.Union[*classes, None] if _allows_none(plain) else typing.Union[*classes]


def _allows_none(annotation: object) -> bool:
    annotation = _resolved(annotation)
    if get_origin(annotation) is typing.Annotated:
        return _allows_none(get_args(annotation)[0])
    return annotation is types.NoneType or (is_union(annotation) and any(map(_allows_none, get_args(annotation))))


def _with_markers(annotation: Any) -> Any:
    """Returns an annotation with Pydantic's own objects in place of stored conditions."""
    origin, parts = get_origin(annotation), get_args(annotation)
    if origin is typing.Annotated:
        groups = ([_restored(*it) for it in each[1:]] if _is_stored(each) else [each] for each in parts[1:])
        return typing.Annotated[_with_markers(parts[0]), *(_for_any_json(it) for group in groups for it in group)]
    if origin is None or origin is typing.Literal or not parts:
        return annotation
    return (typing.Union if is_union(annotation) else origin)[tuple(map(_with_markers, parts))]


def _for_any_json(marker: object) -> object:
    """Replaces `Json` with a validator that also takes parsed data, which is all that a list's Variable can hold."""
    import pydantic
    import pydantic_core

    if type(marker).__name__ != "Json" or type(marker).__module__ != "pydantic.types":
        return marker
    return pydantic.BeforeValidator(lambda it: pydantic_core.from_json(it) if isinstance(it, str) else it)


def _by_pydantic(plain: Any, conditions: list[object]) -> Step:
    """Returns the step in which Pydantic validates a value as a type with further conditions."""
    from pydantic import ValidationError

    adapter = functools.cache(lambda: _adapter_of_row(plain, conditions))
    takes_none = plain is Any or _allows_none(plain) or not conditions

    def validate(value: object) -> object:
        if value is None and not takes_none:  # other languages send null for what they leave out
            return None
        try:
            return adapter().validate_python((value,), by_alias=True, by_name=True)[0]
        except ValidationError as error:
            raise ValueMismatch(error.errors()[0]["msg"]) from None
        except Exception as error:  # a validator may raise anything
            raise ValueMismatch(f"its check has raised {error!r}") from error

    return validate


def _adapter_of_row(plain: Any, conditions: list[object]) -> Any:
    """Returns a TypeAdapter for a tuple with one value, because it refuses a `config` for a dataclass or a model."""
    from pydantic import TypeAdapter

    row: Any = types.GenericAlias(tuple, typing.Annotated[plain, *conditions] if conditions else plain)
    return TypeAdapter[Any](row, config={"arbitrary_types_allowed": True})


def _keep(value: object) -> object:
    return value


def _in_turn(first: Step, second: Step) -> Step:
    return lambda value: second(first(value))


def _distance(value: object, member: object) -> int | None:
    """Returns 0 if a value has exactly a class of a union's member, 1 if it only fits one, and otherwise None."""
    own = value.cls if isinstance(value, Unbuilt) else type(value)
    distances = [0] if value is None and _allows_none(member) else []
    for plain in members_of(member):
        cls = object if plain is Any else dict if is_typeddict(plain) else get_origin(plain) or plain
        cls = _RELATIVE_TIMES[plain.__name__] if _is_relative_time(plain) else cls
        if cls is typing.Literal:
            distances += [0 for choice in get_args(plain) if type(choice) is own and choice == value]
        elif isinstance(cls, type) and not getattr(cls, "_is_protocol", False):
            distances += [int(own is not cls)] if issubclass(own, (int, float) if cls is float else cls) else []
    return min(distances, default=None)


def _apply_to_union(members: list[tuple[Any, Step]], value: object) -> object:
    if value is None and any(member is types.NoneType for member, _ in members):
        return None
    fitting = [(far, step) for member, step in members if (far := _distance(value, member)) is not None]
    mismatches = []
    for _, step in sorted(fitting, key=lambda it: it[0]):
        try:
            return step(value)
        except ValueMismatch as mismatch:
            mismatches.append(mismatch)
    if mismatches:
        raise mismatches[0]
    return value


def _apply_to_part(step: Step, value: object, name: object) -> Any:
    try:
        return step(value)
    except ValueMismatch as mismatch:
        raise mismatch.inside(name) from mismatch.__cause__


def _apply_to_items(steps: list[Step], value: Any) -> object:
    """`steps` has one step for the items of a container, or two for a dict's keys and values."""
    if not isinstance(value, Collection) or isinstance(value, (str, bytes)) or set(steps) == {_keep}:
        return value
    items = [_apply_to_part(steps[0], item, position) for position, item in enumerate(value)]
    if isinstance(value, Mapping):
        items = list(zip(items, [_apply_to_part(steps[-1], value[key], key) for key in value], strict=True))
    if not isinstance(value, (dict, collections.deque)):
        cls = next((it for it in (tuple, set, frozenset) if isinstance(value, it)), list)
        return dict(items) if isinstance(value, Mapping) else cls(items)
    changed = copy.copy(value)  # with its class, its factory or its maximum length
    changed.clear()
    if isinstance(changed, dict):
        for key, item in items:
            changed[key] = item
    else:
        changed.extend(items)
    return changed


def _apply_to_fields(steps: dict[Any, Step], value: Any) -> object:
    """`steps` has the steps of a record by the names of its fields, or those of a tuple by position."""
    if any(value is record for record in finished_records.get()):
        return value
    fields = record_fields(type(value)) if dataclasses.is_dataclass(value) or is_named_tuple(type(value)) else {}
    defaults = [field.default for field in fields.values()]
    if isinstance(value, (list, tuple)):
        given: dict[Any, Any] = dict(enumerate(value))
    else:
        given = value if isinstance(value, dict) else {name: stored_field(value, name, None) for name in fields}
    # A finished record cannot tell a given field from its default, which Pydantic does not validate.
    default_of = dict(zip(given, defaults, strict=False))
    parts = ((name, part) for name, part in given.items() if not is_default(part, default_of.get(name, NO_DEFAULT)))
    results = {name: _apply_to_part(steps[name], part, name) for name, part in parts if name in steps}
    changed = {name: part for name, part in results.items() if part is not given[name]}
    if isinstance(value, Unbuilt):
        return type(value).build(given | changed)
    if not changed:
        return value
    if isinstance(value, (list, tuple)):
        return tuple.__new__(type(value) if isinstance(value, tuple) else tuple, (given | changed).values())
    if isinstance(value, dict):
        return value | changed
    record = copy.copy(value)
    for name, part in changed.items():
        object.__setattr__(record, name, part)
    return record


def is_default(value: object, default: object) -> bool:
    """Returns whether a value is a default, which Pydantic does not check either."""
    return type(value) is type(default) and bool(value == default)


@functools.lru_cache(maxsize=1024)
def _cached(annotation: object, spelling: str) -> _Conditions:
    return _Conditions(annotation)


def _conditions_of(annotation: object) -> _Conditions:
    try:
        hash(annotation)
    except TypeError:  # the metadata of Annotated is not hashable
        return _Conditions(annotation)
    return _cached(annotation, repr(annotation) if is_union(annotation) else "")  # `A | B` equals `B | A`


def has_validators(annotation: object) -> bool:
    """Returns whether an annotation has a condition that runs the program's code or changes its value."""
    return _conditions_of(annotation).has_validators


def has_raw_validators(annotation: object) -> bool:
    """Returns whether any part of an annotation `takes_raw_input`."""
    return any(_is_raw_validator(it) and not _is_relative_time(it) for it in _conditions_of(annotation).found)


def has_only_bounds(annotation: object) -> bool:
    """Returns whether `require_bounds` can refuse a value."""
    return bool(_conditions_of(annotation).found) and not has_validators(annotation)


def needs_unconverted_parts(annotation: object) -> bool:
    """Returns whether validators may have to run before the conversion of their input, or before a constructor."""
    return _conditions_of(annotation).needs_unconverted_parts


def validated(value: object, annotation: object) -> Any:
    """Returns a value after all conditions of its annotation. Raises ValueMismatch."""
    conditions = _conditions_of(annotation)
    result = conditions.apply(value) if conditions.found else value
    return result if conditions.has_validators else value


def validated_argument(value: object, parameter: Parameter) -> Any:
    """Like `validated`, for an argument that enters. The path of a mismatch begins with the parameter."""
    if value is None and parameter.default is None:
        return None
    return _apply_to_part(functools.partial(validated, annotation=parameter.annotation), value, parameter.name)


def require_bounds(value: object, parameter: Parameter) -> None:
    """Raises like `validated_argument` for the argument of a step. A validator's result need not keep any bound."""
    if has_only_bounds(parameter.annotation) and not is_default(value, parameter.default):
        validated_argument(value, parameter)
