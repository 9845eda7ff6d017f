"""The decorators of libraries do in a run what the libraries do under CPython (03/E-2484)."""

import asyncio
import datetime as dt
import logging
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from itertools import cycle
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any
from unittest import mock

import pytest
import stamina
import tenacity
from loguru import logger
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from littlehorse.durable import CompileError
from littlehorse.durable.policies import LibraryFunction, renew_strategies
from tests.durable.compiler.decorated import DECORATORS, HEADER, PLACES, PROGRAMS
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import module_of
from tests.support.variants import variants

# backoff calls this function, which is deprecated from Python 3.14 on.
pytestmark = pytest.mark.filterwarnings("ignore:'asyncio.iscoroutinefunction' is deprecated:DeprecationWarning:backoff")

Load = Callable[[str], ModuleType]
Observe = Callable[[ModuleType], list[object]]

FROZEN_BUSY = re.compile(r"_littlehorse_\w+\.Busy")
"""The copy of a class in an older version has a private module, which `traceback` prints."""

CASES = PROGRAMS | {
    f"{place}: {decorator}": source.replace("DECORATOR", decorator)
    for place, source in PLACES.items()
    for decorator in DECORATORS
}
# Each decorator in one of the places.
QUICK_CASES = [*PROGRAMS, *(f"{place}: {decorator}" for place, decorator in zip(cycle(PLACES), DECORATORS))]


@pytest.fixture
def load(tmp_path: Path) -> Iterator[Load]:
    def load(source: str) -> ModuleType:
        sys.modules["flows"] = module_of(HEADER + source, tmp_path)
        return sys.modules["flows"]

    yield load
    sys.modules.pop("flows", None)


@pytest.fixture
def observe(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> Iterator[Observe]:
    """Takes the events, the lines of logs and the spans that a program has produced since the last call."""
    lines: list[object] = []
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr("opentelemetry.trace._TRACER_PROVIDER", provider)
    caplog.set_level(logging.INFO)
    sink = logger.add(lines.append, format=lambda _: "{level} {extra}")
    stamina.instrumentation.set_on_retry_hooks(
        [lambda it: lines.append((it.name, it.retry_num, it.wait_for, it.waited_so_far, str(it.caused_by)))]
    )

    def observe(module: ModuleType) -> list[object]:
        logged = [
            (name, level, FROZEN_BUSY.sub("flows.Busy", text))
            for name, level, text in caplog.record_tuples
            if name in ("shop", "other", "backoff")
        ]
        spans = [(it.name, it.kind, it.attributes, it.status.status_code) for it in exporter.get_finished_spans()]
        found = [*module.EVENTS, *lines, *logged, *spans]
        for source in (module.EVENTS, lines, caplog, exporter):
            source.clear()
        return found

    yield observe
    logger.remove(sink)
    stamina.instrumentation.set_on_retry_hooks(None)


class SkippingLoop(asyncio.SelectorEventLoop):
    """Moves its clock to each timer, which is right for a program without branches."""

    seconds = 0.0

    def time(self) -> float:
        return self.seconds

    def call_at(self, when: float, *args: Any, **kwargs: Any) -> asyncio.TimerHandle:  # type: ignore[override]
        self.seconds = when
        return super().call_at(when, *args, **kwargs)


def result_under_cpython(module: ModuleType) -> object:
    with asyncio.Runner(loop_factory=SkippingLoop) as runner, pytest.MonkeyPatch.context() as patch:
        clock = SimpleNamespace(monotonic=runner.get_loop().time)
        dates = SimpleNamespace(now=lambda: dt.datetime.fromtimestamp(clock.monotonic(), dt.UTC))
        patch.setattr(module, "time", clock)
        patch.setattr("tenacity.time", clock)
        patch.setattr("backoff._async.datetime", SimpleNamespace(datetime=dates))
        for name in ("flaky", "alert"):
            patch.setattr(module, name, getattr(module, name).function)
        return runner.run(module.main.function())


@pytest.mark.parametrize("case", variants(CASES, quick=QUICK_CASES))
def test_a_run_has_the_results_waits_and_effects_of_cpython(case: str, load: Load, observe: Observe) -> None:
    module = load(CASES[case])
    result = result_under_cpython(module)
    effects = observe(module)
    assert set(re.findall(r"\w+Error\b", repr((result, effects)))) <= {"RetryError", "ValidationError"}
    for mode in Mode:
        assert simulate(module.main, mode=mode) == result, mode
        assert observe(module) == effects, mode


@pytest.mark.parametrize("mode", list(Mode))
def test_branches_count_their_own_attempts_and_a_timeout_ends_them(mode: Mode, load: Load) -> None:
    source = """
@retry(wait=wait_fixed(10))
async def run(failures): return await flaky(failures)
@workflow
async def branches() -> str:
    calls = [asyncio.wait_for(run(failures), 35) for failures in (1, 3, 9)]
    return repr(await asyncio.gather(*calls, retry(flaky)(2), return_exceptions=True))
"""
    assert simulate(load(source).branches, mode=mode) == "[2, 4, TimeoutError(), 3]"


def test_the_workflow_itself_can_be_retried(load: Load) -> None:
    module = load("@workflow\n@retry\nasync def whole(failures: int) -> int: return await flaky(failures)")
    assert simulate(module.whole, 2, mode=Mode.RELOADED) == 3


@pytest.mark.parametrize("mode", list(Mode))
def test_the_retry_error_of_a_task_has_its_last_attempt(mode: Mode, load: Load) -> None:
    source = """
@task
@retry(stop=stop_after_attempt(2))
async def inner() -> None: raise Busy("slow")
@task
async def record(error: Exception) -> None: ...
@workflow
async def outer() -> str:
    try:
        await inner()
    except RetryError as error:
        await record(error)
        return repr((error.last_attempt.attempt_number, error.last_attempt.exception()))
"""
    assert simulate(load(source).outer, mode=mode) == "(2, Busy('slow'))"


def test_the_test_mode_of_stamina_applies(load: Load) -> None:
    module = load(PLACES["function"].replace("DECORATOR", "stamina.retry(on=Busy)"))
    with stamina.set_testing(True, attempts=3):
        assert simulate(module.main) == ["(1, 0.0)", "(3, 0.0)", "(('Busy', 'try 3'), 0.0)"]


@pytest.mark.parametrize("program", ["a stack", "a shared decorator", "a global loop"])
def test_a_direct_call_does_not_change_the_version(program: str, load: Load) -> None:
    header = load(PROGRAMS[program]).main.compile().code.bundle.header
    module = load(PROGRAMS[program])
    result_under_cpython(module)
    assert module.main.compile().code.bundle.header == header


@pytest.mark.parametrize(
    "source",
    [
        "class Bank:\n    @retry(reraise=True)\n    def fee(self): ...\nasync def run(n): return Bank().fee()",
        "async def run(n): return retry(reraise=True)(note)(n)",
        "async def run(n):\n    with logger.catch(), tracer.start_as_current_span('a'): note()",
    ],
)
def test_a_workflow_that_awaits_no_decorated_function_freezes_no_replacement(source: str, load: Load) -> None:
    namespaces = load(source).main.compile().code.bundle.code["namespaces"]
    assert [space["module"] for space in namespaces if ".library.decorators" in space["module"]] == []


@pytest.mark.parametrize("decorator", ["", "@retry\n"])
def test_a_function_in_a_table_is_checked_with_or_without_a_decorator(decorator: str, load: Load) -> None:
    source = "async def get(): await asyncio.open_connection()\nALL = {1: get}\nasync def run(n): return n in ALL"
    with pytest.raises(CompileError, match="open_connection"):
        load(decorator + source).main.compile()


def test_a_mistake_in_a_decorated_helper_is_named(load: Load) -> None:
    with pytest.raises(CompileError, match="no real event loop"):
        load("@retry\nasync def run(n): await asyncio.open_connection()").main.compile()


@pytest.mark.parametrize("place", ["function", "inner function"])
def test_the_server_does_not_execute_a_helper_without_its_decorator(place: str, load: Load) -> None:
    source = """
from littlehorse.durable import external_task
@external_task
async def flaky(failures: int) -> int: ...
@external_task
async def alert(text: str) -> None: ...
@workflow
async def external(failures: int) -> int: return await run(failures)
"""
    assert not load(source + PLACES[place].replace("DECORATOR", "retry")).external.compile().is_standalone


def test_tenacity_may_be_installed_in_any_folder(load: Load, tmp_path: Path) -> None:
    load(PROGRAMS["a loop"])
    for folder in Path(tenacity.__file__).parents[1].glob("tenacity*"):
        shutil.copytree(folder, tmp_path / folder.name)
    subprocess.run([sys.executable, "-c", "import flows; flows.main.compile()"], cwd=tmp_path, check=True, timeout=60)


@pytest.mark.parametrize("stored", [{"initial": 3}, {"multiplier": 3, "min": 0}])
def test_a_strategy_of_any_release_of_tenacity_waits_as_it_was_written(stored: dict[str, int]) -> None:
    """03/E-4504. These are the attributes before and after 9.2."""
    strategy = object.__new__(tenacity.wait_exponential_jitter)
    vars(strategy).update(stored, max=60, exp_base=2, jitter=0)
    renew_strategies(["tenacity"], lambda: {1: strategy})
    assert strategy(mock.Mock(attempt_number=2)) == 6


def test_a_callback_of_a_newer_tenacity_is_not_loaded() -> None:
    """03/E-4504: the worker then declines the run, instead of failing it at its first retry."""
    options = {"logger": None, "log_level": 30}
    renew_strategies(["tenacity"], lambda: {1: LibraryFunction("before_sleep_log", options)})
    with pytest.raises(TypeError, match="before_sleep_log has no option colour"):
        renew_strategies(["tenacity"], lambda: {1: LibraryFunction("before_sleep_log", options | {"colour": "red"})})
