"""Holds what the activation in the current thread knows. None of it is stored."""

from __future__ import annotations

import sys
import threading
from collections import deque
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

if TYPE_CHECKING:
    from types import CodeType, TracebackType

    from littlehorse.connection.admin.schedule_options_pb2 import ScheduledTime
    from littlehorse.durable.machine.futures import Task
    from littlehorse.durable.machine.loop import Loop
    from littlehorse.durable.machine.operations import Call, Operation


class Fault(BaseException):
    """A run cannot do what CPython would do. No `except` or `finally` sees it, and the activation is discarded."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        scope.fault = scope.fault or self


class Request(NamedTuple):
    """The node of an operation, and its serialized arguments."""

    node: str
    arguments: bytes


class Host(Protocol):
    """What the machine needs from the version of the workflow that it executes."""

    uses_context: bool
    """Whether the code reads context variables, so that each asyncio task needs a context."""

    run_id: str
    key: str
    scheduled: ScheduledTime | None

    received: list[tuple[int, Any]]
    """The operations that have received events in this activation, with the contents."""

    masked_answers: list[Any]
    """The masked answers that have arrived in this activation."""
    has_unreadable_event: bool

    def request(self, call: Call) -> Request:
        """Converts the arguments of a call. Raises what the call raises for wrong ones, and Fault."""

    def read_content(self, content: Any, annotation: Any, what: str) -> Any:
        """Returns the JSON data of an event or a form as a value of a type. Raises SerdeException."""

    def storable_annotation(self, annotation: Any) -> Any:
        """Returns an annotation without the metadata of `Annotated`, which the server has checked."""

    def parameter_annotations(self, function: Any) -> tuple[Any, ...]:
        """Returns the annotations of the parameters of a function; Any for one without."""

    def is_tracked(self, code: CodeType) -> bool:
        """Returns whether a function reports by itself which objects it reads."""

    def traceback(self, code: CodeType, pc: int, inner: TracebackType | None) -> TracebackType | None:
        """Returns a traceback with an entry for the place at which a lowered function waits."""


class Scope(threading.local):
    """The state of one activation."""

    host: Host
    loop: Loop

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forgets the previous activation."""
        vars(self).clear()
        self.fault: Fault | None = None
        self.task: Task | None = None
        self.ready: deque[tuple[Any, tuple[Any, ...]]] = deque()
        """Callbacks with their arguments."""
        self.moved: dict[int, Task | Operation] = {}
        """The branches whose threads may need a step."""
        self.cancelled: list[Operation] = []
        """Operations that the server must stop."""
        self.postponed: list[int] = []
        """Numbers of the operations that have failed, although the workflow does not know it yet (03/E-1151)."""
        self.is_deadline = False
        """Whether a timeout causes the current cancellation."""
        self.new_handlers: dict[int, int] | None = None
        """If the activation has a cancellation of the run: the handlers that each task has entered and not left."""
        self.is_run_cancelled = False
        """Whether that cancellation is being delivered."""
        self.event = self.next_event = ""
        """NAME/GUID of the event that is being delivered, and of the one that a new handler gets (03/E-1671)."""
        self.handlers: dict[int, str] = {}
        """The events of the handlers that have begun, by the numbers of their tasks."""
        self.yields = 0
        self.return_line = 0
        """The line at which the workflow function has returned, if it has several such."""
        self.assignments: dict[str, int] = {}
        """How often the workflow function has assigned each variable."""
        self.pinned: dict[tuple[str, int], Any] = {}
        """Corrected variables, by their names and the numbers of the assignments that they replace."""
        self.touched: set[int] = set()
        """Ids of objects from which the workflow may have reached and changed any other."""
        self.changed: set[int] = set()
        """Ids of objects that may have changed themselves."""
        self.edited: dict[int, list[Any]] = {}
        """Ids of containers that may have grown, with the keys that were set; for a set, with its new items."""
        self.generators: set[int] = set()
        """Ids of the generators that were created."""
        self.entered: dict[int, Any] = {}
        """The exit methods of the context managers that are not frozen, and were entered but not left, by their ids."""
        self.paths: dict[Any, Any] = {}
        """What the live variables of each version lead to."""
        self.now = 0.0
        """The server's time at the start of the activation, in seconds since the epoch."""
        self.began = 0.0
        """The value of `time.monotonic()` at that time."""


scope = Scope()


def returning() -> str:
    """Notes the line of a `return` statement, on which the mask of the result depends, and returns its action."""
    scope.return_line = sys._getframe(1).f_lineno
    return "return"
