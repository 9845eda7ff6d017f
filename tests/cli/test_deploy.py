"""`lh deploy` against a server with canned replies."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from textwrap import dedent

import grpc
import pytest

from littlehorse.model import TaskDef, WfSpec, WfSpecId
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]

PROGRAM = """
    from littlehorse.workflow import Workflow, WorkflowThread


    async def charge_card(order: str, amount: int) -> str:
        return order


    def entrypoint(thread: WorkflowThread) -> None:
        order = thread.declare_str("order")
        thread.execute("charge-card", order, 5)
        thread.execute("ship", order)


    order = Workflow("order", entrypoint)
    refund = Workflow("refund", lambda thread: None)
"""


@pytest.fixture
def program(tmp_path: Path) -> Iterator[Path]:
    """A file with two workflows and one task function."""
    path_before, modules_before = list(sys.path), set(sys.modules)
    path = tmp_path / "deployed_program.py"
    path.write_text(dedent(PROGRAM))
    yield path
    sys.path[:] = path_before
    for name in set(sys.modules) - modules_before:
        if name.startswith("deployed_"):
            del sys.modules[name]


@pytest.fixture
def accepting(canned: CannedServer) -> CannedServer:
    """A server that accepts every definition."""
    canned.replies = {
        "PutTaskDef": TaskDef(),
        "GetTaskDef": TaskDef(),
        "PutWfSpec": WfSpec(),
        "GetLatestWfSpec": lambda request: WfSpec(id=WfSpecId(name=request.name, revision=3)),
    }
    return canned


def test_the_quickstart_is_deployed_unchanged(real_lh: Lh) -> None:
    """Its decorated functions are found, and have the names of their definitions."""
    example = Path(__file__).parents[2] / "examples" / "quickstart" / "process.py"
    modules_before = set(sys.modules)
    try:
        result = real_lh(f"deploy {example}")
    finally:
        for name in set(sys.modules) - modules_before:
            if name == example.stem:
                del sys.modules[name]
    assert result.exit_code == 0, result.err
    for name in ("reserve-stock", "charge-card", "ship", "refund", "order"):
        assert name in result.out


def test_a_file_is_deployed_with_its_tasks(accepting: CannedServer, lh: Lh, program: Path) -> None:
    """TaskDefs are registered first, from functions of the same name; other TaskDefs must exist already."""
    result = lh(f"deploy {program}")
    assert result.exit_code == 0, result.err
    calls = [rpc for rpc, _ in accepting.calls]
    assert [request.name for request in accepting.requests("PutTaskDef")] == ["charge-card"]
    assert [request.name for request in accepting.requests("GetTaskDef")] == ["ship"]
    assert [request.name for request in accepting.requests("PutWfSpec")] == ["order", "refund"]
    assert calls.index("PutTaskDef") < calls.index("PutWfSpec")
    rows = [line.split() for line in result.out.splitlines()[1:4]]
    assert rows == [["task", "charge-card"], ["workflow", "order", "0.3"], ["workflow", "refund", "0.3"]]
    assert "lh runs start order" in result.out


def test_one_workflow_of_a_module(
    accepting: CannedServer, lh: Lh, program: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """MODULE:NAME deploys only that workflow."""
    monkeypatch.chdir(program.parent)
    result = lh("deploy deployed_program:refund")
    assert result.exit_code == 0, result.err
    assert [request.name for request in accepting.requests("PutWfSpec")] == ["refund"]


def test_a_task_without_definition(accepting: CannedServer, lh: Lh, program: Path) -> None:
    """The error names the missing TaskDef and how to add it; the WfSpec is not registered."""
    accepting.replies["GetTaskDef"] = (grpc.StatusCode.NOT_FOUND, "none")
    result = lh(f"deploy {program}")
    assert result.exit_code == 1
    assert "uses task 'ship'" in result.err
    assert "add a function ship" in result.err
    assert not accepting.requests("PutWfSpec")


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("no-such-file.py", "There is no file"),
        ("deployed_no_such_module", "cannot be imported"),
        ("{program}:charge_card", "neither a Workflow nor"),
        ("{program}:nothing", "neither a Workflow nor"),
        ("{empty}", "contains no Workflow"),
    ],
)
def test_what_cannot_be_deployed(accepting: CannedServer, lh: Lh, program: Path, source: str, message: str) -> None:
    """The error is one sentence, and nothing is registered."""
    empty = program.with_name("deployed_empty.py")
    empty.write_text("")
    result = lh(f"deploy {source.format(program=program, empty=empty)}")
    assert result.exit_code == 1
    assert message in result.err
    assert not accepting.calls


RAISING = """
    from littlehorse.workflow import Workflow, WorkflowThread
    {first}

    def naps(thread: WorkflowThread) -> None:
        thread.sleep({seconds})


    async def pack(what: complex) -> str:
        return "packed"


    first = Workflow("first", lambda thread: None)
    second = Workflow("second", naps)
    third = Workflow("third", lambda thread: thread.execute("pack", 5) and None)
"""


@pytest.mark.parametrize(
    ("first", "seconds", "message"),
    [
        (
            "",
            "0",
            "Workflow second raised ValueError: Value '0' not allowed ({file}, line 6, in naps)",
        ),
        ("", "[][1]", "Workflow second raised IndexError: list index out of range ({file}, line 6, in naps)"),
        ("1 / 0", "1", "{file} raised ZeroDivisionError: division by zero ({file}, line 3, in <module>)"),
        ("1 +", "1", "{file} raised SyntaxError: invalid syntax (deployed_raising.py, line 3)"),
        ("import deployed_nothing", "1", "{file} cannot be imported: No module named 'deployed_nothing'."),
    ],
)
def test_a_program_that_raises(
    accepting: CannedServer, lh: Lh, program: Path, first: str, seconds: str, message: str
) -> None:
    """The error is one sentence with the exception and its line in the user's file; nothing is registered."""
    raising = program.with_name("deployed_raising.py")
    raising.write_text(dedent(RAISING).format(first=first, seconds=seconds))
    result = lh(f"deploy {raising}")
    assert (result.exit_code, result.out) == (1, "")
    assert result.err == f"lh: {message.format(file=raising)}\n"
    assert not accepting.calls


def test_a_task_function_that_cannot_be_registered(accepting: CannedServer, lh: Lh, program: Path) -> None:
    """The error names the unsupported type, without a traceback of `lh`."""
    raising = program.with_name("deployed_raising.py")
    raising.write_text(dedent(RAISING).format(first="", seconds=1))
    result = lh(f"deploy {raising}:third")
    assert (result.exit_code, result.out) == (1, "")
    assert result.err.startswith("lh: The function of task pack raised ValueError: ")
    assert "complex" in result.err
    assert not accepting.calls


def test_a_function_may_have_another_name_than_its_task_def(lh: Lh, accepting: CannedServer, program: Path) -> None:
    """TASKS maps TaskDefs to functions, also for workflows that call the functions directly."""
    text = program.read_text().replace('execute("charge-card", order, 5)', "execute(charge_card, order, 5)")
    program.write_text(text + '\nTASKS = {"charge-with-care": charge_card}\n')
    assert lh(f"deploy {program}:order").exit_code == 0
    assert [request.name for request in accepting.requests("PutTaskDef")] == ["charge-with-care"]


def test_mistakes_that_are_no_errors_are_shown(
    accepting: CannedServer, lh: Lh, program: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Each once, although the workflow is compiled several times."""
    text = program.read_text().replace(
        "lambda thread: None", "lambda t: t.do_if(True, lambda then: then.sleep(1)) and None"
    )
    program.write_text(text)
    assert lh(f"deploy {program}").exit_code == 0
    assert len([message for message in caplog.messages if "The condition of a branch is True" in message]) == 1


def test_a_call_with_options_inside_a_task_is_named_by_its_line(
    real_lh: Lh, program: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """09/E-6441"""
    source = """\
        from littlehorse.durable import task, workflow
        @task
        async def weigh() -> None: ...
        @task
        async def pack() -> None:
            await weigh.with_options(retries=3)()
        @workflow
        async def parcel() -> None:
            await pack()
    """
    program.write_text(dedent(source))
    result = real_lh(f"deploy {program}")
    assert result.exit_code == 0, result.err
    assert "deployed_program.py:6: the task pack calls weigh as a plain function" in caplog.text
