"""A context variable belongs to its branch and survives an `await`, wherever the project keeps it (03/E-2210)."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of
from tests.support.driver import ROOT

STEP = "@task\nasync def echo(text: str) -> str: return text\n"
NEW = "ContextVar('tenant', default='public')"
WRAPPER = f"""
class Current:
    def __init__(self): self._variable = {NEW}
    def get(self): return self._variable.get()
    def set(self, value): return self._variable.set(value)
    def reset(self, token): self._variable.reset(token)
"""
SERVICE = f"""
_tenant = {NEW}
def variable(): return _tenant
class Tenancy:
    def get(self): return variable().get()
    def set(self, value): return variable().set(value)
    def reset(self, token): variable().reset(token)
"""
PLACES = {
    "service": SERVICE + "service = Tenancy()",
    "slotted": WRAPPER + "    __slots__ = ('_variable',)\nslotted = Current()",
    "tenant": f"tenant = {NEW}",
    "Request.tenant": f"class Request:\n    tenant = {NEW}",
    "request.tenant": f"class Base:\n    tenant = {NEW}\nclass Request(Base): pass\nrequest = Request()",
    "VARIABLES['tenant']": f"VARIABLES = {{'tenant': {NEW}}}",
    "current": WRAPPER + "current = Current()",
    "Application.current": WRAPPER + "class Application:\n    current = Current()",
}
BODY = """
async def branch(name):
    if name:
        VARIABLE.set(name)
    await echo("")
    return VARIABLE.get()
token = VARIABLE.set("acme")
seen = [await echo(VARIABLE.get()), *await asyncio.gather(branch("other"), branch("")), VARIABLE.get()]
VARIABLE.reset(token)
return [*seen, await echo(VARIABLE.get())]
"""


@pytest.mark.parametrize("mode", [Mode.CACHED, Mode.ALTERNATING])
@pytest.mark.parametrize("expression", PLACES)
def test_a_variable_behaves_as_in_cpython(expression: str, mode: Mode, tmp_path: Path) -> None:
    definitions = f"from contextvars import ContextVar\n{PLACES[expression]}\n{STEP}"
    module = module_of(definitions + main_with(BODY.replace("VARIABLE", expression)), tmp_path)
    assert simulate(module.main, mode=mode) == asyncio.run(module.main()) == ["acme", "other", "acme", "acme", "public"]


def test_a_variable_that_the_run_never_sets_is_not_stored(tmp_path: Path) -> None:
    definitions = """
import threading
from contextvars import ContextVar
class Database:
    name = "shop"
    connection = ContextVar("connection")
token = Database.connection.set(threading.Lock())
"""
    body = "await echo(Database.name)\nreturn Database.connection.get().locked()"
    module = module_of(definitions + STEP + main_with(body), tmp_path)
    try:
        assert simulate(module.main, mode=Mode.CACHED) is False
    finally:
        module.Database.connection.reset(module.token)


def test_a_service_can_keep_a_resource_in_a_variable(tmp_path: Path) -> None:
    source = f"import threading\nfrom contextvars import ContextVar\n{SERVICE}service = Tenancy()\n{STEP}"
    module = module_of(source + main_with("service.set(threading.Lock())\nreturn await echo('done')"), tmp_path)
    assert simulate(module.main, mode=Mode.RELOADED) == "done"


def test_a_log_field_that_cannot_be_stored_does_not_fail_the_run(tmp_path: Path) -> None:
    body = """
    structlog.contextvars.bind_contextvars(order=7, lock=threading.Lock())
    await echo("")
    return structlog.contextvars.get_contextvars()["order"]
    """
    module = module_of("import structlog, threading\n" + STEP + main_with(body), tmp_path)
    assert simulate(module.main, mode=Mode.RELOADED) == 7


def test_a_built_in_method_can_have_an_alias(tmp_path: Path) -> None:
    source = f"""
from contextvars import ContextVar
_tenant = {NEW}
RATES = {{"acme": 0.5}}
get_tenant, set_tenant = _tenant.get, _tenant.set
rate_of = RATES.get
money = "{{:.2f}}".format
"""
    body = "set_tenant('acme')\nawait echo('')\nreturn money(rate_of(get_tenant()))"
    assert simulate(module_of(source + STEP + main_with(body), tmp_path).main, mode=Mode.RELOADED) == "0.50"


FIRST_RUN = """
import structlog
from opentelemetry import baggage, context
from littlehorse.durable import task, workflow
from tests.durable.simulated.runs import Mode, simulate

@task
async def step() -> None: pass

@workflow
async def main() -> list[object]:
    structlog.contextvars.bind_contextvars(order=7)
    context.attach(baggage.set_baggage("user", "ada"))
    await step()
    return [structlog.contextvars.get_contextvars(), baggage.get_baggage("user")]

print(simulate(main, mode=Mode.RELOADED))
"""


def test_the_first_run_of_a_process_keeps_the_context_of_libraries(tmp_path: Path) -> None:
    """In this process, other tests have registered their variables already."""
    program = tmp_path / "first_run.py"
    program.write_text(f"import sys\nsys.path.append({str(ROOT)!r})\n{FIRST_RUN}")
    assert subprocess.check_output([sys.executable, program], text=True) == "[{'order': 7}, 'ada']\n"
