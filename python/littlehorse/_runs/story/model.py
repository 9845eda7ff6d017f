"""The data model of a run description. It has no formatting: terminals, pages and programs display it differently.

Values, ids and times are messages of the contract. Statuses have their names in the contract, e.g. "RUNNING".
"""

from __future__ import annotations

from dataclasses import dataclass, field

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse._runs.story.program import Frame, Program
from littlehorse.model import VariableValue, WfRunId, WfSpecId

STOPPED = "stopped from outside"
"""Entry of `Thread.halted_by`: a client has stopped this thread itself."""


@dataclass(frozen=True, slots=True)
class NamedValue:
    """A variable, an input or a field of a form."""

    name: str
    value: VariableValue


@dataclass(frozen=True, slots=True)
class Problem:
    """An error or an exception. `name` is the kind of error, or the exception's own name.

    `message` is the original text. `told` is the part that is relevant to the author of the task: a traceback in it
    begins at the author's own function.
    """

    name: str
    message: str
    told: str
    content: VariableValue | None = None


@dataclass(frozen=True, slots=True)
class Attempt:
    """One attempt of a task. `same_as` is the number of an earlier attempt with the same problem."""

    number: int
    status: str
    worker: str
    started: Timestamp | None
    ended: Timestamp | None
    output: VariableValue | None
    problem: Problem | None
    log: str
    same_as: int | None = None


@dataclass(frozen=True, slots=True)
class Worker:
    """A worker that polls a TaskDef, and the time of its latest heartbeat."""

    id: str
    heard_of: Timestamp


@dataclass(frozen=True, slots=True)
class Turn:
    """The place of a task or run that waits for a limit.

    Of those with the same `value` of the input `by`, `running` have a permit and `before` are ahead in the queue.
    With `waits_for_period`, the limit's period has already had `starts` starts, and the wait lasts until it is over.
    """

    limit: str
    by: str
    value: str
    running: int
    starts: int
    before: int
    waits_for_period: bool = False
    weight: str = ""
    """The input whose values `starts` adds up, if the limit has weights."""


@dataclass(frozen=True, slots=True)
class CheckpointLog:
    """The log of a checkpoint; without `time`, a note about checkpoints that are missing."""

    number: int
    time: Timestamp | None
    text: str


@dataclass(frozen=True, slots=True)
class Task:
    """A TaskRun with all its attempts.

    `workers` is None unless the task waits in its queue, `turn` is None unless it waits for a limit. A withdrawn task
    is TASK_PENDING, and no worker gets it unless its thread is resumed.
    """

    name: str
    guid: str
    status: str
    inputs: tuple[NamedValue, ...]
    attempts: tuple[Attempt, ...]
    workers: tuple[Worker, ...] | None = None
    turn: Turn | None = None
    is_withdrawn: bool = False
    task_def: str = ""
    """The TaskDef, if `name` is that of a function of a Python workflow."""
    workflow: str = ""
    """The workflow whose workers get the task, if it is a built-in step."""
    checkpoints: tuple[CheckpointLog, ...] = ()
    next_attempt: Timestamp | None = None
    """When the pause before a retry ends, if the server says so."""
    deadline_ms: int = 0
    """The deadline for its retries, if it has failed without using all of them."""
    is_held: bool = False
    """Whether its next attempt waits until a worker has executed its workflow, or that of a related run."""


@dataclass(frozen=True, slots=True)
class Owner:
    """The assignee of a user task: a user, a group, a user as member of a group, or none (both are empty)."""

    user: str = ""
    group: str = ""


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One entry of the audit log of a user task.

    `kind` is the event's name in the contract, e.g. "assigned"; `owner` is the new assignee, `before` the previous one;
    `by` is the user that caused the event; `text` is a comment or a reason; `task` is a task that the event started.
    """

    time: Timestamp
    kind: str
    by: str = ""
    owner: Owner | None = None
    before: Owner | None = None
    fields: tuple[NamedValue, ...] = ()
    comment: int | None = None
    text: str = ""
    task: Task | None = None


@dataclass(frozen=True, slots=True)
class UserTask:
    """A UserTaskRun: a form that a person fills in."""

    form: str
    guid: str
    status: str
    owner: Owner
    notes: str
    results: tuple[NamedValue, ...]
    log: tuple[LogEntry, ...]


@dataclass(frozen=True, slots=True)
class AwaitedEvent:
    """An external event that a step waits for. `guid` is empty until it has arrived. `key` may be masked."""

    name: str
    key: str | None
    guid: str
    came: Timestamp | None
    content: VariableValue | None
    is_timed_out: bool


@dataclass(frozen=True, slots=True)
class ThrownEvent:
    """A WorkflowEvent that a step threw."""

    name: str
    number: int
    content: VariableValue | None


@dataclass(frozen=True, slots=True)
class Sleep:
    """A step that waits until a given time."""

    until: Timestamp


@dataclass(frozen=True, slots=True)
class AwaitedThread:
    """A thread that a step waits for. `state` is the state of the waiting, `status` that of the thread."""

    number: int
    state: str
    status: str


@dataclass(frozen=True, slots=True)
class AwaitedThreads:
    """All threads that a step waits for."""

    threads: tuple[AwaitedThread, ...]


@dataclass(frozen=True, slots=True)
class ChildRun:
    """A child WfRun that a step starts or waits for. `id` is None until the run has started."""

    id: WfRunId | None
    wf_spec: str
    inputs: tuple[NamedValue, ...]
    is_awaited: bool


@dataclass(frozen=True, slots=True)
class Condition:
    """A step that waits until a condition holds."""


Detail = Task | UserTask | AwaitedEvent | ThrownEvent | Sleep | AwaitedThreads | ChildRun | Condition


@dataclass(frozen=True, slots=True)
class Failure:
    """A failure of a step, and whether a handler handled it."""

    problem: Problem
    is_handled: bool


@dataclass(frozen=True, slots=True)
class Step:
    """A NodeRun. `passes_on` is True if the step did nothing but let the thread continue.

    `name` is what people see: `node` without its number and kind. `frames` has its lines in the
    source of a Python workflow, the outermost call first.

    A step of a resumable WfSpec has a `role` unless it is an operation. At an `activation`, a worker executes the
    workflow's code. A `join` waits for other branches, a `condition` for `until`, and a `handler` for the events of
    `@on`. A `deadline` is the timer of a timeout.
    """

    position: int
    node: str
    kind: str
    status: str
    arrived: Timestamp
    ended: Timestamp | None
    detail: Detail | None
    failures: tuple[Failure, ...]
    error: Problem | None
    passes_on: bool
    name: str = ""
    frames: tuple[Frame, ...] = ()
    role: str = ""
    is_in_call: bool = False
    """Whether its branch has reached it through a function of the workflow, and is not just this operation."""
    is_internal: bool = False
    """Whether it is no step of the source."""
    added_at: str = ""
    """The file and the line at which a builder has added its node."""

    @property
    def place(self) -> str:
        """The name, and the line if there is a source."""
        return f"{self.name}, line {self.frames[-1].line}" if self.frames else self.name


@dataclass(frozen=True, slots=True)
class ThreadOrigin:
    """The thread that started this one, and the position of the step that did, if it was a step."""

    thread: int
    position: int | None


@dataclass(frozen=True, slots=True)
class Thread:
    """A ThreadRun with its steps in order. `halted_by` describes why it is halted.

    `is_stopped` is True if a client has stopped it, or a thread above it. People see `title`, not `name`.
    `raised` is the exception with which a branch has completed, because its TaskGroup or `gather` collects it.
    """

    number: int
    name: str
    role: str
    status: str
    started: Timestamp
    ended: Timestamp | None
    error: Problem | None
    halted_by: tuple[str, ...]
    variables: tuple[NamedValue, ...]
    output: VariableValue | None
    steps: tuple[Step, ...]
    origin: ThreadOrigin | None
    is_stopped: bool = False
    title: str = ""
    raised: Problem | None = None
    is_abandoned: bool = False
    """Whether its parent has stopped waiting for it."""
    is_branch: bool = False
    """Whether it is an asyncio task or a timer of a resumable WfSpec. Such a thread never fails by itself."""

    @property
    def shown_status(self) -> str:
        """The status that people see. A branch that has raised an exception has failed."""
        if self.raised is None:
            # The run has failed before the branch could take the failure of its step.
            last = (it.status for it in reversed(self.steps) if it.role != "activation")
            status = next(last, "") if self.is_branch and self.status == "HALTED" else ""
            return status if status in ("ERROR", "EXCEPTION") else self.status
        return "ERROR" if self.raised.name.isupper() else "EXCEPTION"


@dataclass(frozen=True, slots=True)
class UnclaimedEvent:
    """An external event that no step has consumed yet."""

    name: str
    guid: str
    came: Timestamp
    content: VariableValue


@dataclass(frozen=True, slots=True)
class Cancellation:
    """How a run was ended from outside. `name` is "cancelled" or "replaced".

    `details` continues a sentence that ends with the name, e.g. " by ann: ordered twice". It may be empty.
    """

    name: str
    details: str


@dataclass(frozen=True, slots=True)
class Story:
    """A WfRun from its start until now. `threads` are ordered by number, so each follows its origin.

    `turn` is None unless the run waits for a limit before it starts, `cancellation` unless it was cancelled or
    replaced. `program` is the source of a Python workflow. `outcome` says where a run has failed.
    """

    id: WfRunId
    wf_spec: WfSpecId
    status: str
    started: Timestamp
    ended: Timestamp | None
    threads: tuple[Thread, ...]
    unclaimed_events: tuple[UnclaimedEvent, ...]
    turn: Turn | None = None
    cancellation: Cancellation | None = None
    program: Program | None = None
    outcome: RunOutcome = field(default_factory=RunOutcome)
    starts_at: Timestamp | None = None
    """The end of the delay of its start, while it lasts."""
    starts_after: str = ""
    """The run that it has replaced, as long as it waits for the cleanup of that."""
    blocked_handlers: tuple[str, ...] = ()
    """The names of the events whose failed handlers wait for a rescue, if the run may be waiting for them."""
