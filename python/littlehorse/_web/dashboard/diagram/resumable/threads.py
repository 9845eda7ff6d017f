"""Presents a run of a resumable WfSpec as threads of the branches in its outline, with steps that start them.

The run's tree of calls says which call has started each branch, and in which state it is.

The drawing code expects a run whose threads execute the ThreadSpecs that are drawn, and in which a step starts each
thread. A resumable run differs: all its threads have one ThreadSpec, activations start them without a step, and a
thread of `each` executes several calls in turn. So this module makes up a ThreadRun for each execution of a branch of
the outline (`outline.py`), renames its NodeRuns to the outline's copies of their nodes, and adds NodeRuns for its
start, its waits and its end. A row is a row of the tree of calls (`_runs/calls/model.py`).

In this module, a *call* (`_Call`) is one such execution of a branch, and a *step* is a NodeRun. The work has two
phases. The constructor distributes the recorded steps: `_add_thread` splits each real thread into calls, and
`_add_call` finds the branch and the caller of each. Later, the drawing code asks `thread` and `steps` for each call,
and these make up the ThreadRun and the missing NodeRuns. Methods of `super()` still return the real threads.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from copy import copy
from dataclasses import dataclass, field
from itertools import count, groupby
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import ThreadPlace
from littlehorse._connection.admin.run_outcome_pb2 import FailedStep, RunOutcome
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, END_NODE, RAISE
from littlehorse._runs.calls.build import call_tree
from littlehorse._runs.calls.model import CallNode
from littlehorse._runs.calls.records import RunRecords
from littlehorse._runs.fallback.names import visible_kind
from littlehorse._runs.search.kinds import MASK
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._runs.story.program import step_info
from littlehorse._runs.story.python_values import raised_class, raised_in, raising_function
from littlehorse._runs.story.resumable.step_context import context_of, traceback_entries
from littlehorse._runs.story.run_data import fetch_exception_fields
from littlehorse._web.dashboard.diagram.counterparts import counterparts_in
from littlehorse._web.dashboard.diagram.progress import Progress, shown_status
from littlehorse._web.dashboard.diagram.resumable.outline import Branch, CallPath, Outline
from littlehorse._web.dashboard.gaps import note_gap
from littlehorse._web.dashboard.json_view import version
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, HALTED, Failure, NodeRun, ThreadRun, WfRun

# All steps of a run are read up to this number. Of a larger run, only this many open branches are read.
_STEPS_MAX = 6_000
_OPEN_BRANCHES_MAX = 50
# A call that has no thread of its own gets a made-up thread number, counted from here.
_FIRST_SPARE_NUMBER = 1_000_000_000
_NEVER = 1 << 62
_THREAD_STATUSES = {"CANCELLED": "HALTED", **{name: name for name in ("COMPLETED", "HALTED", "ERROR", "EXCEPTION")}}
"""By the status of a row. A call with any other status is running."""


@dataclass(eq=False, slots=True)
class _Call:
    """One execution of a branch. `number` is that of its thread, if it is the first call that the thread executes."""

    number: int
    branch: Branch
    row: CallNode | None
    """None for the listener of an `@on` handler, and for a branch that has only waited."""
    thread: int
    """The thread that has executed its first step, or the first step below it."""
    began: int
    """In milliseconds."""
    parent: _Call | None = None
    steps: list[NodeRun] = field(default_factory=list)
    children: list[_Call] = field(default_factory=list)


class _DrawnStep(NamedTuple):
    """A step with its place in the present version."""

    step: NodeRun
    node: str
    call_path: CallPath


class _TimedStep(NamedTuple):
    """A step with its place in the order of a call."""

    time_ms: int
    is_start: bool
    """Whether it starts other calls. Such a step precedes the others of its millisecond."""
    step: NodeRun


class BranchProgress(Progress):
    """The calls of one run, in the form of threads."""

    def __init__(self, client: ServerClient, run: WfRun, outline: Outline) -> None:
        super().__init__(client, run)
        self._outline = outline
        self._counterparts: dict[str, dict[str, str]] = {}
        """For each earlier version of a migrated run, the present names of its nodes."""
        recorded = self._recorded()
        records = RunRecords(run).add(nodes=(step for steps in recorded.values() for step in steps))
        self._tree = call_tree(records, lambda id: (client.wf_spec(id), client.program(id)))
        self._last = recorded[0][-1]
        """The latest step of the main thread."""
        self._is_partial = len(recorded[0]) <= self._last.id.position
        self._origin = _origin_of(self._last, outcome_of(run))
        main = _Call(0, outline.branches[0], self._tree.root, thread=0, began=0)
        self._calls = {0: main}
        self._by_row = {self._tree.root: main}
        self._latest = {main.branch: main}
        """The call that was added last for each branch. It serves as the caller if the tree names no fitting one."""
        self._uses = Counter[tuple[int, Branch]]()
        """How often a call, given by its number, has started a branch."""
        self._spare_numbers = count(_FIRST_SPARE_NUMBER)
        main.steps += self._translated(main.branch, recorded.pop(0))
        self._waits = {it.thread_run_number: step for step in main.steps for it in step.wait_for_threads.threads}
        for number, steps in sorted(recorded.items()):
            self._add_thread(number, steps)
        # A shortcut may also execute a loop as threads.
        main.steps = [
            it for it in main.steps if not it.HasField("wait_for_threads") or it.node_name in outline.originals
        ]
        self._cause = next((it for it in self._calls.values() if any(map(self._is_origin, it.steps))), None)
        """The call that has the step at which the failure of the run began."""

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
                f"The diagram has at most {_OPEN_BRANCHES_MAX} open branches of a large run. The tab Calls has all."
            )
        return found

    def _identities(self, steps: Sequence[NodeRun]) -> Iterator[_DrawnStep]:
        """Yields the steps that are drawn."""
        path: CallPath = ()
        for step in steps:
            program = self._client.program(step.wf_spec_id)
            if not step.HasField("wait_for_child_wf"):  # that follows the start of the child
                path = () if program is None else program.frames_of_path(context_of(step).call_path)[:-1]
            is_drawn = visible_kind(step) not in ("entrypoint", "exit", "nop") or step.HasField("run_child_wf")
            if is_drawn and step_info(program, step.node_name).role != "deadline":
                yield _DrawnStep(step, self._present_node(step), path)

    def _present_node(self, step: NodeRun) -> str:
        if step.wf_spec_id == self.run.wf_spec_id:
            return step.node_name
        key = f"{version(step.wf_spec_id)} {step.thread_spec_name}"
        if key not in self._counterparts:
            old, new = self._client.wf_spec(step.wf_spec_id), self._client.wf_spec(self.run.wf_spec_id)
            self._counterparts[key] = counterparts_in(old, step.thread_spec_name, new, new.entrypoint_thread_name)
        return self._counterparts[key].get(step.node_name, "")

    def _translated(self, branch: Branch, steps: Sequence[NodeRun]) -> list[NodeRun]:
        """Renames steps to their nodes in the outline. Other steps keep their names, but past waits are dropped."""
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
        """Adds the steps of a thread to their calls. A thread of `each` executes several calls in turn."""
        began = steps[0].arrival_time.ToMilliseconds()
        call = None
        for row, part in self._by_branch_row(steps):
            if call is None or (call.branch.shares_threads and not _is_repeated(call.row, row)):
                call = self._call_of_steps(row, part, number, began)
            elif row is not None and call.row is not None and call.row.kind == "step":
                call.row = row
            if call is None:
                self._add_unplaced(number, part)
            else:
                call.steps += self._translated(call.branch, part)
        # A shortcut waits for the threads of a `gather` at a node of its own.
        if call is not None and call.branch.joins and (wait := self._waits.get(number)) is not None:
            wait.node_name = call.branch.joins[0]

    def _by_branch_row(self, steps: list[NodeRun]) -> list[tuple[CallNode | None, list[NodeRun]]]:
        """Splits the steps of a thread by the rows of their branches. A step without a row joins its neighbours."""
        parts: list[tuple[CallNode | None, list[NodeRun]]] = [(None, [])]
        for step in steps:
            row = self._tree.by_step.get((step.id.thread_run_number, step.id.position))
            is_listening = step_info(self._client.program(step.wf_spec_id), step.node_name).role == "handler"
            owner = None if row is None or is_listening else _branch_row(row)
            if parts[-1][0] is None:
                parts[-1] = owner, parts[-1][1]
            elif owner not in (None, parts[-1][0]):
                parts.append((owner, []))
            parts[-1][1].append(step)
        return parts

    def _add_unplaced(self, number: int, steps: list[NodeRun]) -> None:
        """Adds steps for which the outline has no branch to the workflow function."""
        main = self._calls[0]
        main.steps += self._translated(main.branch, steps)
        is_empty = len(steps) == 2 and not any(self._identities(steps))
        if is_empty and (thread := super().thread(number)) is not None:
            main.steps += _exception_step(thread, steps[-1], is_end=False)

    def _call_of_steps(self, row: CallNode | None, steps: list[NodeRun], thread: int, began: int) -> _Call | None:
        """Returns the call that has executed steps; None if the outline has no branch with the first one."""
        if row in self._by_row and row is not self._tree.root:
            return self._by_row[row]
        drawn = list(self._identities(steps))
        # A task may wait for its turn before it reaches its own node.
        nodes = [it.node for it in drawn if not it.step.HasField("wait_for_condition")]
        nodes += [it.node for it in drawn]
        branches = [branch for branch in self._outline.branches if nodes and nodes[0] in branch.copies]
        number = next(self._spare_numbers) if thread in self._calls else thread
        return self._add_call(_Call(number, self._outline.branches[0], row, thread, began), branches)

    def _call_of_row(self, row: CallNode, below: _Call) -> _Call | None:
        """Returns the call of a helper. One that only starts other calls and awaits them has no thread."""
        if row in self._by_row:
            return self._by_row[row]
        branches = [branch for branch in self._outline.branches if branch.function == row.name]
        call = _Call(next(self._spare_numbers), self._outline.branches[0], row, below.thread, below.began)
        return self._add_call(call, branches)

    def _add_call(self, call: _Call, branches: list[Branch]) -> _Call | None:
        """Gives a call the branch that fits best, and its caller. Equal calls in a statement take branches in turn."""
        row = call.row
        caller = self._call_of_row(_branch_row(row.parent), call) if branches and row and row.parent else None
        places = [(caller, branch) for branch in branches if caller is not None and branch.parent is caller.branch]
        # In the outline, a listener starts its handler. The tree has no row for a listener.
        places = places or [(self._latest[it.parent], it) for it in branches if it.parent in self._latest]
        if not places:
            return None
        path = () if row is None else _start_path(row)

        def rank(place: tuple[_Call, Branch]) -> tuple[int, int]:
            parent, branch = place
            uses = 0 if branch.is_multiple else self._uses[parent.number, branch]
            return _distance(path, branch.start_path), uses

        call.parent, call.branch = min(places, key=rank)
        call.parent.children.append(call)
        self._uses[call.parent.number, call.branch] += 1
        self._calls[call.number] = self._latest[call.branch] = call
        if row is not None:
            self._by_row.setdefault(row, call)
        return call

    def _is_origin(self, step: NodeRun) -> bool:
        origin, id = self._origin, step.id
        return origin is not None and (origin.thread_run_number, origin.position) == (id.thread_run_number, id.position)

    def thread(self, number: int) -> ThreadRun | None:
        """Returns a call as a thread of its branch. One that has ended with an exception has failed."""
        if (call := self._calls.get(number)) is None:
            return None
        shown = ThreadRun(number=number, thread_spec_name=call.branch.name, wf_spec_id=self.run.wf_spec_id)
        shown.status = self._status(call)  # type: ignore[assignment]
        shown.parent_thread_id = call.parent.number if call.parent else 0
        shown.current_node_position = call.steps[-1].id.position if call.steps else 0
        return shown

    def numbers(self) -> Sequence[int]:
        """Returns the numbers of all calls."""
        return list(self._calls)

    def missed_ends(self) -> set[str]:
        """Returns the nodes of the `return` statements whose constant is not the result of the run."""
        output = self.run.thread_runs[0].output
        if self.run.status != COMPLETED or output.WhichOneof("value") not in ("str", "bool") or output.str == MASK:
            return set()
        result = output.str if output.HasField("str") else output.bool
        constants = self._outline.returned_constants
        return {node for node, it in constants.items() if type(it) is type(result) and it != result}

    def recorded_number(self, thread: ThreadRun) -> int:
        """Returns the number of the real thread that has executed a call."""
        return self._calls[thread.number].thread

    def _status(self, call: _Call) -> str:
        """Returns the status of a call, as its row in the tree has it."""
        if call.parent is not None and call.row is not None:
            return _THREAD_STATUSES.get(call.row.status, "RUNNING")
        thread = super().thread(call.thread)
        return "COMPLETED" if thread is None else shown_status(thread)

    def statuses(self, numbers: Sequence[int], may_hide_failure: bool) -> dict[int, str]:
        """Returns the status that people see of each call."""
        return {number: self._status(self._calls[number]) for number in numbers}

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
        own = (*call.steps, *self._unrecorded_joins(call))
        timed = [*self._starts(call), *(_TimedStep(it.arrival_time.ToMilliseconds(), False, it) for it in own)]
        steps = [it.step for it in sorted(timed, key=lambda it: (it.time_ms, not it.is_start))]
        entry = NodeRun(node_name=call.branch.items[0].nodes[0], wf_spec_id=self.run.wf_spec_id, entrypoint={})
        return [entry, *steps, *self._end(call, thread, steps)]

    def _starts(self, call: _Call) -> Iterator[_TimedStep]:
        """Yields a step for each start of other calls, with its time."""
        children = sorted(call.children, key=lambda it: (it.began, self._outline.branches.index(it.branch)))
        for (began, branch), group in groupby(children, lambda it: (it.began, it.branch)):
            assert branch.start is not None
            numbers = [it.number for it in sorted(group, key=_first_arrival)]
            step = NodeRun(node_name=branch.start.nodes[0], wf_spec_id=self.run.wf_spec_id, status=COMPLETED)
            step.id.thread_run_number = self._calls[numbers[0]].thread
            for part in [numbers] if branch.is_multiple else [[it] for it in numbers]:
                if branch.is_multiple:
                    step.start_multiple_threads.thread_spec_name = branch.name
                    step.start_multiple_threads.child_thread_ids.extend(part)
                else:
                    step.start_thread.thread_spec_name, step.start_thread.child_thread_id = branch.name, part[0]
                yield _TimedStep(began, True, copy(step))
        # A thread stays at its node if a loop leads it there again at once.
        for began, join in dict.fromkeys((child.began, join) for child in children for join in child.branch.joins):
            waits = (it for it in call.steps if it.node_name == join and _covers(it, began))
            yield from (_TimedStep(began, False, copy(it)) for it in waits if it.arrival_time.ToMilliseconds() < began)

    def _unrecorded_joins(self, call: _Call) -> Iterator[NodeRun]:
        """Yields a step for each group that a call has awaited. A branch without a thread records no wait."""
        groups: dict[CallNode, _Call] = {}
        for child in call.children:
            group = None if child.row is None else child.row.parent
            if group is not None and group.kind == "group" and group.step is None and child.branch.joins:
                groups.setdefault(group, child)
        for group, child in groups.items():
            if any(step.node_name in child.branch.joins and _covers(step, child.began) for step in call.steps):
                continue
            step = NodeRun(node_name=child.branch.joins[0], wf_spec_id=self.run.wf_spec_id, wait_for_condition={})
            step.id.thread_run_number = child.thread
            step.status = _THREAD_STATUSES.get(group.status, "RUNNING")  # type: ignore[assignment]
            step.arrival_time.FromMilliseconds(child.began)
            if group.ended is not None:
                step.end_time.FromMilliseconds(group.ended)
            yield step

    def _end(self, call: _Call, thread: ThreadRun, steps: list[NodeRun]) -> list[NodeRun]:
        """Returns the step at which a call has ended. If it has failed, that has the message of the cause.

        The failure comes from the first of these sources that applies:

        1. the step at which the failure of the run began, if this call has executed it;
        2. the wait for the call through which that failure has come; this wait in `steps` is marked as failed;
        3. the call's last step, if that has failed;
        4. the exception in the output of the real thread, or for the main call (number 0) the last step of the run.
        """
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
            recorded = super().thread(call.thread)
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


def _branch_row(row: CallNode) -> CallNode:
    """Returns the row of the branch in which a row is, or the root."""
    while not row.is_branch and row.parent is not None:
        row = row.parent
    return row


def _is_repeated(earlier: CallNode | None, later: CallNode | None) -> bool:
    """Returns whether two rows are the same operation, which a rescue has begun again."""
    if earlier is None or later is None or earlier.step is None or later.step is None:
        return False
    return earlier.step.operation == later.step.operation


def _start_path(row: CallNode) -> CallPath:
    """Returns the line that has started a branch, after those that have called its function within the caller."""
    frames = [row.frame]
    for above in row.ancestors():
        if above.is_branch:
            break
        if above.kind == "helper":
            frames.append(above.frame)
    return tuple(frame for frame in reversed(frames) if frame is not None)


def _distance(lines: CallPath, statements: CallPath) -> int:
    """Returns how many lines lie between the calls in `lines` and the beginnings of `statements`, in total.

    A call may be on a later line of its statement, so the nearest statement above it fits best. A call in another file
    or above its statement, and a difference in depth, add a very large number.
    """
    total = _NEVER * abs(len(lines) - len(statements))
    for line, statement in zip(reversed(lines), reversed(statements), strict=False):
        is_behind = line.file == statement.file and line.line >= statement.line
        total += line.line - statement.line if is_behind else _NEVER
    return total


def _first_arrival(call: _Call) -> tuple[int, int]:
    is_later = call.number >= _FIRST_SPARE_NUMBER and call.steps
    return call.steps[0].arrival_time.ToMilliseconds() if is_later else 0, call.number


def _covers(step: NodeRun, time: int) -> bool:
    """Returns whether a step was open at a time. Every step counts as lasting at least one millisecond."""
    end = step.end_time.ToMilliseconds() if step.HasField("end_time") else _NEVER
    return bool(step.arrival_time.ToMilliseconds() <= time < max(end, step.arrival_time.ToMilliseconds() + 1))


def _is_cancelled(step: NodeRun) -> bool:
    return any(it.failure_name == "cancelled" for it in step.failures)


def _origin_of(last: NodeRun, outcome: RunOutcome) -> ThreadPlace | FailedStep | None:
    """Returns the step whose failure has led to that of the last step of a run, even if it has another exception."""
    context = context_of(last)
    return outcome.path[-1] if len(outcome.path) > 1 else context.origin if context.HasField("origin") else None
