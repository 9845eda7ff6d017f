"""Says which annotations can be read from JSON alone, and defines the error for a result that cannot be passed."""

from __future__ import annotations

import functools
import reprlib
from inspect import Signature
from types import NoneType
from typing import Any

from littlehorse._values.converter import UnsupportedAnnotation, codec_for
from littlehorse._values.passing.annotations import classes_in, type_of
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.types import Type
from littlehorse._values.passing.unions import has_validators

_SHOWN_MAX = 8_000
"""Number of the characters of a result that its error shows."""


class RejectedResult(Unstorable):
    """A result that a task cannot pass on. Its text shows the result, so that an operator can supply it (03/E-2232)."""

    consequence = "The task has had its effect, and need not run again: `lh runs rescue RUN --result VALUE`"

    def __init__(self, reason: object, result: object = None) -> None:
        super().__init__(reason)
        self._shown = _shown(result)

    def __str__(self) -> str:
        return f"{super().__str__()}. {self.consequence}. It has returned {self._shown}"


def _shown(result: object) -> str:
    """Returns the `repr` of a value, with a description in place of each part whose own one fails."""
    writer = reprlib.Repr()
    writer.maxlevel = 8
    writer.maxstring = writer.maxother = writer.maxlong = _SHOWN_MAX
    writer.maxdict = writer.maxlist = writer.maxtuple = writer.maxset = writer.maxfrozenset = writer.maxdeque = 200
    try:
        text = writer.repr(result)
    except Exception:  # `reprlib` chooses its method by the name of a class
        text = f"a {type(result).__qualname__}"
    return text if len(text) <= _SHOWN_MAX else f"{text[:_SHOWN_MAX]}..."


def is_checked(annotation: object) -> bool:
    """Returns whether an annotation determines how its values are read from their JSON alone."""
    try:
        return annotation not in (Signature.empty, None, NoneType) and bool(codec_for(annotation))
    except UnsupportedAnnotation:
        return False


def classes_with_validators(annotation: object) -> set[Any]:
    """Returns the classes of the records in an annotation whose own code runs when they are read."""
    try:
        return _classes_with_validators(type_of(annotation))
    except UnsupportedAnnotation:  # no workflow can read such a value
        return set()


@functools.lru_cache(maxsize=1024)
def _classes_with_validators(type: Type) -> set[object]:
    return set(filter(has_validators, classes_in(type)))
