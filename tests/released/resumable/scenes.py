"""Lists the runs, takes them to the places at which they are saved, and finishes them from there."""

import asyncio
import hashlib
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial

from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.durable import DirectRun, deploy
from littlehorse.testing import async_until, clock
from tests.released.resumable import agent, holding, noted
from tests.released.workflows import scenes as earlier
from tests.released.workflows import waiting
from tests.released.workflows.scenes import CANCELLED, GO, MASKED, SECONDS, Scene, approve, outcome, send

# The day on which the runs were saved. The clock of the test's machine may be before it.
SAVED = datetime(2027, 1, 1, tzinfo=UTC)

Serve = Callable[[str], AbstractAsyncContextManager[object]]
"""Runs workers during a block. Its argument is a stage: see `program.py`."""


async def request_addition(_client: AsyncClient, run: AsyncRun) -> None:
    """Sends a request, and waits for its reply."""
    assert await run.request("add", 2, timeout=SECONDS) == 2


async def cancel_at_child(client: AsyncClient, run: AsyncRun) -> None:
    """Cancels the run once its child waits for an event."""

    async def is_child_waiting() -> bool:
        children = [child async for child in client.runs("cleanup") if child.id.startswith(run.id)]
        return bool(children and await children[0].waits_for("go"))

    await async_until(is_child_waiting, "the child waits", SECONDS)
    await run.cancel("not needed")


async def await_stop(_client: AsyncClient, run: AsyncRun) -> None:
    """Waits until the workers have cancelled the run during its task, and have stopped it at its first activation."""

    async def is_stopped() -> bool:
        return await run.status() == "HALTED"

    await async_until(is_stopped, f"{run.id} is stopped", SECONDS)


async def approve_refund(client: AsyncClient, _run: AsyncRun) -> None:
    """Completes the user task of the agent."""
    (child,) = [run async for run in client.runs("support")]
    (approval,) = [task async for task in child.user_tasks()]
    await approval.complete("ada", {"approved": True})


async def await_approval(client: AsyncClient, _run: AsyncRun) -> None:
    """Waits until the agent has a user task."""

    async def has_user_task() -> bool:
        return bool([task async for run in client.runs("support") async for task in run.user_tasks()])

    await async_until(has_user_task, "the agent asks", SECONDS)


async def await_failure(_client: AsyncClient, run: AsyncRun) -> None:
    """Waits until the run has failed."""
    assert await run.wait(SECONDS) == "ERROR", run.id


async def rescue(client: AsyncClient, run: AsyncRun) -> None:
    """Rescues the run once it has failed."""
    await await_failure(client, run)
    await run.rescue()


async def correct_divisor(_client: AsyncClient, run: AsyncRun) -> None:
    """Corrects a variable."""
    await run.set_variable("by", 4)


async def stop(_client: AsyncClient, run: AsyncRun) -> None:
    """Stops the run at its last task."""
    await async_until(lambda: run.waits_for("ship"), f"{run.id} waits", SECONDS)
    await run.stop()


async def resume(_client: AsyncClient, run: AsyncRun) -> None:
    """Resumes the run."""
    await run.resume()


async def migrate(_client: AsyncClient, run: AsyncRun) -> None:
    """Deploys the second version of the run's workflow, and moves the run there."""
    await async_until(lambda: run.waits_for("word"), f"{run.id} waits", SECONDS)
    await asyncio.to_thread(deploy, noted.moved)
    await run.migrate()


def in_cpython() -> list[str]:
    """Returns the result of `objects` as plain Python."""

    async def call() -> list[str]:
        return await DirectRun(holding.objects()).result()

    return asyncio.run(call())


ITEMS = {"items": ["a", "b"]}
SHIP = ["ship"]
LINGERING = "lingering"

# Each has one run, whose id is its key. Those of af9c8fda are at every kind of wait.
SCENES = earlier.WAITING | {
    "handlers": replace(earlier.WAITING["handlers"], waits=["until"]),
    "locks": replace(earlier.WAITING["locks"], waits=SHIP),
    "objects": Scene(holding.objects, {}, in_cpython(), ["objects", "objects"], SHIP),
    "loops": Scene(
        holding.loops,
        {},
        ["A", "B", "tea 3 1 1 x EARLY", "tea 3 1 1 x LATE"],
        ["a", "b", "early", "late", "closed"],
        SHIP,
    ),
    "awaitables": Scene(
        holding.awaitables,
        {},
        ["FIRST", "LATE", "LATER", "declined with 3"],
        ["first", "late", "later", "closed", "closed"],
        SHIP,
    ),
    "synchronized": Scene(holding.synchronized, {}, ["ITEM", "opened", "seen", "left"], ["item"], SHIP),
    "starred": Scene(holding.starred, {}, "1 DECLINED and a key", ["1 declined"], SHIP),
    "renewing": Scene(holding.renewing, {"rounds": 1}, "LAST ROUND", ["between rounds", "last round"], SHIP),
    "foreign-error": Scene(holding.foreign_error, {}, "BankError no answer 503", ["apology"], SHIP),
    "serving": Scene(holding.serving, {}, 6, ["book"], SHIP, before=[request_addition, send("parcel", "book")]),
    "starting": Scene(holding.starting, {}, "INDEPENDENT", [], ["word"]),
    "unread": Scene(holding.unread, {}, "ab", ["a"], SHIP, before=[send("first", "a"), send("second", "b"), GO]),
    "shortcuts": Scene(noted.shortcuts, ITEMS, "afirstab", ["first", "a", "b"], SHIP),
    "only-shortcuts": Scene(noted.only_shortcuts, ITEMS, "ab 4", ["a", "b"], SHIP),
    "standalone": Scene(noted.standalone, {"items": ["a", "b", "c"]}, ["A", "B", "C"], ["first", "a", "b", "c"], SHIP),
    "cancelled-behind": Scene(
        noted.cancelled_behind, ITEMS, CANCELLED, ["a", "cleaned", "aa"], ["child"], before=[cancel_at_child]
    ),
    LINGERING: Scene(
        noted.lingering, {"text": "tea"}, CANCELLED, ["lingering 0", "Tea"], before=[await_stop], after=[resume]
    ),
    "reminded": Scene(noted.reminded, {}, True, [], ["approval"], after=[approve]),
    "derived-secret": Scene(noted.derived_secret, {}, MASKED, ["public"], SHIP),
    "large-variable": Scene(
        noted.large_variable, {"count": 9000}, sum(range(9000)) + 3, ["filled", "changed"], SHIP, before=[GO]
    ),
    "large-operand": Scene(noted.large_operand, {}, "NAME10", ["counted", "name", "10"], SHIP),
    "failed-task": Scene(
        noted.failing, {"text": "tea"}, "teaAGAIN", ["tea", "again"], before=[await_failure], after=[rescue]
    ),
    "failed-code": Scene(
        noted.dividing, {"by": 0}, 3, ["counted"], before=[await_failure], after=[correct_divisor, rescue]
    ),
    "postponed": Scene(noted.postponing, {}, ["FRAGILE", "LATE"], ["fragile", "late"], SHIP, after=[rescue]),
    "timed-out": Scene(noted.timed_out, {}, "TOO LATE", ["too late"], SHIP),
    "renewed-timer": Scene(noted.racing, {}, "RACEDWON", ["raced", "won"], before=[await_failure]),
    "rivalled": Scene(noted.rivalled, {}, "DECLINED WITH 8", ["declined with 8"], SHIP),
    "stopped": replace(earlier.TEA, waits=(), before=[stop], after=[resume]),
    "migrated": Scene(
        noted.moved_before,
        {"text": "tea"},
        "TEA NOW MOVED",
        ["Tea", "second", "Tea Now Moved"],
        ["word"],
        before=[migrate],
        after=[send("word", "now")],
    ),
    agent.RUN_ID: Scene(
        agent.complaint,
        {"text": "It is broken"},
        "FOUND, REFUNDED",
        ["model 0", "find_order", "model 1", "refund", "model 2"],
        ["child"],
        before=[await_approval],
        after=[approve_refund],
    ),
}
# These have a second run, `answered-KEY`. It has got its last input, and the activation that reads it is queued.
ANSWERED = {f"answered-{key}": replace(SCENES[key], after=()) for key in earlier.ANSWERED}
# Its rows are too large for the repository.
LARGE_STATE = Scene(
    noted.large_state, {"count": 30_000}, hashlib.sha512(b"29999").hexdigest()[:8], ["hashed", "large"], SHIP
)


async def is_in_place(run: AsyncRun, scene: Scene) -> bool:
    """Returns whether a run waits for at least what its scene says."""
    found = {"child" if wait.kind == "run" else wait.subject for wait in await run.waits_for()}
    return found >= set(scene.waits)


async def leave_runs(client: AsyncClient, scenes: Mapping[str, Scene], serve: Serve) -> None:
    """Starts a run of each scene and of `ANSWERED`, and takes it to its place."""

    async def leave(key: str, scene: Scene) -> None:
        run = await scene.start(client, key)
        await async_until(partial(is_in_place, run, scene), f"{key} is in place", SECONDS)

    async with serve("outage"):
        await leave("within-limit", scenes["within-limit"])
        others = {key: scene for key, scene in {**scenes, **ANSWERED}.items() if key != "within-limit"}
        await asyncio.gather(*(leave(key, scene) for key, scene in others.items()))
        await asyncio.sleep(noted.RACE_SECONDS)  # the timer of `racing` must expire
    async with serve("repaired"):
        racing = client.run("renewed-timer")
        await racing.rescue()
        await async_until(lambda: racing.waits_for("ship"), "the race goes on", SECONDS)
    for key in earlier.ANSWERED:
        for action in scenes[key].after:
            await action(client, client.run(f"answered-{key}"))


RELEASES_THAT_COPY_GLOBALS = ("0.2.0", "0.3.0")
"""Their workers load a worker-supplied list as a copy, and do not store which global it was."""


def outcome_with_copied_global() -> list[str]:
    """Returns the outcome of the scene `objects` after such a worker, in which `seen is SEEN` is false."""
    *others, identities = SCENES["objects"].outcome
    return [*others, identities.replace("'office', True", "'office', False")]


async def finish_runs(
    client: AsyncClient, scenes: Mapping[str, Scene], serve: Serve, address: str, may_copy_globals: bool = False
) -> None:
    """Ends the runs that `leave_runs` has left, and checks their outcomes and effects."""
    scenes = {**scenes, **ANSWERED}
    async with serve("complete"):
        for key, scene in scenes.items():
            for action in scene.after:
                await action(client, client.run(key))
        for key in scenes:
            if not key.endswith(earlier.TIMED):
                await client.run(key).wait(SECONDS)
        moment = max(clock.now(address), SAVED) + timedelta(seconds=waiting.CENTURY_SECONDS, days=2)
        await asyncio.to_thread(clock.skip_to, address, moment, SECONDS)
        outcomes = {key: await outcome(client.run(key), scene) for key, scene in scenes.items()}
    if may_copy_globals and outcomes["objects"] == outcome_with_copied_global():
        outcomes["objects"] = scenes["objects"].outcome
    assert outcomes == {key: scene.outcome for key, scene in scenes.items()}
    effects = {key: sorted(waiting.EFFECTS[key]) for key in scenes}
    unexpected = {key: effects[key] for key, scene in scenes.items() if effects[key] != sorted(scene.effects)}
    assert not unexpected, unexpected  # outside pytest, a failed comparison would show no values
