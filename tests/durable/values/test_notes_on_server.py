"""Type notes pass every part of a real server, and programs that do not know them read what they have always read."""

import json
import threading
from collections.abc import Iterator
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from anyio.from_thread import start_blocking_portal
from pydantic import SecretStr

from littlehorse import create_task_def
from littlehorse._cli.main import main as lh
from littlehorse._connection.admin.worker_fit_pb2 import WorkerFit
from littlehorse.client import Client, Conflict, InvalidRequest, Run, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import CompileError, deploy
from littlehorse.model import (
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListVariablesRequest,
    PollTaskRequest,
    RunWfRequest,
    TaskDefId,
    VariableValue,
)
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.durable.values import noted_programs as programs
from tests.durable.values.modules import SECONDS, module_of
from tests.durable.values.noted_programs import BERLIN, Patch

TOKYO = datetime(2027, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo"))
NAMES = (
    "straight patched patched_later zone_later conversation forwarding renewed with_secrets with_mask "
    "with_foreign paying counting_parent subscription quoted quoted_in_part"
)


async def foreign(moment: datetime, data: dict[str, Any]) -> str:
    """A function of a program for the published client."""
    return f"{moment.timestamp()} {data}"


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    workflows = [getattr(programs, name) for name in NAMES.split()]
    lh_server_of_session.forget_everything()  # other tests have tasks of the same names
    with lh_server_of_session.redirect_clients(), start_blocking_portal() as portal, Client() as client:
        create_task_def(foreign, "foreign", LHConfig())
        deploy(*workflows)
        with (
            portal.wrap_async_context_manager(portal.call(Workers, workflows)),
            portal.wrap_async_context_manager(portal.call(Workers, {"foreign": foreign})),
        ):
            yield client


@pytest.fixture(autouse=True)
def _no_calls() -> None:
    programs.calls.clear()


def everything_of(run: Run[Any]) -> bytes:
    """Returns what a client can read of a run, including unknown fields."""
    stub = LHConfig().stub()
    messages = [
        stub.GetWfRun(run.wf_run_id),
        stub.ListNodeRuns(ListNodeRunsRequest(wf_run_id=run.wf_run_id)),
        stub.ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)),
        stub.ListVariables(ListVariablesRequest(wf_run_id=run.wf_run_id)),
    ]
    return b"".join(message.SerializeToString() for message in messages) + run.explain().encode()


def tasks_of(run: Run[Any]) -> list[Any]:
    tasks = LHConfig().stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=run.wf_run_id)).results
    return sorted(tasks, key=lambda task: task.scheduled_at.ToNanoseconds())


def test_a_shortcut_carries_notes(client: Client) -> None:
    """03/E-2200, 03/E-2203"""
    run = client.start(programs.straight)
    assert run.result(timeout=SECONDS) == "Europe/Berlin"
    run = client.start(programs.quoted)
    assert run.result(timeout=SECONDS) == "{'price': Decimal('1.10')}"
    assert [task.task_def_id.name for task in tasks_of(run)] == ["quote", "describe"]
    assert run.variable("data") == {"price": Decimal("1.10")}
    assert client.start(programs.quoted_in_part).result(timeout=SECONDS) == "Decimal('1.10')"


def test_the_fields_that_were_set_arrive(client: Client) -> None:
    assert client.start(programs.patched, Patch(name="")).result(timeout=SECONDS) == ["name"]
    assert client.start(programs.patched_later).result(timeout=SECONDS) == ["name"]


def test_the_fields_that_another_program_has_sent_count_as_set(client: Client) -> None:
    """The server fills in the defaults (03/E-2200)."""
    request = RunWfRequest(wf_spec_name="patched", variables={"patch": VariableValue(json_obj='{"email": "a"}')})
    run = client.run(LHConfig().stub().RunWf(request).id.id)
    assert run.result(timeout=SECONDS) == ["email"]
    assert run.variable("patch") == {"name": "", "email": "a"}


def test_events_and_requests_carry_notes(client: Client) -> None:
    """02/E-2240"""
    run = client.start(programs.conversation)
    given = {"price": Decimal("1.10"), "size": (1, 2)}
    assert run.request("echo", given, timeout=SECONDS) == given
    client.start(programs.forwarding, run.id)
    assert run.event("seen", timeout=SECONDS)["at"].tzinfo == BERLIN.tzinfo
    run.send_event("patch.sent", Patch(name="Ada"))
    result = run.result(timeout=SECONDS)
    assert (result["at"].tzinfo, result["patch"]) == (BERLIN.tzinfo, {"name": "Ada"})


def test_an_event_keeps_its_notes_for_the_next_run(client: Client) -> None:
    run = client.start(programs.renewed, True)
    run.send_event("moved", TOKYO)
    run.send_event("go")
    assert run.result(timeout=SECONDS) == "Asia/Tokyo"


@pytest.mark.parametrize(("corrected", "zone"), [(TOKYO, "Asia/Tokyo"), (TOKYO.astimezone(UTC), "UTC")])
def test_a_correction_and_a_rerun_replace_the_notes(client: Client, corrected: datetime, zone: str) -> None:
    run = client.start(programs.zone_later, BERLIN)
    run.set_variable("moment", corrected)
    run.send_event("go")
    assert run.result(timeout=SECONDS) == zone
    assert run.rerun("zone-of").result(timeout=SECONDS) == zone
    assert run.rerun("zone-of", variables={"moment": BERLIN}).result(timeout=SECONDS) == "Europe/Berlin"


def test_only_workers_get_a_secret(client: Client) -> None:
    """03/E-2205"""
    run = client.start(programs.with_secrets, "ada", SecretStr("token-of-ada"))
    assert run.wait(timeout=SECONDS) == "COMPLETED"
    assert programs.calls == ["password-of-ada", "token-of-ada"]
    assert b"-of-ada" not in everything_of(run)


def test_a_mask_hides_the_notes(client: Client) -> None:
    """03/E-2205"""
    run = client.start(programs.with_mask, TOKYO)
    run.result(timeout=SECONDS)
    assert programs.calls == ["Asia/Tokyo"]
    assert b'"Asia/Tokyo"' not in everything_of(run)


def test_the_parameter_of_a_handler_is_masked(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    """03/E-2241"""
    run = client.start(programs.subscription)
    run.request("change_card", "5555555555554444", timeout=SECONDS)
    assert lh(["runs", "describe", run.id]) == 0
    assert programs.calls == ["5555555555554444"]
    assert "5555" not in capsys.readouterr().out
    assert b"5555" * 3 not in everything_of(run)


def test_a_deployment_refuses_a_readable_event(client: Client, tmp_path: Path) -> None:
    """03/E-2241"""
    source = Path(programs.__file__).read_text().replace('(masked="new_card")', '(name="unmasked")')
    with pytest.raises(CompileError, match="the event request-change_card is readable"):
        deploy(module_of(source, tmp_path).subscription, force=True)  # its tasks are copies


def test_erasure_finds_a_value_that_only_notes_have(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    run = client.start(programs.with_secrets, "eve", SecretStr("eve@example.com"))
    run.wait(timeout=SECONDS)
    lh(["erase", "--where", "token=eve@example.com", "--dry-run"])
    assert run.id in capsys.readouterr().out


def test_other_programs_get_the_values_of_the_contract(client: Client) -> None:
    run = client.start(programs.with_foreign)
    assert run.result(timeout=SECONDS) == f"{BERLIN.timestamp()} {{'price': '1.10'}}"
    output = next(task for task in tasks_of(run) if task.task_def_id.name == "appointment").attempts[0].output
    output.DiscardUnknownFields()
    assert output == VariableValue(utc_timestamp=BERLIN)


def test_a_worker_of_an_earlier_release_gets_no_value_that_it_would_misread(client: Client, tmp_path: Path) -> None:
    """04/E-2206. Such a worker names its schemas in its polls, but does not say that it reads notes."""
    source = "@task\nasync def show_zone(moment: datetime) -> str: return str(moment.tzinfo)"
    show_zone = module_of(source, tmp_path).show_zone
    deploy(show_zone)
    noted = client.run_task(show_zone, BERLIN)
    plain = client.run_task(show_zone, BERLIN.astimezone(UTC))
    fit = WorkerFit(schemas_id=show_zone.schemas()["id"]).SerializeToString()
    poll = PollTaskRequest(task_def_id=TaskDefId(name="show-zone"), client_id="earlier")
    poll.MergeFromString(b"\xba\x44" + bytes([len(fit)]) + fit)  # the field 1095
    has_task = threading.Event()

    def polls() -> Iterator[PollTaskRequest]:
        yield poll
        has_task.wait(SECONDS)

    delivered = next(LHConfig().stub().PollTask(polls(), timeout=SECONDS)).result
    has_task.set()
    assert delivered.task_run_id.wf_run_id == plain.wf_run_id
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(portal.call(Workers, [show_zone])):
        assert noted.result(timeout=SECONDS) == "Europe/Berlin"


def test_an_operator_supplies_the_results_that_tasks_could_not_pass(client: Client) -> None:
    """03/E-2230, 03/E-2231, 03/E-2232"""
    run = client.start(programs.paying, [1, 2])
    for _ in range(2):
        with pytest.raises(RunFailed, match=r"(?s)at \['lock'\].*register_type.*--result.*'receipt': 'r-\d'") as failed:
            run.result(timeout=SECONDS)
        if "r-1" in str(failed.value):
            assert lh(["runs", "rescue", run.id, "--result", json.dumps({"receipt": "r-1"})]) == 0
        else:
            run.rescue(result={"receipt": "r-2", "paid": Decimal(2)})
    expected = [{"receipt": "r-1"}, {"receipt": "r-2", "paid": Decimal(2)}]
    assert run.result(timeout=SECONDS) == expected
    assert sorted(programs.calls) == [1, 2]
    workers = [task.attempts[0].task_worker_id for task in tasks_of(run) if task.task_def_id.name == "pay"]
    assert workers[2:] == ["rescue"] * 2


def test_a_supplied_result_is_checked_and_reaches_the_parent(client: Client) -> None:
    """03/E-2230"""
    run = client.start(programs.counting_parent)
    assert run.wait(timeout=SECONDS) == "ERROR"
    with pytest.raises(InvalidRequest, match="does not fit the task count"):
        run.rescue(result="many")
    assert run.status() == "ERROR"
    run.rescue(result=41)
    assert run.result(timeout=SECONDS) == 42
    with pytest.raises(Conflict):
        run.rescue(result=1)
