"""A run completes only if its end cancels no branch that has work left (03/E-7508)."""

import asyncio
import selectors
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult
from littlehorse.exceptions import LHTaskException
from tests.durable.pool_programs import CORRECT, HELPERS, HOARDING, LOSING
from tests.durable.simulated.runs import Failed, SimulatedRun, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of

MODES = [Mode.CACHED, Mode.RELOADED, Mode.TRACKED]

Load = Callable[[str], ModuleType]


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Load:
    def module_with(body: str) -> ModuleType:
        module = module_of(HELPERS + main_with(body), tmp_path)
        monkeypatch.setitem(sys.modules, "flows", module)  # the compiler finds the source of a class there
        return module

    return module_with


class SkippingSelector(selectors.DefaultSelector):
    """A selector that advances a clock instead of waiting."""

    now = 0.0

    def select(self, timeout: float | None = None) -> Any:
        assert timeout is not None, "the program waits for ever"
        self.now += timeout
        return []


def sent_by_cpython(body: str) -> list[str]:
    """Executes a program with plain asyncio, and returns what it has sent."""
    source = HELPERS + main_with(body)
    names: dict[str, Any] = {"asyncio": asyncio, "Any": Any}
    exec("\n".join(line for line in source.splitlines() if not line.startswith("@")), names)

    async def until(condition: Callable[[], bool]) -> None:
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.1)

    def new_loop() -> asyncio.AbstractEventLoop:
        loop = asyncio.SelectorEventLoop(selector := SkippingSelector())
        vars(loop)["time"] = lambda: selector.now
        return loop

    names["until"] = until
    asyncio.run(names["main"](), loop_factory=new_loop)
    return sorted(names["SENT"])


class RescuedRun(SimulatedRun):
    """A run that an operator rescues as soon as it fails."""

    rescues = 0

    def execute(self, request: ActivationRequest) -> ActivationResult:
        if not (result := super().execute(request)).HasField("failure"):
            return result
        self.rescues += 1
        request.is_rescued = True
        return super().execute(request)


@pytest.mark.parametrize("case", LOSING)
def test_a_return_that_would_lose_work_fails_the_run(case: str, load: Load) -> None:
    module = load(LOSING[case])
    for mode in MODES:
        with pytest.raises(Failed, match=r"has ended while the branch .*: await it, or cancel it") as failed:
            simulate(module.main, mode=mode)
        assert failed.value.failure["name"].isupper()  # an error, which a rescue can continue


@pytest.mark.parametrize("case", LOSING)
def test_a_rescue_lets_the_pool_finish(case: str, load: Load) -> None:
    module = load(LOSING[case])
    (run := RescuedRun(module.main, Mode.RELOADED)).run({})
    assert (sorted(module.SENT), run.rescues) == (["a", "b", "c"], 1)


@pytest.mark.parametrize("case", HOARDING)
def test_a_return_that_would_lose_the_last_batch_fails_the_run(case: str, load: Load) -> None:
    module = load(HOARDING[case])
    for mode in MODES:
        with pytest.raises(Failed, match="holds items that it has not passed on"):
            simulate(module.main, mode=mode)


@pytest.mark.parametrize("case", CORRECT)
def test_a_correct_program_does_what_it_does_under_cpython(case: str, load: Load) -> None:
    module, expected = load(CORRECT[case]), sent_by_cpython(CORRECT[case])
    for mode in MODES:
        module.SENT.clear()
        simulate(module.main, mode=mode)
        assert sorted(module.SENT) == expected


@pytest.mark.parametrize(
    ("case", "function", "statement"),
    [("slow producer", "p", "await q.put(x)"), ("plain", "plain", "await slowly(await queue.get())")],
)
def test_the_error_names_the_function_and_the_line_of_the_branch(
    case: str, function: str, statement: str, load: Load
) -> None:
    module = load(LOSING[case])
    path = Path(str(module.__file__))
    line = next(number for number, text in enumerate(path.read_text().splitlines(), 1) if statement in text)
    for mode in MODES:
        with pytest.raises(Failed, match=rf"the branch {function} \({path.name}:{line}\) "):
            simulate(module.main, mode=mode)


@pytest.mark.parametrize("seed", range(4))
def test_a_worker_may_rest_while_another_one_finishes_the_last_item(seed: int, load: Load) -> None:
    body = """
queue = filled()
async def work():
    while True:
        await send(await queue.get())
        queue.task_done()
        await asyncio.sleep(1000)
for _ in range(3):
    start(work())"""
    simulate((module := load(body)).main, seed=seed)
    assert sorted(module.SENT) == ["a", "b", "c"]


def test_a_reminder_that_is_not_cancelled_fails_the_run(load: Load) -> None:
    with pytest.raises(Failed, match=r"the branch slowly .* waits before a step: await it, or cancel it"):
        simulate(load('start(beating()); start(slowly("reminder")); await asyncio.sleep(1)').main)


@pytest.mark.parametrize("test", ["if not is_done: await send('a')", "await check()"])
def test_a_reminder_that_a_flag_has_disarmed_is_cancelled(test: str, load: Load) -> None:
    body = f"""
is_done = False
async def check():
    if not is_done: await send("a")
async def remind():
    await asyncio.sleep(10)
    {test}
start(remind()); await other(); is_done = True"""
    simulate((module := load(body)).main)
    assert not module.SENT


def test_a_run_does_not_continue_as_new_without_the_work_of_its_pool(load: Load) -> None:
    with pytest.raises(Failed, match="has ended while"):
        simulate(load(f"{LOSING['plain']}\nmain.continue_as_new()").main)


def test_a_rescue_does_not_give_up_work_that_nothing_can_finish(load: Load) -> None:
    body = """
queue, batch = filled(), []
async def work():
    while len(batch) < 10:
        batch.append(await queue.get())
    for item in batch:
        await send(item)
        queue.task_done()
start(work())"""
    with pytest.raises(Failed, match="--migrate"):
        RescuedRun(load(body).main, Mode.RELOADED).run({})


@pytest.mark.parametrize("pause", ["await asyncio.sleep(0.001)", "await asyncio.sleep(86400)"])
def test_a_producer_that_never_ends_fails_the_run_again_after_a_rescue(pause: str, load: Load) -> None:
    body = f"""
queue = filled()
async def produce():
    while True:
        {pause}; await queue.put("a")
async def work():
    while True: await send(await queue.get())
start(produce()); start(work())"""
    with pytest.raises(Failed, match=r"produce .* may still put .*--migrate"):
        RescuedRun(load(body).main, Mode.RELOADED).run({})


def test_the_error_names_the_variable_of_a_batch(load: Load) -> None:
    with pytest.raises(Failed, match="holds items that it has not passed on, in `items`"):
        simulate(load("start(Batcher(2).work(filled())); await asyncio.sleep(5)").main)


def test_an_exception_of_the_workflow_gives_its_pool_up(load: Load) -> None:
    body = f"{LOSING['plain']}\nawait asyncio.sleep(1)\nraise LHTaskException('declined', 'no money')"
    module = load(body)
    vars(module)["LHTaskException"] = LHTaskException
    with pytest.raises(Failed) as failed:
        simulate(module.main)
    assert failed.value.failure["name"] == "declined"


def test_a_run_that_began_under_earlier_rules_completes(load: Load) -> None:
    """03/E-7500"""
    run = SimulatedRun(load(LOSING["plain"]).main)
    run.first_version = 0
    run.run({})
