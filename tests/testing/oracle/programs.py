"""Generates workflows that nest tasks, waits, branches and cleanups. Each returns what it has seen, in that order."""

import importlib.util
import itertools
import random
import sys
import textwrap
from pathlib import Path

from littlehorse.testing import World
from tests.testing.oracle import tasks

HEAD = """\
import asyncio
from littlehorse.durable import ask, each, on, receive, shielded, workflow
from tests.testing.oracle.tasks import HOUR, Consent, Declined, once, retried, threaded
"""

# BLOCK stands for further statements, BRANCH for the call of a new helper, and HOURS for a duration of its own.
COMPOUNDS = (
    "BLOCK\nBLOCK",
    "try:\n    BLOCK\nexcept Declined:\n    BLOCK",
    "try:\n    BLOCK\nexcept Exception as error:\n    log.append(type(error).__name__)",
    "try:\n    BLOCK\nexcept BaseException:\n    BLOCK\n    raise",
    "try:\n    BLOCK\nexcept BaseException:\n    with shielded():\n        BLOCK\n    raise",
    "try:\n    BLOCK\nfinally:\n    BLOCK",
    "with shielded():\n    BLOCK",
    "async with asyncio.timeout(HOURS):\n    BLOCK",
    "try:\n    async with asyncio.timeout(HOURS):\n        BLOCK\nexcept TimeoutError:\n    BLOCK",
    "await asyncio.gather(BRANCH, BRANCH)",
    "await asyncio.gather(BRANCH, BRANCH, return_exceptions=True)",
    "await each([BRANCH, BRANCH, BRANCH], at_once=2)",
    "async with asyncio.TaskGroup() as group:\n    group.create_task(BRANCH)\n    group.create_task(BRANCH)",
    "rivals = [asyncio.create_task(BRANCH), asyncio.create_task(BRANCH)]\n"
    "await asyncio.wait(rivals, return_when=asyncio.FIRST_COMPLETED)\n"
    "for rival in rivals:\n    rival.result() if rival.done() else rival.cancel()",
    "log += await CHILD",
    "log += await CHILD",
)


class Program:
    """The workflow of a seed, imported from a file in a folder. Greater `depths` make its two parts smaller."""

    def __init__(self, seed: int, folder: Path, depths: tuple[int, int] = (0, 1)) -> None:
        self.seed = seed
        self._draw = random.Random(seed)
        self._numbers = itertools.count(1)
        self._hours = self._draw.sample(range(10, 5000, 10), 100)
        self._functions: list[str] = []
        self._events: list[str] = []
        self._has_form = False
        body = f"{self._block(depths[0], is_compound=True)}\n{self._block(depths[1])}"
        if self._draw.random() < 0.25:
            self._events.append("noted")
            body = f"@on('noted')\nasync def note(text: str) -> None:\n    {self._call()}\n{body}"
        name = self._workflow(body)
        self.source = "\n\n".join([HEAD, *self._functions])
        file = folder / f"story_{seed}.py"
        file.write_text(self.source)
        spec = importlib.util.spec_from_file_location(file.stem, file)
        module = sys.modules[file.stem] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        self.workflow = getattr(module, name)

    def __enter__(self) -> "Program":
        return self

    def __exit__(self, *error: object) -> None:
        del sys.modules[f"story_{self.seed}"]

    def test(self, world: World) -> None:
        world.allow(tasks)
        world.may_raise(tasks.once, tasks.Declined())
        for name in self._events:
            world.send_event(name, name)
        if self._has_form:
            world.answer(tasks.Consent("yes"))
        world.run(self.workflow)

    def _workflow(self, body: str) -> str:
        name = f"flow{self.seed}x{next(self._numbers)}"
        body = textwrap.indent(f"log: list[str] = []\n{body}\nreturn log", "    ")
        self._functions.append(f"@workflow\nasync def {name}() -> list[str]:\n{body}\n")
        return name

    def _call(self) -> str:
        return f"log.append(await {self._draw.choice(tasks.TASKS).__name__}('t{next(self._numbers)}'))"

    def _leaf(self) -> str:
        share = self._draw.random()
        if share < 0.08:
            return f"await asyncio.sleep({self._hours.pop()} * HOUR)"
        if share < 0.16:
            self._events.append(f"event{next(self._numbers)}")
            return f"log.append(await receive('{self._events[-1]}', str))"
        if share < 0.2 and not self._has_form:
            self._has_form = True
            return "log.append((await ask(Consent, user='ada')).text)"
        return self._call()

    def _block(self, depth: int, is_compound: bool = False) -> str:
        if self._draw.random() < (0, 0.5, 0.8, 1)[depth] and not is_compound:
            return self._leaf()
        return "\n".join(self._filled(line, depth + 1) for line in self._draw.choice(COMPOUNDS).splitlines())

    def _filled(self, line: str, depth: int) -> str:
        if line.endswith("BLOCK"):
            return textwrap.indent(self._block(depth), line.removesuffix("BLOCK"))
        if "CHILD" in line:
            return line.replace("CHILD", f"{self._workflow(self._block(depth))}()")
        if "HOURS" in line:
            return line.replace("HOURS", f"{self._hours.pop()} * HOUR")
        while "BRANCH" in line:
            name = f"branch{next(self._numbers)}"
            body = textwrap.indent(self._block(depth), "    ")
            self._functions.append(f"async def {name}(log: list[str]) -> None:\n{body}\n")
            line = line.replace("BRANCH", f"{name}(log)", 1)
        return line
