"""A case is kept as a whole, and an erasure destroys neither its signatures nor the run of another person."""

import json
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import grpc
import pytest
from pydantic_ai import Agent

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import EraseWfRunsRequest
from littlehorse.client import Client, Run
from littlehorse.durable import ask_signed, receive, task, workflow
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.programs import Consent
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, eventually

DAY = timedelta(days=1)
BUREAU = {"is down": True}
adviser = DurableAgent(Agent("test", name="adviser"))


@workflow
async def memo(applicant: str, depth: int) -> None:
    if depth:
        await memo(applicant, depth - 1)


@workflow(retention=DAY)
async def scratch(applicant: str) -> None:
    pass


@workflow(retention=10 * DAY)
async def mortgage(applicant: str) -> None:
    await memo(applicant, 1)
    await scratch(applicant)
    await adviser(f"Advise on {applicant}")
    await ask_signed(Consent, group="a", shows="applicant")
    await receive("repaid", None)


@workflow
async def identification(person: str) -> None:
    await receive("identified", None)


@workflow
async def guaranteed(person: str, guarantor: str) -> None:
    await identification.with_options(key="check")(guarantor)


@task(retries=0)
async def ask_bureau(person: str) -> None:
    if BUREAU["is down"]:
        raise ConnectionError("the bureau is down")


@workflow
async def scoring(person: str) -> None:
    await ask_bureau(person)


@workflow
async def scored(person: str, guarantor: str) -> None:
    await scoring(guarantor)
    await receive("decided", None)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, mortgage, guaranteed, scored) as client:
        yield client


def signed_mortgage(client: Client, applicant: str) -> Run[None]:
    run = client.start(mortgage, applicant)
    open_form(run, "a").complete("ann", Consent(True))
    eventually(lambda: run.waits_for("repaid"), "it has read the answer")
    return run


def erase(capsys: pytest.CaptureFixture[str], status: int, condition: str, *flags: str) -> Any:
    capsys.readouterr()
    assert main(["erase", "--where", condition, *flags, "--output", "json"]) == status
    return json.loads(capsys.readouterr().out)


def test_children_without_a_retention_go_with_their_case(client: Client, lh_server_of_session: Server) -> None:
    """03/E-8150. The case is open for longer than its retention."""
    run, began = signed_mortgage(client, "zelda"), lh_server_of_session.now().isoformat()

    def stored() -> list[int]:
        names = "mortgage", "memo", "adviser", "scratch"
        return [sum(it.id.startswith(run.id) for it in client.runs(name)) for name in names]

    lh_server_of_session.skip(25 * DAY)
    run.send_event("repaid")
    run.result(timeout=DEADLINE_SECONDS)
    lh_server_of_session.skip(9 * DAY)
    assert (stored(), len(exported(run.id))) == ([1, 2, 1, 0], 1)
    lh_server_of_session.skip(3 * DAY)
    assert stored() == [0, 0, 0, 0]
    assert [it for it in exported("--latest", began) if it["run"] == run.id] == []


def test_an_erasure_keeps_a_signed_case_unless_it_is_overridden(
    client: Client, lh_server_of_session: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    """07/E-8160."""
    signed, unsigned = signed_mortgage(client, "omar"), client.start(mortgage, "omar")
    open_form(unsigned, "a")
    trial = erase(capsys, 0, "applicant=omar", "--dry-run")
    done = erase(capsys, 1, "applicant=omar")
    assert (done["wf_runs"], done["kept"]) == (trial["wf_runs"], trial["kept"])
    assert {id.partition("_")[0] for id in done["wf_runs"]} == {unsigned.id}
    assert [it["wf_run"].partition("_")[0] for it in done["kept"]] == [signed.id] * 5
    with Callers(lh_server_of_session.address) as callers, pytest.raises(grpc.RpcError, match="has signatures"):
        callers.call("anonymous", "EraseWfRuns", EraseWfRunsRequest(wf_runs=[signed.wf_run_id]))
    assert len(exported(signed.id)) == 1

    assert erase(capsys, 0, "applicant=omar", "--override-signatures", "--dry-run")["signed_cases"] == [signed.id]
    assert erase(capsys, 0, "applicant=omar", "--override-signatures")["kept"] == []
    assert main(["signatures", "export", signed.id]) != 0


def test_an_erasure_does_not_fail_the_open_run_of_another_person(
    client: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """07/E-8161."""
    run = client.start(guaranteed, "ada", "gil")
    [check] = eventually(lambda: list(client.runs(identification)), "the child starts")
    kept = [{"wf_run": check.id, "reason": f"the open run {run.id} would fail without it"}]
    assert erase(capsys, 0, "person=gil", "--dry-run")["kept"] == erase(capsys, 1, "person=gil")["kept"] == kept
    client.run_by_id(check.id).send_event("identified")
    run.result(timeout=DEADLINE_SECONDS)
    assert erase(capsys, 0, "person=gil")["wf_runs"] == [check.id]


def test_an_erasure_keeps_a_child_until_its_parent_has_got_the_result(
    client: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """07/E-8161. The parent waits for a rescue, and is then stopped while its child ends."""
    run = client.start(scored, "bea", "hal")
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    [child] = (it.id for it in client.runs(scoring))
    assert [it["wf_run"] for it in erase(capsys, 1, "person=hal")["kept"]] == [child]
    BUREAU["is down"] = False
    run.rescue()
    eventually(lambda: run.waits_for("decided"), "it has got the result")
    assert erase(capsys, 0, "person=hal")["wf_runs"] == [child]
    run.send_event("decided")
    run.result(timeout=DEADLINE_SECONDS)

    stopped = client.start(guaranteed, "cy", "ivo")
    [check] = eventually(lambda: [it.id for it in client.runs(identification) if stopped.id in it.id], "it starts")
    stopped.stop()
    client.run_by_id(check).send_event("identified")
    client.run_by_id(check).result(timeout=DEADLINE_SECONDS)
    assert [it["wf_run"] for it in erase(capsys, 1, "person=ivo")["kept"]] == [check]
    stopped.resume()
    stopped.result(timeout=DEADLINE_SECONDS)
