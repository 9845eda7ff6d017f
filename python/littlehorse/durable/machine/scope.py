"""Holds what the activation in the current thread knows. None of it is stored."""

from __future__ import annotations

import sys
import threading
from collections import deque
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from types import CodeType, TracebackType

    from littlehorse.connection.admin.schedule_options_pb2 import ScheduledTime
    from littlehorse.connection.admin.workflow_activation_pb2 import OperationOutcome
    from littlehorse.durable.machine.frames import Frame
    from littlehorse.durable.machine.futures import Task
    from littlehorse.durable.machine.loop import Loop
    from littlehorse.durable.machine.operations import Call, Definition, Operation
    from littlehorse.durable.machine.starts import FailedCall, Start


class Fault(BaseException):
    """A run cannot do what CPython would do. No `except` or `finally` sees it, and the activation is discarded."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        scope.fault = scope.fault or self


Request = tuple[str, bytes]
"""The node of an operation, and its serialized arguments."""


class Host(Protocol):
    """What the machine needs from the version of the workflow that it executes."""

    uses_context: bool
    """Whether the code reads context variables, so that each asyncio task needs a context."""

    tracked_codes: set[int]
    """The ids of the code objects that report by themselves which objects they read."""

    @property
    def run_id(self) -> str:
        """The id of the run, with those of its parents."""

    @property
    def key(self) -> str:
        """The key of a run that has followed an earlier one with this key; otherwise empty."""

    @property
    def scheduled(self) -> ScheduledTime | None:
        """Set if a schedule has started the run."""

    received: list[tuple[int, Any]]
    """The operations that have received events in this activation, with the contents."""

    masked_answers: list[Any]
    """The masked answers that have arrived in this activation."""
    sent_changes: list[Any] | None
    """The database rows in the latest request for a task, with their changes (03/E-2215)."""
    has_unreadable_event: bool

    def request(self, call: Call) -> Request:
        """Converts the arguments of a call. Raises what the call raises for wrong ones, and Fault."""

    def read_content(self, content: Any, annotation: Any, what: str) -> Any:
        """Returns the JSON data of an event or a form as a value of a type. Raises SerdeException."""

    def storable_annotation(self, annotation: Any) -> Any:
        """Returns an annotation without the metadata of `Annotated`, which the server has checked."""

    def parameter_annotations(self, function: Any) -> tuple[Any, ...]:
        """Returns the annotations of the parameters of a function; Any for one without."""

    def original_of(self, definition: Definition) -> Any:
        """Returns the worker's own task or workflow of that name; None if it has none."""

    def is_own_class(self, cls: type) -> bool:
        """Returns whether a class is frozen with the workflow."""

    def traceback(self, code: CodeType, pc: int, inner: TracebackType | None) -> TracebackType | None:
        """Returns a traceback with an entry for the place at which a lowered function waits."""


class Scope(threading.local):
    """The state of one activation. `host` and `loop` exist only during an activation."""

    host: Host
    loop: Loop
    fault: Fault | None = None
    task: Task | None = None
    now = 0.0
    """The server's time at the start of the activation, in seconds since the epoch."""
    began = 0.0
    """The value of `time.monotonic()` at that time."""

    ready: deque[tuple[Any, tuple[Any, ...]]]
    """Callbacks with their arguments."""
    callback: tuple[Any, tuple[Any, ...]] | None = None
    """The callback that is running, with its arguments."""
    yields = 0
    """Number of the calls of `sleep(0)`."""
    moved: dict[int, Task | Operation]
    """The branches whose threads may need a step."""
    return_line = 0
    """The line at which the workflow function has returned, if it has several `return` statements."""

    raised: dict[Task | None, Exception]
    """The latest exception that the code of each branch has raised."""
    cancelled: list[Operation]
    """Operations that the server must stop."""
    cancelled_again: list[Operation]
    """Child runs whose cleanup the server must cancel (03/E-4406)."""
    postponed: Sequence[int] = ()
    """Numbers of the operations that have failed, although the workflow does not know it yet (03/E-1151)."""
    held_handlers = 0
    """Number of the handlers that wait for a rescue (03/E-2320)."""
    paused: Collection[int] = ()
    """The branches of the failed handlers that must not run until a rescue (03/E-3020)."""
    is_deadline = False
    """Whether a timeout causes the current cancellation."""
    new_handlers: dict[int, int] | None = None
    """If the activation has a cancellation of the run: the handlers that each task has entered and not left."""
    is_run_cancelled = False
    """Whether that cancellation is being delivered."""

    outcome: OperationOutcome | None = None
    """The outcome to which the workflow is reacting."""
    tape: list[str] | None = None
    """The lines that `tape.py` has recorded."""

    event = ""
    """NAME/GUID of the event that is being delivered (03/E-1671)."""
    next_event = ""
    """NAME/GUID of the event that a new handler gets."""
    handlers: dict[int, str]
    """The events of the handlers that have begun, by the numbers of their tasks."""

    assignments: dict[str, int]
    """How often the workflow function has assigned each variable."""
    pinned: dict[tuple[str, int], Any]
    """Corrected variables, by their names and the numbers of the assignments that they replace."""

    stacks: list[list[Frame]]
    """The running frames. Each call of `Frame.resume` that has not returned has a list."""
    begun: set[int]
    """Ids of the frames that were called, or resumed after a `yield`, and that no entry of `starts` has yet."""
    starts: list[Start | FailedCall]

    edited: dict[int, list[Any]]
    """See `tracking.Reads`."""
    generators: set[int]
    """Ids of the generators that were created."""
    entered: dict[int, Any]
    """The exit methods of the context managers that are not frozen, and were entered but not left, by their ids."""
    paths: dict[Any, Any]
    """What the live variables of each version lead to."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forgets the previous activation."""
        self.exchange(empty_members())

    def exchange(self, members: dict[str, object]) -> dict[str, object]:
        """Replaces all members, and returns the previous ones. So several activations can take turns in a thread."""
        own = self.__dict__  # each access to an attribute would look the thread up again
        previous = own.copy()
        # Neither of these calls can start a finalizer, which would need a complete scope.
        own.clear()
        own.update(members)
        return previous


def empty_members() -> dict[str, object]:
    """Returns the members of an unused scope. They are all empty."""
    return {
        "ready": deque(),
        "moved": {},
        "raised": {},
        "cancelled": [],
        "cancelled_again": [],
        "handlers": {},
        "assignments": {},
        "pinned": {},
        "stacks": [],
        "begun": set(),
        "starts": [],
        "edited": {},
        "generators": set(),
        "entered": {},
        "paths": {},
    }


scope = Scope()


def returning() -> str:
    """Notes the line of a `return` statement, on which the mask of the result depends, and returns its action."""
    scope.return_line = sys._getframe(1).f_lineno
    return "return"
