"""Nests the steps of a Python workflow as its calls were nested.

The call path of a step says in which functions its branch was. The call trace of the activation before it says which
of these calls were new, and which call has started each branch. Loops come from the source.

The server stores only a flat list of steps for each thread. People expect to see the structure of their code:

    checkout
    └─ for item in items       a loop, from the source
       └─ reserve_item         a helper, from the call path
          └─ reserve(sku="a")  a step

`PythonRun` therefore goes through the steps in batches, each of which is an activation with the steps that began before
the next activation. It keeps a stack of open calls for every branch (`stacks.py`), and adds each step below the
innermost call. Where an activation has no trace, `inference.py` estimates which calls have returned.

For each batch, `_add_activation` first applies the trace, which closes calls and announces new branches. `_add_steps`
then adds the steps of known branches, those of branches that no trace has announced, and last the waits. A *row* is a
node of the resulting tree. A step of the main branch on a thread other than 0 is an item of a `gather` that a shortcut
has executed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from google.protobuf.message import DecodeError

from littlehorse._connection.admin.workflow_activation_pb2 import CallEvent, CallTrace
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, RAISE
from littlehorse._runs.calls.inference import Starters, kept_calls
from littlehorse._runs.calls.model import CallNode, CallTree
from littlehorse._runs.calls.records import RunRecords, StepRecord, Version
from littlehorse._runs.calls.stacks import Batch, Branch, OpenCall, Site
from littlehorse._runs.calls.statements import Statements
from littlehorse._runs.calls.step_rows import StepRows, set_failure
from littlehorse._runs.fallback.tracebacks import reason_of
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._runs.story.program import Frame, Program, StepInfo, step_info

_MAIN_BRANCH = 1
_WAITS = ("wait_for_condition", "wait_for_threads")


class Source:
    """The source of one version of a workflow, with caches for the lookups that every step needs.

    A standalone workflow has no activations to report call paths, so its source lists the callers of each node.
    """

    def __init__(self, version: Version, program: Program | None, *, is_standalone: bool) -> None:
        self.version = version
        self.is_standalone = is_standalone
        self._program = program or Program((), {}, {}, {})
        self.statements = Statements(self._program)
        self.workflow_function = program.functions[0].name if program else ""
        self._infos: dict[tuple[str, str], StepInfo] = {}
        self._paths: dict[tuple[int, ...], list[Site]] = {}
        self._nodes: dict[tuple[str, str], list[Site]] = {}

    def info(self, step: StepRecord) -> StepInfo:
        """Returns the title and the role of a step."""
        key = step.thread_spec, step.node
        if key not in self._infos:
            self._infos[key] = step_info(self._program, step.node, step.thread_spec)
        return self._infos[key]

    def site(self, frame: Frame, call_site: int | None = None) -> Site:
        """Returns a line as a site."""
        statement = self.statements.at(frame)
        return Site(replace(frame, function=statement.function), statement, self.version, call_site)

    def sites_of_path(self, call_path: tuple[int, ...]) -> list[Site]:
        """Returns a `Site` for each number in a call path."""
        if call_path not in self._paths:
            places = self._program.places
            frames = ((call_site, places[call_site]) for call_site in call_path if call_site < len(places))
            self._paths[call_path] = [self.site(frame, call_site) for call_site, frame in frames if frame is not None]
        return self._paths[call_path]

    def sites_of_node(self, step: StepRecord) -> list[Site]:
        """Returns the site at which the call of a step is written, after those of its callers if they are fixed."""
        key = step.thread_spec, step.node
        if key not in self._nodes:
            sites = []
            for site in map(self.site, self._program.frames_of(*key)):
                # A comprehension counts as a call of its own, made at the same line.
                sites += [site, site] if self.is_standalone and site.statement.comprehensions else [site]
            self._nodes[key] = sites
        return self._nodes[key]


class PythonRun:
    """Builds the tree of one run of a resumable WfSpec."""

    def __init__(self, tree: CallTree, records: RunRecords, source_of: Callable[[Version], Source]) -> None:
        self._tree = tree
        self._records = records
        self._source_of = source_of
        self._rows = StepRows(tree, records)
        spec = records.run.wf_spec_id
        function = source_of((spec.major_version, spec.revision)).workflow_function
        self._main = Branch(tree.root, [OpenCall(function, tree.root)], is_main=True, has_thread=True)
        self._branches = {_MAIN_BRANCH: self._main}
        self._branch_ids = {0: _MAIN_BRANCH}
        """The id of the branch that each thread executes, by the number of the thread."""
        self._starters = Starters(self._main)
        self._last_rows: dict[int, CallNode] = {}
        """The row of the latest step of each thread."""
        self._unfinished: dict[tuple[int, int], tuple[CallNode, list[OpenCall]]] = {}
        """The operations that a rescue may begin again, by branch and number, with the calls that have made them."""
        self._fan_outs: dict[int, int] = {}
        """For each thread that a shortcut has started, a number that those of the same `gather` share."""
        self._failed_calls: dict[str, CallNode] = {}
        """The first call that has ended with each error since the run has last failed."""

    def build(self) -> None:
        """Adds all rows."""
        for number, (activation, steps) in enumerate(_batches(self._records.in_order())):
            self._starters.begin_batch()
            events = None if activation is None else _events_of(activation)
            batch = Batch(number, steps[0].arrived if steps else 0, events is not None)
            if activation is not None:
                batch = batch._replace(time=activation.ended or activation.arrived)
                self._add_activation(activation, events or (), batch)
            self._add_steps(steps, batch)
        for branch in self._branches.values():
            for call in branch.calls if branch.has_thread else ():
                for row in (call.row, *(row for block, row in call.blocks if block.kind == "loop")):
                    row.is_current = True

    def _add_activation(self, step: StepRecord, events: Sequence[CallEvent], batch: Batch) -> None:
        source = self._source_of(step.version)
        if step.ended is None:
            self._rows.add(self._tree.root, step, "workflow code", None)
        for number, event in enumerate(() if source.is_standalone else events):
            self._apply(event, source, batch)
            if event.raised:
                self._add_failed_call(event, f"{step.thread}-{step.position}.{number}", source, batch)

    def _add_failed_call(self, event: CallEvent, id: str, source: Source, batch: Batch) -> None:
        """Marks the outermost call of a branch as failed. If it has had no step, it counts as one (03/E-3401)."""
        branch = self._branches.get(event.branch) or Branch(self._tree.root)
        row = branch.calls[0].row if branch.calls else branch.base.add("helper", event.function)
        row.frame = source.statements.frame_in(event.function, event.line)
        row.status = "ERROR"
        row.error = reason_of(event.raised)
        row.is_branch = True
        row.id = id
        row.steps = row.failed = 1
        row.started = row.ended = batch.time
        branch.failed_call = row
        self._failed_calls.setdefault(row.error, row)

    def _apply(self, event: CallEvent, source: Source, batch: Batch) -> None:
        """Applies an event of a call trace: ends the calls that have returned, and registers the new branches."""
        branch = self._branches.get(event.branch)
        if branch is None:
            # Branch 0 is a callback, whose new branches go below the root. Any other unknown branch was started by a
            # worker of an earlier release, so the callers of its new branches are inferred later.
            for started in () if event.branch else event.started:
                self._branches[started] = Branch(self._tree.root)
            return
        branch.keep(event.kept_calls)
        if not event.started:
            return
        sites = source.sites_of_path(tuple(event.call_path))
        if event.function:
            sites = [*sites, source.site(source.statements.frame_in(event.function, event.line))]
        caller = branch.enter(sites)
        base = caller.start_branches(batch) if caller and sites else branch.base
        for started in event.started:
            self._branches[started] = Branch(base, started_at=sites[-1].frame if sites else None)

    def _add_steps(self, steps: Sequence[StepRecord], batch: Batch) -> None:
        """Adds the steps of a batch. Known branches come first, because they have started the new branches."""
        waits: list[tuple[StepRecord, OpenCall]] = []
        of_new_branches = []
        for step in steps:
            if step.kind == "entrypoint" and step.failure is None:
                continue
            # A thread that names no branch gets a negative id, which no real branch has.
            id = self._branch_ids.setdefault(step.thread, step.branch or -step.thread)
            source = self._source_of(step.version)
            if source.is_standalone and source.info(step).role not in ("deadline", "handler"):
                self._add_step(step, self._main, batch, waits)
            elif id in self._branches:
                self._add_step(step, self._branches[id], batch, waits)
            else:
                of_new_branches.append(step)
        totals = Counter((step.node, step.call_path) for step in of_new_branches)
        seen = Counter[tuple[str, tuple[int, ...]]]()
        for step in of_new_branches:
            id, key = self._branch_ids[step.thread], (step.node, step.call_path)
            if id not in self._branches:
                self._branches[id] = self._inferred_branch(step, batch, seen[key] / totals[key])
            seen[key] += 1
            self._add_step(step, self._branches[id], batch, waits)
        for step, call in waits:
            self._add_wait(step, call)

    def _inferred_branch(self, step: StepRecord, batch: Batch, share: float) -> Branch:
        """Returns the branch of a step whose start no trace has reported. For `share`, see `Starters.new_branch`."""
        source = self._source_of(step.version)
        path = source.sites_of_path(step.call_path)
        if step.raised is not None and step.raised.function:
            path = [source.site(source.statements.frame_in(step.raised.function, 0))]
        sites = path or source.sites_of_node(step)[-1:]
        if not sites:
            return Branch(self._tree.root)
        inferred = batch._replace(is_traced=False)
        return self._starters.new_branch(source.statements, sites[0], is_helper=bool(path), batch=inferred, share=share)

    def _add_step(
        self, step: StepRecord, branch: Branch, batch: Batch, waits: list[tuple[StepRecord, OpenCall]]
    ) -> None:
        """Adds a step according to its kind. A wait is only appended to `waits`, for the end of the batch."""
        source = self._source_of(step.version)
        info = source.info(step)
        branch.has_thread = True
        last = self._last_rows.get(step.thread)
        if step.kind == "exit":
            self._end(step, branch, source)
        elif step.kind == "wait_for_child_wf" and last and last.step and last.step.child_run == step.child_run:
            # The start of a child run and the wait for it share one row.
            last.name = info.title
            self._rows.continue_with(last, step)
            self._note_unfinished(last, branch)
        elif step.kind == "start_multiple_threads":
            # The number serves as that of a batch, and is negative so that it differs from all real batches.
            self._fan_outs.update(dict.fromkeys(step.started_threads, -step.position))
        elif info.role in ("deadline", "handler"):
            self._add_trigger(step, branch, info)
        elif step.kind in _WAITS:
            if (call := self._move(step, branch, batch)) is not None:
                waits.append((step, call))
        elif not info.is_internal or step.kind == "run_child_wf" or step.failure is not None:
            self._add_operation(step, branch, batch)

    def _move(self, step: StepRecord, branch: Branch, batch: Batch) -> OpenCall | None:
        """Moves a branch to the calls in which it has begun a step, and returns the innermost one."""
        source = self._source_of(step.version)
        is_shortcut = branch.is_main and (source.is_standalone or not step.call_path)
        sites = source.sites_of_node(step) if is_shortcut else source.sites_of_path(step.call_path)
        if not sites and branch.is_main:
            return branch.calls[-1]
        is_inferred = is_shortcut or not batch.is_traced
        if is_inferred and not self._is_same_wait(step, branch, sites):
            branch.keep(kept_calls(branch, sites))
        call = branch.enter(sites)
        if not batch.is_traced:
            self._starters.note(branch)
        return call

    def _is_same_wait(self, step: StepRecord, branch: Branch, sites: Sequence[Site]) -> bool:
        """Returns whether a step may only continue the wait of a branch, or the `gather` that a shortcut executes."""
        call = branch.calls[-1] if branch.calls else None
        if call is None or call.site is None or not sites or not call.site.is_same(sites[-1]):
            return False
        if branch.is_main and step.thread:
            return call.starting_batch == self._fan_outs.get(step.thread, call.starting_batch)
        return step.kind in _WAITS

    def _add_operation(self, step: StepRecord, branch: Branch, batch: Batch) -> None:
        """Adds the row of an operation. If a rescue has retried it, the row goes beside that of the failed step."""
        source = self._source_of(step.version)
        earlier = self._unfinished.pop((step.branch, step.operation), None)
        if earlier is not None and earlier[0].name != source.info(step).title:  # a replay renumbers operations
            earlier = None
        if earlier is not None and earlier[0].parent is not None and not source.is_standalone:
            parent = earlier[0].parent
            branch.calls = earlier[1]
            # The trace of a replay has moved these calls back to earlier statements.
            for resumed, own_site in zip(branch.calls, source.sites_of_path(step.call_path), strict=False):
                resumed.site = own_site
        elif (call := self._move(step, branch, batch)) is None:
            parent = branch.base
        elif branch.is_main and step.thread and call.site is not None:
            parent = call.start_branches(Batch(self._fan_outs.get(step.thread, batch.number), step.arrived, True))
        else:
            parent = call.innermost()
            call.starting_batch = None
        site = branch.calls[-1].site if branch.calls else next(reversed(source.sites_of_node(step)), None)
        frame = branch.started_at if site is None else site.frame
        row = self._last_rows[step.thread] = self._rows.add(parent, step, source.info(step).title, frame)
        row.is_branch = not branch.calls or (branch.is_main and step.thread > 0)
        self._note_unfinished(row, branch)

    def _note_unfinished(self, row: CallNode, branch: Branch) -> None:
        """Remembers the calls around a failed step, so that its retry after a rescue is shown in the same calls."""
        step = row.step
        assert step is not None
        if step.failure is not None:
            # A step without an operation number gets a negative key, which no retry matches.
            self._unfinished[step.branch, step.operation or -step.arrived] = row, list(branch.calls)

    def _add_trigger(self, step: StepRecord, branch: Branch, info: StepInfo) -> None:
        """Adds a timeout that has expired, or an event that a handler has taken, at the time at which that happened."""
        if step.status != "COMPLETED" or step.ended is None:
            return
        written = self._source_of(step.version).sites_of_node(step)
        name = f"on {info.title}" if info.role == "handler" else info.title
        parent = self._tree.root if info.role == "handler" else branch.base
        row = self._rows.add(parent, step, name, written[-1].frame if written else None)
        if info.role == "deadline":
            row.status = "EXPIRED"
        row.started = step.ended
        row.is_branch = True

    def _add_wait(self, step: StepRecord, call: OpenCall) -> None:
        """Adds a wait for other branches or for a condition. A finished wait for branches needs no row."""
        info = self._source_of(step.version).info(step)
        last = self._last_rows.get(step.thread)
        if (group := call.awaited_group()) is not None:
            group.step = step
            self._tree.by_step[step.key] = group
        elif last is not None and last.step is not None and _is_entered_again(last.step, step):
            self._rows.continue_with(last, step)
        elif info.role == "condition" or step.ended is None or step.failure is not None:
            frame = call.site.frame if call.site else None
            self._last_rows[step.thread] = self._rows.add(call.innermost(), step, info.title, frame)

    def _end(self, step: StepRecord, branch: Branch, source: Source) -> None:
        if step.node == RAISE and step.failure is not None:
            self._add_raise(step, source)
        elif step.thread and not branch.is_main:
            if step.raised is not None and (branch.calls or step.thread not in self._last_rows):
                self._add_exception(step, branch)
            branch.keep(0)

    def _add_exception(self, step: StepRecord, branch: Branch) -> None:
        """Marks the call with which a branch has ended. If it has had no step, its end stands for it."""
        assert step.raised is not None
        if branch.failed_call is not None and not branch.calls:
            branch.failed_call.step = step
            self._tree.by_step[step.key] = branch.failed_call
            return
        if branch.calls:
            row = branch.calls[0].row
            row.step = step
            self._tree.by_step[step.key] = row
        elif step.raised.name != "cancelled":
            row = self._rows.add(branch.base, step, step.raised.function or "branch", branch.started_at)
            row.is_branch = True
        else:
            return
        set_failure(row, step.raised)

    def _add_raise(self, step: StepRecord, source: Source) -> None:
        """Adds the exception with which the run has ended, unless that is the failure of a step or a cancellation."""
        assert step.failure is not None
        outcome = outcome_of(self._records.run)
        is_last = bool(outcome.path) and outcome.path[0].position == step.position
        origin = outcome.path[-1] if is_last and not outcome.original.earlier_step else None
        row = None if origin is None else self._tree.by_step.get((origin.thread_run_number, origin.position))
        row = row or self._failed_calls.get(step.failure.text)
        self._failed_calls.clear()
        if row is not None:
            self._tree.by_step[step.key] = row
            row.step = row.step or step
        elif step.failure.name != "cancelled" and (is_last or self._is_own_exception(step)):
            original = outcome.original
            frame = source.statements.frame_in(original.function, original.line) if is_last and original.line else None
            self._rows.add(self._tree.root, step, "raise", frame).is_handled = not is_last

    def _is_own_exception(self, step: StepRecord) -> bool:
        """Returns whether no step shows the exception with which a run had ended before its rescue."""
        assert step.failure is not None
        return not any(row.error == step.failure.text for row, _ in self._unfinished.values())


def _batches(steps: Sequence[StepRecord]) -> Iterator[tuple[StepRecord | None, list[StepRecord]]]:
    """Yields each activation with the steps that have begun before the next one."""
    activation: StepRecord | None = None
    begun: list[StepRecord] = []
    for step in steps:
        if step.node == ACTIVATION_NODE:
            yield activation, begun
            activation, begun = step, []
        else:
            begun.append(step)
    yield activation, begun


def _events_of(activation: StepRecord) -> Sequence[CallEvent] | None:
    """Returns the events of an activation; None if it has no readable trace."""
    if not activation.call_trace:
        return None if activation.call_trace is None else ()
    try:
        return CallTrace.FromString(activation.call_trace).events
    except DecodeError:  # the server stores what any worker reports, and the steps can be shown without it
        return None


def _is_entered_again(before: StepRecord, step: StepRecord) -> bool:
    """Returns whether a thread has left a wait only to execute an activation."""
    is_same = (before.node, before.call_path) == (step.node, step.call_path)
    return is_same and before.failure is None and before.position + 2 == step.position
