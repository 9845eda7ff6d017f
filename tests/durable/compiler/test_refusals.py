"""A program does what its direct call does, or fails at its `await`, or is refused with file, line and a way out."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from littlehorse._definitions.spec_extensions import WORKFLOW_FRAMES
from littlehorse._text.class_names import class_name
from littlehorse.durable.compiler import CompileError, compile_workflow
from tests.durable.compiler.sources import main_with, module_of
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode

DEFINITIONS = """
import contextlib, httpx, threading
from collections import defaultdict
from dataclasses import dataclass
from datetime import timedelta
from littlehorse.durable import ask, on, receive, until
SEEN, CLIENT, LOCK = [], httpx.AsyncClient(verify=False, trust_env=False), asyncio.Lock()
def plain(n): return n
def remember(n: int) -> None: SEEN.append(n)
async def again(n: int) -> int: return n and await check(1) + await again(n - 1)
async def later(n: int): return lambda: check(n)
async def grow(ns: list[int]) -> None: ns.append(await check(1))
async def download() -> None: await CLIENT.aclose()
@contextlib.AsyncContextDecorator()
async def decorated() -> None: ...
@dataclass
class Form:
    items: asyncio.Lock
@task
async def sort_in_place(tags: list[str]) -> None: tags.sort()
"""

# The compiler of the first release refused all of these.
LIKE_DIRECT_CALLS = [
    "a = await box()\nb = a\nb.n = 5\nawait check(1)\nreturn a.n",
    "a = await box()\ntags = a.tags\nawait check(1)\ntags.append('c')\nreturn repr(a)",
    "boxes = [await box()]\nfor b in boxes:\n    b.n = await check(1)\nreturn repr(boxes)",
    "ns = [1]\nfor n in ns:\n    if n < 5:\n        ns.append(await check(n))\nreturn ns",
    "ns = [1, 7]\nfor n in reversed(ns):\n    ns.pop()\n    await check(n)\nreturn ns",
    "d = {'a': 1}\nfor k, v in d.items():\n    d[k + k] = await check(v)",
    "rows = [[0]] * 2\nrows[0].append(await check(1))\nreturn rows",
    "pair = ([1], [2])\npair[await check(0)].append(3)\nreturn list(pair)",
    "ns = []\nouter = [ns]\nns.append(outer)\nawait check(1)\nreturn repr(ns)",
    "tags = ['b', 'a']\nawait sort_in_place(tags)\nreturn tags",
    "try:\n    next(n for n in [])\nexcept StopIteration:\n    return await check(1)",
    "return len(SEEN)",
    "return (await box()).nn",
    "return 'a'.uper()",
    "return await halve(2)",
    "return plain(await check(1))",
    "time.sleep(0)",
    "return total\ntotal = 1",
    "sums = defaultdict(int)\nsums['a'] += await check(1)\nreturn sums",
    "return missing",
    "ns, more = (n for n in [1]), range(3)\nawait check(1)\nreturn [*ns, *more]",
    "return sorted([await join([word]) for word in {'a', 'b'}])",
    "ns = [1]\nsame = ns\nawait check(1)\nreturn [ns is same, ns is ns[:]]",
    "with open(__file__) as file:\n    line = file.readline()\nreturn await join([line])",
    "import os\nawait check(1)\nreturn os.sep",
    "n = 0x400000000000000000\nawait check(1)\nreturn str(n)",
    "try:\n    await check(2)\nexcept Bad as error:\n    return list(error.args)",
    "p = Price(Decimal(1), date.today())\np.amount = Decimal(2)",
    "return await (await later(1))()",
    "return await again(3)",
    "first = asyncio.create_task(check(1))\ndone, _ = await asyncio.wait([first])\nreturn done.pop().result()",
    "await asyncio.sleep(timedelta(days=1))",
    "async with asyncio.timeout(60) as timeout:\n    await check(1)\nreturn timeout.expired()",
    "calls = [check(1)]\nawait asyncio.gather(*calls)\nawait asyncio.gather(*calls)",
    "return repr(await asyncio.gather(check(2), return_exceptions=await check(1) > 0))",
    "ns = [1]\nawait asyncio.gather(grow(ns), grow(ns))\nreturn ns",
    "async with asyncio.TaskGroup() as group:\n    first = group.create_task(check(1))\nreturn first.result()",
    "if await check(1):\n    lock = asyncio.Lock()\nasync with lock:\n    return await check(1)",
]


@pytest.mark.parametrize("body", LIKE_DIRECT_CALLS)
def test_a_run_ends_as_its_direct_call(body: str, tmp_path: Path) -> None:
    main = module_of(DEFINITIONS + main_with(body), tmp_path).main
    endings = []
    for call in (lambda: asyncio.run(main()), lambda: simulate(main, mode=Mode.RELOADED)):
        try:
            endings.append(call())
        except Exception as error:
            endings.append(str(error) if isinstance(error, Failed) else f"{class_name(type(error))}: {error}")
    assert endings[1] == endings[0]


def line_of(folder: Path, number: int) -> str:
    return (folder / "flows.py").read_text().splitlines()[number - 1].strip()


@pytest.mark.parametrize(
    ("body", "text"),
    [
        ("await check('one')  # here", "the parameter n of check"),
        ("await check()  # here", "missing a required argument: 'n'"),
        ("await receive('paid', key=[])  # here", "key"),
        ("lock = threading.Lock()\nawait check(1)  # here\nlock.acquire()", "The variable lock holds a _thread.lock"),
        ("held = {'a': [threading.Lock()]}\nawait check(1)  # here\nreturn len(held)", "The variable held holds"),
        ("with threading.RLock():\n    await check(1)  # here", "This statement needs a _thread.RLock"),
        ("client = [CLIENT][0]\nawait client.aclose()  # here", "cannot await AsyncClient.aclose()"),
    ],
)
def test_a_run_fails_at_the_line_that_it_cannot_execute(body: str, text: str, tmp_path: Path) -> None:
    with pytest.raises(Failed) as raised:
        simulate(module_of(DEFINITIONS + main_with(body), tmp_path).main)
    assert text in str(raised.value)
    assert line_of(tmp_path, raised.value.failure["fields"][WORKFLOW_FRAMES][0][1]).endswith("# here")


REFUSED = {
    "global PRICES\nPRICES = {}  # here": "a run cannot change it",
    "SEEN.append(1)  # here": "a run cannot change it",
    "await receive(f'paid-{await check(1)}')  # here": "constant name",
    "await ask(Form, user='a')  # here": "Form cannot be a form",
    "asyncio.run(None)  # here": "no real event loop for asyncio.run",
    "async with httpx.AsyncClient():  # here\n    pass": "httpx.AsyncClient is not deployed with the workflow",
    "async with CLIENT.stream('GET', ''):  # here\n    pass": "CLIENT.stream is not deployed",
    "await asyncio.gather(CLIENT.get(''))  # here": "CLIENT.get is not deployed",
    "async with LOCK:  # here\n    pass": "LOCK is not deployed",
    "await decorated()  # here": "has a decorator from a package",
    "import missing  # here": "this import fails",
    "print(locals())  # here": "cannot see the variables of a run",
}


def refusal_of(source: str, folder: Path) -> CompileError:
    with pytest.raises(CompileError) as raised:
        compile_workflow(module_of(DEFINITIONS + source, folder).main)
    return raised.value


def test_one_refusal_names_all_lines_with_their_reasons(tmp_path: Path) -> None:
    first = refusal_of(main_with("\n".join(REFUSED)), tmp_path)
    errors: list[Any] = [first, *first.others]
    assert len(errors) == len(REFUSED), first
    for error, reason in zip(errors, REFUSED.values(), strict=True):
        line = line_of(tmp_path, error.line)
        assert reason in error.reason
        assert line.endswith("# here")
        assert f"{tmp_path / 'flows.py'}:{error.line}: {error.reason}\n    {line}" in str(first)


def test_a_refusal_in_a_helper_names_its_caller(tmp_path: Path) -> None:
    error = refusal_of(main_with("await download()"), tmp_path)
    assert error.source_line.startswith("async def download")
    last = len((tmp_path / "flows.py").read_text().splitlines())
    assert str(error).endswith(f"called from {tmp_path / 'flows.py'}:{last}")


@pytest.mark.parametrize(
    ("parameters", "reason"),
    [
        ("n: asyncio.Lock", "values of the class Lock cannot be passed"),
    ],
)
def test_the_signature_is_checked(parameters: str, reason: str, tmp_path: Path) -> None:
    assert reason in refusal_of(main_with("return 1", parameters), tmp_path).reason


def test_a_result_that_is_declared_as_none_fails_the_run(tmp_path: Path) -> None:
    with pytest.raises(Failed, match="the result of main is declared as None"):
        simulate(module_of(main_with("return 1", "", "None"), tmp_path).main)
