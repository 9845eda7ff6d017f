"""Adds to a run in memory what the server knows beyond its activations: its status, relatives and savepoint.

`MemoryRun` executes an activation, and reports each of its steps to an `on_...` method. `ServedRun` implements these
methods: it keeps the savepoint up to date, and lets the engine begin or stop the operation. When the operation ends,
`finish` or `fail` puts its outcome into the inbox.

    RUNNING ──► COMPLETED
            ──► EXCEPTION     after a business exception or a cancellation; the parent's rescue may undo the latter
            ──► ERROR         after a technical error; a rescue or `repeat_failure` makes the run RUNNING again

Two fields describe a failure. `failure` is the result of a failed activation, and may be set while the run is still
RUNNING. `ending` is what the run has finally ended with, as its parent and the test see it.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from littlehorse._connection.admin.workflow_activation_pb2 import (
    ActivationRequest,
    ActivationResult,
    ActivationVariable,
    BranchStep,
    OperationOutcome,
    StateChange,
)
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._runs.fallback.closed_handlers import is_closed, may_close_handlers
from littlehorse.durable.activation.run_state import RELOADED_ROWS_MAX
from littlehorse.durable.format.nodes import CHILD, DEADLINE, HANDLE, TASK
from littlehorse.durable.memory.calls import OpenCall
from littlehorse.durable.memory.run import MemoryRun
from littlehorse.model import Checkpoint, VariableValue, VarNameAndVal
from littlehorse.testing.in_memory.agenda import Attempt, Rank, Timer
from littlehorse.testing.in_memory.catalog import Version
from littlehorse.testing.in_memory.events import Event
from littlehorse.testing.in_memory.failures import Failure
from littlehorse.testing.in_memory.results import watching_log
from littlehorse.testing.in_memory.signed_forms import SignedForms

if TYPE_CHECKING:
    from littlehorse.testing.in_memory.engine import Engine

Status = Literal["RUNNING", "COMPLETED", "ERROR", "EXCEPTION"]

_FAILED = OperationOutcome.FAILED
_CANCELLED = OperationOutcome.CANCELLED


@dataclass
class Savepoint:
    """The state to which a rescue returns, and what has happened since (03/E-1112).

    A run saves its state before the activation that receives a failure. It gives the savepoint up when it begins
    another operation, because a rescue would repeat that operation.
    """

    changes: tuple[StateChange, ...]
    written: list[ActivationVariable]
    history: int
    """This and the two fields above are the saved values of the run's fields with the same names."""
    outcomes: list[OperationOutcome] = field(default_factory=list)
    """The outcomes that the workflow has received since, and a CANCELLED outcome for each call that it has left."""
    cancelled: set[int] = field(default_factory=set)
    """The operations that the workflow has cancelled or left since."""
    cancelled_children: list[ServedRun] = field(default_factory=list)
    """The children that were cancelled since. A rescue continues them too."""


class ServedRun(MemoryRun):
    """A run of a world. Unless stated otherwise, the numbers in its collections are operation numbers."""

    def __init__(self, engine: Engine, version: Version, run_id: str, parent: ServedRun | None) -> None:
        super().__init__(version.program, run_id)
        self._engine = engine
        self.version = version
        self.parent = parent
        self.starter = ""
        self.first_inputs: dict[str, object] = {}
        """The inputs for which its key stands."""
        """The name of the person who has started it, or the run that it derives from; empty if there is none."""
        self.parent_calls: list[OpenCall] = []
        """The parent's calls that have waited for this run. With a key, several calls can wait at once (03/E-5100)."""
        self.status: Status = "RUNNING"
        self.ending: Failure | None = None
        """The failure with which the run has ended; None if it is running or has completed."""
        self.is_cancelled = False
        """Whether the run has been cancelled. It stays RUNNING while it cleans up. A parent's rescue may undo it."""
        self.has_begun_cleanup = False
        """Whether the run was already cancelled when it began its latest operation."""
        self.cleanup_error: Failure | None = None
        """An error that the cancellation has given up, which the parent gets instead of that (03/E-4463)."""
        self.is_abandoned = False
        """Whether the run was cancelled after it had failed, so that it only cleans up now (03/E-2420)."""
        self.needs_cleanup = False
        """Whether a cancellation would execute code of the workflow, according to the latest activation."""
        self.allows_shortcuts = False
        """Whether the latest activation has allowed shortcuts. A world takes none, so only a rescue reads this."""
        self.generation = 0
        """How often the run has continued as new."""
        self.history = 0
        """A hash of the outcomes that the workflow has seen, by which `explore` recognises equivalent scenarios.

        A rescue resets it to the hash of the savepoint.
        """

        self.variables: dict[str, VariableValue] = {}
        self.unclaimed: dict[int, Event] = {}
        """Events and answers, by their sequence numbers."""
        self.key_events: list[tuple[int, Event]] = []
        """The events that correlation keys have given to this run alone, with their sequence numbers."""
        self.signed_forms = SignedForms(lambda: engine.now_ms)
        self.signed_inputs = b""
        """See `ActivationRequest.signed_values`."""
        self.emitted: list[Event] = []
        self.replies: dict[str, VariableValue] = {}
        self.calls: dict[int, OpenCall] = {}
        """All calls that have begun, including those that have ended."""
        self.items: dict[int, Timer | Attempt] = {}
        """The latest item that each timer or task has put on the agenda."""
        self.checkpoints: dict[str, list[Checkpoint]] = {}
        """The checkpoints of each task by its guid, which stays the same after a rescue (04/E-1610)."""
        self.children: dict[int, ServedRun] = {}

        self.savepoint: Savepoint | None = None
        self.is_rescued = False
        """Whether the next activation is the first after a rescue."""
        self.uncancelled: set[int] = set()
        """The calls whose cancellation a rescue has undone. They begin again when they have stopped."""
        self.retried_first: set[int] = set()
        """The retried tasks that must end before the workflow sees anything else (03/E-1574)."""
        self.retried_place = 0
        """The position in the inbox at which the next outcome of a task in `retried_first` is inserted."""
        self.paused: list[Attempt] = []
        """The retries that wait for a rescue."""

    @property
    def has_ended_for_good(self) -> bool:
        """Whether the run has ended in a way that no rescue can continue."""
        return self.status in ("COMPLETED", "EXCEPTION")

    @property
    def has_failed_cleanup(self) -> bool:
        """Whether the run was cancelled, and is in ERROR because its cleanup has failed (03/E-8000)."""
        return self.is_cancelled and self.status == "ERROR"

    @property
    def depth(self) -> int:
        """The number of its ancestors."""
        return self.id.count("_")

    @property
    def is_listed_by_parent(self) -> bool:
        """Whether the parent's savepoint lists this run, so that a rescue of the parent would undo its cancellation."""
        savepoint = self.parent.savepoint if self.parent else None
        return savepoint is not None and self in savepoint.cancelled_children

    @property
    def has_pending_cleanup(self) -> bool:
        """Whether the run has failed while other branches, or those of a failed child, wait in a `try` or a `with`."""
        if self.status != "ERROR" or self.failure is None or self.is_cancelled:
            return False
        return bool(self.failure.pending_cleanup) or any(child.has_pending_cleanup for child in self.children.values())

    def caught_children(self) -> list[ServedRun]:
        """Returns the failed children that still have to clean up, and whose errors the workflow has received.

        A child whose error is still waiting to be delivered is left out, because a rescue may continue it (03/E-4405).
        """
        waiting = () if self.has_ended_for_good else {outcome.operation for outcome in (*self.inbox, *self.postponed)}
        awaited = {self.children.get(number) for number in waiting}
        return [child for child in self.children.values() if child.has_pending_cleanup and child not in awaited]

    def repeat_failure(self) -> None:
        """Returns a failed run to its savepoint, and delivers the same outcomes again (03/E-2420).

        The workflow then fails once more, but this time its other branches are cancelled and clean up.
        """
        savepoint = self.save()
        self.changes = savepoint.changes
        self.written = savepoint.written
        self.inbox[:0] = savepoint.outcomes
        self.savepoint = self.failure = self.ending = None
        self.status = "RUNNING"
        self.is_abandoned = self.is_rescued = self.needs_cleanup = True
        self.resume_retries()

    def keep_cancellation(self) -> None:
        """Keeps the rescue of a failed cleanup from beginning again what the cancellation of the run has stopped."""
        savepoint = self.savepoint
        if savepoint is None or self.failure is None or self.failure.operations:
            return
        is_undelivered = any(outcome.kind == outcome.RUN_CANCELLED for outcome in self.inbox)
        if is_undelivered or any(outcome.kind == outcome.RUN_CANCELLED for outcome in savepoint.outcomes):
            savepoint.cancelled.clear()
            savepoint.cancelled_children.clear()
        if is_undelivered:
            self.inbox += [outcome for outcome in savepoint.outcomes if outcome.kind == _CANCELLED]
            savepoint.outcomes = [outcome for outcome in savepoint.outcomes if outcome.kind != _CANCELLED]

    def resume_retries(self) -> None:
        """Schedules the retries that have waited while the run was in ERROR."""
        while self.paused:
            self._engine.agenda.move(self.paused.pop(), self._engine.now_ms, Rank.TASK)

    def is_past_deadline(self, call: OpenCall) -> bool:
        """Returns whether a form or a child call is about to be cancelled by an outcome that no worker has seen yet.

        That outcome is a cancellation or an expired timeout, in this run or an ancestor. A server refuses the answer to
        such a form, even while the workers are away (03/E-4404).
        """
        for outcome in self.inbox if self.status == "RUNNING" else ():
            if outcome.kind == outcome.RUN_CANCELLED:
                return True
            timer = self.calls.get(outcome.operation)
            if timer is not None and timer.kind == DEADLINE and outcome.kind == outcome.FINISHED:
                links = *call.step.linked_operations, *timer.step.linked_operations
                if outcome.operation in links or call.step.operation in links:
                    return True
        return bool(self.parent and self.parent_calls and self.parent.is_past_deadline(self.parent_calls[-1]))

    def call_for(self, event: Event) -> OpenCall | None:
        """Returns the oldest open call that can take an event."""
        calls = (call for call in self.open.values() if event.is_for(self, call))
        return next((call for call in calls if not (event.is_answer and self.is_past_deadline(call))), None)

    def has_closed_handler(self, event: str) -> bool:
        """Returns whether the run has passed `finish_handlers()`, and no code can take an event any more."""
        nodes = self.version.nodes
        if self.status != "RUNNING" or self.inbox or not may_close_handlers(nodes):
            return False
        loop = self.state.loop
        has_handler = any(it["kind"] == HANDLE and it["target"] == event for it in self.program.facts["nodes"].values())
        others = [task.node for task in loop.tasks.values()] + [call.step.node_name for call in self.open.values()]
        return has_handler and loop.main is not None and is_closed(nodes, event, loop.main.node, others)

    def closed_handler_refusal(self, event: str) -> str:
        """Returns why an event is refused if its handler is closed (05/E-8011); otherwise nothing."""
        if event.startswith(REQUEST_PREFIX) or not self.has_closed_handler(event):
            return ""
        return f"The event was not sent: run {self.id} has closed its handler of {event} with finish_handlers()."

    def inputs_of(self, attempt: Attempt) -> list[VarNameAndVal]:
        """Returns the inputs of one of its tasks, with their masks."""
        return self._engine.catalog.executor.inputs_of(attempt.task, attempt.call)

    def save(self) -> Savepoint:
        """Returns the savepoint, which is the current state if there was none."""
        if self.savepoint is None:
            self.savepoint = Savepoint(self.changes, self.written, self.history)
        return self.savepoint

    def finish(
        self, call: OpenCall, kind: OperationOutcome.Kind, value: VariableValue | None = None, **fields: Any
    ) -> None:
        """Ends a call, and makes an activation due. A call whose cancellation a rescue has undone begins again."""
        self.signed_forms.close(call)
        number = call.step.operation
        if number in self.uncancelled and kind == _CANCELLED:
            self.retry(number)
            return
        # The outcome records the newest event that precedes it, by which `put_in_order` and `next_outcomes` sort them.
        earlier_event = next(reversed(self.unclaimed), 0)
        # An event with a key precedes later timers, events and answers, but not results (03/E-2904).
        if call.kind not in (TASK, CHILD):
            earlier_event = max([earlier_event, *self._engine.mailboxes.published[-1:]])
        self.end(call, kind, value, earlier_event=earlier_event, **fields)
        if number in self.retried_first:
            self.retried_first.remove(number)
            self.inbox.insert(self.retried_place, self.inbox.pop())
            self.retried_place += 1
        self._engine.wake(self)

    def fail(self, call: OpenCall, failure: Failure, is_of_cleanup: bool = False) -> None:
        """Ends a call with a failure."""
        self.finish(call, _FAILED, failure.to_value(), is_masked=failure.is_masked, is_of_cleanup=is_of_cleanup)

    def retry(self, number: int) -> None:
        """Begins an operation again."""
        self.uncancelled.discard(number)
        self.on_begun(self.add_call(self.calls[number].step))

    def put_in_order(self, sequence: int) -> None:
        """Moves the latest outcome, which delivers the event with this sequence number, to its place in the inbox.

        The event may have arrived long before a call claimed it. The workflow must see it before the outcomes that have
        happened after its arrival (03/E-2900).
        """
        outcome = self.inbox.pop()
        outcome.earlier_event = sequence - 1
        younger = (index for index, other in enumerate(self.inbox) if other.earlier_event >= sequence)
        self.inbox.insert(next(younger, len(self.inbox)), outcome)

    def next_outcomes(self) -> list[OperationOutcome]:
        """Returns the outcomes for the next activation.

        The list ends before any further outcome that is younger than an unclaimed event or an event with a key. The
        workflow may ask for that event in this activation, and must then receive it first.
        """
        outcomes = super().next_outcomes()
        published = self._engine.mailboxes.published
        if len(outcomes) > 1 and (self.unclaimed or published) and not self.is_cancelled:
            oldest = min([*self.unclaimed, *published[:1]])
            for index, outcome in enumerate(outcomes[1:], 1):
                if outcome.earlier_event >= oldest:
                    return outcomes[:index]
        return outcomes

    def execute(self, request: ActivationRequest) -> ActivationResult:
        """Executes an activation, or reuses the result of an equal activation in an earlier scenario.

        A small state is loaded from its rows each time, as on a worker that has not cached the run.
        """
        if self._state is not None and len(self._state.heap) <= RELOADED_ROWS_MAX:
            self._state = None
        request.awaits_threads = True
        known = self.version.results
        if known is None:
            return super().execute(request)
        request.state = self.changes[-1].id if self.changes else b""
        now_ms = request.now_ms
        request.now_ms = 0
        key = self.generation.to_bytes(4) + request.SerializeToString()
        request.now_ms = now_ms
        result = known.get(key, now_ms)
        if result is None:
            with watching_log() as log:
                result = super().execute(request)
            if self._state is not None and self._state.aliases is not None:  # the aliases are this scenario's
                return result
            known.add(key, now_ms, result, has_logged=log.has_records)
            if self._state is not None:
                self._state.id = result.change.id
        return result

    def on_delivered(self, outcomes: list[OperationOutcome], result: ActivationResult) -> None:
        """Records what a rescue needs after an activation. A delivered failure or timeout creates the savepoint."""
        self.needs_cleanup = result.needs_cleanup
        self.allows_shortcuts = result.allows_shortcuts
        self.is_rescued = False
        if result.has_timed_out or _FAILED in [outcome.kind for outcome in outcomes]:
            self.save()
        if self.savepoint is not None:
            self.savepoint.outcomes += outcomes
        for outcome in outcomes:
            self.history = hash((self.history, self._engine.now_ms, summary_of(outcome)))

    def take(self, step: BranchStep) -> None:
        """See `MemoryRun`. The workflow may repeat a cancellation that a rescue has undone."""
        if step.action == step.CANCEL and step.operation in self.uncancelled and step.operation in self.open:
            self.uncancelled.remove(step.operation)
            self.open[step.operation].is_stopping = False
        super().take(step)

    def on_begun(self, call: OpenCall) -> None:
        """Begins a call. The savepoint is given up, because after a rescue the workflow would make this call again."""
        self.savepoint = None
        self.has_begun_cleanup = self.is_cancelled
        self.calls[call.step.operation] = call
        self._engine.begin(self, call)

    def on_stopping(self, call: OpenCall) -> None:
        """Tells the task or the child to stop."""
        number = call.step.operation
        if self.savepoint is not None:
            self.savepoint.cancelled.add(number)
            if call.kind == CHILD:
                self.savepoint.cancelled_children.append(self.children[number])
        self._engine.stop(self, call)

    def on_cancelled_again(self, call: OpenCall) -> None:
        """Passes a second cancellation to a child, which interrupts its cleanup, unless that cleanup has not begun."""
        child = self.children[call.step.operation]
        if child.status == "RUNNING" and all(outcome.kind != outcome.RUN_CANCELLED for outcome in child.inbox):
            child.cancel()
            self._engine.wake(child)

    def on_left(self, call: OpenCall) -> None:
        """Drops a call that the workflow no longer waits for.

        A task may still have its effect, which no rescue could undo, so leaving a task gives up the savepoint.
        """
        self.signed_forms.close(call)
        number = call.step.operation
        if call.kind == TASK:
            self.savepoint = None
        elif self.savepoint is not None:
            self.savepoint.cancelled.add(number)
            self.savepoint.outcomes.append(OperationOutcome(kind=_CANCELLED, operation=number))
        self._engine.leave(self, call)


def summary_of(outcome: OperationOutcome) -> tuple[int, int, str]:
    """Returns the parts of an outcome by which `explore` distinguishes scenarios.

    A successful result is left out, because it either follows from the attempts so far or is a random id.
    """
    return outcome.operation, outcome.kind, outcome.value.json_obj if outcome.kind == _FAILED else outcome.event
