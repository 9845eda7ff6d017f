"""Prepares the writers and readers of an annotation for each kind of border that its values cross."""

from __future__ import annotations

import contextvars
import functools
from collections.abc import Callable
from inspect import Signature
from types import GenericAlias, NoneType
from typing import Any

from littlehorse.lh_struct import is_lh_struct
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.values.compiled.readers import Reader, prepare_reader
from littlehorse.values.compiled.writers import Form, Writer, compile_writer
from littlehorse.values.converter import codec_for
from littlehorse.values.converter.codec import keeps_integers
from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.converter.reflection import members_of
from littlehorse.values.converter.type_hints import (
    json_value,
    to_typed_value,
    type_definition,
    value_reader,
    value_writer,
)
from littlehorse.values.converter.unions import WRAPPER, UnionCodec
from littlehorse.values.passing.passage import Passage, is_checked

_ANNOTATIONS_MAX = 4096
"""Number of the converters that are kept. Each version of a workflow has its own classes."""


class Converter:
    """The writers and readers of one annotation. Each is prepared at its first use, so keep it.

    A writer returns a serialized VariableValue. `what` names the value in errors, as in "the parameter order of ship".
    """

    def __init__(self, annotation: Any) -> None:
        self.annotation = annotation
        self._is_checked = is_checked(annotation)
        self._makers: dict[Form, Callable[[Writer], Writer]] = {}

    def _writer(self, form: Form, write_unusual: Callable[[Any], VariableValue]) -> Writer:
        def serialize_unusual(value: Any) -> bytes:
            return write_unusual(value).SerializeToString()

        if form not in self._makers:
            self._makers[form] = compile_writer(self.annotation if self._is_checked else Any, form)
        return self._makers[form](serialize_unusual)

    def _is_declared_as(self, declared: TypeDefinition) -> bool:
        """Returns whether a TaskDef has the type of this annotation, and not that of an earlier one."""
        if not self._is_checked:
            return True
        unmasked = TypeDefinition()
        unmasked.CopyFrom(declared)
        unmasked.ClearField("masked")
        return unmasked == codec_for(self.annotation).definition

    @functools.cached_property
    def write(self) -> Writer:
        """`argument_writer` for a value without a name."""
        return self.argument_writer("the value")

    def argument_writer(self, what: str) -> Writer:
        """Returns the writer for a parameter of a `@task` or a `@workflow`. It raises Unstorable."""
        return self._writer(Form.DECLARED, Passage(self.annotation, what).send)

    def task_result_writer(self, what: str, declared: TypeDefinition) -> Writer:
        """Returns the writer for the result of a `@task` whose TaskDef has a `declared` type, or an empty one.

        It raises RejectedResult; without an annotation, what the `plain_writer` raises.
        """
        if not self._is_checked:
            return self.plain_writer(declared)
        write = Passage(self.annotation, what).result_writer(declared)
        if self._is_declared_as(declared):
            return self._writer(Form.DECLARED, write)
        return lambda value: write(value).SerializeToString()

    def plain_writer(self, declared: TypeDefinition | None = None) -> Writer:
        """Returns the writer for an argument of an external task, or for the result of a function without `@task`.

        Another program may read the contract's values in any way, so nothing counts as a loss. It raises
        SerdeException, TypeError or ValueError.
        """
        declared = type_definition(self.annotation) if declared is None else declared
        write = value_writer(self.annotation, declared)
        if self._is_declared_as(declared):
            return self._writer(Form.UNCHECKED, write)
        return lambda value: write(value).SerializeToString()

    def run_result_writer(self, what: str) -> Writer:
        """Returns the writer for the result of a run, which is JSON without a declared type.

        The annotation must not be None. It raises Unstorable, SerdeException, TypeError or ValueError.
        """
        passage = Passage(self.annotation, what)
        codec = codec_for(self.annotation)
        is_wrapped = isinstance(codec, UnionCodec) and not codec.stands_alone

        def write(value: Any) -> VariableValue:
            passage.check_json(value)
            data = {WRAPPER: value} if is_wrapped else value
            if isinstance(data, bytes) or (codec.definition.HasField("struct_def_id") and is_lh_struct(data)):
                return to_typed_value(data, TypeDefinition())
            return json_value(data)

        return self._writer(Form.RESULT, write)

    @functools.cached_property
    def write_parameter_variable(self) -> Writer:
        """The writer for the Variable of a workflow's parameter, or of a local that has a task's native result.

        It raises like the `plain_writer`, if the workflow has assigned something else.
        """
        return self.plain_writer()

    @functools.cached_property
    def read(self) -> Reader:
        """The reader for an argument of a `@task`. It raises SerdeException, and whatever a validator raises."""
        return self.read_plain

    @functools.cached_property
    def read_plain(self) -> Reader:
        """The reader for an argument of a function without `@task`. It raises like `read`."""
        read = value_reader(self.annotation)
        return prepare_reader(self.annotation, read) if self._is_checked else read

    @functools.cached_property
    def read_in_workflow(self) -> Reader:
        """The reader for an input, a variable or a result in a workflow, where an `int` stays one under `float`.

        It raises ValueMismatch, SerdeException, and whatever a validator raises.
        """
        if self.annotation in (None, NoneType):
            return lambda message: None
        if not self._is_checked:
            return value_reader(self.annotation)
        codec = codec_for(self.annotation)
        has_float = float in members_of(self.annotation)

        def read(message: VariableValue) -> Any:
            if has_float and message.HasField("int"):  # the result of a child keeps its class
                return message.int
            context = contextvars.copy_context()
            context.run(keeps_integers.set, True)
            return context.run(codec.read, message)

        return prepare_reader(self.annotation, read)


@functools.lru_cache(maxsize=_ANNOTATIONS_MAX)
def _cached_converter(annotation: Any, spelling: str) -> Converter:
    return Converter(annotation)


def converter_for(annotation: Any) -> Converter:
    """Returns the converter of any annotation, including None and `Signature.empty`."""
    try:
        return _cached_converter(annotation, repr(annotation))  # unions are equal in any order
    except TypeError:  # the metadata of Annotated is not hashable
        return Converter(annotation)


def _no_form(value: Any) -> Any:
    return None


@functools.lru_cache(maxsize=_ANNOTATIONS_MAX)
def _shown_list_writer(item_class: type) -> Writer:
    return compile_writer(GenericAlias(list, item_class if is_pydantic_model(item_class) else Any), Form.SHOWN)(
        _no_form
    )


def _show_list(value: list[Any]) -> bytes | None:
    item_class: type = type(value[0]) if value else NoneType
    return _shown_list_writer(item_class)(value)


@functools.lru_cache(maxsize=_ANNOTATIONS_MAX)
def variable_form(cls: type) -> Callable[[Any], bytes | None]:
    """Returns the function that serializes a local of a class in the JSON form of its Variable.

    That function raises nothing. It returns None for a value that needs the general rendering.
    """
    if cls is list:
        return _show_list
    is_text = cls in (str, NoneType)
    if not is_text and (cls in (bytes, object, Signature.empty) or not is_checked(cls)):
        return _no_form
    return compile_writer(str if is_text else cls, Form.SHOWN)(_no_form)
