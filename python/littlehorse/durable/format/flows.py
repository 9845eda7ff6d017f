"""Declares from which sources each value that leaves a run can derive, so that masks follow it (03/E-1136)."""

from typing import NotRequired, TypedDict

Source = str
"""Where a value has entered the run:

* `NAME` is a variable of the workflow function,
* `TARGET#CALL_SITE` is the result of an operation; only a task or a workflow is named, and the call site may be
  unknown, and
* `!TARGET#CALL_SITE` is its failure.
"""


FIELD_SEPARATOR = "|"
"""Joins a source and the keys that are read from it: `order|lines|*|sku`."""

INSIDE = "?"
"""As the last key, it stands for anything inside the value before it."""

ITSELF = "="
"""Precedes a source if a value may be that source itself, and not just derive from it."""


class Flows(TypedDict):
    """A value is masked if one of its sources was masked in this run."""

    results: dict[str, list[Source]]
    """By the line of the `return` statement; under the empty key, those of all."""
    variables: dict[str, list[Source]]
    arguments: dict[Source, dict[str, dict[str, list[Source]]]]
    """By the operation, the line of the workflow function that calls the helper in which it is (else an empty key),
    and the parameter. `*` stands for its options."""
    lines: dict[str, list[Source]]
    """Everything that each `FILE:LINE` computes with, which an exception from there may quote."""
    unnamed: list[Source]
    """The operations whose results a shortcut may keep outside the variables."""
    by_field: NotRequired["Flows"]
    """The same with the sources of `compiler/masking/fields.py`, if the workflow gets values with masked fields."""
    partly_masked: NotRequired[list[Source]]
    """The operations that are masked only because a masked variable derives from them (03/E-1285)."""
