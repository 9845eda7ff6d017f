"""Declares the kinds of operations, and what a bundle says about the nodes at which the server executes them.

A new kind of wait needs:

1. its name here and in `machine/operations.py`,
2. a function in `primitives.py` for direct calls, which `__init__.py` exports, and a function with the same name in
   `library/` that awaits a `Call`,
3. its calls and their targets in `compiler/spec/call_sites.py`, and its node in `compiler/spec/graph.py`,
4. its arguments in `activation/requests.py`, and its outcome in `activation/outcomes.py`, and
5. what a cancellation does to it, in `Operation.cancel`, if the server may complete it at that moment.
"""

from typing import Final, Literal, NotRequired, TypedDict

TASK: Final = "task"
CHILD: Final = "child"
"""A child run that is awaited."""
START: Final = "start"
"""The start of an independent run."""
RENEW: Final = "renew"
"""The restart of a run by `continue_as_new`."""
SLEEP: Final = "sleep"
DEADLINE: Final = "deadline"
"""A timer that no branch awaits, such as that of a timeout."""
RECEIVE: Final = "receive"
HANDLE: Final = "handle"
"""Takes all events or requests of a name for a handler."""
REPLY: Final = "reply"
"""The answer to a request."""
EMIT: Final = "emit"
SEND: Final = "send"
"""An event for another run."""
ASK: Final = "ask"
"""A user task."""
WAIT: Final = "wait"
"""Not an operation, but a node at which a branch waits for other branches or for a condition."""

NodeKind = Literal[
    "task", "child", "start", "renew", "sleep", "deadline", "receive", "handle", "reply", "emit", "send", "ask", "wait"
]


class StoredNode(TypedDict):
    """The node of one call site and one of its targets."""

    kind: NodeKind
    target: str | None
    """The name of its task, workflow, event or form."""
    place: int | None
    """The number that frozen code passes with the call. None for the node of calls that the source does not show."""
    awaited: str
    """The name of the node that has the outcome. For a child run, that is a second node, which waits for the child."""
    shows: NotRequired[list[str]]
    """The names in the `shows=` of a signed form."""
    shows_in: NotRequired[str]
    """Only from 0.5.0: the helper that has that call, whose variables may hide those of the workflow function."""
