"""Generates programs with protocols, abstract and generic classes, descriptors, constants and aliases of globals.

    python -m tests.durable.generated.objects --seeds 2000

These programs need a whole module, unlike those of `programs.py`. The oracle is the same module with decorators that do
nothing. Each program runs with and without masks, on a worker with a cache, on a worker without one, and in a `World`.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import sys
import textwrap
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from types import ModuleType
from typing import NamedTuple
from unittest import mock

from littlehorse.testing import World
from tests.durable.generated.comparison import imported
from tests.durable.simulated.runs import compiled, simulate
from tests.durable.simulated.workers import Mode

_HEAD = """
import abc, functools, types, typing
from dataclasses import dataclass, field
from littlehorse.durable import task, workflow
DECORATORS
T = typing.TypeVar("T")
REPORTS = []
@task
async def step(n: int) -> int: return n + 1
@task
async def report(text: str) -> None: REPORTS.append(text)
"""
_PLAIN_DECORATORS = "task = lambda function: function\nworkflow = lambda masked: task"
_SEEDS_PER_PROCESS = 100


class Feature(NamedTuple):
    """A part of a program. `$` stands for its number, and `see(x)` records a value."""

    definitions: str
    opening: str
    actions: list[str]
    """Statements that may follow the opening in any order."""
    closing: str
    reset: str = "pass"
    """Restores its globals."""


_BASES = ("", "typing.Protocol", "typing.Protocol[T]", "abc.ABC", "metaclass=abc.ABCMeta", "typing.Generic[T]")
_DESCRIPTORS = (
    "rate = 2",
    "rate = Doubled$()",
    "@property\n    def rate(self): return self.base + 1",
    "@functools.cached_property\n    def rate(self): return self.base * 3",
    "rate = property(lambda self: self.base - 1)",
)


def _classes(draw: random.Random) -> Feature:
    base = draw.choice(_BASES)
    is_protocol = "Protocol" in base
    is_checkable = is_protocol and draw.random() < 0.5
    parent = draw.choice(["Port$[int]" if "[T]" in base else "Port$", "Port$", ""])
    define, wait = draw.choice([("async def", "await "), ("def", "")])
    definitions = f"""
class Doubled$:
    def __set_name__(self, owner, name): self.name = name
    def __get__(self, instance, owner=None): return self if instance is None else 2 * instance.base
{"@typing.runtime_checkable" * is_checkable}
class Port$({base}):
    {draw.choice(["", "@abc.abstractmethod"])}
    {define} pay(self, n): ...
    {define} twice(self, n): return {wait}self.pay({wait}self.pay(n))
class Bank$({parent}):
    {draw.choice(_DESCRIPTORS)}
    def __init__(self, base): self.base = base
    @classmethod
    def open(cls, base): return cls(base)
    {define} pay(self, n): return self.rate + {"await step(n)" if wait else "n"}
{draw.choice(["@dataclass", "@dataclass(frozen=True)"])}
class Shop$(typing.Generic[T]):
    port: {draw.choice(["T", "Port$"])}
    {define} buy(self, n): return {wait}self.port.pay(n)
"""
    opening = f"shop$ = {draw.choice(['Shop$', 'Shop$[Bank$]'])}({draw.choice(['Bank$', 'Bank$.open'])}(n))"
    actions = [f"see({wait}shop$.buy(n))", "shop$.port.base += 1", "see(shop$.port.rate)"]
    actions += [f"see({wait}shop$.port.twice(n))"] * bool(parent)
    actions += ["see(isinstance(shop$.port, Port$))"] * (is_checkable or not is_protocol)
    return Feature(definitions, opening, actions, actions[0])


_VERDICTS = (
    "class Verdict$:\n    def __init__(self, label): self.label = label",
    "class Verdict$:\n    def __init__(self, label): self.label, self.rules = label, [label]",
    "class Verdict$:\n    __slots__ = ('label',)\n    def __init__(self, label): self.label = label",
    "class Verdict$:\n    label = ''\n    def __init__(self, label): pass",
    "class Verdict$:\n    def __init__(self, label): self.label = label\n    def __iter__(self): yield self.label",
    "@dataclass(eq=False)\nclass Verdict$:\n    label: str",
)
_CONSTANT_HOMES = (
    ("CLEAR$, FRAUD$ = Verdict$('a'), Verdict$('b')", "CLEAR$", "FRAUD$"),
    ("CLEAR$ = Verdict$('a')\nFRAUD$ = Verdict$('b')", "CLEAR$", "FRAUD$"),
    ("ALL$ = {'a': Verdict$('a'), 'b': Verdict$('b')}", "ALL$['a']", "ALL$['b']"),
    ("ALL$ = (Verdict$('a'), Verdict$('b'))", "ALL$[0]", "ALL$[1]"),
    ("Verdict$.CLEAR = Verdict$('a')\nVerdict$.FRAUD = Verdict$('b')", "Verdict$.CLEAR", "Verdict$.FRAUD"),
)
_WRAPPERS = (
    ("Verdict$", "{}", ""),
    ("Verdict$ | None", "{}", ""),
    ("typing.Any", "{}", ""),
    ("list[Verdict$]", "[{}]", "[0]"),
    ("dict", "dict(found={})", "['found']"),
    ("Finding$", "Finding$({})", ".verdict"),
)


def _constants(draw: random.Random) -> Feature:
    home, clear, fraud = draw.choice(_CONSTANT_HOMES)
    annotation, wrapper, path = draw.choice(_WRAPPERS)
    definitions = f"""
{draw.choice(_VERDICTS)}
{home}
@dataclass
class Finding$:
    verdict: Verdict$
@task
async def screen$(n: int) -> {annotation}: return {wrapper.format(f"[{clear}, {fraud}, Verdict$('b')][n % 3]")}
@task
async def judge$(verdict: Verdict$) -> list[bool]: return [verdict == {clear}, verdict is {fraud}]
"""
    opening = f"verdict$ = (await screen$(n)){path}"
    actions = [
        f"see([verdict$ == {clear}, verdict$ is {fraud}, verdict$.label])",
        f"see(verdict$ == (await screen$(n)){path})",
        f"see(await judge$({fraud}))",
        f"verdict$ = (await screen$(n + 1)){path}",
    ]
    return Feature(definitions, opening, actions, "see(await judge$(verdict$))")


_DATA = (
    ("[]", "data.append(n)", "list(data)"),
    ("{'n': 0}", "data['n'] += n", "data['n']"),
    ("{'all': []}", "data['all'].append([n])", "repr(data)"),
    ("set()", "data.add(len(data))", "sorted(data)"),
    ("deque()", "data.appendleft(n)", "list(data)"),
    ("defaultdict(int)", "data[n] += 1", "dict(data)"),
    ("Counter()", "data[n] += 1", "dict(data)"),
    ("types.SimpleNamespace(n=0)", "data.n += n", "data.n"),
    ("Usage$()", "data.calls.append(n)", "list(data.calls)"),
    ("Meter$()", "data.n += n", "data.n"),
)
_DATA_HOMES = (
    ("HOME$ = {}\ndef find$(): return HOME$.setdefault('key', NEW)", "HOME$.clear()"),
    ("HOME$ = {}\ndef find$(): return HOME$.setdefault((1, 2), {}).setdefault(3, NEW)", "HOME$.clear()"),
    ("HOME$ = []\ndef find$():\n    if not HOME$: HOME$.append(NEW)\n    return HOME$[0]", "HOME$.clear()"),
    ("HOME$ = None\ndef find$():\n    global HOME$\n    if HOME$ is None: HOME$ = NEW\n    return HOME$", ""),
    ("class Home$:\n    table = {}\ndef find$(): return Home$.table.setdefault(1, NEW)", "Home$.table.clear()"),
    (
        "class Home$:\n    def __init__(self): self.table = {}\nHOME$ = Home$()\n"
        "def find$(): return HOME$.table.setdefault(1, NEW)",
        "HOME$.table.clear()",
    ),
)


def _aliases(draw: random.Random) -> Feature:
    new, change, read = draw.choice(_DATA)
    home, reset = draw.choice(_DATA_HOMES)
    holder, alias = draw.choice([("{}", "mine$"), ("[{}]", "mine$[0]"), ("dict(it={})", "mine$['it']")])
    definitions = f"""
@dataclass
class Usage$:
    calls: list = field(default_factory=list)
class Meter$:
    def __init__(self): self.n = 0
{home.replace("NEW", new)}
def change$(data, n): {change}
def read$(data): return {read}
def drop$(): {reset or "global HOME$; HOME$ = None"}
@task
async def change_in_task$(n: int, drops: bool) -> None:
    change$(find$(), n)
    if drops: drop$()
"""
    opening = f"mine$ = {holder.format('find$()')}"
    closing = f"see([read$({alias}), read$(find$()), {alias} is find$()])"
    actions = [
        f"change$({alias}, n)",
        "change$(find$(), await step(n))",
        f"await change_in_task$(n, {draw.random() < 0.3})",
        draw.choice([opening, "drop$()"]),
        closing,
    ]
    return Feature(definitions, opening, actions, closing, "drop$()")


def generate(seed: int) -> str:
    """Returns the source of a module with the workflow `main` and the function `reset`."""
    draw = random.Random(seed)
    definitions, openings, actions, closings, resets = ([] for _ in range(5))
    for number, kind in enumerate(draw.choices([_classes, _constants, _aliases], k=draw.randint(1, 2))):
        feature = kind(draw)
        definitions.append(feature.definitions.replace("$", str(number)))
        openings.append(feature.opening.replace("$", str(number)))
        actions += [action.replace("$", str(number)) for action in feature.actions]
        closings.append(feature.closing.replace("$", str(number)))
        resets.append(feature.reset.replace("$", str(number)))
    middle = [*draw.choices(actions, k=draw.randint(1, 5)), "await step(n)"]
    draw.shuffle(middle)
    body = "\n".join(["seen = []", *openings, *middle, *closings, "await report(repr(seen))"])
    body = textwrap.indent(body.replace("see(", "seen.append("), "    ")
    main = f"@workflow(masked=MASKED)\nasync def main(n: int) -> None:\n{body}\n"
    return "".join([_HEAD, *definitions, f"def reset(): {'; '.join(resets)}\n", main])


def _in_world(module: ModuleType, n: int) -> None:
    with mock.patch.object(module.main, "compile", partial(compiled, module.main)), World() as world:
        world.allow(module)
        run = world.run(module.main, n)
        if not module.REPORTS:
            run.result()


def _report_of(module: ModuleType, execute: Callable[[], object]) -> str:
    module.reset()
    try:
        execute()
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return module.REPORTS.pop()


def _differences(seed: int) -> Iterator[str]:
    source, n = generate(seed), 1 + seed % 3
    with imported(source.replace("DECORATORS", _PLAIN_DECORATORS).replace("MASKED", "()")) as module:
        asyncio.run(module.main(n))
        (expected,) = module.REPORTS
    for masked, cached in (("()", Mode.CACHED), ("'n'", Mode.TRACKED)):
        with imported(source.replace("DECORATORS", "").replace("MASKED", masked)) as module:
            if not compiled(module.main).has_exact_masks:
                yield f"seed {seed}: the analysis of masks has failed"
            ways = {
                cached.value: partial(simulate, module.main, n, mode=cached),
                "without a cache": partial(simulate, module.main, n, mode=Mode.RELOADED),
                "World": partial(_in_world, module, n),
            }
            for name, execute in ways.items():
                if (found := _report_of(module, execute)) != expected:
                    yield f"seed {seed}, masked={masked}, {name}: CPython has {expected}, the run {found}"


def differences(seeds: range) -> list[str]:
    """Describes each execution that differs from CPython. A crash of the compiler raises CompileError."""
    return [difference for seed in seeds for difference in _differences(seed)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=2000, help="number of programs")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    given = parser.parse_args()
    seeds = range(given.first, given.first + given.seeds)
    shares = [seeds[start : start + _SEEDS_PER_PROCESS] for start in range(0, len(seeds), _SEEDS_PER_PROCESS)]
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        found = [difference for share in pool.map(differences, shares) for difference in share]
    print(*found, f"{len(seeds)} programs, {len(found)} differences", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
