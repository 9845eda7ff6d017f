"""Holds the state of the activation that the current thread executes. None of it is stored.

Frozen code calls the machine without passing a context, so the machine finds the event loop, the running task and the
clock in the thread-local object `scope`. Each activation begins with an empty `ScopeState`. Whatever must last until
the next activation belongs in the `Loop` or in the notes of the run.

A *handler* is the handler of an event here, except in `new_handlers`, which counts `except` and `finally` blocks.
"""

from __future__ import annotations

import operator
import sys
import threading
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from littlehorse._values.files.upload import upload_checks

if TYPE_CHECKING:
    from types import CellType, CodeType, TracebackType

    from littlehorse._connection.admin.inbox_pb2 import AnswerAuthor
    from littlehorse._connection.admin.schedule_options_pb2 import ScheduledTime
    from littlehorse._connection.admin.workflow_activation_pb2 import OperationOutcome
    from littlehorse.durable.machine.frames import Frame
    from littlehorse.durable.machine.futures import Future, Task
    from littlehorse.durable.machine.loop import Loop
    from littlehorse.durable.machine.operations import Call, Definition, Operation
    from littlehorse.durable.machine.starts import FailedCall, Start
    from littlehorse.durable.machine.unstarted import UnstartedCall
    from littlehorse.worker.calling.task_log import RecordTaker

UNFINISHED_HANDLER = (
    "The run cannot continue as new, because the work of a running handler would be lost: "
    "put `await finish_handlers()` before the call"
)


class Fault(BaseException):
    """The error of a run that cannot do what plain Python would do, such as keeping a socket across an `await`.

    The workflow must not catch it, because it would then continue differently from plain Python. So a Fault records
    itself in the scope, and frames stop as soon as they see it there. The changes of the activation are discarded.
    Only in a run that is being cancelled, the cancellation is raised in its place, so that the run can clean up.
    """

    def __init__(self, text: str) -> None:
        super().__init__(text)
        scope.fault = scope.fault or self


Request = tuple[str, bytes]
"""The node of an operation, and its serialized arguments."""


class Watching(Protocol):
    """What the machine tells the code that watches the values of signed forms (`activation/signed_values/`)."""

    def add_call(self, call: object, cells: Mapping[str, CellType], is_form: bool) -> None:
        """Learns of a call that may lead to a signature, with the variables that it shows or gets, by their paths."""

    def begin_round(self, cells: Mapping[str, CellType], assigned: tuple[str, ...]) -> None:
        """Learns that a loop begins a round. It assigns these variables, of which forms may show those in `cells`."""

    def execute(self, callback: object, arguments: tuple[object, ...]) -> None:
        """Executes a callback of the loop, and notices what a handler changes."""

    def on_idle(self) -> None:
        """Compares the values once all branches wait. It may make branches ready again."""


class Host(Protocol):
    """What the machine needs from the version of the workflow that it executes."""

    uses_context: bool
    """Whether the code reads context variables, so that each asyncio task needs a context."""

    tracked_codes: set[int]
    """The ids of the code objects that report by themselves which objects they read."""

    known_lines: dict[tuple[int, int], int]
    """The lines that were looked up, by the id of frozen code and the offset of an instruction."""

    @property
    def run_id(self) -> str:
        """The id of the run, with those of its parents."""

    @property
    def key(self) -> str:
        """The key of a run that has followed an earlier one with this key; otherwise empty."""

    @property
    def scheduled(self) -> ScheduledTime | None:
        """Set if a schedule has started the run."""

    @property
    def starter(self) -> str:
        """The name of the authenticated caller that has started the run; otherwise empty."""

    @property
    def forbids_losses(self) -> bool:
        """Whether the run has begun under the rules by which lost work is an error (03/E-7500)."""

    @property
    def awaits_threads(self) -> bool:
        """Whether a timeout waits for the end of a task that cannot be interrupted (03/E-7031)."""

    cancellation_for: Callable[[Fault], BaseException | None]
    """Returns the CancelledError that replaces a Fault in the code of a cancelled run, if any (03/E-7513)."""

    received: list[tuple[int, Any]]
    """The operations that have received events in this activation, with the contents."""

    before_requests: dict[str, Any]
    """What the handlers could reach before the requests of tasks, by the ids of these (09/E-7006)."""

    masked_answers: list[Any]
    """The masked answers that have arrived in this activation."""
    answer_authors: list[tuple[object, AnswerAuthor]]
    """The answers that have arrived in this activation, with their authors."""
    sent_changes: list[Any] | None
    """The database rows in the latest request for a task, with their changes (03/E-2215)."""
    has_unreadable_event: bool

    def request(self, call: Call) -> Request:
        """Converts the arguments of a call. Raises what the call raises for wrong ones, and Fault."""

    def needed_watcher(self) -> Watching:
        """Returns the watcher of the activation, after creating it if necessary."""

    def bind_signature(self, signer: str, answer: object) -> dict[str, object]:
        """Binds the values of the running `ask_signed`, whose answer is valid, and returns them."""

    def unstable_parts(self, form: Any, prefill: Any) -> Any:
        """Returns the finished records in a prefill that a second validation would change, for `read_content`."""

    def read_content(self, content: Any, annotation: Any, what: str, unstable: Any = None) -> Any:
        """Returns the JSON data of an event or a form as a value of a type. Raises SerdeException."""

    def storable_annotation(self, annotation: Any) -> Any:
        """Returns an annotation without the metadata of `Annotated`, which the server has checked."""

    def parameter_annotations(self, function: Any) -> tuple[Any, ...]:
        """Returns the annotations of the parameters of a function; Any for one without."""

    def original_of(self, definition: Definition) -> Any:
        """Returns the worker's own task or workflow of that name; None if it has none."""

    def is_own_class(self, cls: type) -> bool:
        """Returns whether a class is frozen with the workflow."""

    def on_interrupted(self, frame: Frame, is_own_error: bool) -> None:
        """Learns that a frame has raised an exception itself, or has got one at its `await`."""

    def on_unbound(self, error: NameError) -> None:
        """Learns that the code has read an unbound variable. Records a Fault if a skip has caused that (03/E-7505)."""

    def is_discarding(self) -> bool:
        """Returns whether the current callback collects exceptions for a `gather` whose list the code ignores."""

    def require_ignored_result(self, skipped: Future, is_awaited: bool) -> None:
        """Raises Fault unless the code that reads a skipped branch, with `await` or `result()`, ignores its result."""

    def traceback(self, code: CodeType, pc: int, inner: TracebackType | None) -> TracebackType | None:
        """Returns `inner` with a further entry for the line at which a lowered function waits."""


class ScopeState:
    """The state of one activation. `host` and `loop` exist only during an activation."""

    host: Host
    loop: Loop
    fault: Fault | None
    task: Task | None
    logger: RecordTaker | None
    """What gets the records that the workflow logs."""
    now: float
    """The server's time at the start of the activation, in seconds since the epoch."""
    began: float
    """The value of `time.monotonic()` at that time."""

    ready: deque[tuple[Any, tuple[Any, ...]]]
    """Callbacks with their arguments."""
    callback: tuple[Any, tuple[Any, ...]] | None
    """The callback that is running, with its arguments."""
    yields: int
    """Number of the calls of `sleep(0)`."""
    moved: dict[int, Task | Operation]
    """The branches that have run, begun or ended in this activation. Their threads may need a step."""
    return_line: int
    """The line at which the workflow function has returned, if it has several `return` statements."""

    raised: dict[Task | None, Exception]
    """The latest exception that the code of each branch has raised."""
    cancelled: list[Operation]
    """Operations that the server must stop."""
    cancelled_again: list[Operation]
    """Child runs whose cleanup the server must cancel (03/E-4406)."""
    cancelled_too_late: list[Future]
    """Futures that had already ended when they were cancelled."""
    unbound: dict[str, int]
    """The variables that skips have unbound in this activation, with the numbers of the skipped tasks."""
    races: dict[object, list[Future]]
    """The futures of each `asyncio.wait` with FIRST_COMPLETED that has ended."""
    postponed: Sequence[int]
    """Numbers of the operations that have failed, although the workflow does not know it yet (03/E-1151)."""
    blocked_handlers: int
    """Number of the handlers that wait for a rescue (03/E-2320)."""
    paused: Collection[int]
    """The branches of the failed handlers that must not run until a rescue (03/E-3020)."""
    is_deadline: bool
    """Whether a timeout causes the current cancellation."""
    new_handlers: dict[int, int] | None
    """The number of the `except` and `finally` blocks that each branch has entered in this activation and not left. It
    is None unless a cancellation of the run follows other outcomes in the request (03/E-1972)."""
    is_run_cancelled: bool
    """Whether the cancellation of the run is being delivered."""

    outcome: OperationOutcome | None
    """The outcome to which the workflow is reacting."""
    recorded_values: list[str] | None
    """The lines that `recorded_values.py` has recorded."""

    event: str
    """NAME/GUID of the event that is being delivered (03/E-1671)."""
    next_event: str
    """NAME/GUID of the event that a new handler gets."""
    handlers: dict[int, str]
    """The events of the handlers that have begun, by the numbers of their tasks."""

    assignments: dict[str, int]
    """How often the workflow function has assigned each variable."""
    pinned: dict[tuple[str, int], Any]
    """The values of corrected variables, by the name and the number of the assignment to replace: see `Frame.pin`."""

    stacks: list[list[Frame]]
    """The running frames. Each call of `Frame.resume` that has not returned has a list."""
    begun: set[int]
    """Ids of the frames that were called, or resumed after a `yield`, and that no entry of `starts` has yet."""
    starts: list[Start | FailedCall]
    unstarted: dict[int, UnstartedCall]
    """The calls that were not awaited where they were made, by their ids. Some may have started since."""

    edited: dict[int, list[Any]]
    """See `tracking.Reads`."""
    generators: set[int]
    """Ids of the generators that were created."""
    entered: dict[int, Any]
    """The exit methods of the open context managers whose code is not frozen, by the ids of the methods."""
    own_contexts: Collection[str]
    """The classes of the context managers that this process has entered in earlier activations of the run."""
    has_earlier_rules: Callable[[], bool]
    """Returns whether the version keeps the rules of 0.4.0 (03/E-6450). It may ask the server, and raise Fault."""
    paths: dict[Any, Any]
    """A cache for `activation/worker_supplied.py` of the objects that worker-supplied variables lead to."""
    watcher: Watching | None
    """None unless the run has signed forms or signed inputs."""
    has_loaded: bool
    """Whether the loading of a version or a run may have left something here, outside any activation."""

    __slots__ = (
        "assignments", "began", "begun", "blocked_handlers", "callback", "cancelled", "cancelled_again",
        "cancelled_too_late", "edited", "entered", "event", "fault", "generators", "handlers", "has_earlier_rules",
        "has_loaded", "host", "is_deadline", "is_run_cancelled", "logger", "loop", "moved", "new_handlers",
        "next_event", "now", "outcome", "own_contexts", "paths", "paused", "pinned", "postponed", "races", "raised",
        "ready", "recorded_values", "return_line", "stacks", "starts", "task", "unbound", "unstarted", "watcher",
        "yields",
    )  # fmt: skip

    def __init__(self) -> None:
        self.fault = None
        self.task = None
        self.logger = None
        self.now = 0.0
        self.began = 0.0
        self.ready = deque()
        self.callback = None
        self.yields = 0
        self.moved = {}
        self.return_line = 0
        self.raised = {}
        self.cancelled = []
        self.cancelled_again = []
        self.cancelled_too_late = []
        self.unbound = {}
        self.races = {}
        self.postponed = ()
        self.blocked_handlers = 0
        self.paused = ()
        self.is_deadline = False
        self.new_handlers = None
        self.is_run_cancelled = False
        self.outcome = None
        self.recorded_values = None
        self.event = ""
        self.next_event = ""
        self.handlers = {}
        self.assignments = {}
        self.pinned = {}
        self.stacks = []
        self.begun = set()
        self.starts = []
        self.unstarted = {}
        self.edited = {}
        self.generators = set()
        self.entered = {}
        self.own_contexts = ()
        self.has_earlier_rules = bool  # returns False
        self.paths = {}
        self.watcher = None
        self.has_loaded = False


if TYPE_CHECKING:
    _ThreadLocalState = ScopeState
else:
    _ThreadLocalState = threading.local


class Scope(_ThreadLocalState):
    """The thread-local access to the `ScopeState` in `current`: `scope.task` means `scope.current.task`.

    The activations of a batch take turns in one thread by replacing `current`. Each access to this object looks up the
    thread, and costs as much as ten plain accesses, so code that runs often reads `current` once.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forgets the previous activation."""
        self.current = ScopeState()


def _forwarded(name: str) -> property:
    return property(operator.attrgetter(f"current.{name}"), lambda self, value: setattr(self.current, name, value))


for _name in ScopeState.__slots__:
    setattr(Scope, _name, _forwarded(_name))

scope = Scope()


def _refuse_upload() -> None:
    """The state of a run is compressed, so the run would not hold a blob that only its state names."""
    if hasattr(scope, "loop"):
        raise RuntimeError("A workflow cannot upload a file: call File.upload in a task, and return the file")


upload_checks.append(_refuse_upload)


def returning() -> str:
    """Records the line of a `return` statement, and returns the name of its action.

    The line decides whether the result of the run is masked.
    """
    scope.return_line = sys._getframe(1).f_lineno
    return "return"
