"""Writes any value with its type notes, and reads it with them. This is the general code behind `compiled/`.

A value must arrive as it was sent, or be refused while its sender can still report the error. `Sender` therefore writes
the JSON, finds the notes, and then acts as the receiver: it applies the notes, and compares the result with the
original. The `send_` functions serve the boundaries at which the receiver's annotation is unknown, or at which there
are no notes.

*Type notes* travel beside the JSON of a value and say what the JSON loses, such as that a text was a Decimal.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from inspect import Signature
from typing import Any

from littlehorse._values.boundaries import (
    Boundary,
)
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.converter import TypeCodec, ValueMismatch
from littlehorse._values.converter.as_sent import collecting, has_code, skipping
from littlehorse._values.converter.codec_builder import ANYTHING
from littlehorse._values.converter.type_hints import has_type, json_value, to_typed_value, value_writer
from littlehorse._values.converter.unions import WRAPPER, UnionCodec
from littlehorse._values.notes.annotations import full_codec_for, has_secrets, is_passable
from littlehorse._values.notes.describing import Describer, is_kept
from littlehorse._values.notes.files import FILES, contains_bytes, note_of_files
from littlehorse._values.notes.format import (
    Kind,
    as_sent_line,
    classes_as_sent,
    encode_notes,
    notes_of,
    with_line,
    with_notes,
)
from littlehorse._values.notes.messages import (
    JsonWriter,
    Unpassable,
    data_of_message,
    json_message,
    passed_encoding,
    simpler_value,
)
from littlehorse._values.notes.parts import Failed, Part
from littlehorse._values.notes.records import objects_in
from littlehorse._values.notes.restoring import Rules, restore
from littlehorse._values.notes.secrets import with_masked_columns, without_secrets
from littlehorse._values.notes.stand_ins import accepting_objects
from littlehorse._values.notes.unknown_fields import has_new_fields, keepers, with_unknown_fields
from littlehorse._values.passing.arguments import received
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.passage import is_checked
from littlehorse.exceptions import SerdeException
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.object_id_pb2 import WfRunId
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

_NO_TYPE = TypeDefinition()
_CONVERSION_ERRORS = (SerdeException, TypeError, ValueError, RecursionError)
_REMEDY = ". An entrance checks a model like its input: if a validator has changed that value, send the input as a dict"


def is_wrapped(codec: TypeCodec) -> bool:
    """Returns whether the contract has the values of an annotation inside `{"value": ...}`."""
    return isinstance(codec, UnionCodec) and not codec.stands_alone


def data_inside(message: VariableValue, codec: TypeCodec) -> Any:
    """Returns the JSON data of a value, without the wrapper that its annotation may need."""
    data = data_of_message(message)
    return data[WRAPPER] if is_wrapped(codec) and isinstance(data, dict) and data.keys() == {WRAPPER} else data


def whole_part(message: VariableValue, codec: TypeCodec, read_plain: Callable[[VariableValue], Any]) -> Part:
    """Returns a whole value as its receiver has it before it applies any note."""
    data = data_inside(message, codec)
    try:
        return Part(data, codec, read_plain(message))
    except Exception as error:  # a validator may raise anything, and the notes may say how to do without it
        return Part(data, codec, Failed(error))


def read_noted(
    message: VariableValue, codec: TypeCodec, read_plain: Callable[[VariableValue], Any], rules: Rules
) -> Any:
    """Reads a value, and applies its notes. Raises ValueMismatch, and whatever `read_plain` raises."""
    notes = notes_of(message)
    if not notes:
        return read_plain(message)
    try:
        validated = classes_as_sent(notes)
    except (LookupError, TypeError, ValueError, RecursionError) as error:
        raise ValueMismatch(f"its type notes do not fit it ({type(error).__name__})") from error
    with skipping(validated):
        value = restore(notes, whole_part(message, codec, read_plain), rules)
    for keep in keepers if has_new_fields(notes) else ():
        keep(value, message)
    return value


class Sender:
    """Writes the values of an annotation for one boundary. `what` names them in errors."""

    def __init__(self, annotation: object, what: str, boundary: Boundary) -> None:
        self._has_annotation = annotation is not Signature.empty
        self._annotation = annotation if self._has_annotation else Any
        self._what = what
        self._boundary = boundary
        self._codec = full_codec_for(self._annotation)
        self._definition = _NO_TYPE if self._codec is ANYTHING else self._codec.definition
        self._writer = JsonWriter(boundary.value.computed_fields)
        self._rules = boundary.value.rules
        self._is_between_steps = boundary.value.is_between_steps

    def send(self, value: object, declared: TypeDefinition | None = None) -> VariableValue:
        """Returns a value as a VariableValue with its notes. Raises Unstorable.

        `declared` is the type in the TaskDef, if that differs from the type of the annotation.
        """
        if value is None:
            return VariableValue()
        if not self._has_annotation and self._boundary is Boundary.TASK_RESULT:
            return send_unannotated(value, declared or _NO_TYPE, self._what)
        try:
            with accepting_objects(self._boundary.value.accepts_objects):
                described, message = self._message(value, declared)
                if self._is_between_steps and (unchanged := self._as_sent(described, message)) is not None:
                    return unchanged
                describer = Describer(is_entrance=self._boundary is Boundary.ARGUMENT)
                return _with_notes(described, message, self._codec, describer, self._rules)
        except Unpassable as error:
            raise Unstorable(f"{self._what}{', ' if error.path else ': '}{error}") from None
        except Unstorable:
            raise
        except _CONVERSION_ERRORS as error:
            raise Unstorable(f"{self._what} cannot be stored: {error}") from error

    def _as_sent(self, value: object, plain: VariableValue) -> VariableValue | None:
        """Returns a message whose receiver runs no validator; None if the value cannot do without its constructors."""
        describer, skipped = Describer(), set[str]()
        with collecting(skipped, names_all=self._boundary is Boundary.CHECKPOINT):
            try:
                message = _with_notes(value, copy.deepcopy(plain), self._codec, describer, self._rules)
            except Unpassable:
                if not skipped:
                    raise
                return None
        if not skipped:
            return message
        return None if describer.needs_constructors else with_line(message, as_sent_line(skipped))

    def _message(self, value: object, declared: TypeDefinition | None) -> tuple[object, VariableValue]:
        """Returns the value that the notes must describe, and its message without notes."""
        if is_wrapped(self._codec):
            return value, json_message({WRAPPER: self._writer.data(value)})
        if self._boundary is Boundary.RUN_RESULT:
            is_struct = self._definition.HasField("struct_def_id") and is_lh_struct(type(value))
            is_native = is_struct or isinstance(value, bytes) or type(value) is float
            return value, self._writer.message(value, _NO_TYPE) if is_native else json_message(self._writer.data(value))
        described = value
        message = self._writer.message(value, self._definition)
        if self._definition != _NO_TYPE and any(_mismatches(value, message, self._definition)):
            # The value may only need a conversion to its annotation, such as from `int` to `float`.
            value = received(value, self._annotation)
            if has_timestamps(self._definition):  # a text has become a time, whose offset only the notes can keep
                described = value
            message = self._writer.message(value, self._definition)
            for mismatch in _mismatches(value, message, self._definition):
                raise Unstorable(f"{self._what} is declared as {_name_of(self._annotation)}, but {mismatch}")
        return described, message if declared is None else self._writer.message(value, declared)


def _with_notes(
    value: object, message: VariableValue, codec: TypeCodec, describer: Describer, rules: Rules
) -> VariableValue:
    """Adds the notes of a value to its message, after checking that they restore the value. Raises Unpassable."""
    note = describer.describe_whole(value, whole_part(message, codec, codec.read))
    if note is None:
        return _completed(message, value, describer)
    notes = encode_notes(describer.kind, note)
    if describer.kind is not Kind.UNSET_FIELDS:
        try:
            arrived = restore(notes, whole_part(message, codec, codec.read), rules)
        except _CONVERSION_ERRORS as error:
            remedy = _REMEDY if describer.is_entrance and _has_finished_model(value) else ""
            raise Unpassable(f"its receiver could not read it: {error}{remedy}") from error
        if not is_kept(value, arrived, codec, describer.is_entrance):
            raise Unpassable(
                f"this {type(value).__qualname__} would not arrive as it is: describe it with register_type()"
            )
    return _completed(with_notes(message, notes), value, describer)


def _has_finished_model(value: object) -> bool:
    return any(is_pydantic_model(type(it)) and has_code(type(it)) for it in objects_in(value))


def _completed(message: VariableValue, value: object, describer: Describer) -> VariableValue:
    """Adds what the classes of a value do not write: its unknown fields, and the masks of its columns."""
    if describer.has_unknown_fields:
        message = with_unknown_fields(message, value)
    return with_masked_columns(message, describer.encrypted_columns)


def _name_of(annotation: Any) -> str:
    if hasattr(annotation, "__metadata__"):
        return _name_of(annotation.__origin__)
    return (
        annotation.__name__
        if type(annotation) is not type(list[int]) and isinstance(annotation, type)
        else str(annotation)
    )


def _mismatches(value: Any, written: VariableValue, definition: TypeDefinition, path: str = "") -> Iterator[str]:
    """Describes the parts of a value that were written as another type of the contract."""
    case = written.WhichOneof("value")
    place = f" at {path}" if path else ""
    while case in ("array", "map") and (encoding := passed_encoding(type(value))):
        value = simpler_value(encoding, value)
    if case == "array":
        for index, (item, written_item) in enumerate(zip(value, written.array.items, strict=True)):
            yield from _mismatches(item, written_item, definition.inline_array_def.array_type, f"{path}[{index}]")
    elif case == "map":
        for (key, item), entry in zip(value.items(), written.map.entries, strict=True):
            yield from _mismatches(key, entry.key, definition.inline_map_def.key_type, path)
            yield from _mismatches(item, entry.value, definition.inline_map_def.value_type, f"{path}[{key!r}]")
    elif case == "str" and type(value) is int and definition.primitive_type == VariableType.INT:
        yield f"has a number of more than 64 bits{place}: declare it as Decimal or str"
    elif case and (
        not has_type(written, definition) or (case, definition.primitive_type) == ("int", VariableType.DOUBLE)
    ):
        yield f"has a value of the class {type(value).__qualname__}{place}: convert it, or change the annotation"


def send_unannotated(value: object, declared: TypeDefinition, what: str) -> VariableValue:
    """Returns the result of a task without an annotation. Raises Unstorable."""
    try:
        return _send_as_before(value, declared, Boundary.UNANNOTATED_RESULT)
    except _CONVERSION_ERRORS as error:
        raise Unstorable(f"{what}{', ' if getattr(error, 'path', '') else ': '}{error}") from error


def send_content(value: object, declared: TypeDefinition = _NO_TYPE, is_entrance: bool = False) -> VariableValue:
    """Returns a value for a receiver whose annotation is unknown: an event, a reply, or an input that is given by name.

    `is_entrance` says that a client sends it, so that only its models have been validated.
    Raises SerdeException, TypeError or ValueError.
    """
    if value is None or type(value) in (str, bool, float, int, VariableValue):
        return to_typed_value(value, declared)
    return _send_as_before(value, declared, Boundary.CONTENT, is_entrance)


def send_as_given(value: object, annotation: object) -> VariableValue:
    """Returns a client's argument with notes on all its classes, for a validator that precedes the conversion."""
    codec = full_codec_for(annotation)
    if not is_wrapped(codec):
        return send_content(value, codec.definition, is_entrance=True)
    content = send_content(value, is_entrance=True)
    return with_notes(json_message({WRAPPER: data_of_message(content)}), notes_of(content))


def send_from_workflow(value: object) -> VariableValue:
    """Like `send_content`, but structs and the messages of the contract are JSON too."""
    is_native = isinstance(value, (VariableValue, WfRunId)) or is_lh_struct(type(value))
    return json_value(value) if is_native else send_content(value)


def send_for_display(value: object) -> VariableValue:
    """Like `send_content`, without any secret: for progress, and for the content of a business exception."""
    message = send_content(value)
    if notes_of(message).startswith(Kind.SECRET.value):
        return without_secrets(message)
    return message


def _send_as_before(
    value: object, declared: TypeDefinition, boundary: Boundary, is_entrance: bool = False
) -> VariableValue:
    """Writes a value for a boundary that earlier releases did not check, without reading it back.

    If those releases could send the value, its notes are marked as optional, so that their workers still get it.
    """
    crossing = boundary.value
    was_sendable = _is_sendable_without_notes(value, declared)
    describer = Describer(crossing.gives_hints, is_entrance)
    with accepting_objects(crossing.accepts_objects and was_sendable):
        message = JsonWriter(crossing.computed_fields).message(value, declared)
        read = data_of_message if crossing.gives_hints else ANYTHING.read
        note = describer.describe_whole(value, whole_part(message, ANYTHING, read))
    if note is None:
        return with_masked_columns(message, describer.encrypted_columns)
    kind = Kind.OPTIONAL if was_sendable and describer.kind is Kind.REQUIRED else describer.kind
    notes = encode_notes(kind, {"hints": note} if crossing.gives_hints else note)
    return with_masked_columns(with_notes(message, notes), describer.encrypted_columns)


def _is_sendable_without_notes(value: object, declared: TypeDefinition) -> bool:
    try:
        to_typed_value(value, declared)
    except _CONVERSION_ERRORS:
        return False
    return True


def default_value(value: object, annotation: object, declared: TypeDefinition) -> VariableValue:
    """Returns the default of a parameter for its definition. Raises SerdeException, TypeError or ValueError."""
    if is_checked(annotation) or not is_passable(annotation):  # exactly as earlier releases wrote it
        return value_writer(annotation, declared)(value)
    return Sender(annotation, "it", Boundary.PARAMETER).send(value)


def workflow_default(value: object, annotation: object, declared: TypeDefinition) -> VariableValue:
    """Like `default_value`, but adds the notes with which a datetime keeps its time zone.

    These notes are optional, because earlier releases stored such a default without them.
    """
    return with_zones(default_value(value, annotation, declared), value, annotation, declared)


def with_zones(written: VariableValue, value: object, annotation: object, declared: TypeDefinition) -> VariableValue:
    """Adds the optional notes with which times keep their zones, or their lack of one."""
    if notes_of(written) or not has_timestamps(declared):
        return written
    notes = notes_of(Sender(annotation, "it", Boundary.PARAMETER).send(value))
    return with_notes(written, notes and Kind.OPTIONAL.value + notes[1:])


def has_timestamps(declared: TypeDefinition) -> bool:
    """Returns whether a type contains a TIMESTAMP outside its Structs."""
    if declared.HasField("inline_array_def"):
        return has_timestamps(declared.inline_array_def.array_type)
    if declared.HasField("inline_map_def"):
        return has_timestamps(declared.inline_map_def.key_type) or has_timestamps(declared.inline_map_def.value_type)
    return declared.primitive_type == VariableType.TIMESTAMP


def send_to_other_program(
    value: object, annotation: object, declared: TypeDefinition, encodes_files: bool = True
) -> VariableValue:
    """Returns an argument of an external task: the contract's value alone, with its secrets. Raises ValueError."""
    writer = JsonWriter(
        Boundary.OTHER_LANGUAGE.value.computed_fields,
        shows_secrets=has_secrets(annotation),
        uses_aliases=True,
        encodes_files=encodes_files,
    )
    if is_checked(annotation):
        value_writer(annotation, declared)(value)  # refuses what only notes could express, such as NaN
    with accepting_objects(is_checked(annotation)):
        if value is not None and is_wrapped(full_codec_for(annotation)):
            message = json_message({WRAPPER: writer.data(value)})
        else:
            message = writer.message(value, declared)
        # Other languages ignore the note, but the task of another Python application needs it.
        has_files = not is_checked(annotation) and not is_lh_struct(type(value)) and contains_bytes(value)
        note = note_of_files(writer.data(value)) if encodes_files and has_files else None
    return with_notes(message, encode_notes(Kind.OPTIONAL, {FILES: True} | note)) if isinstance(note, dict) else message
