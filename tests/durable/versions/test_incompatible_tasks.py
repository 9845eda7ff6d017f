"""Old and new workers run together: a task goes to a worker that fits it, or waits and says why."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from littlehorse import create_task_def
from littlehorse._cli.main import main
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.config import LHConfig
from littlehorse.durable import DeploymentError, deploy, task, workflow
from littlehorse.model import CountTaskRunRequest, ListTaskRunsRequest, TaskStatus
from littlehorse.testing import Server, async_until
from littlehorse.worker import Workers
from littlehorse.worker.compatibility.incompatible_tasks import IncompatibleTasks
from tests.durable.versions.releases import RESULT, Shop
from tests.server.notifications.receiver import receiver
from tests.support.driver import DEADLINE_SECONDS

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]

PAYMENTS = """
from dataclasses import dataclass
from littlehorse.durable import task, workflow

@dataclass
class Payment:
    amount: int

@task
async def pay(payment: Payment) -> str:
    return f"{payment.amount} EUR"

@workflow
async def checkout() -> str:
    return await pay(Payment(5000))
"""
IN_YEN = {
    "    amount: int\n": '    amount: int\n    currency: str = "EUR"\n',
    "} EUR": "} {payment.currency}",
    "(5000)": '(5000, "JPY")',
}


async def results(*runs: AsyncRun) -> list[str]:
    return [await run.result(str, timeout=DEADLINE_SECONDS) for run in runs]


async def until_all_wait(runs: list[AsyncRun], reason: str) -> None:
    async def are_waiting() -> bool:
        return all([reason in await run.explain() for run in runs])

    await async_until(are_waiting, "the runs say which worker they need")


@pytest.mark.parametrize("has_schemas", [True, False])
async def test_a_task_waits_for_a_worker_that_fits_it(
    has_schemas: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-1300, E-1301, E-1302: the old worker sees one such task, and continues with those of its own version.

    A worker that announces nothing gets the others.
    """
    declined, decline = [], IncompatibleTasks.decline
    monkeypatch.setattr(
        IncompatibleTasks, "decline", lambda *arguments: (declined.append(arguments), decline(*arguments))[1]
    )
    monkeypatch.setattr("littlehorse.worker.DECLINE_SECONDS", DEADLINE_SECONDS)
    shop = Shop(tmp_path, monkeypatch)
    deploy(*(old := shop.load(text=PAYMENTS)))
    async with AsyncClient() as client:
        earlier = await client.start("checkout")
        await earlier.stop()
        deploy(*(new := shop.load(IN_YEN, PAYMENTS)))
        async with Workers([new[1], old[0]], concurrency=1):
            runs = [await client.start("checkout") for _ in range(4)]
            await until_all_wait(
                runs, "pay waits for a worker that fits version 0.1 of checkout: payment.currency is sent"
            )
            assert "INTERNAL_ERROR" not in repr(await runs[0].story())
            await earlier.resume()
            assert await results(earlier) == ["5000 EUR"]
            with LHConfig() as config:
                request = CountTaskRunRequest(task_def_name="pay", status=TaskStatus.TASK_SCHEDULED)
                assert (config.stub().CountTaskRun(request).value, len(declined)) == (4, 1)
                async with Workers({"pay": new[0] if has_schemas else new[0].function}):
                    assert await results(*runs) == ["5000 JPY"] * 4
                tasks = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=runs[0].wf_run_id)).results
    assert [len(each.attempts) for each in tasks if each.task_def_id.name == "pay"] == [1]


async def test_a_run_does_not_take_a_default_for_the_answer_of_an_old_worker(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-1302"""
    shop = Shop(tmp_path, monkeypatch)
    old = shop.load()
    deploy(
        *(
            new := shop.load(
                {"    flagged:": "    is_new: bool = False\n    flagged:", ", order.cents": ", True, order.cents"}
            )
        )
    )
    async with AsyncClient() as client, Workers([*new[3:], *old[:3]]):
        run = await client.start(shop.workflow, inputs={"cents": 100})
        await run.send_event(shop.event, {"is_urgent": True})
        await until_all_wait([run], "result.is_new is not sent by the worker")
        async with Workers(new):
            assert await results(run) == [RESULT]


@pytest.mark.slow
async def test_a_notification_names_the_missing_worker(
    lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-1300: although the worker executes other tasks of that queue."""
    shop = Shop(tmp_path, monkeypatch)
    old, new = shop.load(text=PAYMENTS), shop.load(IN_YEN, PAYMENTS)
    deploy(*new)
    deploy(old[0])  # jobs then get no currency, so the old worker fits them
    with receiver() as (url, messages):
        assert await asyncio.to_thread(main, ["notifications", "put", "on-call", url]) == 0
        async with AsyncClient() as client, Workers([new[1], old[0]]):
            await until_all_wait([await client.start("checkout")], "waits for a worker that fits")

            async def is_reported() -> bool:
                assert await results(await client.run_task("pay", {"amount": 5})) == ["5 EUR"]
                await asyncio.to_thread(lh_server.skip, seconds=30)
                return "fits version 0.0 of checkout" in str(messages)

            await async_until(is_reported, "the notification arrives", 2 * DEADLINE_SECONDS)
        assert await asyncio.to_thread(main, ["notifications", "delete", "on-call"]) == 0


async def test_a_job_is_declined_only_for_its_values(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """02/E-1312, 04/E-1302, 03/E-1313: queued jobs also count for the check."""
    shop, times = Shop(tmp_path, monkeypatch), {"(payment: Payment)": "(payment: Payment, times: int, fees: list[int])"}
    text = (
        PAYMENTS.partition("@workflow")[0].replace(*times.popitem()).replace(".amount}", ".amount * times + sum(fees)}")
    )
    (old,), edits = shop.load(text=text), {"times: int": "times: float", "[int]": "[float]"}
    deploy(old)
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(AsyncClient())
        queued = await client.run_task("pay", {"amount": 5}, 1, [0])
        with pytest.raises(DeploymentError, match=r"task-pay, used by 1 open run: task pay: payment\.amount"):
            deploy(*shop.load({"amount": "cents"}, text))
        deploy(*shop.load(edits, text))
        client = await stack.enter_async_context(AsyncClient())  # it has not seen the old TaskDef
        five, yen = {"amount": 5}, {"amount": 5, "currency": "JPY"}
        given = ((five, 2.5, []), (five, 2, [0.5]), (five, 2, [0]))
        fraction, with_fee, plain = [await client.run_task("pay", *each) for each in given]
        deploy(*(new := shop.load(edits | dict(list(IN_YEN.items())[:2]), text)))
        # From now on, an omitted currency gets its default at the start (03/E-1880).
        waiting = [fraction, with_fee, *[await client.run_task("pay", each, 2, []) for each in (yen, five)]]
        async with Workers([old]):
            assert await results(queued, plain) == ["5 EUR", "10 EUR"]
            await until_all_wait(waiting, "waits for a worker that fits its inputs")
            async with Workers(new):
                assert await results(*waiting) == ["12.5 EUR", "10.5 EUR", "10.0 JPY", "10.0 EUR"]


async def test_arguments_are_matched_by_name() -> None:
    """09/E-1304"""

    async def registered(payer: str, payee: str) -> str:
        raise NotImplementedError

    async def swapped(payee: str, payer: str) -> str:
        return f"from {payer} to {payee}"

    with LHConfig() as config:
        create_task_def(registered, "transfer", config)
    async with AsyncClient() as client, Workers({"transfer": swapped}):
        assert await results(await client.run_task("transfer", payer="buyer", payee="shop")) == ["from buyer to shop"]


@task(name="notify")
async def by_mail() -> None:
    """Has the name of the next one."""


@task(name="notify")
async def by_phone() -> None:
    """Has the name of the previous one."""


@workflow
async def billing() -> None:
    await by_mail()


@workflow
async def alarm() -> None:
    await by_phone()


def test_two_workflows_cannot_use_different_functions_of_one_name() -> None:
    """A listed task replaces both."""
    deploy(billing)
    with pytest.raises(DeploymentError, match=r"another program has deployed \S+by_mail under the name notify"):
        deploy(alarm)
    with pytest.raises(ValueError, match=r"by_mail and .*by_phone are both named notify"):
        Workers([billing, alarm])
    Workers([billing, alarm, by_mail])
