"""Tests replace tasks with `unittest.mock`, and run workers without an event loop (09/E-2503)."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest
import tenacity

from littlehorse.client import AsyncClient, Client, RunFailed
from littlehorse.durable import CONTEXT, deploy, task, workflow
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext, Workers
from tests.testing.patched import importer


class Declined(Exception):
    pass


@task(retries=1)
def charge(cents: int, context: WorkerContext = CONTEXT) -> str:
    return "real"


@task
async def notify(text: str) -> None:
    raise AssertionError("the real task has run")


pay = charge


@workflow
async def order(cents: int) -> str:
    receipt = await pay(cents)
    await notify(receipt)
    return receipt


def result(server: Server, cents: int = 5) -> str:
    with Client() as client:
        run = client.start(order, cents)
        server.skip(minutes=1)
        return run.result(timeout=30)


@pytest.fixture
def notified() -> Iterator[mock.AsyncMock]:
    with mock.patch(f"{__name__}.notify") as replaced:
        yield replaced


@pytest.mark.parametrize("options", [{}, {"autospec": True}, {"new_callable": mock.AsyncMock}])
def test_a_direct_call_awaits_the_mock(options: dict[str, Any], notified: mock.AsyncMock) -> None:
    with mock.patch(f"{__name__}.pay", return_value="fake", **options):
        assert asyncio.run(order(5)) == "fake"
    notified.assert_awaited_once_with("fake")


@pytest.mark.parametrize("name", ["charge", "pay"])
def test_running_workers_follow_a_patch_of_any_name(name: str, lh_server: Server) -> None:
    """The mock is a step with the task's retries."""
    with lh_server.workers(order), mock.patch(f"{__name__}.notify") as notified:
        with mock.patch(f"{__name__}.{name}", side_effect=[Declined, "fake"]) as replaced:
            assert result(lh_server) == "fake"
        assert result(lh_server) == "real"
    assert replaced.await_args_list == [mock.call(5)] * 2
    assert notified.await_args_list == [mock.call("fake"), mock.call("real")]


def test_a_patch_from_before_the_deployment(lh_server: Server, notified: mock.AsyncMock) -> None:
    """The workflow has imported its task under another name. A job is started by the name that is patched."""
    with (
        mock.patch.object(importer, "take_money", side_effect=[Declined, "fake"]) as replaced,
        lh_server.workers(importer.checkout, notify),
        Client() as client,
    ):
        run, job = client.start(importer.checkout), client.run_task(notify, "job")
        lh_server.skip(minutes=1)
        assert (run.result(timeout=30), job.result(timeout=30)) == ("fake", None)
    assert replaced.await_count == 2
    notified.assert_awaited_once_with("job")


def test_plain_workers_execute_a_mock_of_the_deployment(lh_server: Server) -> None:
    async def run() -> str:
        async with Workers([importer.checkout]), AsyncClient() as client:
            return await (await client.start(importer.checkout)).result(timeout=30)

    compiled = importer.checkout.compile().request
    with mock.patch.object(importer, "take_money", return_value="fake"):
        assert importer.checkout.compile().request == compiled
        deploy(importer.checkout)
        assert asyncio.run(run()) == "fake"
    assert asyncio.run(run()) == "real"


def test_other_replacements(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    async def without_context(cents: int) -> str:
        return f"{cents} cents"

    @task
    def other_task(cents: int, context: WorkerContext = CONTEXT) -> str:
        return context.task_def_name

    with lh_server.workers(order):
        monkeypatch.setitem(globals(), "notify", mock.Mock())
        for replacement, expected in ((without_context, "5 cents"), (other_task, "charge"), (lambda _: "x", "x")):
            monkeypatch.setitem(globals(), "pay", replacement)
            assert result(lh_server) == expected


def test_a_task_that_is_awaited_without_a_call() -> None:
    async def forget_the_call() -> None:
        await charge

    with pytest.raises(TypeError, match=r"write `await charge\(...\)`"):
        asyncio.run(forget_the_call())


@pytest.mark.parametrize("fails_at_start", [True, False])
def test_the_test_gets_the_errors_of_workers_in_a_thread(fails_at_start: bool, lh_server: Server) -> None:
    @contextlib.contextmanager
    def lifespan(workers: object) -> Iterator[None]:
        if not fails_at_start:
            yield
        raise Declined

    with pytest.raises(Declined), lh_server.workers(charge, lifespan=lifespan):
        assert not fails_at_start


def test_with_is_refused_in_an_event_loop(lh_server: Server) -> None:
    async def block_the_loop() -> None:
        with lh_server.workers(charge):
            pass

    with pytest.raises(RuntimeError, match="write `async with"):
        asyncio.run(block_the_loop())


@task
async def refund(customer: str, cents: int, currency: str = "EUR") -> str:
    return "real"


@workflow
async def cancellation() -> str:
    return await refund("ada", cents=5)


def cancel(server: Server) -> str:
    with server.workers(cancellation), Client() as client:
        return client.start(cancellation).result(timeout=30)


@pytest.mark.parametrize("options", [{}, {"autospec": True}, {"new_callable": mock.Mock}])
def test_a_mock_accepts_each_argument_binding_of_its_call(options: dict[str, Any], lh_server: Server) -> None:
    with mock.patch(f"{__name__}.refund", return_value="fake", **options) as replaced:
        assert cancel(lh_server) == "fake"
    for call in (mock.call("ada", cents=5), mock.call("ada", 5, "EUR"), mock.call(cents=5, customer=mock.ANY)):
        replaced.assert_called_once_with(*call.args, **call.kwargs)
        replaced.assert_any_call(*call.args, **call.kwargs)
        replaced.assert_has_calls([call])
        assert replaced.call_args_list == [call] == replaced.mock_calls
    for call in (mock.call("ada", cents=6), mock.call("ada", 5, "USD"), mock.call(cents=5), mock.call("ada", sum=5)):
        assert replaced.call_args != call
        with pytest.raises(AssertionError):
            replaced.assert_any_call(*call.args, **call.kwargs)
    assert replaced.call_args.kwargs["cents"] == replaced.call_args.args[1] == 5
    assert replaced.call_args.kwargs == {"cents": 5}
    assert replaced.call_args.kwargs != {"cents": 6}


def test_awaits_and_parents_of_a_mock_accept_keywords(lh_server: Server) -> None:
    parent = mock.Mock()
    with mock.patch(f"{__name__}.refund", return_value="fake") as replaced:
        parent.attach_mock(replaced, "refund")
        cancel(lh_server)
    replaced.assert_awaited_once_with("ada", cents=5)
    replaced.assert_any_await("ada", cents=5)
    assert replaced.await_args == mock.call("ada", cents=5)
    parent.assert_has_calls([mock.call.refund("ada", cents=5)])
    assert parent.mock_calls == [mock.call.refund("ada", cents=5)]
    assert parent.mock_calls != [mock.call.charge("ada", cents=5)]


@pytest.mark.parametrize(
    "effect",
    [
        lambda name, **given: f"{name} {given['cents']}",
        lambda customer, *, cents: f"{customer} {cents}",
        lambda customer, currency="EUR", cents=0: f"{customer} {cents}",
    ],
)
def test_a_side_effect_gets_keywords_if_it_needs_them(effect: Any, lh_server: Server) -> None:
    with mock.patch(f"{__name__}.refund", side_effect=effect):
        assert cancel(lh_server) == "ada 5"


def test_a_spy_executes_the_task(lh_server: Server) -> None:
    """`mocker.spy` makes such a side effect."""
    real = refund
    with mock.patch(f"{__name__}.refund", side_effect=lambda *args: real(*args)) as spy:
        assert cancel(lh_server) == "real"
    spy.assert_awaited_once_with("ada", 5)


@pytest.mark.parametrize("options", [{"return_value": mock.Mock(spec=str)}, {"return_value.status_code": 200}])
def test_a_prepared_mock_is_refused_as_a_result(options: dict[str, Any], lh_server: Server) -> None:
    with mock.patch(f"{__name__}.refund", **options), pytest.raises(RunFailed, match="return a real value"):
        cancel(lh_server)


@tenacity.retry(wait=tenacity.wait_fixed(3600))
async def insist(cents: int) -> str:
    return await refund("ada", cents)


@workflow
async def complaint() -> str:
    first = await insist(1)
    return repr([first, *await asyncio.gather(insist(2), insist(3), return_exceptions=True)])


def complain(server: Server) -> str:
    with server.workers(complaint), Client() as client:
        return client.start(complaint).result(timeout=30)


@pytest.mark.parametrize("options", [{}, {"autospec": True}])
def test_a_workflow_awaits_the_mock_of_a_helper(options: dict[str, Any], lh_server: Server) -> None:
    with mock.patch(f"{__name__}.insist", side_effect=["a", KeyError, "c"], **options) as replaced:
        assert complain(lh_server) == "['a', KeyError(), 'c']"
    assert replaced.await_count == 3


def test_the_mock_of_a_helper_cannot_wait(lh_server: Server) -> None:
    async def wait(cents: int) -> None:
        await asyncio.sleep(0)

    with mock.patch(f"{__name__}.insist", side_effect=wait), pytest.raises(RunFailed, match="side effect"):
        complain(lh_server)


def test_a_mock_replaces_the_sleep_of_tenacity(lh_server: Server) -> None:
    with (
        mock.patch(f"{__name__}.insist.retry.sleep", mock.AsyncMock()) as sleep,
        mock.patch(f"{__name__}.refund", side_effect=[Declined, "a", "b", "b"]),
    ):
        assert complain(lh_server) == "['a', 'b', 'b']"
    sleep.assert_awaited_once_with(3600)


class FakeBank:
    async def debit(self, cents: int) -> str:
        return f"fake {cents}"


@pytest.mark.parametrize("fake", [lambda cents: f"fake {cents}", FakeBank().debit])
def test_a_fake_from_before_the_deployment(fake: object, lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = []

    async def record(text: str) -> None:
        sent.append(text)

    monkeypatch.setattr(importer, "take_money", fake)
    monkeypatch.setitem(globals(), "notify", record)
    with lh_server.workers(importer.checkout, order), Client() as client:
        assert client.start(importer.checkout).result(timeout=30) == "fake 5"
        assert result(lh_server) == "real"
    assert sent == ["real"]
