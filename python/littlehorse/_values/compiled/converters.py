"""Prepares the writers and readers of an annotation for each kind of boundary that its values cross.

A *usual* value has exactly the declared class in each of its parts, and is handled by quick, specialised code. Any
other value goes to the general code in `passing/sending.py`, which adds and applies *type notes*: data beside the JSON
that says what the JSON loses.
"""

from __future__ import annotations

import contextvars
import functools
from collections.abc import Callable
from inspect import Signature
from types import GenericAlias, NoneType
from typing import Any

from littlehorse._values.boundaries import ARGUMENT_RULES, CLIENT_RULES, RESULT_RULES, Boundary
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.compiled.checks import is_plain_json
from littlehorse._values.compiled.readers import Reader, prepare_reader
from littlehorse._values.compiled.writers import WriteMode, Writer, compile_writer
from littlehorse._values.converter import TypeCodec, ValueMismatch
from littlehorse._values.converter.codec import keeps_integers
from littlehorse._values.converter.codec_builder import ANYTHING
from littlehorse._values.converter.type_hints import unreadable_value, value_reader, value_writer
from littlehorse._values.notes.annotations import codecs_in, declared_type, full_codec_for, has_aliases, is_passable
from littlehorse._values.notes.derived import has_own_validator
from littlehorse._values.notes.format import Kind, notes_of, with_notes
from littlehorse._values.notes.records import computes_fields
from littlehorse._values.notes.restoring import Rules
from littlehorse._values.passing.conditions import has_raw_validators
from littlehorse._values.passing.external_times import send_with_zones
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.passage import RejectedResult, is_checked
from littlehorse._values.passing.sending import Sender, has_timestamps, read_noted, send_as_given, send_to_other_program
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

_ANNOTATIONS_MAX = 4096
"""Maximum number of cached converters. Each version of a workflow has its own classes, and so its own converters."""


def _codec_of(annotation: object) -> TypeCodec | None:
    """Returns the codec of an annotation; None if it is None, a string, or a type whose values cannot be passed."""
    return full_codec_for(Any if annotation is Signature.empty else annotation) if is_passable(annotation) else None


class Converter:
    """The writers and readers of one annotation.

    Each of them is generated at its first use, so callers should keep the converter and what it returns. A writer
    returns a serialized VariableValue. `what` names the value in errors, as in "the parameter order of ship".
    """

    def __init__(self, annotation: object) -> None:
        self.annotation = annotation
        self._codec = _codec_of(annotation)
        self._is_typed = self._codec is not None and self._codec is not ANYTHING
        self._makers: dict[WriteMode, Callable[[Writer], Writer]] = {}

    def _writer(self, mode: WriteMode, write_unusual: Callable[[Any], VariableValue]) -> Writer:
        """Returns a writer that handles the usual values with generated code, and all others with `write_unusual`."""

        def serialize_unusual(value: object) -> bytes:
            return write_unusual(value).SerializeToString()

        if mode not in self._makers:
            self._makers[mode] = compile_writer(self.annotation if self._is_typed else Any, mode)
        return self._makers[mode](serialize_unusual)

    def _is_declared_as(self, declared: TypeDefinition) -> bool:
        """Returns whether a TaskDef's type is that of this annotation. It may stem from an earlier annotation."""
        if self._codec is None or not self._is_typed:
            return declared.WhichOneof("defined_type") in (None, "primitive_type")
        unmasked = TypeDefinition()
        unmasked.CopyFrom(declared)
        unmasked.ClearField("masked")
        return unmasked == self._codec.definition

    @functools.cached_property
    def write(self) -> Writer:
        """`argument_writer` for a value without a name."""
        return self.argument_writer("the value")

    def argument_writer(self, what: str) -> Writer:
        """Returns a client's writer for a parameter of a `@task` or a `@workflow`. It raises Unstorable."""
        write = self._writer(WriteMode.ARGUMENT, Sender(self.annotation, what, Boundary.ARGUMENT).send)
        if not (self._is_typed and has_raw_validators(self.annotation)):
            return write

        def write_as_given(value: object) -> bytes:
            written = write(value)  # it refuses a value of another type
            return written if is_plain_json(value) else send_as_given(value, self.annotation).SerializeToString()

        return write_as_given

    @functools.cached_property
    def validates_input(self) -> bool:
        """Whether a validator reads a part before or instead of its conversion, which only `argument_writer` allows."""
        classes = (cls for codec in codecs_in(self._codec or ANYTHING) for cls in codec.classes())
        return self._is_typed and (any(map(has_own_validator, classes)) or has_raw_validators(self.annotation))

    def step_argument_writer(self, what: str) -> Writer:
        """Like `argument_writer`, for a workflow, whose objects are not validated again."""
        return self._writer(WriteMode.STEP_ARGUMENT, Sender(self.annotation, what, Boundary.STEP_ARGUMENT).send)

    def task_result_writer(self, what: str, declared: TypeDefinition) -> Writer:
        """Returns the writer for the result of a `@task`.

        `declared` is the result type of the TaskDef, which may be empty. The writer raises RejectedResult. If the
        annotation is None, it is the `plain_writer`, and raises that writer's errors.
        """
        if self._codec is None:
            return self.plain_writer(declared)
        sender = Sender(self.annotation, what, Boundary.TASK_RESULT)
        is_usual = self._is_declared_as(declared)

        def write(value: object) -> VariableValue:
            try:
                return sender.send(value, None if is_usual else declared)
            except Unstorable as error:
                raise RejectedResult(str(error), value) from None

        return (
            self._writer(WriteMode.TASK_RESULT, write) if is_usual else lambda value: write(value).SerializeToString()
        )

    def plain_writer(self, declared: TypeDefinition | None = None, encodes_files: bool = True) -> Writer:
        """Returns the writer for an argument of an external task, or for the result of a function without `@task`.

        Another program may read the contract's values in any way, so there are no notes, and nothing counts as a loss.
        It raises SerdeException, TypeError or ValueError.
        """
        # Without `declared`, a typed value is an argument of an external task. In all cases, the generated writer is
        # used only where it writes the same as the general one.
        write: Callable[[Any], VariableValue]
        if declared is None and self._is_typed:
            declared = declared_type(self.annotation)
            write = functools.partial(
                send_to_other_program, annotation=self.annotation, declared=declared, encodes_files=encodes_files
            )
            if self._needs_general_writer():
                return lambda value: write(value).SerializeToString()
            return self._writer(WriteMode.UNCHECKED, write)
        declared = declared_type(self.annotation) if declared is None else declared
        write = value_writer(self.annotation, declared)
        if self._is_declared_as(declared) and (is_checked(self.annotation) or not self._is_typed):
            return self._writer(WriteMode.UNCHECKED, write)
        return lambda value: write(value).SerializeToString()

    def zoned_writer(self, encodes_files: bool) -> Writer | None:
        """Returns a writer for an external task that keeps the zones of times; None if there are none (03/E-6310)."""
        if not (self._is_typed and has_timestamps(declared := declared_type(self.annotation))):
            return None
        return lambda value: send_with_zones(value, self.annotation, declared, encodes_files).SerializeToString()

    def _needs_general_writer(self) -> bool:
        """Returns whether values need aliases, computed fields or encodings, which the unchecked writer lacks."""
        classes = (cls for codec in codecs_in(self._codec or ANYTHING) for cls in codec.classes())
        has_computed_fields = any(is_pydantic_model(cls) and computes_fields(cls) for cls in classes)
        return has_computed_fields or has_aliases(self.annotation) or not is_checked(self.annotation)

    def run_result_writer(self, what: str) -> Writer:
        """Returns the writer for the result of a run, which is JSON without a declared type. It raises Unstorable.

        The annotation must not be None.
        """
        return self._writer(WriteMode.RUN_RESULT, Sender(self.annotation, what, Boundary.RUN_RESULT).send)

    @functools.cached_property
    def write_parameter_variable(self) -> Writer:
        """The writer for the Variable of a workflow's parameter, or of a local that has a task's native result.

        It raises Unstorable if the workflow has assigned something else.
        """
        return self._writer(WriteMode.PARAMETER, Sender(self.annotation, "the variable", Boundary.PARAMETER).send)

    def with_unset_fields(self, written: bytes, value: object) -> bytes:
        """Adds the note on the unset fields of `value` to its serialized Variable, for a shortcut to pass on.

        The caller finds any other loss by reading the Variable back and comparing it with the value, but that
        comparison does not show which fields of a model were set. Raises Unstorable if the value needs other notes too.
        """
        if not self._may_have_models:
            return written
        notes = notes_of(VariableValue.FromString(self.write_parameter_variable(value)))
        message = VariableValue.FromString(written)
        if not notes or notes_of(message):
            return written
        if not notes.startswith(Kind.UNSET_FIELDS.value):
            raise Unstorable("only a worker can pass it")
        return with_notes(message, notes).SerializeToString()

    @functools.cached_property
    def _may_have_models(self) -> bool:
        return any(is_pydantic_model(cls) for codec in codecs_in(self._codec or ANYTHING) for cls in codec.classes())

    def _reader(self, read_plain: Reader, rules: Rules) -> Reader:
        """Returns a reader that applies notes, and raises SerdeException for those that do not fit."""

        def read(message: VariableValue) -> Any:
            try:
                return read_noted(message, self._codec or ANYTHING, read_plain, rules)
            except ValueMismatch as mismatch:
                raise unreadable_value(self.annotation, mismatch) from mismatch

        return prepare_reader(self.annotation if self._is_typed else Any, read)

    @functools.cached_property
    def read(self) -> Reader:
        """The reader for an argument of a `@task`. It raises SerdeException, and whatever a validator raises."""
        return self._reader(value_reader(self.annotation, self._codec), ARGUMENT_RULES)

    @functools.cached_property
    def read_in_client(self) -> Reader:
        """The reader for a result, a variable or an event that a client has fetched. It raises like `read`."""
        return self._reader(value_reader(self.annotation, self._codec), CLIENT_RULES)

    @functools.cached_property
    def read_plain(self) -> Reader:
        """The reader for an argument of a function without `@task`, which ignores notes. It raises like `read`."""
        read = value_reader(self.annotation)
        return prepare_reader(self.annotation, read, applies_notes=False) if is_checked(self.annotation) else read

    @functools.cached_property
    def read_in_workflow(self) -> Reader:
        """The reader for a result or a local in a workflow, where an `int` stays one under `float`.

        It raises ValueMismatch, SerdeException, and whatever a validator raises.
        """
        return self._workflow_reader(RESULT_RULES)

    @functools.cached_property
    def read_input(self) -> Reader:
        """Like `read_in_workflow`, but for an input of a workflow, whose records must pass their validators."""
        return self._workflow_reader(ARGUMENT_RULES)

    def _workflow_reader(self, rules: Rules) -> Reader:
        if self.annotation in (None, NoneType):
            return lambda message: None
        if (codec := self._codec) is None:
            return value_reader(self.annotation)
        has_float = float in codec.classes()

        def read_plain(message: VariableValue) -> Any:
            # A child run may return an `int` where `float` is declared. As in plain Python, it stays an `int`.
            is_whole = has_float and message.HasField("int")
            return message.int if is_whole else codec.read(message)

        def read(message: VariableValue) -> Any:
            context = contextvars.copy_context()
            context.run(keeps_integers.set, True)
            return context.run(read_noted, message, codec, read_plain, rules)

        return prepare_reader(self.annotation if self._is_typed else Any, read)


@functools.lru_cache(maxsize=_ANNOTATIONS_MAX)
def _cached_converter(annotation: object, spelling: str) -> Converter:
    return Converter(annotation)


def converter_for(annotation: object) -> Converter:
    """Returns the converter of any annotation, including None and `Signature.empty`."""
    try:
        hash(annotation)
    except TypeError:  # the metadata of Annotated is not hashable
        return Converter(annotation)
    # `A | B` equals `B | A`, but the order of the members matters for reading. So the text is a part of the cache key.
    return _cached_converter(annotation, "" if type(annotation) is type else repr(annotation))


def _no_encoder(value: object) -> Any:
    return None


@functools.lru_cache(maxsize=_ANNOTATIONS_MAX)
def _shown_list_writer(item_class: type) -> Writer:
    item = item_class if is_pydantic_model(item_class) and _codec_of(item_class) else Any
    return compile_writer(GenericAlias(list, item), WriteMode.SHOWN)(_no_encoder)


def _show_list(value: list[Any]) -> bytes | None:
    """Serializes a list without an annotation. The first item's class is a guess, which the writer verifies."""
    item_class: type = type(value[0]) if value else NoneType
    return _shown_list_writer(item_class)(value)


@functools.lru_cache(maxsize=_ANNOTATIONS_MAX)
def variable_encoder(cls: type) -> Callable[[Any], bytes | None]:
    """Returns the function that serializes a workflow's local of this class as the JSON of its Variable.

    That function raises nothing. It returns None for an unusual value, which the caller must render itself.
    """
    if cls is list:
        return _show_list
    is_text = cls in (str, NoneType)
    if not is_text and (cls in (bytes, object, Signature.empty) or _codec_of(cls) is None):
        return _no_encoder
    return compile_writer(str if is_text else cls, WriteMode.SHOWN)(_no_encoder)
