"""A run keeps what it has taken from the worker's program, and leaves no effect on that program."""

import asyncio
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from littlehorse.durable.compiler import CompileError
from littlehorse.worker.calling.activations import CannotExecute
from tests.durable.compiler.projects import imported, write
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode

PROGRAM = """
import contextlib, decimal, graphlib, io, threading, rules
class Plan:
    def __init__(self, name): self.name = name
class Only:
    one = None
    def __new__(cls):
        Only.one = Only.one or super().__new__(cls)
        return Only.one
@dataclass
class Row:
    n: int
class Money(decimal.Decimal): ...
PLANS, ORDER, ROWS, LOCK = {"pro": Plan("pro")}, [Plan("a"), Plan("b")], {}, threading.Lock()
def register(): ROWS["a"] = Row(1)
register()
def row(): return ROWS["a"]
def rows(): return ROWS
_made = None
SIZES = [1]
def lazy(make):
    global _made
    if _made is None: _made = make()
    return _made
@task
async def restart(other: bool = False) -> None:
    global _made
    _made = Plan("other") if other else None
    ROWS.clear()
    ORDER.reverse()
@functools.cache
def cached(name): return Plan(name)
class Timed:
    def __init__(self, function): functools.update_wrapper(self, function)
    async def __call__(self, n): return await self.__wrapped__(n) + 1
@Timed
async def timed(n): return await echo(n)
@contextlib.asynccontextmanager
async def ignoring(cls):
    try: yield
    except cls: await echo(1)
@ignoring(KeyError)
async def guarded(): raise KeyError(await echo(1))
@contextlib.contextmanager
def quiet():
    with contextlib.redirect_stdout(io.StringIO()): yield
@workflow
async def main() -> Any:
    BODY
# rules.py
async def first(): ...
"""


def run(body: str, folder: Path, is_direct: bool = False) -> Any:
    write(PROGRAM.replace("BODY", body.replace("\n", "\n    ")), folder)
    with imported(folder) as flows:
        try:
            return asyncio.run(flows.main()) if is_direct else simulate(flows.main, mode=Mode.RELOADED)
        finally:
            assert not flows.LOCK.locked()


@pytest.mark.parametrize(
    "body",
    [
        "a = lazy(lambda: {'gold': 20}); await restart(); return a",
        "a = lazy(lambda: Plan('a')); await restart(); return a.name",
        "a = lazy(lambda: Plan('a')); await restart(True); return a.name",
        "a = lazy(threading.Lock); await restart(); return 1",
        "a = rows(); await echo(1); return repr(a)",
        "a = row(); await restart(); return a.n",
        "a = PLANS['pro']; await echo(1); await echo(1); return a == PLANS['pro']",
        "a = ORDER[0]; await echo(1); same = a is ORDER[0]; await restart(); return [same, a.name]",
        "a = Only(); await echo(1); return a is Only()",
        "a = logging.LoggerAdapter(logging.getLogger('a')); await echo(1); return a.logger is logging.getLogger('a')",
        "a = graphlib.TopologicalSorter({2: [1]}); a.prepare(); await echo(1); return list(a.get_ready())",
        "a = Money('1.50'); await echo(1); return [type(a).__name__, str(a)]",
        "a = functools.cmp_to_key(lambda x, y: y - x); await echo(1); return sorted([1, 2], key=a)",
        "return [await timed(1), await guarded()]",
        "with quiet(): print(1)\nreturn await echo(1)",
    ],
)
def test_a_loaded_run_does_what_python_does(body: str, tmp_path: Path) -> None:
    assert run(body, tmp_path) == run(body, tmp_path, is_direct=True)


@pytest.mark.parametrize(
    ("body", "error", "text"),
    [
        ("a = lazy(threading.Lock); await restart(); return bool(a)", CannotExecute, "the lock from flows._made"),
        ("a = cached('a'); await echo(1); return a == cached('a')", Failed, r"a flows.Plan that the cache of cached"),
        ("with contextlib.redirect_stdout(None): await echo(1)", CompileError, "affects the whole worker"),
        ("with LOCK: await echo(1)", CompileError, "LOCK affects the whole worker"),
        ("with [LOCK][0]: await echo(1)", Failed, "affects the whole worker"),
        ("with quiet(): await echo(1)", Failed, "redirect_stdout"),
        ("with contextlib.ExitStack() as a: a.enter_context(LOCK); await echo(1)", Failed, "affects the whole worker"),
        ("await getattr(rules, 'first')()", CompileError, "choose from a dict"),
        ("a = SIZES; a.append(1)", Failed, "an object of SIZES"),
    ],
)
def test_what_a_run_cannot_keep_is_an_error(body: str, error: type[Exception], text: str, tmp_path: Path) -> None:
    with mock.patch.object(sys, "stdout", before := sys.stdout):
        with pytest.raises(error, match=text):
            run(body, tmp_path)
        assert sys.stdout is before


PROTOCOL = """
@typing.runtime_checkable
class Refundable(typing.Protocol):
    async def refund(self): ...
class Cash:
    async def pay(self): return await echo(1)
class Card(Cash):
    async def refund(self): await asyncio.open_connection(os.environ["KEY"])
@workflow
async def main() -> Any:
    return [isinstance(way, Refundable) for way in (Cash(), Card()) if await way.pay()]
"""


@pytest.mark.parametrize("mode", [Mode.CACHED, Mode.RELOADED])
def test_a_protocol_sees_the_methods_that_the_workflow_never_names(mode: Mode, tmp_path: Path) -> None:
    write(PROTOCOL, tmp_path)
    with imported(tmp_path) as flows:
        assert simulate(flows.main, mode=mode) == asyncio.run(flows.main()) == [False, True]
