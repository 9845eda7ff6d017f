"""A repeated key joins the first child: on a server, in a world and in a direct call (03/E-5100, E-5101)."""

import asyncio
from collections.abc import Callable, Iterator

import pytest

from littlehorse.client import Client, Run
from littlehorse.durable import task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.testing import Server, World
from tests.durable.waiting_server import Site, site_with
from tests.released.resumable.archives import CODE_KEY

SECONDS = 60

dispatched: list[str] = []
outages: set[str] = set()


@task
async def dispatch(order: str) -> list[str]:
    if order in outages:
        raise ConnectionError(order)
    dispatched.append(order)
    if order == "sold out":
        raise LHTaskException("sold-out", order)
    return [order]


@task
async def pause() -> None: ...


@task
async def begin() -> None: ...


@workflow
async def ship(order: str) -> list[str]:
    if order == "slow":
        await asyncio.sleep(3600)
    return await dispatch(order)


@workflow
async def bill() -> None: ...


@workflow
async def at_once(first: str) -> list[str]:
    keys = [(first, "a"), ("second", "b"), (first, "a")]
    parcels = await asyncio.gather(*(ship.with_options(key=key)(order) for order, key in keys))
    return [parcel.pop() for parcel in parcels]


@workflow
async def in_turn() -> list[str]:
    await begin()
    parcels = await ship.with_options(key="a")("first")
    await pause()
    parcels += await ship.with_options(key="b")("second")
    return parcels + await ship.with_options(key="a")("first")


@workflow
async def in_a_join() -> list[list[str]]:
    """Has enough calls for the server to collect their results. Some children have one wait, and others have two."""
    orders = [str(number % 8) for number in range(12)]
    return list(await asyncio.gather(*(ship.with_options(key=order)(order) for order in orders)))


@workflow
async def sold_out() -> list[bool]:
    calls = [ship.with_options(key="a")("sold out") for _ in range(2)]
    return [isinstance(error, LHTaskException) for error in await asyncio.gather(*calls, return_exceptions=True)]


@workflow
async def cancelled() -> list[bool]:
    calls = [asyncio.create_task(ship.with_options(key="a")("slow")) for _ in range(2)]
    await pause()
    calls[1].cancel()
    return [isinstance(error, BaseException) for error in await asyncio.gather(*calls, return_exceptions=True)]


@workflow
async def renewed(is_first: bool) -> list[str]:
    parcel = await ship.with_options(key="a")("first")
    if is_first:
        renewed.continue_as_new(False)
    return parcel


@workflow
async def mixed() -> None:
    await ship.with_options(key="a")("first")
    await bill.with_options(key="a")()


@workflow
async def changed() -> None:
    await ship.with_options(key="a")("first")
    await ship.with_options(key="a")("second")


@workflow
async def joined() -> list[str]:
    parcels = await ship.with_options(key="a")("first")
    return parcels + await ship.with_options(key="a", join=True)("second")


@workflow
async def joined_outside(join: bool) -> bool:
    first = await ship.with_options(key="slow").start("slow")
    return first == await ship.with_options(key="slow", join=join).start("second")


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [at_once, in_turn, in_a_join, sold_out, cancelled, renewed, mixed, changed, joined, joined_outside]
    with site_with(workflows, tmp_path_factory.mktemp("keys")) as found:
        yield found


@pytest.fixture(autouse=True)
def _reset() -> None:
    dispatched.clear()
    outages.clear()


@pytest.fixture(params=["server", "world", "direct"])
def execute(request: pytest.FixtureRequest, site: Site, world: World) -> Callable[..., object]:
    world.allow(dispatch, pause, begin)
    return {
        "server": lambda *call: site.client.start(*call).result(timeout=SECONDS),
        "world": lambda *call: world.run(*call).result(),
        "direct": lambda function, *arguments: asyncio.run(function(*arguments)),
    }[request.param]


@pytest.mark.parametrize("call", [(at_once, "first"), (in_turn,)], ids=["at once", "in turn"])
def test_a_key_has_one_child_in_each_parent(execute: Callable[..., object], call: tuple[object, ...]) -> None:
    assert execute(*call) == execute(*call) == ["first", "second", "first"]
    assert sorted(dispatched) == ["first", "first", "second", "second"]


def test_each_wait_of_a_join_gets_the_result_of_its_child(execute: Callable[..., object]) -> None:
    """03/E-2700."""
    assert execute(in_a_join) == [[str(number % 8)] for number in range(12)]
    assert len(dispatched) == 8


def test_all_calls_get_the_exception_or_the_cancellation(execute: Callable[..., object]) -> None:
    assert execute(sold_out) == execute(cancelled) == [True, True]
    assert dispatched == ["sold out"]


def test_a_key_outlasts_continue_as_new(execute: Callable[..., object]) -> None:
    assert execute(renewed, True) == dispatched == ["first"]


def test_a_key_of_another_workflow_is_an_error(execute: Callable[..., object]) -> None:
    with pytest.raises(Exception, match="The key a belongs to a run of ship, not of bill"):
        execute(mixed)


def test_a_key_with_other_inputs_is_an_error(execute: Callable[..., object]) -> None:
    """03/E-7061."""
    with pytest.raises(Exception, match="The key a has already started a run with other inputs: order"):
        execute(changed)
    assert dispatched == ["first"]


def test_a_call_can_join_a_run_with_other_inputs(execute: Callable[..., object]) -> None:
    """03/E-7062."""
    assert execute(joined) == ["first", "first"]
    assert dispatched == ["first"]


@pytest.mark.parametrize("execute", ["server", "world"], indirect=True)
def test_a_start_can_join_a_run_with_other_inputs(execute: Callable[..., object]) -> None:
    """03/E-7062."""
    assert execute(joined_outside, True) is True
    with pytest.raises(Exception, match="other inputs: order"):
        execute(joined_outside, False)
    assert dispatched == []


def test_a_client_refuses_the_option_of_workflows(site: Site) -> None:
    with pytest.raises(TypeError, match='if_open="join"'):
        site.client.start(ship.with_options(key="a", join=True), "first")


def failed(site: Site, order: str, *call: object) -> Run:
    outages.add(order)
    run = site.client.start(*call)
    assert run.wait(SECONDS) == "ERROR"
    outages.clear()
    return run


@pytest.mark.parametrize("suffix", ["", "_a"], ids=["parent", "child"])
def test_one_rescue_continues_all_calls(site: Site, suffix: str) -> None:
    run = failed(site, "first", at_once, "first")
    site.client.run_by_id(run.id + suffix).rescue()
    assert run.result(timeout=SECONDS) == ["first", "second", "first"]
    assert sorted(dispatched) == ["first", "second"]


def test_a_rerun_keeps_only_the_keys_from_before_its_step(site: Site) -> None:
    run = failed(site, "second", in_turn)
    for count in (1, 2):
        run = run.rerun("pause", force=True)
        assert run.result(timeout=SECONDS) == ["first", "second", "first"]
        assert dispatched == ["first", *["second"] * count]
    dispatched.clear()
    assert run.rerun("begin", force=True).result(timeout=SECONDS) == ["first", "second", "first"]
    assert dispatched == ["first", "second"]


@workflow(name="in-turn")
async def fixed() -> list[str]:
    await begin()
    parcels = await ship.with_options(key="a")("first")
    await pause()
    parcels += await ship.with_options(key="b")("fixed")
    return parcels + await ship.with_options(key="a")("first")


def test_a_migrated_rerun_keeps_the_same_keys(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LHC_CODE_KEY", CODE_KEY)
    with Client() as client:
        with lh_server.workers(in_turn):
            run = client.start(in_turn)
            run.result(timeout=SECONDS)
        with lh_server.workers(fixed):
            assert run.rerun("pause", force=True, migrate=True).result(timeout=SECONDS) == ["first", "fixed", "first"]
    assert dispatched == ["first", "second", "fixed"]
