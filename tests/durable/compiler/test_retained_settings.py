"""Settings inside other objects are those of the worker, stay out of Variables, and do not move under a run."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from littlehorse._values.notes.messages import data_of_message
from littlehorse.durable.activation.program import Program
from littlehorse.durable.compiler import CompileError
from littlehorse.durable.deploying.check.worker_supplied_data import (
    edits_of_worker_supplied_data,
    record_worker_supplied_data,
)
from littlehorse.durable.serving.comparison import compare, describe_difference
from littlehorse.worker.calling.activations import CannotExecute
from tests.durable.compiler.projects import SECRET, imported, write
from tests.durable.simulated.runs import SimulatedRun, simulate
from tests.durable.simulated.workers import Mode

PROGRAM = """
import importlib
KEY = os.environ["KEY"]
@dataclass
class Config:
    key: str
    fee: int = 1
class Bank:
    def __init__(self, name, key=""): self.key, self.name = key, name
    async def pay(self): return await echo(1) * (self.name + self.key)
STATEMENTS
@workflow
async def main() -> Any:
    BODY
# backends.py
from flows import echo
class Card:
    async def pay(self): return await echo(1)
class Cash:
    async def pay(self): return await echo(2)
def create(config):
    @workflow
    async def made() -> Any: return await echo(1) * config.key
    return made
"""

SETTINGS = "from pydantic_settings import BaseSettings\nclass Settings(BaseSettings):\n    key: str\n"
ORDERS = "class Orders:\n    @task\n    async def charge(self) -> None: ...\norders = Orders()"


@contextmanager
def program(statements: str, body: str, folder: Path, version: int = 1) -> Iterator[Any]:
    write(PROGRAM.replace("STATEMENTS", statements).replace("BODY", body), folder / str(version), version)
    with imported(folder / str(version)) as flows:
        yield flows


@pytest.mark.parametrize(
    ("statements", "held", "shown"),
    [
        (SETTINGS, "Settings()", "<Settings>"),
        ("@functools.lru_cache\ndef get(): return {'key': KEY}", "get()", "<dict>"),
        ("ALL = {'a': Config(KEY)}", "[1, ALL['a']]", [1, "<Config>"]),
        ("ALL = [{'key': KEY, 'n': n} for n in range(99)]", "ALL[:]", ["<dict>"] * 99),
        ("bank = Bank(KEY)", "Config(bank, 2)", {"key": "<Bank>", "fee": 2}),
        ("", "os.environ", "<_Environ>"),
        ("config = Config(KEY)", "[config, Config('own')]", ["<Config>", {"key": "own", "fee": 1}]),
        ("FEES = {'a': 1}", "KEY and FEES", {"a": 1}),
    ],
)
def test_a_variable_only_names_an_object_of_the_worker(
    statements: str, held: str, shown: object, tmp_path: Path
) -> None:
    """03/E-4501."""
    wait = "" if held == "os.environ" else "await echo(1); "  # a run cannot keep that
    with program(statements, f"first = {held}; {wait}later = first; await echo(1)", tmp_path) as flows:
        run = SimulatedRun(flows.main, Mode.RELOADED)
        run.run({})
    assert run.variable("first") == run.variable("later") == shown


def test_what_only_a_helper_has_retained_is_named_too(tmp_path: Path) -> None:
    """03/E-4501."""
    helper = "PAIR = KEY, 1\nasync def take():\n    held = (PAIR, 2)\n    await echo(1)\n    return held"
    with program(helper, "late = await take()", tmp_path) as flows:
        run = SimulatedRun(flows.main, Mode.RELOADED)
        run.run({})
    assert run.variable("late") == ["<tuple>", 2]


def test_a_run_stores_only_a_reference_to_cached_settings(tmp_path: Path) -> None:
    """03/E-4501."""
    getter = f"{SETTINGS}@functools.lru_cache\ndef get(): return Settings()"
    with program(getter, "it = get(); await echo(1); return it is get()", tmp_path) as flows:
        run = SimulatedRun(flows.main, Mode.RELOADED)
        assert run.run({}).bool
    assert b"Settings" in run.fleet.changes[0].rows
    assert SECRET.encode() not in run.fleet.changes[0].rows


@pytest.mark.parametrize(
    ("before", "after", "result"),
    [
        ("e1 u1", "n2 u2 e2", ["e2", "u2"]),
        ("e1", "e2", ["e2"]),
        ("e1", "n1 e1", ["e1"]),
        ("e1 u1", "e1 n1", None),
    ],
)
def test_a_loop_keeps_its_services_or_waits(before: str, after: str, result: list[str] | None, tmp_path: Path) -> None:
    """03/E-4502. Each word has the name and the key of a bank."""
    table = f"BANKS = [Bank(*word) for word in os.getenv('BANKS', '{before}').split()]"
    with program(table, "return [await bank.pay() for bank in BANKS]", tmp_path) as flows:

        class Restarted(SimulatedRun):
            def fill_inbox(self) -> None:
                flows.BANKS[:] = [flows.Bank(*word) for word in after.split()]
                assert self.fleet.programs[0].services.is_outdated()
                self.fleet.programs = [Program(code.bundle, code)]
                super().fill_inbox()

        code = flows.main.compile().code
        run = Restarted(flows.main, Mode.RELOADED)
        if result is None:
            with pytest.raises(CannotExecute, match="a Bank from an earlier content of BANKS"):
                run.run({})
        else:
            assert data_of_message(run.run({})) == result


@pytest.mark.parametrize(
    ("statements", "edited"),
    [
        ("it = {'fee': «1¦2», 'key': KEY}", "it"),
        ("FEE = «1¦2»\nit = [FEE, KEY]", "FEE"),
        ("it = [«¦1, »KEY]", "it"),
        ("it = {'fee': 1, 'key': KEY}\n«¦it['fee'] = 2»", "it"),
        ("it = Config(KEY«¦, fee=2»)", "it"),
        ("def load(): return Config(KEY, «1¦2»)\nit = load()", "load"),
        ("def load():\n    new = [KEY]\n    new.append(«1¦2»)\n    return new\nit = load()", "load"),
        (f"{SETTINGS}    fee: int = «1¦2»\nit = Settings()", "Settings"),
        (f"{SETTINGS}    «¦other: int = 2»\nit = Settings()", ""),
        ("it = {'fee': 1, «¦'other': 2, »'key': KEY}", ""),
        ("it«¦: list» = [KEY«¦,»]  # «a¦b»", ""),
        ("it = {'fee': «1¦2»}", ""),
        ("it = logging.getLogger('«a¦b»')", ""),
    ],
)
def test_an_edit_of_worker_supplied_data_is_a_breaking_change(statements: str, edited: str, tmp_path: Path) -> None:
    """03/E-4503."""
    with program(statements, "return await echo(it.fee)", tmp_path) as flows:
        code = flows.main.compile().code
        record_worker_supplied_data(code, "flows")
    with program(statements, "pass", tmp_path, version=2):
        breaking_changes = [problem.subject for problem in edits_of_worker_supplied_data(code.bundle)]
    assert breaking_changes == ([f"variable flows.{edited}"] if edited else [])


def test_the_settings_of_a_factory_in_another_module_are_not_stored(tmp_path: Path) -> None:
    """03/E-4505."""
    with program("import backends\nALL = [backends.create(Config(KEY))]", "pass", tmp_path) as flows:
        bundle = flows.ALL[0].compile().code.bundle
        assert SECRET not in json.dumps([bundle.code, bundle.data])
        assert simulate(flows.ALL[0]) == SECRET


def test_a_worker_replaces_the_settings_that_no_statement_shows(tmp_path: Path) -> None:
    """03/E-2482."""
    with program("import backends", "pass", tmp_path) as flows:
        deployed, own = (flows.backends.create(flows.Config(key)).compile().code for key in ("ci", "production"))
        found = compare(Program(deployed.bundle, own), deployed.provenance, own)
    assert found.replaced == ["backends.config.key"]
    assert list(found.settings.values()) == [[["list", "production"]]]


def test_a_worker_declines_a_version_without_its_backend(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-3313."""
    chosen = "backend = getattr(importlib.import_module('backends'), os.getenv('BACKEND', 'Card'))()"
    with program(chosen, "return await backend.pay()", tmp_path) as flows:
        deployed = flows.main.compile().code
        assert simulate(flows.main) == 1
    monkeypatch.setenv("BACKEND", "Cash")
    with program(chosen, "return await backend.pay()", tmp_path) as flows:
        own = flows.main.compile().code
        found = compare(Program(deployed.bundle, own), deployed.provenance, own)
    assert found.irreplaceable == ["flows.backend"]
    assert "(see flows.py:23)" in describe_difference(found.irreplaceable, own)


@pytest.mark.parametrize(
    ("statements", "body", "advice"),
    [
        ("def get(): return importlib.import_module('backends').Card()", "await get().pay()", "choose from a dict"),
        ("import pkgutil", "await pkgutil.resolve_name('flows:echo')(1)", "choose from a dict"),
    ],
)
def test_an_await_that_must_fail_is_refused(statements: str, body: str, advice: str, tmp_path: Path) -> None:
    """03/E-4506."""
    with program(statements, body, tmp_path) as flows:
        (error,) = flows.main.compile().forgotten_awaits
    assert advice in str(error)


def test_the_current_app_of_flask_is_refused(tmp_path: Path) -> None:
    """03/E-4506."""
    with (
        program("from flask import current_app", "return current_app.config['A']", tmp_path) as flows,
        pytest.raises(CompileError, match=r"context that current_app needs: .* `app\.config"),
    ):
        flows.main.compile()


def test_a_registered_service_is_deployed(tmp_path: Path) -> None:
    """03/E-3314."""
    registry = "ALL = {}\ndef register(bank): ALL['a'] = bank\nregister(Bank(KEY))"
    with program(registry, "return await ALL['a'].pay()", tmp_path) as flows:
        assert simulate(flows.main, mode=Mode.RELOADED) == SECRET


def test_unpacked_constants_are_no_settings(tmp_path: Path) -> None:
    statements = "from littlehorse.durable import emit\nA, B = 'a', 'b'"
    with program(statements, "await emit(A, B.title())", tmp_path) as flows:
        compiled = flows.main.compile()
    assert compiled.stored_settings == ()
    assert compiled.code.variables == {}


def test_a_worker_declines_a_version_with_another_event(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-3313."""
    statements = "from littlehorse.durable import emit\nEVENT = os.getenv('EVENT', 'tried')"
    with program(statements, "await emit(EVENT, await echo(1))", tmp_path) as flows:
        deployed = flows.main.compile().code
    monkeypatch.setenv("EVENT", "paid")
    with program(statements, "await emit(EVENT, await echo(1))", tmp_path) as flows:
        own = flows.main.compile().code
        assert compare(Program(deployed.bundle, own), deployed.provenance, own).irreplaceable == ["flows.EVENT"]
