"""The layout of diagrams, without a server or a browser: for generated workflows, and for some that are written out."""

from __future__ import annotations

import random
import zipfile
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import WfSpecSource
from littlehorse._runs.step_order import steps_of
from littlehorse._runs.story.program import Program, program_of
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.diagram import shapes_of
from littlehorse._web.dashboard.diagram.scene import Place, Scene
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.durable import CompileError
from littlehorse.durable.compiler import compile_workflow
from littlehorse.model import PutWfSpecRequest, VariableType, WfSpec, WfSpecId
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.durable.generated.comparison import imported
from tests.durable.generated.programs import generate
from tests.durable.generated.tree import NUMBER
from tests.durable.waiting_programs import a_failure_cancels_the_group_and_its_body, a_timeout_cancels_a_task_group
from tests.web.dashboard.diagram import workflows
from tests.web.dashboard.diagram.geometry import Shape, are_side_by_side, area, boxes, check, contains, only


class OneWorkflow(ServerClient):
    """A client that has the source of one workflow, and finds no other. It never connects."""

    def __init__(self, program: Program | None) -> None:
        super().__init__(ServerTarget(""))
        self._program = program

    def program(self, id: WfSpecId) -> Program | None:
        return self._program

    def call(self, rpc: str, request: Any) -> None:
        assert rpc == "GetLatestWfSpec"


def drawn(request: PutWfSpecRequest, program: Program | None = None, **choices: int) -> Shape:
    """Returns the checked diagram of a workflow."""
    spec = WfSpec(thread_specs=request.thread_specs, entrypoint_thread_name=request.entrypoint_thread_name)
    diagram = shapes_of(Place(Scene(OneWorkflow(program), choices), spec))
    check(diagram)
    return diagram


def drawn_python(definition: Any) -> Shape:
    """Returns the checked diagram of a Python workflow."""
    compiled = compile_workflow(definition)
    return drawn(compiled.request, program_of(compiled.source))


def released(definition: Any) -> tuple[PutWfSpecRequest, Program | None]:
    """Returns the WfSpec and the source that the compiler of the first release has made of a workflow."""
    with zipfile.ZipFile(Path(__file__).with_name("compiled.zip")) as stored:
        request, source = (stored.read(f"{definition.name}.{part}") for part in ("request", "source"))
    return PutWfSpecRequest.FromString(request), program_of(WfSpecSource.FromString(source))


class RandomWorkflow:
    """Builds a workflow in which each task has a name of its own, and records what its diagram must show."""

    def __init__(self) -> None:
        self.tasks: set[str] = set()
        self.groups: set[tuple[str, ...]] = set()
        """The names of threads that are started and awaited together."""
        self.loops: set[str] = set()

    def block(self, path: str, thread: WorkflowThread) -> None:
        """Adds a task and some statements. They depend on `path` alone, since the builder may call this repeatedly."""
        draw, numbers = random.Random(path), count()

        def name(word: str) -> str:
            return f"{word}-{'long-' * draw.choice((0, 0, 0, 3, 9))}{path}-{next(numbers)}"

        def inner() -> Callable[[WorkflowThread], None]:
            return partial(self.block, f"{path}-{next(numbers)}")

        def maybe_failing() -> Callable[[WorkflowThread], None]:
            body = inner()
            return draw.choice((body, lambda it: body(it) or it.fail("no-luck", "")))

        flag, task = thread.declare_bool(name("flag")).is_equal_to(True), name("task")
        self.tasks.add(task)
        output = thread.execute(task)
        for kind in draw.choices(range(9), k=draw.randint(0, 3 - path.count("-"))):
            if kind == 0:
                thread.do_if(flag, maybe_failing(), draw.choice((inner(), None)))
            elif kind == 1:
                thread.do_if(flag, inner()).do_else_if(flag, inner()).do_else(inner())
            elif kind == 2:
                self.loops.add(name("loop"))
                thread.do_while(flag, inner())
            elif kind in (3, 4):
                group = tuple(name("thread") for _ in range(draw.randint(1, 3)))
                self.groups.add(group)
                started = [thread.spawn_thread(inner(), it) for it in group]
                if kind == 4:
                    inner()(thread)
                thread.wait_for_threads(SpawnedThreads.from_list(*started))
            elif kind == 5:
                items = thread.add_variable(name("items"), VariableType.JSON_ARR)
                thread.wait_for_threads(thread.spawn_thread_for_each(items, inner(), name("each")))
            elif kind == 6:
                thread.handle_exception(output, maybe_failing(), name("failure"))
            elif kind == 7:
                thread.spawn_thread(inner(), name("unawaited"))
            else:
                thread.add_interrupt_handler(name("event"), inner())


@pytest.mark.parametrize("seeds", [range(60)])
def test_workflows_of_the_builder(seeds: range) -> None:
    """Each task is drawn once and each loop as one, and threads that run together are side by side."""
    for seed in seeds:
        built = RandomWorkflow()
        diagram = drawn(Workflow("random", partial(built.block, str(seed))).compile())
        assert Counter(it["title"] for it in boxes(diagram) if it.get("kind") == "task") == Counter(built.tasks), seed
        assert sum(it.get("kind") == "loop" for it in boxes(diagram)) == len(built.loops), seed
        for group in built.groups:
            assert are_side_by_side(*(only(diagram, name, "frame") for name in group)), seed


@pytest.mark.parametrize("seeds", [range(150)])
def test_any_graph(seeds: range) -> None:
    """A client may register edges that no builder makes, such as a jump into a loop or out of parallel work."""
    for seed in seeds:
        draw, request = (
            random.Random(seed),
            Workflow("any", lambda it: it.spawn_thread(lambda _: None, "side")).compile(),
        )
        spec = request.thread_specs["entrypoint"]
        spec.Clear()
        names = [f"step {number}" for number in range(draw.randint(1, 12))]
        spec.nodes["start"].entrypoint.SetInParent()
        spec.nodes["end"].exit.SetInParent()
        tasks = set()
        for name, following in zip(("start", *names), (*names, "end"), strict=True):
            node, kind = spec.nodes[name], -1 if name == "start" else draw.randrange(6)
            if kind == 0:
                node.nop.SetInParent()
            elif kind == 1:
                node.start_thread.thread_spec_name = "side"
            elif kind == 2:
                node.wait_for_threads.threads.threads.add().thread_run_number.node_output.node_name = draw.choice(names)
            elif kind > 0:
                node.task.task_def_id.name = name
                tasks.add(name)
            for sink in draw.choices((*names, "end"), k=draw.choice((0, 0, 1, 2))):
                node.outgoing_edges.add(sink_node_name=sink).condition.variable_name = f"wants {sink}"
            node.outgoing_edges.add(sink_node_name=following)
        cards = [it["title"] for it in boxes(drawn(request)) if it.get("kind") == "task"]
        assert sorted(cards) == sorted(tasks), seed


@pytest.mark.parametrize("seeds", [range(12)])
def test_generated_python_workflows(seeds: range) -> None:
    """Each task of the compiled function is drawn, also for a viewer that may not read the source."""
    compiled_ones = 0
    for seed in seeds:
        with imported(str(generate(seed, concurrent_share=0.8).tree).replace(NUMBER, "0")) as module:
            try:
                compiled = compile_workflow(module.main_0)
            except CompileError:  # the generator also writes programs that must be refused
                continue
        compiled_ones += 1
        threads = compiled.request.thread_specs
        tasks = {
            (name, it) for name, spec in threads.items() for it in steps_of(spec) if spec.nodes[it].HasField("task")
        }
        for program in (program_of(compiled.source), None):
            cards = boxes(drawn(compiled.request, program), shape="card")
            assert {(it["thread"], it["node"]) for it in cards if it["kind"] == "task"} == tasks, seed
    assert compiled_ones > len(seeds) / 2


def test_groups_that_always_fail() -> None:
    """Their wait has no regular way out."""
    for definition in (a_failure_cancels_the_group_and_its_body, a_timeout_cancels_a_task_group):
        assert boxes(drawn_python(definition), "TaskGroup")


def test_a_workflow_of_the_builder_reads_like_its_code() -> None:
    """A thread is beside the work that its parent does in the meantime, and a handler beside its step."""
    diagram = drawn(Workflow("fulfil", workflows.fulfil).compile())
    loop, billing, handler = (only(diagram, it) for it in ("while parcels < 3", "billing", "on any error"))
    assert are_side_by_side(loop, billing)
    assert are_side_by_side(only(diagram, "charge"), handler)
    for frame, step in ((loop, "pack"), (handler, "notify"), (only(diagram, "reservation, for each item"), "reserve")):
        assert contains(area(frame), area(only(diagram, step)))
    assert contains(area(only(diagram, "on event recalled")), area(only(diagram, "release")))
    assert are_side_by_side(only(diagram, "approved"), only(diagram, "payment"))


@pytest.mark.parametrize("is_released", [False, True])
def test_a_python_workflow_reads_like_its_source(is_released: bool) -> None:
    """Nothing that the compiler adds is drawn. The first release has a copy of `finally` for exceptions."""
    diagram = drawn(*released(workflows.purchase)) if is_released else drawn_python(workflows.purchase)
    assert Counter(it["title"] for it in boxes(diagram) if it["title"]) == Counter(
        [
            *("reserve, for each item", "reserve", "each"),
            *("2 in parallel", "payment", "ship", "for _ in range(parcels)", "pack", "gather"),
            *("if len(items) > 2", "yes", "no", "approved", "release"),
            *("except SoldOut", "notify", "raise"),
            *(("on any exception", "release") if is_released else ["finally"]),
        ]
    )
    assert are_side_by_side(only(diagram, "payment"), only(diagram, "ship"))
    assert only(diagram, "approved")["hasTimeout"]
    assert only(diagram, "approved")["x"] < only(diagram, "yes")["x"] < area(only(diagram, "approved"))[2]


def test_a_thread_that_starts_itself_opens_level_by_level() -> None:
    """It is closed at first."""
    request = Workflow("tree", lambda it: it.spawn_thread(lambda inner: inner.execute("visit"), "walk")).compile()
    walk = request.thread_specs["walk"]
    walk.nodes["again"].start_thread.thread_spec_name = "walk"
    walk.nodes["again"].outgoing_edges.extend(walk.nodes["1-visit-TASK"].outgoing_edges)
    walk.nodes["1-visit-TASK"].outgoing_edges[0].sink_node_name = "again"
    choices: dict[str, int] = {}
    for levels in (1, 2, 3):
        diagram = drawn(request, **choices)
        assert len(boxes(diagram, "visit")) == levels
        [closed] = [it for it in boxes(diagram) if it.get("isOpen") is False]
        choices[closed["key"]] = 1


def test_500_steps() -> None:
    """In a row, as decisions, and as threads."""

    def long(thread: WorkflowThread) -> None:
        flag = thread.declare_bool("flag").is_equal_to(True)
        for number in range(100):
            started = [thread.spawn_thread(lambda it: it.execute("side"), f"{it}-{number}") for it in "ab"]
            thread.do_if(flag, lambda it: it.execute("maybe"))
            thread.wait_for_threads(SpawnedThreads.from_list(*started))
            thread.execute("after")

    assert len(boxes(drawn(Workflow("long", long).compile()), shape="card")) == 500
