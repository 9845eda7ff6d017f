"""Presents a run of a resumable WfSpec as threads of the branches in its outline, with steps that start them.

A run does not record which call has started a branch. Its first step shows the function, and its time the call.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from copy import copy
from dataclasses import dataclass, field
from itertools import groupby

from littlehorse.connection.admin.admin_pb2 import ThreadPlace
from littlehorse.connection.admin.run_outcome_pb2 import FailedStep, RunOutcome
from littlehorse.definitions.spec_extensions import ACTIVATION_NODE, END_NODE, RAISE
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, HALTED, Failure, NodeRun, ThreadRun, WfRun
from littlehorse.runs.fallback.names import is_internal, visible_kind
from littlehorse.runs.story.outcome import outcome_of
from littlehorse.runs.story.program import step_info
from littlehorse.runs.story.python_values import raised_class, raised_in, raising_function
from littlehorse.runs.story.resumable.step_context import context_of, traceback_entries
from littlehorse.runs.story.run_data import fetch_exception_fields
from littlehorse.web.dashboard.diagram.counterparts import counterparts_in
from littlehorse.web.dashboard.diagram.progress import Progress, shown_status
from littlehorse.web.dashboard.diagram.resumable.outline import Branch, CallPath, Outline
from littlehorse.web.dashboard.gaps import note_gap
from littlehorse.web.dashboard.json_view import version
from littlehorse.web.dashboard.server_client import ServerClient

# All steps of a run are read up to this number. Of a larger one, only this many of the open branches are.
_STEPS_MAX = 6_000
_OPEN_BRANCHES_MAX = 50
# The further calls that a thread of `each` executes have its number plus a multiple of this.
_NUMBERS = 1_000_000
_NEVER = 1 << 62


@dataclass(eq=False, slots=True)
class _Call:
    """One execution of a branch. `number` is that of its thread, unless the thread has executed another before."""

    number: int
    branch: Branch
    steps: list[NodeRun]
    began: int
    """The time at which its thread was started, in milliseconds."""
    is_last: bool = True
    parent: _Call | None = None
    children: list[_Call] = field(default_factory=list)


class BranchProgress(Progress):
    """The calls of one run, in the form of threads."""

    def __init__(self, client: ServerClient, run: WfRun, outline: Outline) -> None:
        super().__init__(client, run)
        self._outline = outline
        self._counterparts: dict[str, dict[str, str]] = {}
        recorded = self._recorded()
        self._last = recorded[0][-1]
        self._is_partial = len(recorded[0]) <= self._last.id.position
        self._origin = _origin_of(self._last, outcome_of(run))
        main = _Call(0, outline.branches[0], [], 0)
        self._calls, self._by_branch = {0: main}, defaultdict(list, {main.branch: [main]})
        self._uses = Counter[tuple[int, Branch]]()
        main.steps += self._translated(main.branch, recorded.pop(0))
        self._waits = {it.thread_run_number: step for step in main.steps for it in step.wait_for_threads.threads}
        for number, steps in sorted(recorded.items()):
            self._add_thread(number, steps)
        # A shortcut may also execute a loop as threads.
        main.steps = [
            it for it in main.steps if not it.HasField("wait_for_threads") or it.node_name in outline.originals
        ]
        self._cause = next((it for it in self._calls.values() if any(map(self._is_origin, it.steps))), None)

    def _recorded(self) -> dict[int, list[NodeRun]]:
        """Returns the steps of the run by their thread."""
        if found := self._steps_of_run(_STEPS_MAX):
            return found
        found = {0: super().steps(self.run.thread_runs[0])}
        origin = context_of(found[0][-1]).origin.thread_run_number
        numbers = [origin, *(it.number for it in self.run.thread_runs if it.status != COMPLETED)]
        for thread in filter(None, map(super().thread, numbers[:_OPEN_BRANCHES_MAX])):
            found[thread.number] = super().steps(thread)
        if self.run.greatest_threadrun_number >= len(found):
            note_gap(
                f"The diagram has at most {_OPEN_BRANCHES_MAX} open branches of a large run. The timeline has all."
            )
        return found

    def _identities(self, steps: Sequence[NodeRun]) -> Iterator[tuple[NodeRun, str, CallPath]]:
        """Yields the steps that are drawn, each with its node in the present version and its call path."""
        path: CallPath = ()
        for step in steps:
            program = self._client.program(step.wf_spec_id)
            if not step.HasField("wait_for_child_wf"):  # that follows the start of the child
                path = () if program is None else program.frames_of_path(context_of(step).call_path)[:-1]
            is_drawn = visible_kind(step) not in ("entrypoint", "exit", "nop") or step.HasField("run_child_wf")
            if is_drawn and step_info(program, step.node_name).role != "deadline":
                yield step, self._present_node(step), path

    def _present_node(self, step: NodeRun) -> str:
        if step.wf_spec_id == self.run.wf_spec_id:
            return step.node_name
        key = f"{version(step.wf_spec_id)} {step.thread_spec_name}"
        if key not in self._counterparts:
            old, new = self._client.wf_spec(step.wf_spec_id), self._client.wf_spec(self.run.wf_spec_id)
            self._counterparts[key] = counterparts_in(old, step.thread_spec_name, new, new.entrypoint_thread_name)
        return self._counterparts[key].get(step.node_name, "")

    def _translated(self, branch: Branch, steps: Sequence[NodeRun]) -> list[NodeRun]:
        """Returns steps with the names of their copies. Those without one keep theirs, unless they only waited."""
        found = []
        for step, node, path in self._identities(steps):
            name = branch.copy_of(node, path)
            is_past_wait = step.HasField("wait_for_condition") and step.status == COMPLETED
            if name is None and is_past_wait and step.wf_spec_id == self.run.wf_spec_id:
                continue
            found.append(shown := copy(step))
            shown.node_name = name or step.node_name
            if (
                _is_cancelled(step)
                and step_info(self._client.program(step.wf_spec_id), step.node_name).role == "handler"
            ):
                shown.status = HALTED
                del shown.failures[:]
        return found + [it for it in steps[-1:] if it.node_name == ACTIVATION_NODE and not it.HasField("end_time")]

    def _add_thread(self, number: int, steps: list[NodeRun]) -> None:
        drawn = list(self._identities(steps))
        # A task may wait for its turn before it reaches its own node.
        firsts = [it for it in drawn if not it[0].HasField("wait_for_condition")] or drawn
        began = steps[0].arrival_time.ToMilliseconds()
        place = self._place_of(firsts[0][1], firsts[0][2], began) if firsts else None
        if place is None:
            main = self._calls[0]
            main.steps += self._translated(main.branch, steps)
            if not drawn and len(steps) == 2 and (thread := super().thread(number)) is not None:
                main.steps += _exception_step(thread, steps[-1], is_end=False)
            return
        parent, branch = place
        self._uses[parent.number, branch] += 1
        # A shortcut waits for the threads of a `gather` at a node of its own.
        if branch.joins and (wait := self._waits.get(number)) is not None:
            wait.node_name = branch.joins[0]
        parts = _split(self._translated(branch, steps), branch)
        for at, part in enumerate(parts):
            call = _Call(number + at * _NUMBERS, branch, part, began, part is parts[-1], parent)
            self._calls[call.number] = call
            self._by_branch[branch].append(call)
            parent.children.append(call)

    def _place_of(self, node: str, path: CallPath, began: int) -> tuple[_Call, Branch] | None:
        """Returns the caller and the branch of a thread. Equal calls in one statement take their threads in turn."""

        def rank(place: tuple[_Call, Branch]) -> tuple[bool, bool, int]:
            parent, branch = place
            uses = self._uses[parent.number, branch]
            is_awaited = any(_covers(it, began) for it in parent.steps if it.node_name in branch.joins)
            return path not in branch.copies[node], not is_awaited, 0 if branch.is_multiple else uses

        places = [
            (call, branch)
            for branch in self._outline.branches
            if branch.parent is not None and node in branch.copies
            for call in self._by_branch[branch.parent][-_OPEN_BRANCHES_MAX:]
        ]
        return places[0] if len(places) == 1 else min(places, key=rank, default=None)

    def _is_origin(self, step: NodeRun) -> bool:
        origin, id = self._origin, step.id
        return origin is not None and (origin.thread_run_number, origin.position) == (id.thread_run_number, id.position)

    def thread(self, number: int) -> ThreadRun | None:
        """Returns a call as a thread of its branch. One that has ended with an exception has failed."""
        if (call := self._calls.get(number)) is None:
            return None
        shown = ThreadRun(number=number, thread_spec_name=call.branch.name, wf_spec_id=self.run.wf_spec_id)
        shown.status = self._status(call, is_exact=True)  # type: ignore[assignment]
        shown.parent_thread_id = call.parent.number if call.parent else 0
        shown.current_node_position = call.steps[-1].id.position if call.steps else 0
        return shown

    def recorded_number(self, thread: ThreadRun) -> int:
        """Returns the number that the run has for a thread."""
        return thread.number % _NUMBERS

    def _status(self, call: _Call, is_exact: bool) -> str:
        """Returns the status of a call. Unless `is_exact`, an archived thread is read only if its last step failed."""
        last = next((it for it in reversed(call.steps) if not is_internal(it.node_name)), NodeRun())
        of_step = "HALTED" if _is_cancelled(last) else {ERROR: "ERROR", EXCEPTION: "EXCEPTION"}.get(last.status)
        number = call.number % _NUMBERS
        is_known = not call.branch.function or not (is_exact or of_step)
        thread = super().thread(number) if call.is_last and (number in self._active or not is_known) else None
        if thread is None:
            return of_step or "COMPLETED"
        status = shown_status(thread)
        # A branch does not get the failure of its step after the run has failed, and `each` catches it.
        is_of_step = status == "HALTED" or (status == "COMPLETED" and call.branch.shares_threads)
        if number and is_of_step and last.HasField("end_time"):
            return of_step or (status if call.branch.function else "COMPLETED")
        return status

    def statuses(self, numbers: Sequence[int], may_hide_failure: bool) -> dict[int, str]:
        """Returns the status that people see of each call."""
        return {number: self._status(self._calls[number], is_exact=False) for number in numbers}

    def passed_threads(self) -> set[int]:
        """Returns the calls whose failures have not ended the run."""
        call, path = self._cause if self._is_raised_again() else None, set()
        while call is not None:
            path.add(call.number)
            call = call.parent
        return self._calls.keys() - path

    def _is_raised_again(self) -> bool:
        """Returns whether the run has failed with the failure of an operation, alone or in a group."""
        origin = next(filter(self._is_origin, self._cause.steps), None) if self._cause else None
        if origin is None or not origin.failures or not self._last.failures:
            return False
        original = outcome_of(self.run).original
        return not original.earlier_step or original.exception.endswith("ExceptionGroup")

    def is_partial(self, thread: ThreadRun, steps: Sequence[NodeRun]) -> bool:
        """Returns whether some steps of a thread are missing."""
        return thread.number == 0 and self._is_partial

    def steps(self, thread: ThreadRun) -> list[NodeRun]:
        """Returns the steps of a call in order, with those that start other calls, and its end."""
        call = self._calls[thread.number]
        own = [(it.arrival_time.ToMilliseconds(), 1, it) for it in call.steps]
        steps = [it for _, _, it in sorted([*self._starts(call), *own], key=lambda it: it[:2])]
        entry = NodeRun(node_name=call.branch.items[0].nodes[0], wf_spec_id=self.run.wf_spec_id, entrypoint={})
        return [entry, *steps, *self._end(call, thread, steps)]

    def _starts(self, call: _Call) -> Iterator[tuple[int, int, NodeRun]]:
        """Yields a step for each start of other calls, with its time."""
        children = sorted(call.children, key=lambda it: (it.began, self._outline.branches.index(it.branch)))
        for (began, branch), group in groupby(children, lambda it: (it.began, it.branch)):
            assert branch.start is not None
            numbers = [it.number for it in sorted(group, key=_first_arrival)]
            step = NodeRun(node_name=branch.start.nodes[0], wf_spec_id=self.run.wf_spec_id, status=COMPLETED)
            step.id.thread_run_number = numbers[0] % _NUMBERS
            for part in [numbers] if branch.is_multiple else [[it] for it in numbers]:
                if branch.is_multiple:
                    step.start_multiple_threads.thread_spec_name = branch.name
                    step.start_multiple_threads.child_thread_ids.extend(part)
                else:
                    step.start_thread.thread_spec_name, step.start_thread.child_thread_id = branch.name, part[0]
                yield began, 0, copy(step)
            # A thread stays at its node if a loop leads it there again at once.
            waits = (it for it in call.steps if it.node_name in branch.joins and _covers(it, began))
            yield from ((began, 1, copy(it)) for it in waits if it.arrival_time.ToMilliseconds() < began)

    def _end(self, call: _Call, thread: ThreadRun, steps: list[NodeRun]) -> list[NodeRun]:
        """Returns the step at which a call has ended. If it has failed, that has the message of the cause."""
        end = NodeRun(node_name=call.branch.items[-1].nodes[0], wf_spec_id=self.run.wf_spec_id, exit={})
        if thread.status not in (ERROR, EXCEPTION):
            return [end] if thread.status == COMPLETED else []
        is_on_path = call.number not in self.passed_threads()
        causes = [it for it in steps if self._is_origin(it)] if is_on_path else []
        if is_on_path and call is not self._cause:
            awaited = next(it for it in call.children if it.number not in self.passed_threads())
            causes = [it for it in steps if it.node_name in awaited.branch.joins and _covers(it, awaited.began)][-1:]
            for wait in causes:
                wait.status = thread.status
                del wait.failures[:]
                wait.failures.extend(self._last.failures)
        causes = causes or [it for it in steps[-1:] if it.failures and (call.number or it.id == self._last.id)]
        if causes:
            return [NodeRun(node_name=END_NODE, wf_spec_id=self.run.wf_spec_id, exit={}, failures=causes[0].failures)]
        if call.number:
            recorded = super().thread(call.number % _NUMBERS)
            return [] if recorded is None else _exception_step(recorded, steps[-1], is_end=True)
        last = copy(self._last)
        last.node_name = self._raise_statement() or RAISE
        return [last]

    def _raise_statement(self) -> str | None:
        """Returns the node of the statement that has raised the exception of the run, if that is drawn."""
        program, raises = self._client.program(self.run.wf_spec_id), self._outline.branches[0].raises
        entries = traceback_entries(fetch_exception_fields(self._client.call, self.run.id)) if raises else ()
        if program is None:
            return None
        frames = (
            [program.frame_at(entries[-1])] if entries else program.frames_of_path(context_of(self._last).call_path)
        )
        return raises.get(frames[-1]) if frames else None  # a shortcut has no traceback


def _exception_step(thread: ThreadRun, last: NodeRun, is_end: bool) -> list[NodeRun]:
    """Returns a step that has the exception with which a branch has ended, if any. Unless `is_end`, it has a card."""
    if (raised := raised_in(thread.output)) is None:
        return []
    name = END_NODE if is_end else f"{raising_function(thread.output)} raised {raised_class(thread.output)}".strip()
    step = NodeRun(id=last.id, node_name=name, wf_spec_id=last.wf_spec_id, status=shown_status(thread))
    step.id.thread_run_number, step.id.position = thread.number, thread.current_node_position
    step.arrival_time.CopyFrom(thread.end_time)
    step.end_time.CopyFrom(thread.end_time)
    step.failures.append(Failure(failure_name=raised.name, message=raised.told, was_properly_handled=True))
    (step.exit if is_end else step.task).SetInParent()
    return [step]


def _split(steps: list[NodeRun], branch: Branch) -> list[list[NodeRun]]:
    """Returns the steps of each call that a thread has executed."""
    parts: list[list[NodeRun]] = [[]]
    is_shared = branch.shares_threads and bool(steps) and steps[0].node_name not in branch.repeated
    for before, step in zip([None, *steps], steps, strict=False):
        # A rescue repeats a step that has failed.
        if is_shared and before is not None and not before.failures and step.node_name == steps[0].node_name:
            parts.append([])
        parts[-1].append(step)
    return parts


def _first_arrival(call: _Call) -> tuple[int, int]:
    is_later = call.number >= _NUMBERS and call.steps
    return call.steps[0].arrival_time.ToMilliseconds() if is_later else 0, call.number


def _covers(step: NodeRun, time: int) -> bool:
    end = step.end_time.ToMilliseconds() if step.HasField("end_time") else _NEVER
    return bool(step.arrival_time.ToMilliseconds() <= time < max(end, step.arrival_time.ToMilliseconds() + 1))


def _is_cancelled(step: NodeRun) -> bool:
    return any(it.failure_name == "cancelled" for it in step.failures)


def _origin_of(last: NodeRun, outcome: RunOutcome) -> ThreadPlace | FailedStep | None:
    """Returns the step whose failure has led to that of the last step of a run, even if it has another exception."""
    context = context_of(last)
    return outcome.path[-1] if len(outcome.path) > 1 else context.origin if context.HasField("origin") else None
