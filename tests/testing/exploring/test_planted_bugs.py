"""`explore` finds bugs of different kinds, which the usual scenario hides, and passes the corrections (09/E-2912)."""

import asyncio
import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass
from uuid import uuid4

import pytest

from littlehorse.durable import UserTaskCancelled, ask, external_task, on, receive, shielded, task, until, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.testing import World, explore

Check = Callable[[World, bool], None]
BUGS: list[tuple[Check, str]] = []


def found_by(fault: str) -> Callable[[Check], None]:
    return lambda check: BUGS.append((check, fault))


class Declined(LHTaskException):
    def __init__(self) -> None:
        super().__init__("declined", "no")


@task(retries=2)
async def do(what: str) -> None: ...


@task(retries=100)
async def undo(what: str) -> None: ...


@task
def do_in_thread(what: str) -> None: ...


@external_task
def do_externally(what: str) -> None: ...


@task(retries=2)
async def pay(reference: str | None) -> str:
    return reference or uuid4().hex


def remaining(world: World) -> set[str]:
    """Returns what was done, and not undone afterwards."""
    latest = {effect.arguments["what"]: effect.task for effect in world.effects}
    return {what for what, task_name in latest.items() if task_name != "undo"}


def require_all_or_nothing(world: World, saga: object, is_fixed: bool) -> None:
    world.rely_on(do_externally)  # `effect_after_timeout` has its own bug
    run = world.run(saga, is_fixed)
    assert remaining(world) == ({"a", "b"} if run.status() == "COMPLETED" else set())


async def undo_all(items: str) -> None:
    with shielded():
        for item in items:
            await undo(item)


@workflow
async def catches_too_little(is_fixed: bool) -> None:
    try:
        await do("a")
        await do("b")
    except BaseException if is_fixed else Exception:  # noqa: B030
        await undo_all("ba")
        raise


@workflow
async def notes_too_late(is_fixed: bool) -> None:
    noted = "ab" if is_fixed else ""
    try:
        for item in "ab":
            await do(item)
            noted += item
    except BaseException:
        await undo_all(noted)
        raise


@workflow
async def compensates_unshielded(is_fixed: bool) -> None:
    try:
        await do("a")
        await do("b")
    except BaseException:
        with shielded() if is_fixed else contextlib.nullcontext():
            await undo("b")
            await undo("a")
        raise


@workflow
async def compensates_beside_a_branch(is_fixed: bool) -> None:
    try:
        for result in await asyncio.gather(do("a"), do("b"), return_exceptions=is_fixed):
            if result is not None:
                raise result
    except BaseException:
        await undo_all("ab")
        raise


@workflow
async def abandons_a_thread(is_fixed: bool) -> None:
    """A timeout waits for the program's own tasks (03/E-7031), but not for an external one."""
    try:
        async with asyncio.timeout(10):
            with shielded() if is_fixed else contextlib.nullcontext():
                await do_externally("a")
        await do("b")
    except BaseException:
        await undo_all("ab")
        raise


SAGAS = {
    catches_too_little: "is cancelled",
    notes_too_late: "is cancelled after its effect",
    compensates_unshielded: r"undo\('.'\) is cancelled",
    compensates_beside_a_branch: "is slower than everything else",
}
for _saga, _fault in SAGAS.items():
    found_by(_fault)(lambda world, is_fixed, saga=_saga: require_all_or_nothing(world, saga, is_fixed))


@workflow
async def pays(is_fixed: bool) -> None:
    await pay(uuid4().hex if is_fixed else None)


@found_by("its reply is lost")
def no_idempotency_key(world: World, is_fixed: bool) -> None:
    world.run(pays, is_fixed)
    assert len({effect.result for effect in world.done(pay)}) <= 1


@workflow
async def mails(is_fixed: bool) -> None:
    with contextlib.suppress(TimeoutError if is_fixed else ()):
        await do_in_thread("mail")


@found_by("an operator rescues it")
def repeated_by_a_rescue(world: World, is_fixed: bool) -> None:
    world.run(mails, is_fixed)
    assert len(world.effects) <= 1


@workflow
async def opens_and_deposits(is_fixed: bool) -> None:
    opening = asyncio.create_task(do("open"))
    if is_fixed:
        await opening
    await asyncio.gather(opening, do("deposit"))


@found_by("slower than everything else")
def order_of_branches(world: World, is_fixed: bool) -> None:
    world.rely_on(do)
    run = world.run(opens_and_deposits, is_fixed)
    assert run.is_cancelled or world.effects[0].arguments["what"] == "open"


@workflow
async def counts(is_fixed: bool) -> None:
    total = 0
    lock = asyncio.Lock() if is_fixed else contextlib.nullcontext()

    @on("add")
    async def add() -> None:
        nonlocal total
        async with lock:
            following = total + 1
            await do(str(following))
            total = following

    await until(lambda: False)


@found_by(r"event add arrives\n.*do\(.1.\) succeeds\n(.*later.\n)?.*do\(.1.\) succeeds")
def lost_update_in_handlers(world: World, is_fixed: bool) -> None:
    world.rely_on(do)
    world.send_event("add")
    world.send_event("add")
    run = world.run(counts, is_fixed)
    assert run.is_cancelled or run.variable("total") == len(world.arrived)


@dataclass
class Approval:
    approved: bool


@workflow
async def asks(is_fixed: bool) -> None:
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(ask(Approval, user="ada"), 3600 if is_fixed else None)


@found_by("the answer Approval never arrives")
def waits_for_ever(world: World, is_fixed: bool) -> None:
    world.answer(Approval(True))
    assert world.run(asks, is_fixed).status() != "RUNNING"


@workflow
async def awaits_payment(is_fixed: bool) -> None:
    paying = asyncio.create_task(receive("paid"))
    await asyncio.wait([paying], timeout=60)
    is_late = not paying.done()
    if is_late:
        await do("release")
    await paying
    await do("refund" if is_late and is_fixed else "ship")


@found_by("the event paid is delayed by 0:01:00")
def late_event(world: World, is_fixed: bool) -> None:
    world.send_event("paid")
    world.run(awaits_payment, is_fixed)
    assert not {"release", "ship"} <= remaining(world)


@workflow
async def reports_a_refusal(is_fixed: bool) -> None:
    try:
        receipt = await pay("order")
    except Declined:
        await do("none" if is_fixed else receipt)


@found_by("(?s)UnboundLocalError.*raises Declined")
def crash_in_a_handler(world: World, is_fixed: bool) -> None:
    world.may_raise(pay, Declined())
    world.run(reports_a_refusal, is_fixed)
    assert not (world.done(pay) and world.done(do))


@found_by("has its effect after its timeout")
def effect_after_timeout(world: World, is_fixed: bool) -> None:
    """09/E-4420, like the next two. The correction has the provider remember what was undone."""
    booked: dict[str, bool] = {}

    def book(what: str) -> None:
        booked[what] = booked.get(what, True) if is_fixed else True

    world.replace(do_externally, book)
    world.replace(undo, lambda what: booked.update({what: False}))
    assert world.run(abandons_a_thread, True).status() == "COMPLETED" or not booked["a"]


@workflow
async def reserves_for_a_review(is_fixed: bool) -> None:
    await do("a")
    with contextlib.suppress(UserTaskCancelled if is_fixed else ()):
        await ask(Approval, user="ada")
    await undo("a")


@found_by("the form .* is cancelled by an operator")
def cancelled_form(world: World, is_fixed: bool) -> None:
    run = world.run(reserves_for_a_review, is_fixed)
    assert run.is_cancelled or run.status() == "RUNNING" or not remaining(world)


@workflow
async def bills_the_wait(is_fixed: bool) -> float:
    began = time.time()
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(receive("paid"), 60)
    return min(time.time() - began, 60) if is_fixed else time.time() - began


@found_by("has no workers for 0:02:00")
def absent_workers(world: World, is_fixed: bool) -> None:
    run = world.run(bills_the_wait, is_fixed)
    assert run.is_cancelled or run.result() <= 60


@pytest.mark.parametrize(("check", "fault"), BUGS, ids=[fault for _, fault in BUGS])
def test_the_bug_is_found_and_its_correction_passes(check: Check, fault: str) -> None:
    def test(world: World, is_fixed: bool) -> None:
        world.allow(do, undo, do_in_thread, pay)
        world.replace(do_externally, lambda what: None)
        world.rely_on(undo)
        check(world, is_fixed)

    explore(faults=0)(test)(is_fixed=False)
    with pytest.raises(AssertionError, match=fault):
        explore(faults=2)(test)(is_fixed=False)
    explore(faults=2)(test)(is_fixed=True)
