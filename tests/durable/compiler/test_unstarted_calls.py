"""A call that is never started cannot pass for a result (03/E-6420)."""

from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.client import AsyncClient, RunFailed
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.durable.compiler.test_mistakes import marked_line
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of

HELPERS = """
import logging
from littlehorse.durable import each, until
EFFECTS = []
@task
async def check(number: int = 0) -> bool: return False
@task
async def grant(reason: Any = None) -> None: EFFECTS.append("granted")
async def check_twice() -> bool: return await check() and await check()
def is_eligible(): return check()
def is_eligible_twice(): return check_twice()
def verdict(result): return "yes" if result else "no"
@dataclass
class Decision:
    is_ok: Any
class Cart:
    async def add(self): await check()
"""

MODES = [Mode.CACHED, Mode.RELOADED, Mode.TRACKED]


def program(body: str, folder: Path) -> ModuleType:
    return module_of(HELPERS + main_with(body), folder)


def line_of(module: ModuleType, marker: str) -> int:
    lines = Path(str(module.__file__)).read_text().splitlines()
    return next(number for number, line in enumerate(lines, 1) if line.endswith(marker))


@pytest.mark.parametrize(
    "body",
    [
        "if is_eligible():  # here\n    await grant()",
        "is_eligible()  # here\nawait grant()",
        "async def screen():\n    return check()  # here\nawait screen()\nawait grant()",
        "cart = Cart()\ncart.add()  # here\nawait grant()",
        "if is_eligible_twice() is not False:  # here\n    await grant()",
        "ok = is_eligible()  # here\nif ok:\n    await grant()\nreturn {'ok': ok}",
        "ok = is_eligible()  # here\nif ok:\n    await grant()\nawait grant(Decision(is_ok=ok))",
        "ok = check()  # here\nif ok:\n    await grant()\nlogging.getLogger().info('%s', ok)",
        "await grant(verdict(check()))  # here",
        "decision = Decision(check())  # here\nif decision.is_ok:\n    await grant()",
        "results = [check(1), True]  # here\nif all(results):\n    await grant()",
        "results = {'a': check_twice()}  # here\nif results['a'] != False:\n    await grant()",
        "results = [check()]  # here\nawait grant(f'{results}')",
        "results = [check()]  # here\nawait grant('%s' % results[0])",
        "await until(lambda: check())  # here\nawait grant()",
        "if [number for number in filter(check, [1])]:  # here\n    await grant()",
        "results = [check()]  # here\nreturn 'granted' if results[0] else 'declined'",
        "results = [check()]\nawait asyncio.sleep(1)\nif results[0]:  # here\n    await grant()",
    ],
)
def test_a_call_that_is_used_as_a_result_fails_the_run_before_its_next_effect(body: str, tmp_path: Path) -> None:
    module = program(body, tmp_path)
    with pytest.raises(Failed, match=rf"flows.py:{marked_line(module)}: (check\w*|add)\(\) is never awaited"):
        simulate(module.main, mode=Mode.RELOADED)
    assert module.EFFECTS == []


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "body",
    [
        "pending = is_eligible()\nif pending:\n    await pending",
        "pending = check_twice()\nif pending:\n    await check()\n    await pending",
        "decision = Decision(check())\nif decision.is_ok:\n    await check()\n    await decision.is_ok",
        "calls = [call for call in (check(), None, check_twice()) if call]\nfor call in calls:\n    await call",
        "await each([call for call in map(check, range(5)) if call], at_once=2)",
        "names = {check(): 'a', check_twice(): 'b'}\nfor call in names:\n    await call",
        "pending = check()\nlogging.getLogger().warning('%s', pending)\nawait asyncio.gather(check(), pending)",
        "pending = check()\nif pending:\n    pending.close()",
    ],
)
def test_a_call_may_be_tested_before_it_is_awaited(
    body: str, mode: Mode, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert simulate(program(f"{body}\nreturn 'done'", tmp_path).main, mode=mode) == "done"
    assert "never awaited" not in caplog.text


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(
    "body",
    [
        "calls = []\ncalls.append(check())\nawait grant()",
        "pending = check()\nif pending and await check():\n    await pending",
        "calls = [check(), check()]\nawait calls[0]\nawait grant()\nlen(calls)",
        "pending = check_twice()\nawait grant()\nif await check():\n    await pending",
    ],
)
def test_any_other_lost_call_fails_the_run_too(body: str, mode: Mode, tmp_path: Path) -> None:
    """03/E-7503"""
    with pytest.raises(Failed, match=r"check\w*\(\) is never awaited"):
        simulate(program(f"{body}\nreturn 'done'", tmp_path).main, mode=mode)


def test_the_record_of_a_call_does_not_keep_its_generators_open(tmp_path: Path) -> None:
    body = """
    closed = []
    def numbers():
        try:
            yield 1
        finally:
            closed.append(True)
    async def first():
        items = numbers()
        return next(items)
    call = first()
    await call
    del call
    return closed
    """
    module = program(body, tmp_path)
    assert simulate(module.main) == [True]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_server_shows_the_line_of_the_call(tmp_path: Path) -> None:
    source = HELPERS + main_with("if not is_eligible():  # here\n    return 'declined'\nawait grant()")
    source += "@workflow\nasync def forgetful() -> None:\n    Decision(check())  # dropped\n    await grant()\n"
    module = module_of(source, tmp_path)
    deploy(module.main, module.forgetful)
    async with Workers([module.main, module.forgetful]), AsyncClient() as client:
        with pytest.raises(RunFailed, match=rf"flows.py:{marked_line(module)}: check\(\) is never awaited"):
            await (await client.start(module.main)).result(timeout=60)
        assert module.EFFECTS == []
        with pytest.raises(RunFailed, match=rf"flows.py:{line_of(module, '# dropped')}: check\(\) is never awaited"):
            await (await client.start(module.forgetful)).result(timeout=60)
        assert module.EFFECTS == []
