"""The shape of compiled WfSpecs: their steps, their names and their source map."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from littlehorse.durable.compiler import CompiledWorkflow
from tests.durable.compiler.sources import HEADER, main_with, module_of


def compiled(source: str, folder: Path) -> CompiledWorkflow:
    compiled: CompiledWorkflow = module_of(source, folder).main.compile()
    return compiled


def test_each_call_of_a_task_has_one_node(tmp_path: Path) -> None:
    workflow = compiled(main_with("n = await check(n)\n" * 10 + "return n", "n: int", "int"), tmp_path)
    nodes = workflow.request.thread_specs["entrypoint"].nodes
    assert {name for name in nodes if name.endswith("-TASK")} == {f"{n}-check-TASK" for n in range(1, 11)}
    assert list(workflow.steps) == ["main-python-step"]


def test_the_source_map_has_the_lines_of_steps_and_the_names_of_variables(tmp_path: Path) -> None:
    helper = "async def twice(n: int) -> int:\n    doubled = n * 2\n    return await check(doubled)\n"
    source = compiled(helper + main_with("for i in range(3):\n    await twice(i)"), tmp_path).source
    first = HEADER.count("\n") + 1
    assert [(each.name, each.first_line) for each in source.functions] == [("main", first + 3), ("twice", first)]
    assert source.functions[1].text == helper
    step = source.threads["entrypoint"].nodes["1-check-TASK"]
    assert (step.label, [(it.function, it.line) for it in step.frames]) == ("check", [(1, first + 2)])
    assert (0, first + 6) in [(it.function, it.line) for it in source.places]
    assert {(each.name, each.function) for each in source.variables.values() if each.name == "i"} == {("i", 0)}


def test_the_graph_grows_linearly_with_the_source(tmp_path: Path) -> None:
    block = "try:\n    n += await check(len(b.tags) // (n or 1))\nexcept Bad:\n    b.tags.append(f'{n}')\n"
    small, large = (compiled(main_with(block * count, "n: int, b: Box"), tmp_path) for count in (12, 120))
    assert large.request.ByteSize() < 11 * small.request.ByteSize()


@pytest.mark.slow
def test_every_process_compiles_the_same_request() -> None:
    program = """if True:
        import hashlib
        from littlehorse.durable.compiler import compile_workflow
        from tests.durable.compiler.test_like_cpython import WORKFLOWS
        for each in WORKFLOWS.values():
            print(hashlib.sha256(compile_workflow(each).request.SerializeToString(deterministic=True)).hexdigest())
    """
    outputs = {
        subprocess.check_output([sys.executable, "-c", program], env=os.environ | {"PYTHONHASHSEED": seed})
        for seed in ("1", "2")
    }
    assert len(outputs) == 1
