"""Repairs of many runs that failed with the same error, by the engine. An extension of the contract."""

from typing import Any

import grpc
import pytest

from littlehorse.model import COMPLETED, ERROR
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually
from tests.wire.queries.test_rows import ask

pytestmark = pytest.mark.once


class Shop:
    """A task that fails until the test fixes it, and the runs that failed because of it."""

    def __init__(self, client: Client, runs: int, **task_options: Any) -> None:
        self.client = client
        self.is_mended = False

        async def charge() -> None:
            if not self.is_mended:
                raise RuntimeError("the bank is down")

        self.charge = charge
        self.task_def = client.work("charge", charge)

        def pay(thread: WorkflowThread) -> None:
            thread.execute(self.task_def, **task_options)

        self.wf_spec = client.deploy("pay", pay)
        self.runs = [client.start(self.wf_spec) for _ in range(runs)]
        for run in self.runs:
            client.wait(run, ERROR)

    def ask(self, method: str, **fields: Any) -> dict[str, Any]:
        """Calls an RPC about repairs."""
        return ask(self.client, method, fields)

    def becomes(self, repair: dict[str, Any], state: str) -> dict[str, Any]:
        """Waits until the repair has this state."""

        def current() -> dict[str, Any] | None:
            now = self.ask("GetRepair", id=repair["id"])
            return now if now["state"] == state and not now["watched"] else None

        return eventually(current, f"the repair is {state}")


def test_one_is_tried_first_then_the_others(client: Client) -> None:
    """The trial changes no other run; after the confirmation, the repair covers all of them."""
    shop = Shop(client, 5)
    shop.is_mended = True
    repair = shop.becomes(shop.ask("CreateRepair", wf_spec=shop.wf_spec, failure="TASK_FAILURE"), "tried")
    assert (repair["good"], repair["told"][0]["result"]) == (1, "good")
    statuses = [client.stub.GetWfRun(run.id).status for run in shop.runs]
    assert sorted(statuses) == sorted([COMPLETED] + 4 * [ERROR])
    shop.ask("ChangeRepair", id=repair["id"], state="works", rate=100)
    assert shop.becomes(repair, "done")["good"] == 5
    for run in shop.runs:
        client.wait(run)
    assert repair["id"] in [it["id"] for it in shop.ask("ListRepairs")["repairs"]]


def test_it_stops_when_the_error_recurs(client: Client) -> None:
    """07/E-1456. Both in the trial and in the main phase."""
    shop = Shop(client, 10)
    repair = shop.becomes(shop.ask("CreateRepair", wf_spec=shop.wf_spec), "stopped")
    assert (repair["same"], repair["good"]) == (1, 0)
    shop.ask("ChangeRepair", id=repair["id"], state="works", rate=1)
    # It takes another run each second until the first error has occurred.
    assert 2 <= shop.becomes(repair, "stopped")["same"] < 10


def test_a_repair_continues_after_a_crash(fresh_server: ServerProcess, loop_thread: EventLoopThread) -> None:
    """Runs that it has repaired count, and the remaining ones follow."""
    with Client(fresh_server.start(), loop_thread, "crash") as client:
        # The crash may lose a task on its way to the worker.
        shop = Shop(client, 4, timeout_seconds=5, retries=2)
        shop.is_mended = True
        repair = shop.becomes(shop.ask("CreateRepair", wf_spec=shop.wf_spec), "tried")
        shop.ask("ChangeRepair", id=repair["id"], state="works", rate=1)
        fresh_server.kill()
        fresh_server.start()
        eventually(client.is_reached, "the server is back")
        # Workers of the published client end with their server.
        client.serve(shop.task_def, shop.charge)
        shop.becomes(repair, "done")
        for run in shop.runs:
            client.wait(run)


def test_the_run_that_failed_is_rescued_not_the_one_that_waits_for_it(client: Client) -> None:
    """A run that failed because of its child continues once the child does (03/E-736)."""
    shop = Shop(client, 0)

    def wait(thread: WorkflowThread) -> None:
        thread.wait_for_child_wf(thread.run_wf(shop.wf_spec, {}))

    parent = client.deploy("parent", wait)
    run = client.wait(client.start(parent), ERROR)
    shop.is_mended = True
    assert shop.becomes(shop.ask("CreateRepair", wf_spec=parent), "done")["good"] == 1
    client.wait(run)


def test_deleting_needs_a_status(client: Client) -> None:
    """The status is required so that a request cannot delete runs in an unexpected state."""
    shop = Shop(client, 1)
    with pytest.raises(grpc.RpcError, match=r"needs search\.status"):
        shop.ask("CreateRepair", wf_spec=shop.wf_spec, does="delete")
    repair = shop.ask("CreateRepair", wf_spec=shop.wf_spec, does="delete", search={"status": "ERROR"})
    assert shop.becomes(repair, "done")["good"] == 1


def test_many_runs_run_again_from_a_step(client: Client) -> None:
    """Each completed run gets a new one with the earlier results and another value; the trial comes first."""
    sent: list[str] = []

    async def price(item: str) -> int:
        sent.append(f"price of {item}")
        return 7

    async def bill(amount: int, currency: str) -> str:
        sent.append(f"{amount} {currency}")
        return f"{amount} {currency}"

    price_task, bill_task = client.work("price", price), client.work("bill", bill)

    def order(thread: WorkflowThread) -> None:
        currency = thread.declare_str("currency", default_value="DEM")
        amount = thread.execute(price_task, "tea")
        thread.execute(bill_task, amount, currency)

    wf_spec = client.deploy("order", order)
    runs = [client.wait(client.start(wf_spec)) for _ in range(4)]
    assert len(sent) == 8
    shop = Shop(client, 0)
    fields = {"does": "rerun", "step": bill_task, "variables": {"currency": {"str": "EUR"}}}
    search = {"status": "COMPLETED"}
    repair = shop.becomes(shop.ask("CreateRepair", wf_spec=wf_spec, search=search, **fields), "tried")
    assert (repair["good"], repair["variables"], sent[8:]) == (1, ["currency"], ["7 EUR"])
    shop.ask("ChangeRepair", id=repair["id"], state="works", rate=100)
    assert shop.becomes(repair, "done")["good"] == 4
    eventually(lambda: sent[8:] == 4 * ["7 EUR"], "each run has been billed again, and priced once")
    # The published client, which also loads this file, has no such module.
    rpc_on = pytest.importorskip("littlehorse._connection.admin.client").rpc_on
    with grpc.insecure_channel(client.address) as channel:
        histories = [rpc_on(channel, "GetWfRunHistory")(run.id) for run in runs]
    assert [len(history.reruns) for history in histories] == [1, 1, 1, 1]


def test_bad_requests_are_refused(client: Client) -> None:
    """Each message names the mistake."""
    for method, fields, code in [
        ("CreateRepair", {}, "INVALID_ARGUMENT"),
        ("CreateRepair", {"wf_spec": "x", "rate": 0}, "INVALID_ARGUMENT"),
        ("CreateRepair", {"wf_spec": "x", "does": "paint"}, "INVALID_ARGUMENT"),
        ("CreateRepair", {"wf_spec": "x", "does": "rerun", "search": {"status": "ERROR"}}, "INVALID_ARGUMENT"),
        ("CreateRepair", {"wf_spec": "x", "does": "rerun", "step": "pay"}, "INVALID_ARGUMENT"),
        ("CreateRepair", {"wf_spec": "x", "does": "stop", "step": "pay"}, "INVALID_ARGUMENT"),
        ("ChangeRepair", {"id": "x", "state": "sleeps"}, "INVALID_ARGUMENT"),
        ("ChangeRepair", {"id": "x"}, "NOT_FOUND"),
        ("GetRepair", {"id": "x"}, "NOT_FOUND"),
    ]:
        with pytest.raises(grpc.RpcError) as refused:
            ask(client, method, fields)
        assert refused.value.code().name == code
