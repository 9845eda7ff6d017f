"""`lh runs wait`, `watch` and `result`, and `lh workers`."""

import json
import logging
from collections.abc import Callable, Iterator
from decimal import Decimal

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import receive, task, workflow
from littlehorse.model import VariableType, WfRunId
from littlehorse.testing import Server
from littlehorse.workflow import Workflow, WorkflowThread
from tests.cli.conftest import Result
from tests.durable.background_workers import served

Lh = Callable[[str], Result]


@task(retries=2)
async def weigh(item: str) -> Decimal:
    logging.getLogger("shop").warning("weighing %s", item)
    if item == "anvil":
        raise ValueError("too heavy")
    return Decimal("9.90")


@workflow
async def parcel() -> dict[str, Decimal]:
    return {"weight": await weigh(await receive("item", str))}


@workflow(masked="return")
async def hidden() -> str:
    return "sesame"


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, parcel, hidden) as client:
        yield client


@pytest.fixture(autouse=True)
def _connect(lh_server_of_session: Server, monkeypatch: pytest.MonkeyPatch, home: object) -> None:
    for name, value in lh_server_of_session.settings.items():
        monkeypatch.setenv(name, value)


def test_a_run_is_waited_for(client: Client, lh: Lh) -> None:
    run = client.start(parcel)
    late = lh(f"runs wait {run.id} --timeout 0s")
    assert (late.exit_code, late.out, "has not ended" in late.err) == (124, "", True)
    run.send_event("item", "tea")
    watched = lh(f"runs watch {run.id}")
    assert (watched.exit_code, "weigh" in watched.err, "has started" in watched.err) == (0, True, False)
    assert json.loads(lh(f"runs wait {run.id} --output json").out)["status"] == "COMPLETED"
    assert json.loads(lh(f"runs result {run.id}").out) == {"weight": "9.90"}
    assert "weigh  WARNING  weighing tea" in lh(f"runs describe {run.id}").out


def test_a_run_without_a_readable_result_is_an_error(client: Client, lh: Lh) -> None:
    failing = client.start(parcel)
    failing.send_event("item", "anvil")
    assert lh(f"runs wait {failing.id}").exit_code == 1
    described = lh(f"runs describe {failing.id}").out
    assert ("3 attempts" in described, described.count("WARNING  weighing anvil")) == (True, 3)
    for id, text in ((failing.id, "too heavy"), (client.start(hidden).id, "is masked"), ("none", "none")):
        found = lh(f"runs result {id}")
        assert (found.exit_code, found.out, text in found.err) == (1, "", True), found.err


def test_a_run_id_as_a_result_is_the_text_that_commands_take(client: Client, lh: Lh) -> None:
    def pointer(thread: WorkflowThread) -> None:
        thread.complete(thread.add_variable("run", VariableType.WF_RUN_ID))

    with LHConfig() as config:
        create_workflow_spec(Workflow("pointer", pointer), config)
    run = client.start("pointer", inputs={"run": WfRunId(id="child", parent_wf_run_id=WfRunId(id="parent"))})
    assert json.loads(lh(f"runs result {run.id}").out) == "parent_child"


def test_workers_are_listed_with_their_work(client: Client, lh: Lh) -> None:
    [_, row] = lh("workers").out.splitlines()
    assert row.split()[-3:] == ["hidden,", "parcel", "weigh"]
    assert len(json.loads(lh("workers --output json").out)["weigh"]["taskWorkers"]) == 1
