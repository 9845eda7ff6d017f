"""Finds the step of a run that a user names."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import RAISE
from littlehorse._runs.fallback.names import is_internal, node_title
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._runs.story.program import Frame
from littlehorse._runs.story.resumable.step_context import context_of
from littlehorse._runs.story.run_data import RunData, list_node_runs, with_programs
from littlehorse.model import NodeRun, NodeRunId, WfRunId

_PLACE = re.compile(r"(\d{1,9}):(\d{1,9})")
_LINE = re.compile(r"(?:(?P<file>.+\.py):)?(?P<line>\d{1,9})")
_NAMES_MAX = 20


def find_step(call: Call, wf_run_id: WfRunId, step: str) -> NodeRunId:
    """Returns the id of a step. `step` is `THREAD:POSITION`, or a name, which means the latest step with it.

    In a Python workflow it can also be `LINE`, `FILE:LINE` or `NAME:LINE`. Raises ValueError that lists the steps of
    the run.
    """
    if place := _PLACE.fullmatch(step):
        return NodeRunId(wf_run_id=wf_run_id, thread_run_number=int(place[1]), position=int(place[2]))
    nodes = list_node_runs(call, wf_run_id)
    steps = _Steps(with_programs(call, RunData(call(RPC.GetWfRun, wf_run_id), nodes)))
    found = steps.named(step) or steps.named(step.replace("_", "-")) or steps.at_line(step)
    if found is not None:
        id: NodeRunId = found.id
        return id
    names = list(dict.fromkeys(steps.label(it) for it in nodes if it.id.position and not is_internal(it.node_name)))
    if not names:
        raise ValueError(f"There is no step {step[:100]!r}: the run has not begun any. Start a new run instead.")
    known = ", ".join(names[:_NAMES_MAX]) + (" ..." if len(names) > _NAMES_MAX else "")
    raise ValueError(f"There is no step {step[:100]!r}. The run has: {known}.")


class _Steps:
    """The steps of a run, with their lines."""

    def __init__(self, data: RunData) -> None:
        self._data = data
        self._nodes = {(node.id.thread_run_number, node.id.position): node for node in data.nodes}
        self._starts = {
            number: node
            for node in data.nodes
            for number in (node.start_thread.child_thread_id, *node.start_multiple_threads.child_thread_ids)
            if number > node.id.thread_run_number
        }

    def label(self, node: NodeRun) -> str:
        """Returns the title of a step, with its lines if it has any."""
        program = self._data.program(node.wf_spec_id)
        return node_title(node.node_name) if program is None else program.label(node.thread_spec_name, node.node_name)

    def named(self, name: str) -> NodeRun | None:
        """Returns the latest step of this name, or the first of the internal steps that have computed its inputs."""
        found = self._latest(
            lambda it: (
                not is_internal(it.node_name)
                and name in (it.node_name, node_title(it.node_name), label := self.label(it), label.partition(":")[0])
            )
        )
        if found is None:
            return None
        frames = self._frames(found)
        return self._first(found, lambda it: is_internal(it.node_name) and self._frames(it) == frames)

    def at_line(self, text: str) -> NodeRun | None:
        """Returns the first step of the latest execution of a line. A line without a file is one of the workflow's."""
        wanted, program = _LINE.fullmatch(text), self._data.program(self._data.run.wf_spec_id)
        if wanted is None or program is None:
            return None
        file = f"/{(wanted['file'] or program.functions[0].file).removeprefix('./')}"

        def calls_until_line(node: NodeRun) -> tuple[Frame, ...]:
            frames = self._frames(node)
            lines = (
                at for at, it in enumerate(frames) if it.line == int(wanted["line"]) and f"/{it.file}".endswith(file)
            )
            return frames[: next(lines, -1) + 1]

        found = self._latest(lambda it: bool(calls_until_line(it)) and it.id.position > 0)
        if found is None:
            return None
        calls = calls_until_line(found)
        while (start := self._starts.get(found.id.thread_run_number)) and calls_until_line(start) == calls:
            found = start
        return self._first(found, lambda it: calls_until_line(it) == calls)

    def _frames(self, node: NodeRun) -> tuple[Frame, ...]:
        program = self._data.program(node.wf_spec_id)
        return () if program is None else program.frames_of_step(node)

    def _latest(self, is_wanted: Callable[[NodeRun], bool]) -> NodeRun | None:
        """Returns the wanted step whose failure has ended the run, in any branch, or else the latest wanted step."""
        found = list(filter(is_wanted, self._data.nodes))
        # The path ends before an error that the workflow has replaced by another one, as a TaskGroup does.
        raised = (context_of(it) for it in self._data.nodes if it.node_name == RAISE)
        origins: list[Any] = [it.origin for it in raised if it.HasField("origin")]
        for origin in (*origins, *outcome_of(self._data.run, self._data.nodes).path[-1:]):
            if (failed := self._nodes.get((origin.thread_run_number, origin.position))) in found:
                return failed
        return max(found, key=lambda node: (node.arrival_time.ToNanoseconds(), node.id.position), default=None)

    def _first(self, last: NodeRun, belongs: Callable[[NodeRun], bool]) -> NodeRun:
        """Goes back from `last` over the consecutive steps for which `belongs` is true, and returns the first.

        If a loop has repeated these steps, it returns the first step of the latest iteration.
        """
        steps = [last]
        while steps[-1].id.position > 1:
            before = self._nodes.get((last.id.thread_run_number, steps[-1].id.position - 1))
            if before is None or not belongs(before):
                break
            steps.append(before)
        return next(it for it in steps if it.node_name == steps[-1].node_name)
