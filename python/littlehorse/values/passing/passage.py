"""Checks that a value arrives unchanged in another program: writes it, reads it as the receiver does, and compares."""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Callable, Iterator
from inspect import Signature
from types import NoneType
from typing import Any, cast, get_args, get_origin

from littlehorse.exceptions import SerdeException
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.values.converter import UnsupportedAnnotation, codec_for, json_text
from littlehorse.values.converter.codec import item_from_json
from littlehorse.values.converter.json_values import is_pydantic_model, is_record, to_json_value
from littlehorse.values.converter.records import ObjectCodec
from littlehorse.values.converter.reflection import field_annotations, unwrapped
from littlehorse.values.converter.type_hints import has_type, value_writer
from littlehorse.values.passing.annotations import classes_in, known_fields, type_of
from littlehorse.values.passing.arguments import Floats, received
from littlehorse.values.passing.differences import differences
from littlehorse.values.passing.exactness import exact_model_texts, exactness_test
from littlehorse.values.passing.losses import Unstorable, require_no_loss
from littlehorse.values.passing.types import ANY, Type
from littlehorse.values.passing.unions import has_validators

_CONTAINERS = (list, tuple, set, frozenset)
_SCALARS = (str, int, float, bool)
_INT_AS_DOUBLE = ("int", VariableType.DOUBLE)
_CONVERSION_ERRORS = (SerdeException, TypeError, ValueError, RecursionError)


class RejectedResult(Unstorable):
    """A result that a task cannot pass on."""

    consequence = "The task has already had its effect, and `lh runs rescue` would execute it again"

    def __str__(self) -> str:
        return f"{super().__str__()}. {self.consequence}"


def is_checked(annotation: Any) -> bool:
    """Returns whether an annotation determines how its values are read."""
    try:
        return annotation not in (Signature.empty, None, NoneType) and bool(codec_for(annotation))
    except UnsupportedAnnotation:  # a deployment refuses it
        return False


class Passage:
    """The way of the values of an annotation, for which `is_checked`, to their receiver. `what` names them."""

    def __init__(self, annotation: Any, what: str) -> None:
        self._annotation, self._what = annotation, what
        self._codec, self._plain = codec_for(annotation), unwrapped(annotation)
        self._is_any = self._plain is Any or self._plain is object
        self._definition = TypeDefinition() if self._is_any else self._codec.definition
        self._write = value_writer(annotation, self._definition)
        self._is_exact = exactness_test(annotation)
        self._is_model = is_pydantic_model(annotation)
        is_array = get_origin(annotation) is list and self._definition.HasField("inline_array_def")
        self._item = get_args(annotation)[0] if is_array else None

    @functools.cached_property
    def _validated(self) -> set[Any]:
        return classes_with_validators(self._annotation)

    def send(self, value: Any) -> VariableValue:
        """Returns an input, or the result of a task, as a value of the contract. Raises Unstorable."""
        if self._is_any:
            self.check_json(value)
            return self._write(value)
        if type(value) is list:
            if texts := exact_model_texts(value, self._item):
                return VariableValue(array={"items": [{"json_obj": text} for text in texts]})
        elif self._is_model and (texts := exact_model_texts([value], self._annotation)):
            return VariableValue(json_obj=texts[0])
        try:
            written = self._write(value)
            if value is None or (type(value) is self._plain and self._plain in _SCALARS) or self._is_exact(value):
                return written
            if not (any(_misfits(value, written, self._definition)) or differences(value, self._codec.read(written))):
                require_stored_fields(value, self._validated, self._what)
                return written
        except _CONVERSION_ERRORS:  # the second attempt reports them
            pass
        return self._send_converted(value)

    def _send_converted(self, value: Any) -> VariableValue:
        with self._converting("cannot be stored"):
            converted = received(value, self._annotation, Floats.OUTSIDE_JSON)
            written = self._write(converted)
        for cls in _misfits(converted, written, self._definition):
            raise Unstorable(
                f"{self._what} is declared as {self._declared()}, but has a value of the class {cls.__qualname__}: "
                "convert it, or change the annotation"
            )
        with self._converting("could not be read by its receiver"):
            arrived = self._codec.read(written)
        for each in (value, converted):
            require_no_loss(each, arrived, self._annotation, self._what)
        require_stored_fields(arrived, self._validated, self._what)
        return written

    def check_json(self, value: Any) -> None:
        """Raises Unstorable unless a value can be passed as JSON, like the result of a run."""
        if value is None or (type(value) is float and self._codec.matches(value)):
            return
        with self._converting("cannot be stored"):
            text = json_text(value)
            if self._is_exact(value):
                return
            data = json.loads(text)
        with self._converting("could not be read by its receiver"):
            arrived = self._codec.from_json(data)
        require_no_loss(value, arrived, self._annotation, self._what)
        require_stored_fields(arrived, self._validated, self._what)

    def _declared(self) -> str:
        try:
            return str(type_of(self._annotation))
        except UnsupportedAnnotation:
            return str(self._plain)

    @contextlib.contextmanager
    def _converting(self, failure: str) -> Iterator[None]:
        try:
            yield
        except _CONVERSION_ERRORS as error:
            raise Unstorable(f"{self._what} {failure}: {error}") from error

    def send_result(self, value: Any) -> VariableValue:
        """Like `send`, for the result of a task. Raises RejectedResult."""
        try:
            return self.send(value)
        except Unstorable as error:
            raise RejectedResult(error) from None

    def result_writer(self, declared: TypeDefinition) -> Callable[[Any], VariableValue]:
        """Returns `send_result` for a TaskDef that declares a type, which may be that of an earlier annotation."""
        unmasked = TypeDefinition()
        unmasked.CopyFrom(declared)
        unmasked.ClearField("masked")
        if unmasked == self._definition:
            return self.send_result
        write_declared = value_writer(self._annotation, declared)

        def write(value: Any) -> VariableValue:
            self.send_result(value)
            return write_declared(value)

        return write


def _misfits(value: Any, written: VariableValue, definition: TypeDefinition) -> Iterator[type]:
    """Yields the classes of the parts of a value that were written as another type of the contract."""
    case = written.WhichOneof("value")
    if case == "array":
        item_type = definition.inline_array_def.array_type
        for item, written_item in zip(value, written.array.items, strict=True):
            yield from _misfits(item, written_item, item_type)
    elif case == "map":
        for (key, item), entry in zip(value.items(), written.map.entries, strict=True):
            yield from _misfits(key, entry.key, definition.inline_map_def.key_type)
            yield from _misfits(item, entry.value, definition.inline_map_def.value_type)
    elif case and (not has_type(written, definition) or (case, definition.primitive_type) == _INT_AS_DOUBLE):
        yield type(value)


def passed(value: Any, must_be_equal: bool = True) -> Any:
    """Returns a value that leaves a run. Raises Unstorable if the converter would read a record in it differently."""
    if is_record(value):
        checked_json(value, type(value), must_be_equal)
    elif isinstance(value, (dict, *_CONTAINERS)):
        for item in value.values() if isinstance(value, dict) else value:
            passed(item, must_be_equal)
    return value


def checked_json(value: Any, annotation: Any, must_be_equal: bool = True) -> Any:
    """Returns the form that the converter gives a value, if it reads that as the same value. Raises Unstorable."""
    what = f"a value of {type(value).__qualname__}"
    try:
        data = to_json_value(value)
        again = codec_for(annotation).from_json(data)
    except (TypeError, ValueError) as error:
        raise Unstorable(f"{what} cannot be stored: {error}") from error
    require_no_loss(value, again, annotation, what, must_be_equal)
    require_stored_fields(again, classes_with_validators(annotation), what)
    return data


def require_stored_fields(value: Any, classes: set[Any], what: str) -> None:
    """Raises Unstorable for a field that only the code of one of the classes restores: a run reads it without."""
    pending = [value] if classes else []
    while pending:
        part = pending.pop()
        if isinstance(part, (dict, list, tuple, set, frozenset)):
            pending += part.values() if isinstance(part, dict) else part
        elif is_record(part):
            cls: Any = type(part)
            fields = {name: getattr(part, name) for name, field in known_fields(cls).items() if field != ANY}
            pending += fields.values()
            if cls in classes:
                _require_fields_in_json(part, fields, what)


def _require_fields_in_json(record: Any, fields: dict[str, Any], what: str) -> None:
    cls: Any = type(record)
    data, codec, annotations = to_json_value(record), cast(ObjectCodec, codec_for(cls)), field_annotations(cls)
    for name, value in fields.items():
        place = f"{what}, at {cls.__qualname__}.{name}"
        try:
            stored = item_from_json(codec.fields[name], data[name], name) if name in data else value
        except ValueError as error:
            raise Unstorable(f"{place}: {error}") from error
        require_no_loss(value, stored, annotations[name], place)


def classes_with_validators(annotation: Any) -> set[Any]:
    """Returns the classes of the records in an annotation whose own code runs when they are read."""
    try:
        return _classes_with_validators(type_of(annotation))
    except UnsupportedAnnotation:  # no workflow can read such a value
        return set()


@functools.lru_cache(maxsize=1024)
def _classes_with_validators(type: Type) -> set[Any]:
    return set(filter(has_validators, classes_in(type)))
