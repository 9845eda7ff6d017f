"""Declares what a worker must know to continue a workflow function that the server has moved by shortcuts.

The server executes trivial code as edges of the WfSpec, on its own variables. A *point* is an `await` of the workflow
function at which such an edge may end. The frame's own hidden variables (`_t1_`), such as the cursor of a loop, are not
on the server, so a point says from which variables of the WfSpec (`_@loop1`) a worker rebuilds them.
"""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

from littlehorse.durable.format.functions import Handler
from littlehorse.durable.format.units import Entry

StoredLoop = tuple[str, int | None, Sequence[str], str]
"""The cursor of a `for` statement:

* the variable of the WfSpec with its position, to whose name `-end` is appended for the items or the end of the range,
* the step of a range, or None for a list,
* the variable and the attributes that lead to the list, if the function has it, and
* the variable that is the current item itself, if there is one.
"""


class StoredPoint(TypedDict):
    """The state of the workflow function while it waits at a node."""

    pc: int
    handlers: Sequence[Handler]
    needs: list[str] | None
    """The variables of the WfSpec that the following shortcuts read, or None if no worker can supply them."""
    is_timed: NotRequired[bool]
    """The server keeps the timeout of a `wait_for` around the call."""
    loops: dict[str, StoredLoop]
    """The cursors of the open loops, by the hidden variables of the frame that hold them."""
    kept: dict[str, str]
    """For further hidden variables of the frame, the variable of the WfSpec that has the value of each."""
    copies: dict[str, str]
    """For further hidden variables of the frame, the variable of the function that has the same value."""
    entry: NotRequired[Entry | None]
    """The task or workflow that the node calls, whose signature has the type of the result.

    For an event, a form or a fan-out, the bundle's `types` has that type under `_@outputPC` instead.
    """


class StoredShortcuts(TypedDict, total=False):
    """The shortcuts of a workflow. All keys are present, or none if the workflow cannot have shortcuts."""

    points: dict[str, StoredPoint]
    """The points, by the names of their nodes."""
    unbound: list[str]
    """The variables that may be read before they are assigned. The server has null for them until then."""
    has_definitions: bool
    """Whether block 0 defines functions, so that a worker must execute it before it moves the frame."""
