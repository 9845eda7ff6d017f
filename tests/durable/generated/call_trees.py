"""Compares the tree of calls of a run with the calls that CPython makes for the same program.

In CPython, the frames on the stack say in which calls a task is awaited, and each asyncio task remembers the frames
that have created it. Both trees are reduced to the calls of tasks and child workflows, and the helpers around them.
"""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from types import FrameType
from typing import Any
from unittest import mock

from littlehorse._connection.reads import Call
from littlehorse._runs.calls.build import call_tree, fetch_definition
from littlehorse._runs.calls.model import CallNode
from littlehorse._runs.calls.reader import read_run
from littlehorse._runs.calls.records import StepKey, key_of_task
from littlehorse.client import AsyncClient, RunFailed
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.model import ListTaskRunsRequest, TaskRun, WfRunId
from tests.durable.generated import comparison
from tests.durable.generated.comparison import Finding, Verdict
from tests.durable.generated.concurrency import RACING
from tests.durable.generated.programs import Program

_CAN_AWAIT = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


@dataclass(eq=False)
class Invocation:
    """A call of a helper, of a task or of a child workflow. `lane` is known only for a task or a child."""

    name: str
    lane: str | None = None
    inner: list[Invocation] = field(default_factory=list)

    def lines(self) -> list[tuple[str, str]]:
        """Returns it as indented lines, each with its lane. Only the calls of one lane have a definite order."""
        if self.lane is not None:
            return [] if RACING in self.lane else [(self.lane, self.name)]
        parts = [lines for inner in self.inner if (lines := inner.lines())]
        below = [(lane, f"  {text}") for lines in sorted(parts, key=lambda lines: lines[0][0]) for lane, text in lines]
        return [(below[0][0], self.name), *below] if below else []


class _Recording:
    """The calls of one direct execution."""

    def __init__(self, files: set[str]) -> None:
        self.root = Invocation("")
        self._files = files
        self._by_frame: dict[tuple[Invocation, FrameType, int], Invocation] = {}

    def frames(self) -> tuple[FrameType, ...]:
        """Returns the frames of the program that have led here, the outermost first."""
        own = []
        frame: FrameType | None = sys._getframe()
        while frame is not None:
            code = frame.f_code
            if code.co_filename in self._files and code.co_flags & _CAN_AWAIT and not code.co_name.startswith("<"):
                own.append(frame)
            frame = frame.f_back
        return (*_creators.get(), *reversed(own))

    def add(self, name: str, lane: str) -> None:
        """Notes the call of a task or a child workflow."""
        caller = self.root
        for outer, frame in pairwise(self.frames()):
            function = frame.f_code.co_name
            # A generator has one frame, but a row for each await that resumes it, unless these follow each other.
            is_generator = bool(frame.f_code.co_flags & inspect.CO_ASYNC_GENERATOR)
            key = caller, frame, outer.f_lasti if is_generator else 0
            if key not in self._by_frame or (is_generator and caller.inner[-1] is not self._by_frame[key]):
                self._by_frame[key] = Invocation(function)
                caller.inner.append(self._by_frame[key])
            caller = self._by_frame[key]
        caller.inner.append(Invocation(name, _without_run(lane)))


_recording = ContextVar[_Recording | None]("recording", default=None)
_creators = ContextVar[tuple[FrameType, ...]]("creators", default=())


@contextmanager
def recording_calls() -> Iterator[None]:
    """Has direct calls of tasks and workflows recorded, in the executions that `check` starts."""

    def recorded(call: Callable[..., Any]) -> Callable[..., Any]:
        async def execute(definition: Any, lane: str, *arguments: Any, **named: Any) -> Any:
            if (recording := _recording.get()) is not None:
                recording.add(definition.name, lane)
            token = _recording.set(None)  # a child workflow has a tree of its own
            try:
                return await call(definition, lane, *arguments, **named)
            finally:
                _recording.reset(token)

        return execute

    with (
        mock.patch.object(TaskDefinition, "__call__", recorded(TaskDefinition.__call__)),
        mock.patch.object(WorkflowDefinition, "__call__", recorded(WorkflowDefinition.__call__)),
    ):
        yield


def _create_task(loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, Any], **options: Any) -> Any:
    """Creates an asyncio task that knows the frames of its creator."""
    recording = _recording.get()
    token = _creators.set(recording.frames() if recording else ())
    try:
        return asyncio.Task(coroutine, loop=loop, **options)
    finally:
        _creators.reset(token)


async def check(program: Program, workflow: Any, names: dict[str, Any], client: AsyncClient) -> Finding:
    """Executes a deployed program in CPython and on the server, and compares the trees."""
    asyncio.get_running_loop().set_task_factory(_create_task)  # type: ignore[arg-type]
    for index, inputs in enumerate(program.inputs):
        lanes = [f"{next(comparison.numbers)}:{program.seed}.{index}" for _ in range(2)]
        expected, found = await asyncio.gather(
            _in_cpython(workflow, [lanes[0], *eval(f"[{inputs}]", names)], names),
            _on_server(workflow, [lanes[1], *eval(f"[{inputs}]", names)], client),
        )
        if expected.lines() != found.lines():
            texts = ["\n".join(f"{text}  {lane}" for lane, text in tree.lines()) for tree in (expected, found)]
            details = f"with ({inputs}), CPython has{texts[0]}\nbut the tree has{texts[1]}"
            return Finding(program, Verdict.DIFFERENT, "another tree", details)
    return Finding(program, Verdict.EQUAL)


async def _in_cpython(workflow: Any, arguments: list[Any], names: dict[str, Any]) -> Invocation:
    recording = _Recording({names["__file__"], sys.modules["tests.durable.generated.library"].__file__ or ""})
    _recording.set(recording)
    with suppress(Exception):  # many programs fail on purpose
        await _CALL_DIRECTLY(workflow, *arguments)
    return recording.root


_CALL_DIRECTLY = WorkflowDefinition.__call__


async def _on_server(workflow: Any, arguments: list[Any], client: AsyncClient) -> Invocation:
    run = await client.start(workflow, *arguments, key=arguments[0])
    with suppress(RunFailed):
        await run.wait()
    return await client._connection.fetch_with(partial(_fetch_tree, id=WfRunId(id=run.id)))


def _fetch_tree(call: Call, id: WfRunId) -> Invocation:
    tree = call_tree(read_run(call, id), partial(fetch_definition, call))
    listed = call("ListTaskRuns", ListTaskRunsRequest(wf_run_id=id, limit=10_000)).results
    tasks = {key_of_task(task): task for task in listed}
    return Invocation("", inner=list(_invocations(tree.root, tasks)))


def _invocations(parent: CallNode, tasks: dict[StepKey, TaskRun]) -> Iterator[Invocation]:
    for row in parent.children:
        if row.kind == "helper":
            yield Invocation(row.name, inner=list(_invocations(row, tasks)))
        elif row.kind != "step":
            yield from _invocations(row, tasks)
        elif row.step is not None and row.step.child_run:
            lane = row.arguments.partition('lane="')[2].partition('"')[0]
            yield Invocation(row.name, _without_run(lane))
        elif row.step is not None and (task := tasks.get(row.step.key)) is not None:
            yield Invocation(row.name, _without_run(task.input_variables[0].value.str))


def _without_run(lane: str) -> str:
    return lane.partition(":")[2]
