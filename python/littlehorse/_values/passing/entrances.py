"""Reads a value that enters an application by an annotation with validators outside a model (03/E-8050).

The code gets what Pydantic's `TypeAdapter` returns. Most validators take the value that the usual reader returns. But a
`BeforeValidator` needs the JSON, and the `__post_init__` of a dataclass needs the results of its fields' validators. So
`_DeferringBuilder` leaves these parts unconverted, and `conditions.py` completes them.
"""

from __future__ import annotations

import functools
import inspect
import re
from collections.abc import Callable
from dataclasses import replace
from inspect import Parameter
from typing import Any

from littlehorse._values.boundaries import ARGUMENT_RULES
from littlehorse._values.converter import TypeCodec, ValueMismatch
from littlehorse._values.converter.codec_builder import ANYTHING
from littlehorse._values.converter.containers import TupleCodec
from littlehorse._values.converter.records import RecordCodec
from littlehorse._values.notes.annotations import FullCodecBuilder, codecs_in, full_codec_for
from littlehorse._values.notes.format import classes_as_sent, notes_of
from littlehorse._values.notes.parts import Part
from littlehorse._values.notes.restoring import restore
from littlehorse._values.passing.conditions import (
    Unbuilt,
    has_validators,
    needs_unconverted_parts,
    takes_raw_input,
    validated,
    validated_argument,
)
from littlehorse._values.passing.contents import NotedContent, read_data
from littlehorse._values.passing.sending import data_inside
from littlehorse.exceptions import SerdeException
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model.type_definition_pb2 import VariableValue

FROM_OWN_STEP = "typing.Annotated"
"""The name in the line `as_sent` with which the server marks an input that a run of the same application has passed."""

_OF_OBJECTS = re.compile(rb'"(as_sent|attributes|class|constant|finished|own|private|raw|row)":')
"""The keys of notes by which a Python sender describes its finished objects, whose constructors have run."""
_RULES = replace(ARGUMENT_RULES, prefers_annotation=True)


class _DeferringBuilder(FullCodecBuilder):
    """Builds a codec that reads raw input as JSON, and the records around validators as `Unbuilt`."""

    def codec(self, annotation: object) -> TypeCodec:
        if not has_validators(annotation):
            return FullCodecBuilder().codec(annotation)
        if not takes_raw_input(annotation):
            return super().codec(annotation)
        # The JSON of these classes is our own encoding, which Pydantic would misread.
        usual = FullCodecBuilder().codec(annotation)
        classes = [cls for part in codecs_in(usual) for cls in part.classes()]
        return usual if bytes in classes or any(map(is_lh_struct, classes)) else ANYTHING

    def _class(self, plain: object, kind: type, arguments: tuple[Any, ...]) -> TypeCodec:
        is_new = plain not in self._classes
        codec = super()._class(plain, kind, arguments)
        if is_new and isinstance(codec, TupleCodec):
            codec.make = _unbuilt(list, kind, lambda items: kind(*items.values()))
        elif is_new and isinstance(codec, RecordCodec) and codec.classes() == (kind,):
            codec.make = _unbuilt(dict, kind, functools.partial(codec.constructed, codec.make))
        return codec


def _unbuilt(base: type, cls: type, build: Callable[[Any], object]) -> type:
    return type(cls.__name__, (base, Unbuilt), {"cls": cls, "build": staticmethod(build)})


@functools.lru_cache(maxsize=1024)
def _cached_codec(annotation: object, spelling: str) -> TypeCodec:
    return _DeferringBuilder().codec(annotation)


def _is_deferred(annotation: object, notes: bytes) -> bool:
    return needs_unconverted_parts(annotation) and not _OF_OBJECTS.search(notes)


def _read_deferred(data: object, notes: bytes, annotation: object) -> object:
    try:
        codec = _cached_codec(annotation, repr(annotation))
    except TypeError:  # the metadata of Annotated is not hashable
        codec = _DeferringBuilder().codec(annotation)
    if notes:
        return restore(notes, Part(data, codec), _RULES)
    return None if data is None else codec.from_json(data)


def is_from_own_step(message: VariableValue) -> bool:
    """Returns whether the input of a run comes from its own application, and so passes no validator."""
    return FROM_OWN_STEP in classes_as_sent(notes_of(message))


def validates_itself(function: Callable[..., object]) -> bool:
    """Returns whether a function has Pydantic's `validate_call`, which applies the validators of its parameters."""
    return hasattr(inspect.unwrap(function, stop=lambda layer: hasattr(layer, "raw_function")), "raw_function")


def read_entering(message: VariableValue, parameter: Parameter, read: Callable[[VariableValue], Any]) -> Any:
    """Returns an argument after its validators. `read` is its usual reader. Raises like that, and ValueMismatch."""
    annotation, notes = parameter.annotation, notes_of(message)
    if not _is_deferred(annotation, notes):
        return validated_argument(read(message), parameter)
    try:
        value = _read_deferred(data_inside(message, full_codec_for(annotation)), notes, annotation)
    except ValueMismatch as mismatch:
        raise mismatch.inside(parameter.name) from mismatch.__cause__
    return validated_argument(value, parameter)


def read_entering_content(content: object, annotation: object, what: str) -> Any:
    """Like `read_data`, but applies the validators to an event, a request or an answer."""
    if not has_validators(annotation):
        return read_data(content, annotation, what)
    data, notes = content if type(content) is NotedContent else (content, b"")
    try:
        if data is not None and _is_deferred(annotation, notes):
            return validated(_read_deferred(data, notes, annotation), annotation)
        return validated(read_data(content, annotation, what), annotation)
    except ValueMismatch as mismatch:
        raise SerdeException(f"{what} is not valid: {mismatch}") from mismatch
