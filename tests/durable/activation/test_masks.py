"""What derives from a masked value is masked, and nothing else is (03/E-1136, E-1137)."""

import json
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import Client, MaskedValue, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, task, workflow
from littlehorse.durable.compiler.masking.derivation import Interpreter
from littlehorse.durable.compiler.masking.derived_values import OverBudget
from littlehorse.durable.refusal import CompileError
from littlehorse.model import (
    GetLatestWfSpecRequest,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListVariablesRequest,
    TaskDefId,
    WfRunId,
)
from littlehorse.testing import Server
from tests.durable.activation import masked_programs as programs
from tests.durable.activation.masked_programs import SECRET
from tests.durable.background_workers import served
from tests.durable.paused_handlers import dismiss_when_failed
from tests.support.driver import eventually

PROGRAMS = [*programs.RELEASED, programs.classes, programs.closures]


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    others = [programs.failing, programs.logging_handler, programs.through_the_worker]
    others += [programs.deciding, programs.remembering]
    with served(lh_server_of_session, *PROGRAMS, *others) as client:
        yield client


def check_reads(id: WfRunId, secret: str = SECRET) -> None:
    """Checks the masks of a run and its children against the names of its variables and the inputs of `look`."""
    stub = LHConfig().stub()
    tasks = stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=id)).results
    looks = [it.input_variables for it in tasks if it.task_def_id.name == "look"]
    assert [(it[0].value.str, it[1].masked) for it in looks] == [
        (it[0].value.str, it[0].value.str != "shown") for it in looks
    ]
    variables = stub.ListVariables(ListVariablesRequest(wf_run_id=id)).results
    named = [it for it in variables if it.id.name.startswith(("hidden", "shown", "plain"))]
    assert [it.id.name for it in named if it.masked != it.id.name.startswith("hidden")] == []
    nodes = stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=id, limit=1_000)).results
    assert secret not in str([stub.GetWfRun(id), tasks, variables, nodes]).lower()
    for node in nodes:
        if node.HasField("run_child_wf"):
            check_reads(node.run_child_wf.child_wf_run_id)


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda it: it.name)
def test_masks_follow_the_data(client: Client, program: Any) -> None:
    run = client.start(program, "other" if program in (programs.sources, programs.loops) else SECRET, "plain")
    if program is programs.containers:
        with pytest.raises(MaskedValue):
            run.result(timeout=30)
    else:
        assert run.result(timeout=30) in ("plain", "seen")
    check_reads(WfRunId(id=run.id))


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        ("raise", "Refused: *****"),
        ("library", "ValueError: *****"),
        ("cause", "Refused: no number"),
        ("task", "Refused: no"),
        ("bytes", "Refused: no key"),
        ("plain", "Refused: not plain"),
    ],
)
def test_an_exception_is_masked_if_its_line_computes_with_a_masked_value(
    client: Client, kind: str, message: str
) -> None:
    run = client.start(programs.failing, SECRET, kind)
    with pytest.raises(RunFailed) as failed:
        run.result(timeout=30)
    assert message in str(failed.value)
    history = rpc_on(LHConfig().channel(), "GetWfRunHistory")(WfRunId(id=run.id))
    assert SECRET not in str([vars(failed.value), history])
    check_reads(WfRunId(id=run.id))


def test_the_log_of_a_worker_has_no_masked_value(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    run = client.start(programs.logging_handler, SECRET, "plain")
    run.send_event("poke")
    dismiss_when_failed(run)
    assert run.result(timeout=30) == "poked"
    assert "ValueError: *****" in caplog.text
    assert SECRET not in caplog.text
    check_reads(WfRunId(id=run.id))


def test_a_long_masked_text_is_recognised_anywhere(client: Client) -> None:
    run = client.start(programs.through_the_worker, SECRET * 2, "plain")
    assert run.result(timeout=30) == "plain"
    check_reads(WfRunId(id=run.id))


def test_a_deployment_refuses_a_masked_value_in_an_event(client: Client) -> None:
    """01/MSK-3."""
    with pytest.raises(CompileError, match=r"masked_programs.py:\d+: this event is there to be read, .* of token"):
        deploy(programs.announcing)


def test_a_deployment_refuses_a_child_that_shows_a_masked_variable(client: Client) -> None:
    """01/MSK-3."""
    with pytest.raises(CompileError, match='give echo the option masked="return"'):
        deploy(programs.delegating)


def test_a_result_that_is_only_computed_from_a_masked_source_stays_readable(client: Client) -> None:
    """03/E-1285, E-1287."""
    run = client.start(programs.deciding)
    [form] = eventually(lambda: list(run.user_tasks()), "the user task exists")
    form.save("ann", {"pin": SECRET})
    assert form.answers == {}
    form.complete("ann", {"pin": SECRET, "reason": "the papers are in order"})
    assert form.answers == {"pin": "*****", "reason": "*****"}
    assert run.result(timeout=30) == "the papers are in order"
    check_reads(WfRunId(id=run.id))


def test_deployed_parameters_can_become_masked(client: Client) -> None:
    """02/TD-5, V-6: a workflow can also lose a mask, and a task keeps it for the programs that rely on it."""
    for masked in ([], ["text", "return"], []):
        late, repeat = task(name="late", masked=masked)(programs.shout), workflow(masked=masked)(programs.repeat)
        deploy(late, repeat, rollback=True)
        declared = LHConfig().stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="repeat"))
        assert declared.thread_specs["entrypoint"].variable_defs[0].var_def.type_def.masked == bool(masked)
    task_def = LHConfig().stub().GetTaskDef(TaskDefId(name="late"))
    assert (task_def.input_vars[0].type_def.masked, task_def.return_type.return_type.masked) == (True, True)


def test_an_erasure_searches_the_stored_objects(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    """07/T-11: in small and in compressed rows, by name or as a mention."""
    runs = {size: client.start(programs.remembering, size) for size in (1, 2_000)}
    assert [run.result(timeout=30) for run in runs.values()] == [1, 2_000]
    for where, key in (("email=ann0@example.com", "wf_runs"), ("mail=ann0@example.com", "mentions")):
        assert main(["erase", "--where", where, "--dry-run", "--output", "json"]) == 0
        found = json.dumps(json.loads(capsys.readouterr().out)[key])
        assert all(run.id in found for run in runs.values())


@pytest.mark.parametrize("failed_attempts", [1, 2])
def test_a_coarser_derivation_masks_no_less(failed_attempts: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-4500."""
    exact = [program.compile().code.bundle.lines["flows"] for program in PROGRAMS]
    interpret = Interpreter.run

    def run(self: Interpreter, *arguments: Any) -> None:
        if self.is_exact or failed_attempts == 2:
            raise OverBudget
        interpret(self, *arguments)

    monkeypatch.setattr(Interpreter, "run", run)
    for program, needed in zip(PROGRAMS, exact, strict=True):
        compiled = program.compile()
        assert "further values may be masked" in str(compiled.warnings)
        coarse = compiled.code.bundle.lines["flows"]
        # A run masks every value that these tables lack.
        for table in ("results", "variables", "lines"):
            assert all(set(needed[table][key]) <= set(found) for key, found in coarse[table].items())
        for operation in coarse["arguments"].keys() & needed["arguments"].keys():
            given = coarse["arguments"][operation][""]
            for call in needed["arguments"][operation].values():
                assert all(set(call[name]) <= set(given[name]) for name in call.keys() & given.keys())


def test_a_run_without_any_derivation_shows_no_secret(
    lh_server_of_session: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-4500. The secret is too short for a fingerprint."""
    monkeypatch.setattr(Interpreter, "run", mock.Mock(side_effect=OverBudget))

    @task(masked="return")
    async def draw_pin() -> str:
        return "hu" + "sh"

    @task
    async def print_pin(text: str) -> None: ...

    @workflow
    async def underived() -> str:
        pin = (await draw_pin()).title()
        await print_pin(pin)
        return pin

    with served(lh_server_of_session, underived) as client:
        run = client.start(underived)
        with pytest.raises(MaskedValue):
            run.result(timeout=60)
        check_reads(WfRunId(id=run.id), "hush")
