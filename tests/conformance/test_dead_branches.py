"""The failure of a branch is not lost because the run waits for that branch for ever, or only tidies it away."""

from pathlib import Path

import pytest

from littlehorse.testing import Server
from tests.conformance.shop import PROGRAM, SECONDS, fails_with, serving
from tests.conformance.test_late_decisions import POOL
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import module_of

pytestmark = pytest.mark.anyio

DYING_POOL = """
from littlehorse.durable import until

@workflow
async def main(effects: list[str], size: int) -> None:
    queue, sent, notes = asyncio.Queue(), [], []

    async def send_all() -> None:
        while True:
            sent.append(await do(await queue.get()))
            queue.task_done()

    HANDLER
    for effect in effects:
        queue.put_nowait(effect)
    workers = [asyncio.create_task(send_all()) for _ in range(size)]
    await WAIT
    for worker in workers:
        worker.cancel()
"""
WAITS = {"join": "queue.join()", "until": "until(lambda: len(sent) == len(effects))"}
HANDLERS = {"alone": "", "with a handler": '@on("note")\n    def note(text: str) -> None: notes.append(text)'}


@pytest.mark.parametrize("wait", WAITS.values(), ids=WAITS)
@pytest.mark.parametrize("handler", HANDLERS.values(), ids=HANDLERS)
@pytest.mark.parametrize("size", [1, 2])
async def test_a_run_that_waits_for_a_dead_branch_fails(
    lh_server: Server, wait: str, handler: str, size: int, tmp_path: Path
) -> None:
    """03/E-7506"""
    effects = ["a", "bank", "b", "c"]
    async with serving(lh_server, DYING_POOL.replace("WAIT", wait).replace("HANDLER", handler), tmp_path) as shop:
        run = await shop.start(effects, size)
        await fails_with(run, "the bank is down")
        await shop.rescue(run, force=size > 1)
        assert sorted(shop.ledger) == sorted(effects)


COMPANIONS = {
    "a handler that adds items": '@on("more")\n    def more(effect: str) -> None: queue.put_nowait(effect)',
    "a handler that reads the size": '@on("size")\n    def count() -> None: notes.append(queue.qsize())',
    "a heartbeat": "async def beat():\n        while True: await asyncio.sleep(600)\n    asyncio.create_task(beat())",
}


@pytest.mark.parametrize("companion", COMPANIONS.values(), ids=COMPANIONS)
@pytest.mark.parametrize("size", [1, 2])
async def test_a_join_of_a_dead_pool_fails_although_the_run_could_be_woken(
    lh_server: Server, companion: str, size: int, tmp_path: Path
) -> None:
    """03/E-7506"""
    effects = ["a", "bank", "b", "c"]
    source = DYING_POOL.replace("WAIT", "queue.join()").replace("HANDLER", companion)
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start(effects, size)
        await fails_with(run, "the bank is down")
        await shop.rescue(run, force=size > 1)
        assert sorted(shop.ledger) == sorted(effects)


async def test_a_producer_does_not_wait_for_a_dead_pool(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7506"""
    source = DYING_POOL.replace("Queue()", "Queue(1)").replace("HANDLER", COMPANIONS["a handler that adds items"])
    source = source.replace(
        "    await WAIT", '    for effect in "abc": await queue.put(effect)\n    await queue.join()'
    )
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start(["bank"], 1)
        await fails_with(run, "the bank is down")
        await shop.rescue(run)
        assert shop.ledger == ["bank", "a", "b", "c"]


WATCHED_POOL = """
@workflow
async def main() -> str:
    queue = asyncio.Queue()
    queue.put_nowait("bank")

    async def work() -> None:
        await do(await queue.get())
        queue.task_done()

    def repair() -> None:
        worker.exception()
        queue.task_done()

    async def supervise() -> None:
        await asyncio.sleep(600)
        repair()

    worker = asyncio.create_task(work())
    await asyncio.wait([worker])
    await do("waiting")
    WAIT
    return type(worker.exception()).__name__
"""
RECOVERIES = {
    "handler": 'on("repair")(repair); await queue.join()',
    "supervisor": "asyncio.create_task(supervise()); await queue.join()",
    "timeout": "try: await asyncio.wait_for(queue.join(), 600)\n    except TimeoutError: pass",
    "race": "await asyncio.wait([asyncio.create_task(queue.join())], timeout=600)",
    "cancellation": 'joining = asyncio.create_task(queue.join()); on("repair")(lambda: joining.cancel())\n'
    "    await asyncio.gather(joining, return_exceptions=True)",
}


@pytest.mark.parametrize("wait", RECOVERIES.values(), ids=RECOVERIES)
def test_a_run_that_can_end_its_join_may_still_read_a_failure(wait: str, tmp_path: Path) -> None:
    """03/E-7506"""
    main = module_of(PROGRAM + WATCHED_POOL.replace("WAIT", wait), tmp_path).main
    assert simulate(main, mode=Mode.RELOADED, events={"repair": [None]}) == "ConnectionError"


@pytest.mark.parametrize("wait", ["closing.wait()", "until(lambda: is_closed)", "until(closing.is_set)"])
async def test_a_run_that_a_handler_can_wake_may_still_read_a_failure(
    lh_server: Server, wait: str, tmp_path: Path
) -> None:
    """03/E-7506"""
    source = f"""
from littlehorse.durable import until

@workflow
async def main() -> str:
    closing, is_closed = asyncio.Event(), False

    @on("close")
    def close() -> None:
        nonlocal is_closed
        is_closed = True
        closing.set()

    branch = asyncio.create_task(do("bank"))
    await asyncio.wait([branch])
    await do("waiting")
    await {wait}
    return type(branch.exception()).__name__
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await shop.has_done("waiting")
        await lh_server.async_skip(seconds=1)
        await run.send_event("close")
        assert await run.result(timeout=SECONDS) == "ConnectionError"


GATHER = "asyncio.gather(*workers, return_exceptions=True)"


@pytest.mark.parametrize("end", [f"await {GATHER}", f"await asyncio.wait_for({GATHER}, 600)"], ids=["plain", "timed"])
@pytest.mark.parametrize("effects", [["bank"], ["bank", "a", "b", "c"]], ids=["last", "first"])
async def test_collecting_a_cancelled_pool_does_not_hide_its_failure(
    lh_server: Server, end: str, effects: list[str], tmp_path: Path
) -> None:
    """03/E-7507"""
    async with serving(lh_server, f"{POOL}    {end}\n", tmp_path) as shop:
        run = await shop.start(effects)
        await fails_with(run, "the bank is down")
        await shop.rescue(run, force=len(effects) > 1)
        assert sorted(shop.ledger) == sorted(effects)


async def test_a_failure_stays_unread_while_the_rest_of_its_pool_cleans_up(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7507"""
    source = f"""
@workflow
async def main() -> None:
    workers = [asyncio.create_task(do("bank")), asyncio.create_task(held("seat", receive("never", bool)))]
    await asyncio.wait(workers[:1])
    await receive("close", bool)
    for worker in workers:
        worker.cancel()
    await {GATHER}
"""
    async with serving(lh_server, source, tmp_path) as shop:
        run = await shop.start()
        await shop.has_done("reserve seat")
        await lh_server.async_skip(seconds=1)
        await run.send_event("close", True)
        await fails_with(run, "the bank is down")
        assert shop.ledger == ["reserve seat", "free seat"]


async def test_a_failure_that_a_gather_gives_up_on_purpose_is_no_loss(lh_server: Server, tmp_path: Path) -> None:
    """03/E-7507"""
    source = f"""
async def ended() -> list:
    workers = [asyncio.create_task(do("bank")), asyncio.create_task(asyncio.sleep(0))]
    await asyncio.wait(workers)
    return workers

@workflow
async def main() -> None:
    workers = await ended()
    await {GATHER}

    workers = await ended()
    workers[0].cancel()
    outcomes = await {GATHER}

    workers = await ended()
    workers[0].cancel()
    await {GATHER}
    workers[0].exception()

    workers = await ended()
    await asyncio.wait(workers, return_when=asyncio.FIRST_COMPLETED)
    workers[0].cancel()
    await {GATHER}
"""
    async with serving(lh_server, source, tmp_path) as shop:
        await (await shop.start()).result(timeout=SECONDS)


def test_a_late_cancellation_is_stored_with_the_run(tmp_path: Path) -> None:
    """03/E-7507: another worker may execute the activation in which the `gather` ends."""
    source = f"""
async def fail() -> None:
    raise ConnectionError("the bank is down")

@workflow
async def main() -> None:
    workers = [asyncio.create_task(fail())]
    await asyncio.wait(workers)
    workers[0].cancel()
    await do("pack")
    await {GATHER}
"""
    with pytest.raises(Failed, match="the bank is down"):
        simulate(module_of(PROGRAM + source, tmp_path).main, mode=Mode.RELOADED)
