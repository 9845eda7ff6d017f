"""Declares from which sources each value that leaves a run can derive, so that masks follow it (03/E-1136).

In `await notify(card[-4:])`, the argument has the source `card`. The compiler records such *flows* in the bundle. If
`card` is masked in a run, its worker looks up the flows and masks that argument too (`activation/masks/`).
"""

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

OPTIONS = "*"
"""Stands for the options of a call among its parameters."""


def shown_argument(path: str) -> str:
    """Returns the parameter under which `arguments` has the sources of a value in the `shows=` of a form."""
    return f"shows {path}"


def reply_to(request: str) -> Source:
    """Returns the operation under which `arguments` has the sources of the replies to a request, as its OPTIONS."""
    return f"reply {request}"


class Flows(TypedDict):
    """The sources of each value that leaves a run. A value is masked if one of its sources was masked in this run."""

    results: dict[str, list[Source]]
    """The sources of the result, by the line of the `return` statement. The empty key has those of every `return`."""
    variables: dict[str, list[Source]]
    arguments: dict[Source, dict[str, dict[str, list[Source]]]]
    """The sources of the arguments of operations, under three keys:

    1. the operation,
    2. the line of the workflow function that calls the helper with the operation, or an empty key without a helper, and
    3. the parameter, or `*` for the options of the call.
    """
    lines: dict[str, list[Source]]
    """The sources of all values that each `FILE:LINE` computes with. An exception from that line may quote them."""
    unnamed: list[Source]
    """The operations whose results a shortcut may keep outside the variables."""
    by_field: NotRequired[Flows]
    """The same flows for single fields (`compiler/masking/fields.py`), if the workflow gets masked fields."""
    partly_masked: NotRequired[list[Source]]
    """The operations that are masked only because a masked variable derives from them (03/E-1285)."""
