"""The shape of compiled WfSpecs: their steps, their names and their source map."""

import os
import subprocess
import sys
from pathlib import Path

from littlehorse.definitions.spec_extensions import EXCLUSIVE
from littlehorse.durable.compiler import CompiledWorkflow, compile_workflow
from tests.durable.compiler.sources import HEADER, main_with, module_of


def compiled(source: str, folder: Path) -> CompiledWorkflow:
    return compile_workflow(module_of(source, folder).main)


def steps_of(workflow: CompiledWorkflow) -> set[str]:
    return {name for name in workflow.request.thread_specs["entrypoint"].nodes if name.endswith("-TASK")}


def test_a_chain_of_tasks_has_no_other_nodes(tmp_path: Path) -> None:
    workflow = compiled(main_with("n = await check(n)\n" * 10 + "return n", "n: int", "int"), tmp_path)
    nodes = workflow.request.thread_specs["entrypoint"].nodes
    assert set(nodes) == {"0-entrypoint-ENTRYPOINT", *(f"{n}-check-TASK" for n in range(1, 11)), "1-main-INTERNAL"}
    assert not workflow.steps


def test_the_server_computes_with_plain_values_and_dataclasses(tmp_path: Path) -> None:
    body = """
        boxes = [Box(n % 3, n / 2, [f"{n}: {b.x}"]) for n in range(b.n) if n not in (1, 2)]
        total = sum(each.n for each in boxes) + len(b.tags[1:])
        b.tags.append(b.note or "none")
        return await join(b.tags) + str(max(total, 7) // 2)
    """
    assert not compiled(main_with(body, "b: Box", "str"), tmp_path).steps


def test_only_steps_with_the_users_code_need_the_workflows_own_task(tmp_path: Path) -> None:
    assert list(compiled(main_with("return text.upper()", "text: str"), tmp_path).steps) == ["python-step"]
    assert list(compiled(main_with("return repr(b)", "b: Box"), tmp_path).steps) == ["main-python-step"]


def test_names_of_steps_survive_other_edits(tmp_path: Path) -> None:
    before = "n = await check(1)\nn = halve(n)\nawait check(n)"
    after = f"if (await box()).n:\n    await log('', 'a'.upper())\n{before}"
    names = {"1-check-TASK", "1-halve-TASK", "2-check-TASK"}
    assert steps_of(compiled(main_with(before), tmp_path)) == names
    assert steps_of(compiled(main_with(after), tmp_path)) == names | {"1-box-TASK", "1-log-TASK"}


def test_the_source_map_has_the_lines_of_steps_and_the_names_of_variables(tmp_path: Path) -> None:
    helper = "async def twice(n: int) -> int:\n    doubled = n * 2\n    return await check(doubled)\n"
    source = compiled(helper + main_with("for i in range(3):\n    await twice(i)"), tmp_path).source
    first = HEADER.count("\n") + 1
    assert [(each.name, each.first_line) for each in source.functions] == [("main", first + 3), ("twice", first)]
    assert source.functions[1].text == helper
    [step] = [node for node in source.threads["entrypoint"].nodes.values() if not node.is_hidden]
    assert (step.label, [(it.function, it.line) for it in step.frames]) == ("check", [(0, first + 6), (1, first + 2)])
    assert {(each.name, each.function) for each in source.variables.values()} == {("i", 0), ("n", 1), ("doubled", 1)}


def test_the_graph_grows_linearly_with_the_source(tmp_path: Path) -> None:
    block = "try:\n    n += await check(len(b.tags) // (n or 1))\nexcept Bad:\n    b.tags.append(f'{n}')\n"
    small, large = (compiled(main_with(block * count, "n: int, b: Box"), tmp_path) for count in (12, 120))
    assert large.request.ByteSize() < 11 * small.request.ByteSize()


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


def test_branches_compute_side_by_side_only_behind_a_task(tmp_path: Path) -> None:
    """03/E-1009: a large fan-out does not take turns for the steps that follow its tasks."""
    body = """
        async def branch(n: int) -> int:
            return halve(await check(halve(n)))

        await asyncio.gather(*[branch(n) for n in range(halve(8))])
    """
    threads = compiled(main_with(body), tmp_path).request.thread_specs.values()
    is_exclusive = {
        name: any(it.specific_failure == EXCLUSIVE for it in node.failure_handlers)
        for thread in threads
        for name, node in thread.nodes.items()
        if name.endswith("-halve-TASK")
    }
    assert is_exclusive == {"1-halve-TASK": True, "2-halve-TASK": True, "3-halve-TASK": False}
