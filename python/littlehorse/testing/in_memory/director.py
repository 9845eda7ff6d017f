"""Decides what happens next in a world, and moves its clock.

On a real server, workers, clients and timers act concurrently. A test needs the same result every time, so in a world
only one thing happens at a time. `Director.play` repeats the first of these steps that is possible:

1. Execute an activation that is due.
2. Perform the next *item* that is due: a timer, an attempt of a task, or an event that the test has planned.
3. Move the clock to the time of the next item.

Tasks therefore take no time, and the clock moves only when all runs wait. `Director` always takes the usual course. Its
subclass in `exploring/faults.py` overrides `take_turn` to inject faults.

A *world* runs the workflows of a test in memory (`world.py`).
"""

from __future__ import annotations

import functools
import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from littlehorse._connection.admin.retry_extensions_pb2 import RetryAdvice
from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask
from littlehorse._connection.admin.workflow_activation_pb2 import OperationOutcome
from littlehorse._definitions.retry_policy import attempt_options_of, extension_of
from littlehorse._text.run_ids import run_id_of
from littlehorse.client.errors import InvalidRequest
from littlehorse.durable.machine import clock
from littlehorse.durable.memory.calls import task_inputs_of
from littlehorse.model import ReportTaskRun, TaskRunId, TaskStatus, VariableValue
from littlehorse.testing import django_clock
from littlehorse.testing.in_memory.agenda import Arrival, Attempt, Item, Rank, Timer
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.execution import Execution
from littlehorse.testing.in_memory.failures import Failure
from littlehorse.testing.in_memory.masks import is_marked, is_masked_by_inputs, mask_flags, note_masked_fields
from littlehorse.testing.in_memory.runs import ServedRun
from littlehorse.testing.in_memory.sizes import failure_of_result
from littlehorse.testing.in_memory.tasks import DirectCalls, Effect, TaskFunctions, TaskNotAllowed
from littlehorse.worker.compatibility.expected_schemas import add_caught_names

STEPS_MAX = 100_000
"""Number of steps in one call of `Director.play` after which the runs count as endless."""

NEVER_MS = 253_402_300_799_000
"""The due time of a timer that never fires: the end of the year 9999."""

_DEFAULT_TIMEOUT_SECONDS = 60
"""The timeout that a server gives to a task without one."""


class Endless(RuntimeError):
    """The runs of a world have neither ended nor begun to wait within `STEPS_MAX` steps."""


@dataclass
class Assumptions:
    """What a test has told `explore` about its faults."""

    errors: dict[str, list[Exception]] = field(default_factory=dict)
    """The exceptions from `World.may_raise`, by task name."""
    reliable: set[str] = field(default_factory=set)
    """The names of the tasks from `World.rely_on`."""
    tolerated: set[str] = field(default_factory=set)
    """The names of the exception classes from `World.may_fail_with`."""


class Director:
    """Acts as the workers, the clients and the clock of a world in which nothing goes wrong."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.functions = TaskFunctions(engine.catalog)
        self.assumptions = Assumptions()
        self.resources: object = None
        self.started: list[ServedRun] = []
        """The runs that the test has started."""
        self.planned: list[Arrival] = []
        """The events and answers that the test has planned, and that have not arrived yet."""
        self.planned_count = 0
        """The number of all planned events and answers, including those that have arrived or were lost."""
        self.arrived: list[str] = []
        self.effects: list[Effect] = []
        self.workers_return_ms = -NEVER_MS
        """The end of a simulated absence of the workers. No activation is executed before this time."""
        self._is_playing = False

    def adopt(self, prepared: Director) -> None:
        """Copies the setup of a world that has no runs yet: its time, fakes, assumptions and planned events.

        `explore` uses this to give each scenario what the fixtures of the test have prepared.
        """
        self.engine.now_ms = prepared.engine.now_ms
        self.functions.adopt(prepared.functions)
        errors = {name: errors[:] for name, errors in prepared.assumptions.errors.items()}
        self.assumptions = Assumptions(errors, set(prepared.assumptions.reliable), set(prepared.assumptions.tolerated))
        self.resources = prepared.resources
        self.planned = [replace(arrival) for arrival in prepared.planned]
        self.planned_count = prepared.planned_count

    def now(self) -> datetime:
        """Returns the time of the world."""
        return datetime.fromtimestamp(self.engine.now_ms / 1000, UTC)

    def play(self, until_ms: int = NEVER_MS - 1, is_done: Callable[[], bool] = bool) -> None:
        """Lets everything happen that is due until `until_ms`. Raises Endless.

        It returns earlier if nothing is left to happen, or if `is_done` returns True when the clock would have to move.
        The default, `bool`, always returns False.
        """
        # A fake has sent an event or cancelled a run from inside a task. The outer call will play the consequences.
        if self._is_playing:
            return
        self._is_playing = True
        try:
            with clock.stopped(), django_clock.following(self.now):
                for _ in range(STEPS_MAX):
                    if self.engine.due and self.workers_return_ms < self.engine.now_ms:
                        self.engine.activate(next(iter(self.engine.due)))
                    elif self.engine.due and self.workers_return_ms == self.engine.now_ms:
                        self._catch_up()
                    elif not self.take_turn() and (is_done() or not self._move_clock(until_ms)):
                        return
        finally:
            self._is_playing = False
        raise Endless(
            f"The runs have not come to rest after {STEPS_MAX:,} steps. If a workflow is meant to go on for ever, use "
            "world.start() and world.skip() instead of waiting for its end"
        )

    def play_due(self) -> None:
        """Plays what is due now."""
        self.play(self.engine.now_ms)

    def send_workers_away(self, return_ms: int) -> None:
        """Simulates an absence of all workers until `return_ms`, during which only timers and clients act.

        The attempts that would be due meanwhile are moved to just after the return. The workflows then see their
        expired deadlines first, and can cancel these attempts before they begin (03/E-4400).
        """
        self.workers_return_ms = return_ms
        for item in self.engine.agenda.items[:]:
            if isinstance(item, Attempt) and not item.is_cancelled and item.due_ms <= return_ms:
                item.retry_ms = return_ms + 1
                self.engine.agenda.move(item, item.retry_ms, item.rank)

    def _catch_up(self) -> None:
        """Takes one step at the moment when the workers return from an absence.

        A child must not continue if its parent is about to cancel it (03/E-4460). So cancelled runs are activated
        first, and parents before their children. Cancelled attempts are also stopped before a child continues.
        """
        run = min(self.engine.due, key=lambda run: 0 if run.is_cancelled else run.depth)
        stopping = [item for item in self.ready() if isinstance(item, Attempt) and item.is_cancelled]
        if stopping and run.depth and not run.is_cancelled:
            self.perform(stopping[0])
        else:
            self.engine.activate(run)

    def _move_clock(self, until_ms: int) -> bool:
        """Moves the clock to the next time at which anything is due. Returns False if that is after `until_ms`."""
        due_ms = min((item.due_ms for item in (*self.engine.agenda.items[:1], *self._expected())), default=NEVER_MS)
        if self.engine.due:
            due_ms = min(due_ms, self.workers_return_ms)
        if due_ms > until_ms:
            return False
        self.engine.now_ms = due_ms
        return True

    def _expected(self) -> list[Arrival]:
        """Returns the planned events for which a run waits.

        Of several events with the same name and key, only the first is returned, so that they arrive in order.
        """
        if self.engine.due:  # the workers are away, and what the runs wait for is not known yet
            return []
        first: dict[tuple[str, ...], Arrival] = {}
        for arrival in self.planned:
            arrival.due_ms = max(arrival.due_ms, self.engine.now_ms)
            event = arrival.event
            first.setdefault((event.name, event.key, event.group, event.actor), arrival)
        return [arrival for arrival in first.values() if self.receiver_of(arrival) is not None]

    def receiver_of(self, arrival: Arrival) -> ServedRun | None:
        """Returns the oldest run that waits for a planned event."""
        return next((run for run in self.engine.runs.values() if run.call_for(arrival.event)), None)

    def ready(self, count: int | None = None) -> list[Timer | Attempt | Arrival]:
        """Returns the items that are due now, in their usual order.

        With `count`, only that many timers and attempts are considered, which saves time if just the first is needed.
        """
        items: list[Timer | Attempt | Arrival] = [*self.engine.agenda.items[:count]]
        if self.planned:
            items += self._expected()
            items.sort(key=Item.position)
        return [item for item in items if item.due_ms <= self.engine.now_ms]

    def take_turn(self) -> bool:
        """Lets the next thing happen. Returns False if nothing is due."""
        ready = self.ready(1)
        if ready:
            self.perform(ready[0])
        return bool(ready)

    def perform(self, item: Timer | Attempt | Arrival) -> None:
        """Lets an item take its usual course: an event arrives, a timer fires, or an attempt is executed.

        A cancelled attempt stops without an effect. A retry in a failed run waits for the rescue of that run.
        """
        if isinstance(item, Arrival):
            self._deliver(item)
            return
        self.engine.agenda.remove(item)
        if isinstance(item, Timer):
            item.run.retried_first.clear()
            item.run.finish(item.call, OperationOutcome.FINISHED)
        elif item.is_cancelled:
            self.report(item, None)
        elif item.earlier_attempts and item.run.status == "ERROR":
            item.run.paused.append(item)
        else:
            self.report(item, self.execute(item))

    def _deliver(self, arrival: Arrival) -> None:
        receiver = self.receiver_of(arrival)
        assert receiver is not None, "only an expected event is ready"
        self.planned.remove(arrival)
        event = arrival.event.with_prefill(receiver.call_for(arrival.event))
        if refusal := receiver.version.schemas.refusal_of_event(event):
            raise InvalidRequest(refusal)
        self.arrived.append(arrival.label)
        if arrival.event.key and not arrival.event.is_answer:
            self.engine.mailboxes.publish(self.engine.runs.values(), arrival.event)
        else:
            self.engine.mailboxes.post(receiver, arrival.event)

    def execute(self, attempt: Attempt, function: Callable[..., object] | None = None) -> VariableValue | ReportTaskRun:
        """Executes an attempt, and returns its result or the report of its failure.

        It calls `function` if that is given, and otherwise the function that the test has chosen for the task. An error
        that is meant for the test, such as a failed `assert` in a fake, is raised instead of reported.
        """
        run = attempt.run
        given = attempt.call.node.task.timeout_seconds
        declared = run.version.nodes[attempt.call.step.node_name].task.timeout_seconds
        execution = Execution(
            function or self.functions.function_of(attempt.task),
            run.checkpoints.setdefault(attempt.guid, []),
            self.resources,
            timeout_seconds=given or declared or _DEFAULT_TIMEOUT_SECONDS,
            direct_calls=DirectCalls(self.functions, self.effects, attempt.key, (attempt.task.name,)),
            checkpoints_of_run=run.checkpoints,
        )
        delivered = DeliveredTask(
            task_run_id=_task_run_id(run.id, attempt.guid),
            attempt_number=attempt.earlier_attempts,
            attempt_options=attempt_options_of(attempt.call.node.task),
        )
        delivered.created_at.seconds = self.engine.now_ms // 1000
        delivered.created_at.nanos = self.engine.now_ms % 1000 * 1_000_000
        outcome = self.engine.catalog.executor.execute(attempt.task, attempt.call, delivered, execution)
        if execution.error is not None and (execution.ends_test or isinstance(execution.error, TaskNotAllowed)):
            raise execution.error
        if execution.has_returned:
            self.effects.append(Effect(attempt.task, attempt.key, execution))
        if isinstance(outcome, ReportTaskRun) and attempt.task.is_external and attempt.task.application:
            add_caught_names(outcome, run.version.caught)
        schemas = run.version.schemas
        if isinstance(outcome, VariableValue) and (refusal := schemas.refusal_of_result(attempt.task.name, outcome)):
            return ReportTaskRun(status=TaskStatus.TASK_FAILED, error={"message": refusal})
        return outcome

    def report(self, attempt: Attempt, outcome: VariableValue | ReportTaskRun | Failure | None) -> None:
        """Ends an attempt, and gives its outcome to the run.

        A VariableValue is the result of the task. A ReportTaskRun is a failed attempt, which may be retried. A Failure
        fails the task without any retry. None says that the attempt has stopped because it was cancelled.
        """
        self.engine.agenda.remove(attempt)
        if attempt.is_left:
            return
        run, task_def = attempt.run, self.engine.catalog.executor.task_def(attempt.task)
        has_secret = is_masked_by_inputs(attempt.task, task_inputs_of(attempt.call.node, task_def))
        if isinstance(outcome, VariableValue):
            outcome = failure_of_result(outcome) or outcome
        if isinstance(outcome, VariableValue):
            is_masked = task_def.return_type.return_type.masked or has_secret
            is_masked |= is_marked(run.version.nodes[attempt.call.step.node_name])
            note_masked_fields(outcome, attempt.task, "return")
            run.finish(attempt.call, OperationOutcome.FINISHED, outcome, **mask_flags(outcome, is_masked))
        elif outcome is None or attempt.call.is_stopping:
            run.finish(attempt.call, OperationOutcome.CANCELLED)
        elif isinstance(outcome, Failure):
            run.fail(attempt.call, outcome)
        else:
            advice = RetryAdvice.FromString(outcome.SerializeToString())
            retry_ms = self.retry_time(attempt, advice.retry_after_ms)
            if retry_ms is None or advice.is_final or outcome.status != TaskStatus.TASK_FAILED:
                run.fail(attempt.call, replace(Failure.from_report(outcome), is_masked=has_secret))
            else:
                self.retry(attempt, retry_ms)

    def retry_time(self, attempt: Attempt, delay_ms: int = 0) -> int | None:
        """Returns the time of the next attempt if this attempt fails now; None if there would be no retry.

        `delay_ms` is a delay that the task has asked for, which replaces the backoff. Unlike a server, a world adds no
        jitter (04/TW-56b).
        """
        given = attempt.call.node.task
        declared = attempt.run.version.nodes[attempt.call.step.node_name].task
        # A negative number means that the call has not set its retries, so those of the WfSpec's node apply.
        if attempt.earlier_attempts >= (given if given.retries >= 0 else declared).retries:
            return None
        policy = (given if given.HasField("exponential_backoff") else declared).exponential_backoff
        if policy.base_interval_ms and not delay_ms:
            # Logarithms are compared because the power would overflow after many attempts.
            is_capped = attempt.earlier_attempts * math.log(policy.multiplier) > math.log(policy.max_delay_ms)
            factor = math.inf if is_capped else policy.multiplier**attempt.earlier_attempts
            delay_ms = int(min(policy.base_interval_ms * factor, policy.max_delay_ms))
        retry_ms = self.engine.now_ms + delay_ms
        deadline_ms = extension_of(policy).deadline_ms
        return None if deadline_ms and retry_ms > attempt.scheduled_ms + deadline_ms else retry_ms

    def retry(self, attempt: Attempt, retry_ms: int) -> None:
        """Schedules the next attempt of a task."""
        attempt.earlier_attempts += 1
        attempt.retry_ms = retry_ms
        self.engine.agenda.move(attempt, retry_ms, Rank.TASK)


@functools.lru_cache(maxsize=1024)  # each scenario has the same ids
def _task_run_id(run_id: str, guid: str) -> bytes:
    return TaskRunId(wf_run_id=run_id_of(run_id), task_guid=guid).SerializeToString()
