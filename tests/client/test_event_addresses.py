"""An event reaches the wait that its sender means, in the type that its receiver declares."""

import asyncio
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Conflict, InvalidRequest, NotFound
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, finish_handlers, on_request, receive, workflow
from littlehorse.model import ExternalEventRetentionPolicy, GetLatestWfSpecRequest, PutExternalEventDefRequest
from littlehorse.testing import Server, World, until
from littlehorse.workflow import Workflow, create_workflow_spec
from tests.web.api.conftest import ok, problem, serving


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as client:
        yield client


@workflow
async def contract() -> dict[str, bool]:
    return {department: await receive("answer", bool, key=department) for department in ("legal", "finance/ü")}


@workflow
async def refund() -> str:
    return await receive("approval", str)


@workflow
async def payment() -> str:
    return json.dumps(await receive("approval"))


@pytest.mark.parametrize("is_early", [False, True])
def test_a_correlation_key_chooses_the_wait(lh_server: Server, client: Client, is_early: bool) -> None:
    """05/E-6401"""
    with lh_server.workers(contract):
        run = client.run("c-1") if is_early else client.start(contract)
        for _ in range(2):
            sent = run.send_event("answer", True, correlation_key="finance/ü", event_id=1, if_missing="keep")
        assert not sent.is_new
        run.send_event("answer", False, correlation_key="legal", if_missing="keep")
        if is_early:
            client.start(contract, key="c-1")
        assert run.result(timeout=60) == {"legal": False, "finance/ü": True}


def test_a_world_has_correlation_keys_for_runs(world: World) -> None:
    run = world.start(contract)
    run.send_event("answer", True, correlation_key="finance/ü")
    run.send_event("answer", False, correlation_key="legal")
    assert run.result() == {"legal": False, "finance/ü": True}


@workflow
async def ledger(count: int, renews: bool) -> list[int]:
    if renews:
        await receive("renew")
        ledger.continue_as_new(count, False)
    return [await receive("entry", int, key="a") for _ in range(count)]


def test_events_for_the_run_do_not_disturb_the_series_of_their_key(lh_server: Server, client: Client) -> None:
    """05/E-6401. A run tells the key only about the latest 32 events that it has received."""
    with lh_server.workers(ledger):
        run = client.start(ledger, 42, False)
        client.send_event("entry", "a", -1)
        lh_server.skip()
        for number in range(40):
            run.send_event("entry", number, correlation_key="a")
        lh_server.skip()
        client.send_event("entry", "a", -2)
        assert run.result(timeout=60) == [-1, *range(40), -2]


def test_an_event_keeps_its_correlation_key_when_its_run_continues_as_new(lh_server: Server, client: Client) -> None:
    with lh_server.workers(ledger):
        run = client.start(ledger, 1, True)
        run.send_event("entry", 1, correlation_key="b")
        run.send_event("entry", 2, correlation_key="a")
        run.send_event("renew")
        assert run.result(timeout=60) == [2]


def test_a_correlation_key_that_no_wait_can_have_is_refused(client: Client) -> None:
    deploy(refund, contract)
    with pytest.raises(InvalidRequest, match="never waits for the event approval with a key"):
        client.start(refund).send_event("approval", "yes", correlation_key="a")
    with pytest.raises(InvalidRequest, match="correlation key is empty"):
        client.start(contract).send_event("answer", True, correlation_key="")


def test_a_sender_learns_that_no_run_has_its_key(lh_server: Server, client: Client) -> None:
    """09/E-6403"""
    with lh_server.workers(refund):
        with pytest.raises(NotFound):
            client.run("r-1").send_event("approval", "refused")
        client.run("r-1").send_event("approval", "kept", if_missing="keep")
        assert client.start(refund, key="r-1").result(timeout=60) == "kept"


@pytest.mark.parametrize("is_early", [False, True])
def test_an_event_without_a_type_ignores_that_of_a_neighbour(lh_server: Server, client: Client, is_early: bool) -> None:
    """05/E-6402"""
    deploy(refund)
    with lh_server.workers(refund, payment):
        for number, content in enumerate([False, {"decision": "approve"}, "yes", 7]):
            if not is_early:
                client.start(payment, key=f"p-{number}")
            client.run(f"p-{number}").send_event("approval", content, if_missing="keep")
            assert client.start(payment, key=f"p-{number}").result(timeout=60) == json.dumps(content)
        with pytest.raises(InvalidRequest):
            client.start(refund).send_event("approval", {"decision": "approve"})


def test_lh_parses_a_value_for_its_receiver(
    lh_server: Server, client: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """05/E-6402"""
    deploy(refund)
    with lh_server.workers(refund, payment):
        runs = [client.start(refund), client.start(payment)]
        assert [main(["post", "event", run.id, "approval", "false"]) for run in runs] == [0, 0]
        assert [run.result(timeout=60) for run in runs] == ["false", json.dumps(False)]
    assert main(["post", "event", "later", "approval", "false"]) != 0
    assert "in different types" in capsys.readouterr().err
    assert main(["post", "event", "later", "approval", "false", "--type", "BOOL", "--if-missing", "keep"]) == 0
    assert main(["post", "event", "later", "approval", "yes", "--if-missing", "keep"]) == 0


def test_the_http_api_parses_a_value_for_its_receiver(lh_server: Server, client: Client) -> None:
    """05/E-6401, 05/E-6402"""
    deploy(refund)
    with lh_server.workers(refund, payment, contract), serving(lh_server.address) as api:
        typed, untyped, keyed = client.start(refund), client.start(payment), client.start(contract)
        problem(api.post(f"/runs/{typed.id}/events/approval", json={"content": False}), 422)
        ok(api.post(f"/runs/{untyped.id}/events/approval", json={"content": False}), 201)
        started = ok(api.post("/workflows/payment/events/approval", json={"key": "p-1", "content": [1]}), 201)
        ok(api.post(f"/runs/{keyed.id}/events/answer", json={"content": True, "correlation_key": "finance/ü"}), 201)
        assert main(["events", "send", keyed.id, "answer", "false", "--correlation-key", "legal"]) == 0
        assert untyped.result(timeout=60) == "false"
        assert client.run_by_id(started["run"]).result(timeout=60) == "[1]"
        assert keyed.result(timeout=60) == {"legal": False, "finance/ü": True}


def test_a_builder_workflow_keeps_the_shared_type(client: Client) -> None:
    """05/E-6402"""
    deploy(refund)
    deploy(payment)
    with LHConfig() as config:
        create_workflow_spec(Workflow("built", lambda thread: thread.wait_for_event("approval")), config)
    for run in (client.start("built"), client.run("not-started")):
        with pytest.raises(InvalidRequest, match="expected STR"):
            run.send_event("approval", {"decision": "approve"})
    assert client.start(payment).send_event("approval", {"decision": "approve"})


def test_unchanged_code_of_an_earlier_release_gets_its_own_type(
    client: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """05/E-6402"""
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("littlehorse.durable.deploying.deployment.choose_event_types", lambda *_: None)
        deploy(refund)
        deploy(payment)
    deploy(payment)
    assert f"{Path(__file__).name}:{payment.function.__code__.co_firstlineno + 2}: the event approval" in caplog.text
    with LHConfig() as config:
        assert config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="payment")).id.revision == 1
    assert client.start(payment).send_event("approval", {"decision": "approve"})


@workflow
async def cart(renewals: int, reopens: bool) -> None:
    while True:

        @on_request("add")
        async def add(waits: bool) -> str:
            return await receive("priced", str) if waits else "added"

        await receive("checkout")
        await finish_handlers()
        await receive("packed")
        if not reopens:
            break
    if renewals:
        cart.continue_as_new(renewals - 1, reopens)


@workflow
async def order() -> None:
    @on_request("add")
    async def add(waits: bool) -> str:
        return await receive("priced", str) if waits else "added"

    await receive("checkout")
    await finish_handlers()
    await receive("packed")


def test_a_request_to_a_closed_handler_is_refused(lh_server: Server, client: Client) -> None:
    """03/E-6404. The request that the handler has already taken gets its reply."""
    with lh_server.workers(order):
        run = client.start(order)
        with contextlib.suppress(TimeoutError):
            run.request("add", True, key="taken", timeout=0)
        until(lambda: run.waits_for("priced"))
        run.send_event("checkout", wait=60)
        lh_server.skip()
        with pytest.raises(Conflict, match="has closed its handler"):
            run.request("add", False, timeout=60)
        with pytest.raises(TimeoutError):
            run.request("add", True, key="taken", timeout=0.5)
        run.send_event("priced", "9.90")
        assert run.request("add", True, key="taken", timeout=60) == "9.90"


def test_a_world_refuses_a_request_to_a_closed_handler(world: World) -> None:
    run = world.start(order)
    assert run.request("add", False) == "added"
    run.send_event("checkout")
    with pytest.raises(Conflict, match="has closed its handler"):
        run.request("add", False)


@pytest.mark.parametrize(("renewals", "reopens"), [(1, False), (0, True)])
def test_a_request_waits_for_a_handler_that_can_follow(
    lh_server: Server, client: Client, renewals: int, reopens: bool
) -> None:
    """03/E-6404"""
    with lh_server.workers(cart):
        run = client.start(cart, renewals, reopens)
        run.send_event("checkout")
        until(lambda: run.waits_for("packed"))
        with pytest.raises(TimeoutError):
            run.request("add", False, key="kept", timeout=0.5)
        run.send_event("packed")
        assert run.request("add", False, key="kept", timeout=60) == "added"


@workflow
async def invoice() -> str:
    if not await receive("opened", bool):
        await receive("noise")
    try:
        async with asyncio.timeout(3600):
            await receive("reminded")
            await receive("paid")
    except TimeoutError:
        return "overdue"
    return "paid"


def test_a_late_event_does_not_take_the_place_of_an_expired_one(lh_server: Server, client: Client) -> None:
    """03/E-6400. The timeout follows the event `noise`, whose number the late payment must not get."""
    with lh_server.workers(invoice), LHConfig() as config:
        retention = ExternalEventRetentionPolicy(seconds_after_put=2 * 3600)
        config.stub().PutExternalEventDef(PutExternalEventDefRequest(name="noise", retention_policy=retention))
        run = client.start(invoice)
        run.send_event("opened", True)
        until(lambda: run.waits_for("reminded"))
    run.send_event("reminded")
    run.send_event("noise")
    lh_server.skip(hours=3, patience=0.01)
    run.send_event("paid")
    with lh_server.workers(invoice):
        assert run.result(timeout=60) == "overdue"
