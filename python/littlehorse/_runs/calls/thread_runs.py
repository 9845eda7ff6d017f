"""Nests the steps of a workflow without activations: by their threads, and by the loops in each thread."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from littlehorse._runs.calls.graph_loops import LoopsOfNodes, loops_of
from littlehorse._runs.calls.model import FAILED, CallNode, CallTree
from littlehorse._runs.calls.records import RunRecords, StepRecord, Version
from littlehorse._runs.calls.step_rows import StepRows, set_failure
from littlehorse._runs.fallback.names import child_title
from littlehorse._runs.story.program import Program, step_info, thread_title
from littlehorse.model import LHStatus, ThreadRun, ThreadType, WfSpec

_WITHOUT_WORK = ("entrypoint", "exit", "nop", "start_thread", "start_multiple_threads", "wait_for_threads")


class ThreadedRun:
    """Builds the tree of one run."""

    def __init__(
        self,
        tree: CallTree,
        records: RunRecords,
        definition_of: Callable[[Version], tuple[WfSpec, Program | None]],
    ) -> None:
        self._tree = tree
        self._records = records
        self._definition_of = definition_of
        self._rows = StepRows(tree, records)
        self._active = {thread.number: thread for thread in records.run.thread_runs}
        self._parents: dict[int, CallNode] = {}
        """The rows into which threads go, by their numbers."""
        self._thread_rows = {0: tree.root}
        self._loops: dict[tuple[Version, str], LoopsOfNodes] = {}

    def build(self) -> None:
        """Adds all rows. A thread has a greater number than the one that has started it."""
        by_thread: dict[int, list[StepRecord]] = defaultdict(list)
        for key in sorted(self._records.steps):
            by_thread[key[0]].append(self._records.steps[key])
        for number, steps in by_thread.items():
            row = self._thread_rows.get(number) or self._add_thread(steps[0])
            self._add_steps(row, steps)
            row.is_current = steps[-1].kind != "exit" and steps[-1].ended is None
            if number:
                self._end_thread(row, steps[-1], self._active.get(number))

    def _add_thread(self, first: StepRecord) -> CallNode:
        thread = self._active.get(first.thread, ThreadRun())
        parent = self._parents.get(first.thread) or self._thread_rows.get(thread.parent_thread_id, self._tree.root)
        name = thread_title(self._definition_of(first.version)[1], first.thread_spec)
        if thread.type == ThreadType.INTERRUPT:
            name = f"on {thread.interrupt_trigger_id.external_event_def_id.name}"
        row = self._thread_rows[first.thread] = parent.add("thread", name)
        row.is_branch = True
        return row

    def _add_steps(self, thread_row: CallNode, steps: list[StepRecord]) -> None:
        loops: list[tuple[str, CallNode]] = []
        starts: dict[str, CallNode] = {}
        for step in steps:
            parent = self._enter_loops(loops, thread_row, step)
            program = self._definition_of(step.version)[1]
            info = step_info(program, step.node, step.thread_spec)
            self._place_threads(parent, step, info.title)
            is_waiting = step.kind == "wait_for_threads" and step.ended is None
            if step.kind == "wait_for_child_wf" and step.child_run in starts:
                self._rows.continue_with(starts.pop(step.child_run), step)
            elif step.failure or is_waiting or step.child_run or not (info.is_internal or step.kind in _WITHOUT_WORK):
                frames = program.frames_of(step.thread_spec, step.node) if program else ()
                name = child_title(step.node) if step.kind == "run_child_wf" else info.title
                row = self._rows.add(parent, step, name, frames[-1] if frames else None)
                if step.kind == "run_child_wf":
                    starts[step.child_run] = row

    def _enter_loops(self, loops: list[tuple[str, CallNode]], thread_row: CallNode, step: StepRecord) -> CallNode:
        """Changes the open loops of a thread to those around a step, and returns the innermost row."""
        key = step.version, step.thread_spec
        if key not in self._loops:
            threads = self._definition_of(step.version)[0].thread_specs
            self._loops[key] = loops_of(threads[step.thread_spec]) if step.thread_spec in threads else {}
        wanted = self._loops[key].get(step.node, ())
        kept = 0
        while kept < min(len(loops), len(wanted)) and loops[kept][0] == wanted[kept]:
            kept += 1
        del loops[kept:]
        for head in wanted[kept:]:
            loops.append((head, (loops[-1][1] if loops else thread_row).add("loop", "loop")))
        return loops[-1][1] if loops else thread_row

    def _place_threads(self, parent: CallNode, step: StepRecord, title: str) -> None:
        if step.kind == "start_multiple_threads" and step.started_threads:
            parent = self._tree.by_step[step.key] = parent.add("group", title)
            parent.step = step
        for number in step.started_threads:
            self._parents.setdefault(number, parent)

    def _end_thread(self, row: CallNode, last: StepRecord, thread: ThreadRun | None) -> None:
        """Gives a thread's row its failure. `thread` is None if it is archived, and so has completed (03/E-920)."""
        if last.raised is not None:
            set_failure(row, last.raised)
        elif thread is not None and (status := LHStatus.Name(thread.status)) in FAILED:
            row.status = status
