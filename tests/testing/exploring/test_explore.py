"""`explore` tells what it has found and what it has covered, and skips only what is equivalent (09/E-2912, E-2913)."""

import asyncio
import contextlib
import inspect
import itertools
import logging
import random
import re
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

import pytest

from littlehorse.durable import receive, task, workflow
from littlehorse.testing import World, explore
from littlehorse.testing.exploring.scenario import choices_in, name_of
from littlehorse.testing.exploring.search import Search
from littlehorse.testing.in_memory import catalog
from tests.testing.oracle.programs import Program

HERE = sys.modules[__name__]


@task
async def deposit(account: str) -> None: ...


@task
async def refund() -> None: ...


@workflow(masked="account")
async def transfer(account: str) -> None:
    await asyncio.sleep(60)
    try:
        await deposit(account)
    except Exception:
        await refund()
        raise


@workflow
async def holding() -> None:
    try:
        await receive("never")
    finally:
        await refund()


def test_a_failed_cleanup_is_rescued() -> None:
    """03/E-8002"""
    ends = set()

    @explore(faults=2)
    def scenario(world: World) -> None:
        world.allow(refund)
        run = world.run(holding)
        ends.add((run.is_cancelled, bool(world.done(refund))))

    scenario()
    assert ends == {(False, False), (True, True)}


def money_is_not_doubled(world: World) -> None:
    world.allow(deposit, refund)
    world.run(transfer, "secret")
    assert not (world.done(deposit) and world.done(refund))


def test_a_failure_tells_the_shortest_scenario_and_how_to_repeat_it() -> None:
    """The run ends in an error that no rescue can continue, so it is checked as it is."""
    with pytest.raises(AssertionError) as failed:
        explore(faults=3)(money_is_not_doubled)()
    _, scenario, advice = failed.value.__notes__[0].split("\n\n")
    first = inspect.getsourcelines(transfer.function)[1]
    assert scenario.splitlines() == [
        f"  test_explore.py:{first + 2}  the sleep ends",
        f"! test_explore.py:{first + 4}  deposit(*****) has its effect, but times out",
        f"  test_explore.py:{first + 6}  refund() succeeds",
        "                      the run transfer-1 stays failed with TimeoutError: Task timed out",
    ]
    spy = mock.create_autospec(money_is_not_doubled, side_effect=money_is_not_doubled)
    with pytest.raises(AssertionError, match=re.escape(scenario)):
        explore(story=advice.split('"')[1])(spy)()
    assert spy.call_count == 1


def test_a_passing_test_says_what_it_has_left_out(capsys: pytest.CaptureFixture[str]) -> None:
    @explore(faults=1, cancel=False)
    def test(world: World) -> None:
        world.rely_on(deposit)
        money_is_not_doubled(world)

    test()
    assert capsys.readouterr().out.strip() == (
        "Explored 1 scenario with faults=1 (0 with a rescue). Runs: 1 completed. "
        "Left out: more faults; cancellations; lasting failures of deposit; refund, which no scenario calls."
    )


@explore(faults=1)
@mock.patch.object(HERE, "deposit")
def test_each_scenario_gets_new_mocks_and_the_other_fixtures(
    fake: mock.AsyncMock, world: World, tmp_path: Path
) -> None:
    world.replace(refund)
    world.run(transfer, tmp_path.name)
    assert fake.await_args_list == [mock.call(tmp_path.name)] * len(world.done(fake))


@workflow
async def deposits(count: int) -> None:
    if not count:
        raise ValueError("nothing to deposit")
    await asyncio.gather(*[deposit(str(number)) for number in range(count)])


def test_an_error_without_a_fault_fails_the_test_unless_it_is_declared() -> None:
    with pytest.raises(AssertionError, match=r"may_fail_with\(ValueError\)"):
        explore(lambda world: world.run(deposits, 0))()
    explore(lambda world: (world.may_fail_with(ValueError), world.run(deposits, 0)))()


def test_state_that_outlives_a_scenario_is_named() -> None:
    ledger: list[str] = []

    def shares_a_ledger(world: World) -> None:
        world.replace(deposit, ledger.append)
        world.run(deposits, 1)
        assert len(ledger) <= 2

    with pytest.raises(AssertionError, match="create fakes inside the test"):
        explore(shares_a_ledger)()
    counts = itertools.chain([3], itertools.repeat(1))
    with pytest.raises(RuntimeError, match="other steps than in an earlier scenario"):
        explore(lambda world: (world.allow(deposit), world.run(deposits, next(counts))))()


def test_wrong_uses_are_refused() -> None:
    with pytest.raises(TypeError, match="faults=2"):
        explore(2)
    with pytest.raises(TypeError, match="without `async`"):
        explore(asyncio.sleep)
    with pytest.raises(RuntimeError, match="started no run"):
        explore(lambda world: None)()
    with pytest.raises(RuntimeError, match="no longer has this scenario"):
        explore(story="99.1")(money_is_not_doubled)()
    with pytest.raises(RuntimeError, match="more than 2 scenarios"):
        explore(limit=2)(money_is_not_doubled)()


def test_any_text_is_a_scenario_or_is_refused() -> None:
    draw = random.Random(0)
    accepted = []
    for _ in range(2000):
        with contextlib.suppress(ValueError):
            accepted.append(choices_in("".join(draw.choices("019.-²\n ", k=draw.randrange(8)))))
    assert accepted == [choices_in(name_of(choices)) for choices in accepted] != []


def test_one_fault_reverses_any_two_of_ten_concurrent_tasks() -> None:
    orders = []

    @explore(faults=1, cancel=False)
    def test(world: World) -> None:
        world.allow(deposit)
        world.rely_on(deposit)
        world.run(deposits, 10)
        orders.append([effect.arguments["account"] for effect in world.effects])

    test()
    assert len({pair for order in orders for pair in itertools.combinations(order, 2)}) == 10 * 9
    assert len({order[0] for order in orders}) == len({order[-1] for order in orders}) == 10
    assert len(orders) < 20


def reading() -> int:
    return 0


@workflow
async def reads_outside() -> int:
    await refund()
    return reading()


def test_a_workflow_that_reads_outside_its_run_is_executed_in_every_scenario() -> None:
    @explore(cancel=False)
    def test(world: World) -> None:
        world.allow(refund)
        fake.side_effect = lambda: len(world.effects)
        assert world.run(reads_outside).result() == len(world.effects)

    with mock.patch.object(HERE, "reading") as fake:
        test()


def ends_of(program: Program) -> tuple[set[object], int]:
    """Returns what tests can see at the ends of all scenarios, and the number of these."""
    ends = []
    with Search(faults=2) as search:
        for scenario in search.scenarios(program.test):
            assert scenario.error is None
            if not scenario.is_equivalent:
                director = scenario.director
                [run] = director.started
                result = run.last_step.arguments if run.status == "COMPLETED" else str(run.ending)
                ends.append(
                    (repr(director.effects), *director.arrived, result, director.engine.now_ms - search.start_ms)
                )
    return set(ends), len(ends)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 12), marks=pytest.mark.slow)], ids=str)
def test_a_search_without_any_saving_finds_the_same_ends(seeds: range, tmp_path: Path) -> None:
    skipped = 0
    for seed in seeds:
        with Program(seed, tmp_path, depths=(2, 3)) as program:
            ends, count = ends_of(program)
            with (
                mock.patch.object(Search, "is_new", return_value=True),
                mock.patch.object(catalog, "is_closed", return_value=False),
            ):
                all_ends, full_count = ends_of(program)
            assert ends == all_ends, program.source
            skipped += full_count - count
    assert skipped > 0


@dataclass
class Card:
    pin: str
    id: int = 7


@task(masked=["card.pin", "return.pin"])
async def renew(card: Card) -> Card:
    return Card("secret-3")


@task
async def mail(card: Card) -> None: ...


@workflow(masked="card.pin")
async def renewal(card: Card) -> None:
    await mail(card)
    await deposit(card.pin)
    renewed = await renew(Card("secret-2"))
    await deposit(renewed.pin)
    await deposit(f"card-{card.id}")


def test_a_scenario_hides_masked_fields() -> None:
    """03/E-3110"""

    @explore(faults=0)
    def test(world: World) -> None:
        world.allow(HERE)
        assert world.run(renewal, Card("secret-1")).is_cancelled

    with pytest.raises(AssertionError) as failed:
        test()
    assert "card-7" in failed.value.__notes__[0]
    assert "secret" not in failed.value.__notes__[0]


@workflow
async def dunning(rounds: int | None) -> str:
    while rounds != 0:
        with contextlib.suppress(TimeoutError):
            return await asyncio.wait_for(receive("paid", str), 3600)
        await deposit("fee")
        rounds = rounds and rounds - 1
    return "given up"


@pytest.mark.parametrize(("rounds", "end"), [(None, ("RUNNING", 100)), (30, ("COMPLETED", 30))])
def test_a_loop_without_its_event_comes_to_rest(
    rounds: int | None, end: tuple[str, int], capsys: pytest.CaptureFixture[str]
) -> None:
    """09/E-2914"""
    ends = set()

    @explore(faults=2, limit=50)
    def test(world: World) -> None:
        world.allow(deposit)
        world.send_event("paid", "in full")
        run = world.run(dunning, rounds)
        ends.add((run.status(), len(world.done(deposit))))

    test()
    summary = capsys.readouterr().out
    assert end in ends
    assert "faults after round 3" in summary
    assert ("after its round 100" in summary) == (rounds is None)


@pytest.fixture
def prepared(world: World) -> World:
    world.replace(deposit)
    world.rely_on(deposit)
    world.send_event("paid", "in full")
    return world


@explore(faults=2, cancel=False)
def test_a_fixture_prepares_the_world_of_each_scenario(world: World, prepared: World) -> None:
    assert not prepared.effects
    result = world.run(dunning, 2).result()
    assert result == ("in full" if prepared.arrived else "given up")
    assert prepared.arrived or len(prepared.done(deposit)) == 2


def test_a_run_of_a_fixture_is_refused(prepared: World) -> None:
    prepared.start(dunning, 1)
    with pytest.raises(RuntimeError, match="start it in the test"):
        explore(money_is_not_doubled)(world=prepared)


@workflow
async def stamped() -> float:
    await refund.with_options(retries=1)()
    return time.time()


@explore(faults=1, cancel=False)
def test_scenarios_do_not_share_what_has_read_another_time(world: World) -> None:
    world.allow(refund)
    assert world.run(stamped).result() == world.now().timestamp()


log = logging.getLogger(__name__)


@workflow
async def announced() -> None:
    log.warning("refunding")
    await refund()


@explore(faults=1)
def test_a_workflow_logs_in_every_scenario(world: World, caplog: pytest.LogCaptureFixture) -> None:
    caplog.clear()
    world.allow(refund)
    world.run(announced)
    assert caplog.messages.count("refunding") == 1


@task(retries=3)
def set_card(state: str) -> None: ...


@task(retries=3)
async def set_card_in_loop(state: str) -> None: ...


@workflow
async def check_card(is_threaded: bool) -> None:
    for state in ("blocked", "active"):
        await (set_card if is_threaded else set_card_in_loop)(state)


@pytest.mark.parametrize("is_threaded", [True, False])
def test_a_thread_may_have_its_effect_after_its_retry_has_succeeded(is_threaded: bool) -> None:
    @explore(faults=1, cancel=False)
    def ends_active(world: World) -> None:
        world.allow(set_card, set_card_in_loop)
        world.rely_on(set_card, set_card_in_loop)
        world.run(check_card, is_threaded)
        assert world.done(set_card if is_threaded else set_card_in_loop)[-1].arguments == {"state": "active"}

    with pytest.raises(AssertionError, match="while it is retried") if is_threaded else contextlib.nullcontext():
        ends_active()
