"""Describes why a WfRun waits, in one sentence for each reason."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._definitions.limit_numbers import is_pause
from littlehorse._runs.fallback.messages import OF_CHILD, awaited_worker
from littlehorse._runs.fallback.tracebacks import reason_of, shortened
from littlehorse._runs.story.model import (
    STOPPED,
    AwaitedEvent,
    AwaitedThreads,
    ChildRun,
    Condition,
    Sleep,
    Step,
    Story,
    Task,
    Thread,
    Turn,
    UserTask,
)
from littlehorse._runs.story.outcome import FAILED, failure_path, message_of
from littlehorse._text.run_ids import run_name

Kind = Literal[
    "no worker", "queue", "worker", "retry", "event", "person", "sleep", "run", "threads", "condition", "task to end",
    "resume", "failure", "turn", "withdrawn", "held",
]  # fmt: skip
_ACTIVE = ("STARTING", "RUNNING", "HALTING")


@dataclass(frozen=True, slots=True)
class WaitReason:
    """A reason why a thread waits, or the failure that ended the run.

    `subject` is the name of the cause: a TaskDef, an event, a form, a child run. `words` is a sentence without a full
    stop; `moment` completes it. `task_def` names the queue of a task, which differs from `subject` for a function
    of a Python workflow. `since` is when the state that `words` describes began; None if the run does not record
    that, as for a stop.
    """

    kind: Kind
    subject: str
    words: str
    thread: int
    position: int
    since: Timestamp | None
    moment: Timestamp | None = None
    task_def: str = ""

    def sentence(self, write: Callable[[Timestamp], str]) -> str:
        """Returns the sentence; `write` formats the time at its end."""
        return self.words if self.moment is None else f"{self.words} {write(self.moment)}"


def wait_reasons(story: Story) -> tuple[WaitReason, ...]:
    """Returns why the run waits, by thread; nothing if it has completed or is about to continue.

    Threads that only wait for other threads are omitted if those have reasons of their own.
    """
    if story.status == "COMPLETED":
        return ()
    if story.status in FAILED:
        return tuple(_failures(story))
    if story.starts_after:
        text = f"it starts when the run that it has replaced has cleaned up: {story.starts_after}"
        return (WaitReason("run", story.starts_after, text, 0, 0, story.started),)
    if story.starts_at is not None:
        return (WaitReason("sleep", "start", "its start is delayed until", 0, 0, story.started, story.starts_at),)
    if story.turn is not None and story.status == "STARTING":
        words = f"it waits for its turn: {_turn(story.turn, 'run')}"
        # A rescue waits for a limit, too.
        has_begun = any(step.failures for thread in story.threads for step in thread.steps)
        return (WaitReason("turn", story.turn.limit, words, 0, 0, None if has_begun else story.started),)
    found = [wait for thread in story.threads for wait in _of_thread(thread)]
    # The run does not wait for the events of `@on` handlers, and a timeout is rarely the main reason.
    roles = {thread.number: thread.steps[-1].role for thread in story.threads if thread.steps}
    found = [wait for wait in found if roles.get(wait.thread) != "handler"]
    others = [wait for wait in found if wait.kind != "threads" and roles.get(wait.thread) != "deadline"]
    if story.blocked_handlers and not others:
        return tuple(_blocked_handlers(story))
    # An open activation comes first, because no branch continues before it has ended.
    return tuple(sorted(others or found, key=lambda wait: roles.get(wait.thread) != "activation"))


def _blocked_handlers(story: Story) -> Iterator[WaitReason]:
    """Yields the failed handlers for which a run waits."""
    advice = f"`lh runs rescue {run_name(story.id)}` retries it, and with `--dismiss` gives it up"
    steps = story.threads[0].steps if story.threads else ()
    for event in story.blocked_handlers:
        words = f"its handler of the event {event} has failed: {advice}"
        yield WaitReason("threads", event, words, 0, steps[-1].position if steps else 0, None)


def handled_events(story: Story) -> list[WaitReason]:
    """Returns the events that `@on` handlers take now. The run does not wait for them."""
    handlers = (it for it in story.threads if it.steps and it.steps[-1].role == "handler")
    return [wait for thread in handlers for wait in _of_thread(thread) if wait.kind == "event"]


def _of_thread(thread: Thread) -> Iterator[WaitReason]:
    step = thread.steps[-1] if thread.steps else None
    if thread.status == "HALTED" and STOPPED in thread.halted_by:
        words = f"thread {thread.number} is stopped until it is resumed"
        yield WaitReason("resume", thread.title, words, thread.number, 0 if step is None else step.position, None)
    if step is not None and isinstance(step.detail, Task) and step.detail.is_withdrawn:
        # The run does not wait for the task of a thread that has lost a race.
        if thread.is_stopped:
            words = f"task {step.detail.name} is withdrawn until the run is resumed"
            yield WaitReason("withdrawn", step.detail.name, words, thread.number, step.position, None)
        return
    if thread.status not in _ACTIVE or step is None or step.ended is not None:
        return
    if thread.status == "HALTING" and isinstance(step.detail, Task):
        name = step.detail.name
        words = f"thread {thread.number} stops when its task {name} has ended"
        yield WaitReason("task to end", name, words, thread.number, step.position, None)
        return
    found = _of_step(step)
    if found is not None:
        kind, subject, words, moment = found
        queue = (step.detail.task_def or step.detail.name) if isinstance(step.detail, Task) else ""
        yield WaitReason(kind, subject, words, thread.number, step.position, _since(step), moment, queue)


def _since(step: Step) -> Timestamp | None:
    """Returns when a step began to wait for what it waits for now."""
    if isinstance(step.detail, UserTask):
        return next((entry.time for entry in reversed(step.detail.log) if entry.kind == "assigned"), step.arrived)
    if not isinstance(step.detail, Task):
        return step.arrived
    started = [attempt for attempt in step.detail.attempts if attempt.started is not None]
    if not started:
        return step.arrived
    return {"TASK_RUNNING": started[-1].started, "TASK_PENDING": started[-1].ended}.get(step.detail.status)


class _StepWait(NamedTuple):
    """Why a step waits. `text` continues with `time`, if there is one."""

    kind: Kind
    subject: str
    text: str
    time: Timestamp | None


def _of_step(step: Step) -> _StepWait | None:
    match step.detail:
        case Task() if step.role == "activation":
            return _of_activation(step.detail)
        case Task():
            return _of_task(step.detail)
        case UserTask(form=form, owner=owner):
            return _StepWait("person", form, f"user task {form} waits for {_person(owner.user, owner.group)}", None)
        case AwaitedEvent(name=name, key=key):
            return _StepWait(
                "event", name, f"it waits for event {name}" + ("" if key is None else f" with key {key}"), None
            )
        case Sleep(until=until):
            return _StepWait("sleep", step.name, "it sleeps until", until)
        case ChildRun(id=id, is_awaited=True) if id is not None:
            return _StepWait("run", run_name(id), f"it waits for child run {run_name(id)}", None)
        case AwaitedThreads(threads=threads):
            numbers = [str(thread.number) for thread in threads if thread.state == "THREAD_IN_PROGRESS"]
            return _StepWait("threads", ", ".join(numbers), f"it waits for thread {', '.join(numbers)}", None)
        case Condition() if step.role == "join":
            return _StepWait("threads", step.name, f"it waits for other branches at {step.place}", None)
        case Condition():
            return _StepWait("condition", step.name, f"it waits until the condition of {step.place} holds", None)
    return None


def _of_activation(task: Task) -> _StepWait | None:
    """Describes the task in which a worker executes the code of a workflow. Its name is that of the workflow."""
    problem = next((it.problem for it in reversed(task.attempts) if it.problem), None)
    if task.status == "TASK_SCHEDULED" and task.workers == () and problem is None:
        advice = "run `lh work` on a file that has it"
        return _StepWait("no worker", task.name, f"no worker polls the workflow {task.name}: {advice}", None)
    if problem is not None:
        kind: Kind = "no worker" if _decline_reason(task) else "retry"
        return _StepWait(kind, task.name, f"no worker could continue {task.name}: {reason_of(problem.message)}", None)
    if task.is_held:
        return _StepWait(
            "held", task.name, f"{task.name} waits for the worker of a parent, which may have to cancel it", None
        )
    found = _of_task(replace(task, name=f"the code of {task.name}"))
    return None if found is None else found._replace(subject=task.name)


def _of_task(task: Task) -> _StepWait | None:
    name = task.name
    last = task.attempts[-1] if task.attempts else None
    if task.status == "TASK_RUNNING" and last is not None:
        return _StepWait("worker", name, f"{name} has been running since", last.started)
    if task.is_held:
        return _StepWait("held", name, f"{name} waits for the workflow's worker, which may have to cancel it", None)
    if task.status == "TASK_PENDING" and last is not None:
        times = "once" if last.number == 1 else f"{last.number} times"
        when = "after a pause" if task.next_attempt is None else "at"
        return _StepWait("retry", name, f"{name} failed {times}; the next attempt follows {when}", task.next_attempt)
    if task.status != "TASK_SCHEDULED":
        return None
    if task.turn is not None and is_pause(task.turn.limit):
        return _StepWait("turn", name, f"{name} is paused, and waits until an operator resumes it", None)
    if task.turn is not None:
        return _StepWait("turn", name, f"{name} waits for its turn: {_turn(task.turn, 'task')}", None)
    if reason := _decline_reason(task):
        return _StepWait("no worker", name, f"{name} waits for {awaited_worker(reason)}", None)
    if task.workers is None:
        return _StepWait("queue", name, f"{name} waits for a worker", None)
    if not task.workers and task.workflow:
        advice = f"run `lh work` on a file that has the workflow {task.workflow}"
        return _StepWait("no worker", name, f"no worker polls {name}: {advice}", None)
    if not task.workers:
        return _StepWait("no worker", name, f"no worker polls {name}", None)
    latest = max((worker.heard_of for worker in task.workers), key=lambda time: time.ToNanoseconds())
    # The contract has no call with which a worker leaves, so one that has stopped is listed for up to 90 s (04/TW-28).
    return _StepWait(
        "queue", name, f"{name} waits for a worker; its workers are busy or have stopped, last heartbeat at", latest
    )


def _decline_reason(task: Task) -> str:
    """Returns why a worker has declined the attempt that waits (04/E-1300); nothing if none has."""
    problem = task.attempts[-1].problem if task.attempts and task.status == "TASK_SCHEDULED" else None
    return problem.message if problem else ""


def _turn(turn: Turn, noun: str) -> str:
    """Returns what a task or run waits for, e.g. "3 tasks of customer 4711 run, 12 wait before it"."""
    count = turn.starts if turn.waits_for_period else turn.running
    those = f"{count} {noun}{'' if count == 1 else 's'}"
    if turn.waits_for_period and turn.weight:
        those = f"{noun}s with {count} {turn.weight}"
    those += f" of {turn.by} {turn.value}" if turn.by else ""
    if turn.waits_for_period:
        state = f"started in the period of limit {turn.limit}"
    elif noun == "run":
        state = "is active" if count == 1 else "are active"
    else:
        state = "runs" if count == 1 else "run"
    before = f"{turn.before} wait{'s' if turn.before == 1 else ''} before it" if turn.before else "it is the next"
    return f"{those} {state}, {before}"


def _person(user: str, group: str) -> str:
    if user:
        return user
    return f"someone in group {group}" if group else "an assignment to a user or a group"


def _failures(story: Story) -> Iterator[WaitReason]:
    """Yields the failure that ended the run."""
    path = list(failure_path(story))
    if not path:
        return
    thread, step = path[-1]
    original, text = story.outcome.original, shortened(message_of(story.outcome))
    is_of_child = story.outcome.child and not original.earlier_step and isinstance(step.detail, ChildRun)
    words = f"it failed at {step.place}" + (f": {OF_CHILD if is_of_child else ''}{text}" if text else "")
    if story.cancellation is not None:
        words = f"it was {story.cancellation.name} at {step.place}{story.cancellation.details}{_remaining_work(story)}"
    elif story.outcome.is_of_cleanup:
        advice = "A rescue finishes the cleanup, and a forced cancellation gives it up"
        words = f"it was cancelled, but its cleanup {words.removeprefix('it ').removesuffix('.')}. {advice}"
    elif story.outcome.rerun:
        words += f"; the run {story.outcome.rerun} has taken over"
    elif isinstance(step.detail, Task) and _has_late_result(step.detail):
        words = words.removesuffix(".") + "; its worker has reported a result after the timeout, which a rescue uses"
    elif isinstance(step.detail, Task) and (seconds := step.detail.deadline_ms / 1000):
        words += f"; the error allows no retry, or one would have begun after the deadline of {seconds:g} s"
    yield WaitReason("failure", step.name, words, thread.number, step.position, story.ended)


def _has_late_result(task: Task) -> bool:
    return any(attempt.status == "TASK_TIMEOUT" and attempt.output is not None for attempt in task.attempts)


def _remaining_work(story: Story) -> str:
    """Names the tasks of a cancelled run that workers still have, as the end of a sentence."""
    names = tasks_with_workers(story)
    return f"; a worker still has {', '.join(names)}" if names else ""


def tasks_with_workers(story: Story) -> list[str]:
    """Returns the names of the tasks that workers execute now."""
    current = (thread.steps[-1].detail for thread in story.threads if thread.steps)
    return sorted({task.name for task in current if isinstance(task, Task) and task.status == "TASK_RUNNING"})
