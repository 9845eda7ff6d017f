"""The runs of a version of 0.4.0 keep the rules of that release, and any deployment ends them (03/E-6450)."""

import contextlib
import itertools
import math
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import GetLatestWfSpecRequest
from littlehorse.testing import Server
from littlehorse.worker.calling.activations import ActivationCall, CallFailed
from tests.durable.values.modules import SECONDS, main_with, module_of
from tests.support.earlier_rules import deploying_as_0_4_0

HELPERS = """
import logging, selectors, sqlite3
from littlehorse.durable import receive
connection = sqlite3.connect(":memory:", check_same_thread=False)
connection.execute("create table orders (number)")
harmless = selectors.SelectSelector()  # a manager that is on no list
@task
async def step() -> int: return 1
def later(): return step()
"""
PAUSE = """
import threading
has_paused, may_continue = threading.Event(), threading.Event()
@task
def pause() -> None:
    has_paused.set()
    may_continue.wait()
"""

CONTEXTS = "littlehorse.durable.activation.open_contexts"
TRANSACTION = "with connection:\n    await step()\n    connection.execute('insert into orders values (1)')"

RIGHT_BEFORE = {
    "manager": ("with harmless:\n    await step()", "continues inside", "not open in this worker"),
    "formatted": ("calls = [later()]\nlogging.info(f'{calls}')", "'step' was never awaited", "never awaited"),
    "logged": ("await step()\nlogging.info('%s', later())", "'step' was never awaited", "never awaited"),
    "dropped": ("later()", "'step' was never awaited", "never awaited"),
    "returned": ("async def f():\n    return step()\nawait f()", "'step' was never awaited", "never awaited"),
}
"""The bodies that 0.4.0 has executed as Python does, with the warning that they get, and the error of a new version."""


@pytest.fixture(autouse=True)
def in_new_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets each activation count as one of another process."""
    numbers = itertools.count()
    monkeypatch.setattr(f"{CONTEXTS}._owner", lambda run_id: str(next(numbers)))


@pytest.fixture(autouse=True)
def in_runs_of_earlier_releases(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leaves only the rules of the version, because a run that begins now has further ones (03/E-7500)."""
    monkeypatch.setattr("littlehorse.durable.activation.host.LOSSES_ARE_ERRORS", math.inf)


def program(body: str, folder: Path, result: str = "'done'") -> ModuleType:
    return module_of(HELPERS + main_with(f"{body}\nreturn {result}"), folder)


def deployed_earlier(module: ModuleType) -> ModuleType:
    with deploying_as_0_4_0():
        deploy(module.main)
    module.IS_EARLIER = True
    return module


@contextlib.contextmanager
def serving(server: Server, module: ModuleType) -> Iterator[Client]:
    """Serves the version of 0.4.0 if the module is that of `deployed_earlier`, and otherwise deploys a new one."""
    with deploying_as_0_4_0() if hasattr(module, "IS_EARLIER") else contextlib.nullcontext():
        workers = server.workers(module.main)
    with workers, Client() as client:
        yield client


def result_of(server: Server, module: ModuleType) -> object:
    with serving(server, module) as client:
        return client.start(module.main).result(timeout=SECONDS)


@pytest.mark.parametrize("name", RIGHT_BEFORE)
def test_an_earlier_version_gets_a_warning_and_the_same_code_then_fails(
    name: str, lh_server: Server, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    body, warning, error = RIGHT_BEFORE[name]
    assert result_of(lh_server, deployed_earlier(program(body, tmp_path))) == "done"
    assert warning in caplog.text
    with LHConfig() as config:
        assert config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="main")).id.revision == 0
    with pytest.raises(RunFailed, match=error):
        result_of(lh_server, program(body, tmp_path))


def test_an_open_run_keeps_its_rules_on_the_workers_of_changed_code(lh_server: Server, tmp_path: Path) -> None:
    body = "with harmless:\n    await step()\nlater()"
    with Client() as client:
        run = client.start(deployed_earlier(program(body, tmp_path)).main)
        with serving(lh_server, program(body, tmp_path, "'changed'")):
            assert run.result(timeout=SECONDS) == "done"


def test_a_passed_deadline_still_turns_down_a_stored_event(lh_server: Server, tmp_path: Path) -> None:
    body = """await receive("go")
try:
    async with asyncio.timeout(-1):
        return await receive("late", str)
except TimeoutError:
    pass"""

    def outcome(module: ModuleType) -> object:
        with serving(lh_server, module) as client:
            run = client.start(module.main)
            run.send_event("late", "accepted")
            run.send_event("go")
            return run.result(timeout=SECONDS)

    assert outcome(deployed_earlier(program(body, tmp_path, "'expired'"))) == "expired"
    assert outcome(program(body, tmp_path, "'changed'")) == "accepted"


@pytest.mark.parametrize("growth", ["report += piece", "pieces.append(piece)"])
def test_any_code_shows_a_growing_value_while_a_task_runs(growth: str, lh_server: Server, tmp_path: Path) -> None:
    """03/E-1138, E-6104."""
    body = f"""report, pieces = '', []
for _ in range(3):
    piece = str(await step()).ljust(20_000)
    {growth}
await pause()"""

    def shown(module: ModuleType) -> str:
        with serving(lh_server, module) as client:
            run = client.start(module.main)
            try:
                assert module.has_paused.wait(SECONDS)
                return run.variable("report") or "".join(run.variable("pieces"))
            finally:
                module.may_continue.set()
                run.result(timeout=SECONDS)

    def pausing(result: str) -> ModuleType:
        return module_of(HELPERS + PAUSE + main_with(f"{body}\nreturn {result}"), tmp_path)

    assert shown(deployed_earlier(pausing("len(report.title()) + len(pieces)"))) == 3 * "1".ljust(20_000)
    assert shown(pausing("len(report.upper()) + len(pieces)")) == 3 * "1".ljust(20_000)


def test_a_call_that_was_checked_before_still_fails(lh_server: Server, tmp_path: Path) -> None:
    module = deployed_earlier(program("for function in [later]:\n    function()", tmp_path))
    with pytest.raises(RunFailed, match="never awaited"):
        result_of(lh_server, module)


@pytest.mark.parametrize("was_noted", [True, False])
def test_a_lost_transaction_fails_an_earlier_version_too(
    was_noted: bool, lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not was_noted:  # a worker of 0.4.0 has entered it
        monkeypatch.setattr("littlehorse.durable.activation.execution.note_open_contexts", lambda state: None)
    module = deployed_earlier(program(TRANSACTION, tmp_path))
    with pytest.raises(RunFailed, match=r"sqlite3\.Connection that is not open in this worker"):
        result_of(lh_server, module)
    assert module.connection.execute("select * from orders").fetchall() == []


def test_a_transaction_completes_in_its_own_process(
    lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(f"{CONTEXTS}._owner", lambda run_id: "the only process")
    module = deployed_earlier(program(TRANSACTION, tmp_path))
    assert result_of(lh_server, module) == "done"
    assert module.connection.execute("select * from orders").fetchall() == [(1,)]


def test_a_failed_request_for_the_rules_repeats_the_activation(
    lh_server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rpc, failures = ActivationCall.rpc, [CallFailed("GetWfSpecCode has got no response")]

    def failing_once(call: ActivationCall, name: str, request: GetLatestWfSpecRequest) -> object:
        if name == "GetWfSpecCode" and failures:
            raise failures.pop()
        return rpc(call, name, request)

    monkeypatch.setattr(ActivationCall, "rpc", failing_once)
    body = "try:\n    later()\nexcept BaseException:\n    return 'caught'"
    assert result_of(lh_server, deployed_earlier(program(body, tmp_path))) == "done"
    assert not failures


BOOKING = """
from datetime import datetime
from littlehorse.durable import external_task, task, workflow

@external_task
async def book(at: datetime) -> str: ...

@task(name="book")
async def owned(at: datetime) -> str:
    return at.isoformat()

@workflow
async def main() -> str:
    return await book(datetime.fromisoformat("2027-01-01T01:00:00+09:00"))
"""


def test_an_earlier_version_gives_an_external_task_only_the_instant(lh_server: Server, tmp_path: Path) -> None:
    """03/E-6310, E-6450."""
    module = module_of(BOOKING, tmp_path)
    with lh_server.workers(module.owned):
        assert result_of(lh_server, deployed_earlier(module)) == "2026-12-31T16:00:00+00:00"
        changed = module_of(BOOKING.replace("T01", "T02"), tmp_path)
        assert result_of(lh_server, changed) == "2027-01-01T02:00:00+09:00"
