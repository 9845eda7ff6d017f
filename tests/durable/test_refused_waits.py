"""Forms of concurrency that have no exact translation are refused with their line and a way out."""

import importlib.util
import sys
import textwrap
from pathlib import Path

import pytest

from littlehorse.durable import CompileError
from littlehorse.durable.compiler import compile_workflow

HEAD = """
import asyncio, time
from dataclasses import dataclass
from datetime import timedelta
from littlehorse.durable import ask, each, on, receive, task, until, workflow

@dataclass
class Form:
    items: list[str]

@task
async def step(number: int) -> int:
    return number

async def grow(numbers: list[int]) -> None:
    numbers.append(await step(1))

@workflow
async def flow(count: int) -> None:
"""

# The way out, and a body whose refused line ends with `#`.
CASES = [
    ("use asyncio.TaskGroup", "asyncio.create_task(step(1))  #"),
    ("use asyncio.TaskGroup", "await asyncio.wait([step(1)])  #"),
    ("total_seconds", "await asyncio.sleep(timedelta(days=1))  #"),
    ("remove `as`", "async with asyncio.timeout(1) as timeout:  #\n    pass"),
    ("write `await`", "calls = [step(1)]  #\nawait asyncio.gather(*calls)\nawait asyncio.gather(*calls)"),
    ("write `await`", "call = step(1)  #\nfor _ in range(2):\n    await asyncio.gather(call)"),
    ("return_exceptions=True or False", "await asyncio.gather(step(1), return_exceptions=count > 0)  #"),
    ("a branch has a copy", "a = [1]\na = a + [2]\nawait asyncio.gather(grow(a), grow(a))  #"),
    ("a branch has a copy", "a = [[1]]\nawait asyncio.gather(*[grow(it) for it in a])  #"),
    (
        "use asyncio.TaskGroup or return_exceptions=True",
        "while count:\n    try:\n        await asyncio.gather(step(1), receive('a'))  #\n"
        "    except Exception:\n        pass",
    ),
    (
        "after the block",
        "async with asyncio.TaskGroup() as group:\n    first = group.create_task(step(1))\n    first.result()  #",
    ),
    ("convert the value", "for it in await asyncio.gather(step(1), return_exceptions=True):\n    await step(it)  #"),
    ("assign it once", "if count:\n    lock = asyncio.Lock()  #"),
    ("constant name", "await receive(f'paid-{count}')  #"),
    ("put str", "await receive('paid', key=count)  #"),
    ("asyncio.timeout", "await until(lambda: time.time() > count)  #"),
    ("cannot be `async`", "@on('a')\nasync def handler() -> None:  #\n    pass"),
    ("directly in the workflow", "if count:\n    @on('a')  #\n    def handler() -> None:\n        pass"),
    ("use until", "@on('a')\ndef handler() -> None:\n    pass\nawait receive('a')  #"),
    ("use str, int, float or bool", "await ask(Form, user='a')  #"),
]


@pytest.mark.parametrize(("way_out", "body"), CASES)
def test_it_is_refused(way_out: str, body: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "refused.py"
    file.write_text(HEAD + textwrap.indent(body, "    ") + "\n")
    spec = importlib.util.spec_from_file_location("refused", file)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    monkeypatch.setitem(sys.modules, "refused", module)
    spec.loader.exec_module(module)
    with pytest.raises(CompileError) as raised:
        compile_workflow(module.flow)
    assert way_out in raised.value.reason
    assert raised.value.source_line.endswith("#")
