"""Defines small projects, each with the workflow `flows.main`, and imports them.

A line `# FILE` begins a file. `«a¦b»` is `a` in the first version of a project, and `b` in the second.
"""

import importlib
import re
import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

SECRET = "secret-of-the-deployer"

HEAD = """\
import abc, asyncio, enum, functools, logging, os, typing
from dataclasses import dataclass, field
from typing import Any
from littlehorse.durable import task, workflow
"""
ECHO = """
@task
async def echo(n: int) -> int:
    return n
"""


def write(text: str, folder: Path, version: int = 1) -> None:
    """Writes the files of a project. The workflow of the second version always differs from the first."""
    text = re.sub(r"«(.*?)¦(.*?)»", rf"\{version}", textwrap.dedent(text))
    text = re.sub(r"(async def main\(.*:\n)( +)", rf"\1\2version = {version}\n\2", text)
    parts = re.split(r"^# (\S+\.py)\n", "# flows.py\n" + text, flags=re.MULTILINE)[1:]
    for name, source in dict(zip(parts[::2], parts[1::2], strict=True)).items():
        future = "".join(re.findall(r"from __future__.*\n", source))
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(future + HEAD + ECHO * (name == "flows.py") + source.replace(future, ""))


@contextmanager
def imported(folder: Path) -> Iterator[Any]:
    """Provides the module `flows` of a folder, and forgets the project's modules afterwards."""
    with mock.patch.object(sys, "path", [str(folder), *sys.path]), mock.patch.dict("os.environ", KEY=SECRET):
        importlib.invalidate_caches()
        try:
            yield importlib.import_module("flows")
        finally:
            for name, module in list(sys.modules.items()):
                places = vars(module).get("__file__"), vars(module).get("__path__")
                if any(str(folder) in str(each) for each in places):
                    del sys.modules[name]


PROJECTS = {
    "packages and imports": """
        import shop.prices as prices, shop.tax
        from shop.names import *
        @workflow
        async def main() -> Any:
            from shop import steps
            import xml.dom.minidom
            try:
                import missing as extra
            except ImportError:
                extra = None
            try:
                import json
            except ImportError:
                json = None
            n = await steps.twice(prices.net(10))
            return [n, shop.tax.RATE, GREETING, extra, json.dumps(1), xml.dom.minidom.parseString("<a/>").toxml()]
        # shop/__init__.py
        # shop/names.py
        GREETING = «"hi"¦"ho"»
        # shop/tax.py
        RATE = «2¦3»
        # shop/prices.py
        def net(n):
            from . import tax
            def inner(tax): return tax
            return inner(n) * tax.RATE
        # shop/steps.py
        from .tax import RATE
        @task
        async def add(a: int, b: int) -> int: return a + b
        async def twice(n): return await add(n, n * RATE)
    """,
    "models": """
        from __future__ import annotations
        from pydantic import BaseModel, Field, computed_field, field_validator
        if typing.TYPE_CHECKING:
            from nowhere import Ghost
        T = typing.TypeVar("T")
        Cents = typing.Annotated[int, Field(gt=«0¦100»)]
        Sku = typing.NewType("Sku", str)
        class Tree(BaseModel):
            leaf: Leaf | None = None
            children: list[Tree] = []
        class Leaf(BaseModel):
            cents: Cents
            sku: Sku = Sku("A")
            owner: Tree | None = None
            @field_validator("sku")
            @classmethod
            def known(cls, sku: str) -> str: return sku.upper()
            def twice(self, ghost: Ghost | None = None) -> int: return self.cents * «2¦3»
        class Page(BaseModel, typing.Generic[T]):
            items: list[T]
        @dataclass(slots=True)
        class Count:
            unit: typing.ClassVar[str] = "kg"
            n: int = 0
        @task
        async def grow(tree: Tree) -> Tree: return Tree(children=[tree])
        @workflow
        async def main() -> Any:
            page, count = Page[Leaf](items=[{"cents": 5, "sku": "b"}]), Count(1)
            await echo(1)
            tree = await grow(Tree(leaf=Leaf(cents=500)))
            await echo(1)
            return [tree.children[0].leaf.twice(), repr(page), repr(count), count.unit]
    """,
    "kinds of records": """
        import attrs, collections
        Point = collections.namedtuple("Point", «"x y"¦"y x"»)
        Color = enum.Enum("Color", "RED GREEN")
        class Rights(enum.Flag):
            READ = 1
            WRITE = «2¦4»
        class Pair(typing.NamedTuple):
            left: Point
            right: "Color" = Color.RED
        class Address(typing.TypedDict):
            city: str
        @attrs.define
        class Bag:
            items: list[int] = attrs.field(factory=list)
            class Tag(enum.Enum):
                NEW = «1¦2»
        Either = Pair | Bag
        START = Bag([«1¦2»])
        @workflow
        async def main() -> Any:
            kept = Pair(Point(1, 2)), Rights.READ | Rights.WRITE, Address(city="x"), Bag([1]), Bag.Tag.NEW, START
            for color in Color:
                await echo(color.value)
            return [repr(kept), isinstance(kept[0], Either)]
    """,
    "registries": """
        HANDLERS, STEPS = {}, []
        def handles(name):
            def register(cls):
                HANDLERS[name], cls.name = cls, name
                return cls
            return register
        @handles("a")
        class A:
            async def run(self): return [self.name, await echo(«1¦2»)]
        class Plugin(abc.ABC):
            known = []
            def __init_subclass__(cls, weight=0):
                cls.known.append(cls)
                cls.weight = weight
            @abc.abstractmethod
            async def run(self): ...
        class Heavy(Plugin, weight=«5¦6»):
            async def run(self): return await echo(self.weight)
        class Rule: ...
        class First(Rule):
            def apply(self): return «1¦2»
        class Second(Rule):
            def apply(self): return 3
        class Parser:
            known = {}
            def __init_subclass__(cls): Parser.known[cls.__name__] = cls
        class Csv(Parser): ...
        def parsers(): return list(Parser.known)
        @STEPS.append
        async def step(): return await echo(«7¦8»)
        @workflow
        async def main() -> Any:
            found = [await each().run() for each in [*HANDLERS.values(), *Plugin.known]]
            found += [Second().apply(), *(each().apply() for each in Rule.__subclasses__())]
            return [found, parsers(), await STEPS[0]()]
    """,
    "decorators and closures": """
        def times(factor):
            def decorate(function):
                @functools.wraps(function)
                def wrapper(n): return function(n) * factor
                return wrapper
            return decorate
        def logged(function):
            async def wrapper(*args): return [await function(*args)]
            return wrapper
        def adding(step): return lambda n: n + step
        @times(«2¦3»)
        @times(5)
        def same(n): return n
        @logged
        async def fetch(n): return await echo(n)
        @functools.cache
        def square(n): return n * «n¦0»
        @dataclass
        class Box:
            n: int
            def __label(self): return «"box"¦"case"»
            def label(self): return self.__label()
        @functools.singledispatch
        def kind(value): return "other"
        @kind.register
        def _(value: Box): return "box"
        one, ten = adding(«1¦2»), adding(10)
        SHIFTS = [lambda n, by=by: n + by for by in (1, «2¦3»)]
        power = functools.partial(pow, «2¦3»)
        @workflow
        async def main() -> Any:
            return [await fetch(1), same(1), square(3), kind(Box(1)), one(0), ten(0), [f(0) for f in SHIFTS], power(3)]
    """,
    "a table of methods": """
        class Base:
            def label(self): return «"base"¦"root"»
        class Box(Base):
            __size = 3
            def label(self): return super().label() * self.__size
        LABELS = {"box": Box.label}
        @workflow
        async def main() -> Any:
            bound = Box().label
            await echo(1)
            return [LABELS["box"](Box()), bound()]
    """,
    "tasks from factories and tables": """
        def scaling(name, factor):
            @task(name=name)
            async def scale(n: int, extra: tuple[int, ...] = (1,)) -> int: return n * factor + sum(extra)
            return scale
        @dataclass
        class Stage:
            title: str
            work: Any
        STAGES = [Stage(os.path.basename(name), scaling(name, len(name))) for name in ("a", "bb")]
        def pick(index): return STAGES[index].work
        def build():
            offset = «1¦2»
            class Local:
                def get(self): return offset
            @workflow
            async def main() -> Any:
                local = Local()
                return [await pick(0)(1), await pick(1)(1), local.get()]
            return main
        main = build()
    """,
    "worker-supplied objects with the project's classes": """
        import pydantic_settings
        from catalog import CATALOG, Item, Kind, Missing
        class Mode(enum.Enum):
            TEST = "test"
        class Settings(pydantic_settings.BaseSettings):
            key: str
            mode: Mode = Mode.TEST
            limit: int = 3
        settings = Settings()
        def is_test(): return settings.mode is Mode.TEST and len(settings.key) > 0
        @workflow
        async def main() -> Any:
            item = CATALOG.find("tea")
            await echo(settings.limit)
            try:
                CATALOG.find("cake")
            except Missing:
                return [isinstance(item, Item), item == Item(Kind.DRINK), item.kind is Kind.DRINK, is_test()]
        # catalog.py
        class Missing(Exception): ...
        class Kind(enum.Enum):
            DRINK = 1
        @dataclass
        class Item:
            kind: Kind
            def __iter__(self): yield self.kind
        class Catalog:
            def __init__(self): self.key = os.environ["KEY"]
            def find(self, name):
                if name != "tea": raise Missing(name)
                return Item(Kind.DRINK)
        CATALOG = Catalog()
    """,
    "secrets": """
        import types, config
        from config import DERIVED
        config.ASSIGNED = config.REPLACED = os.environ["KEY"]
        class Config:
            KEY = os.environ["KEY"]
        @dataclass
        class Options:
            key: str = field(default_factory=lambda: os.getenv("KEY"))
        def read(name): return os.environ[name]
        def signer(key): return lambda: key
        A, OPTIONS = Config.KEY, Options()
        B = (lambda: os.environ["KEY"])()
        C = "".join(map(read, ["KEY"]))
        SPACE = types.SimpleNamespace(key=os.environ["KEY"])
        TABLE = {"key": os.environ["KEY"], "read": read}
        bound, closed = functools.partial(signer, read("KEY")), signer(read("KEY"))
        def lazily(): yield DERIVED
        @dataclass
        class Order:
            async def upload(self):
                await asyncio.to_thread(print, A)
        def lengths():
            keys = [A, B, C, OPTIONS.key, SPACE.key, TABLE["key"], bound()(), closed(), *lazily(), Config.KEY]
            return [len(each) for each in (*keys, config.ASSIGNED, config.REPLACED)]
        @workflow
        async def main() -> Any:
            return [repr(Order()), lengths()]
        # config.py
        ASSIGNED, REPLACED = None, "default"
        DERIVED = f"Bearer {os.environ['KEY']}"
    """,
    "state of the worker": """
        import state
        from state import STOCK, Limits
        LIMIT = 4
        class Copy:
            LIMIT = LIMIT
        @task
        async def restock() -> None:
            STOCK["tea"], state.level, Limits.most = 9, 2, 7
        def memo(n, seen={}): return seen.setdefault(n, n)
        def report(): return [STOCK["tea"], state.level, Limits.most, Copy.LIMIT, memo(1), globals_of()]
        def globals_of(): return globals()["LIMIT"]
        async def fetch(): return await asyncio.to_thread(int, "5")
        def blocking():
            import concurrent.futures
            call = fetch()
            return concurrent.futures.ThreadPoolExecutor().submit(asyncio.run, call).result()
        @workflow
        async def main() -> Any:
            await restock()
            return [report(), blocking()]
        # state.py
        STOCK = {"tea": 1}
        level = 1
        class Limits:
            most = 1
    """,
    "an ORM": """
        class Meta(type):
            tables = []
            def __init__(cls, *parts):
                assert cls.__name__ not in Meta.tables
                Meta.tables.append(cls.__name__)
        class Model(metaclass=Meta): ...
        class Row(Model):
            class Missing(Exception): ...
            @classmethod
            def get(cls): raise cls.Missing("none")
        @workflow
        async def main() -> Any:
            try:
                Row.get()
            except Row.Missing as error:
                await echo(1)
                return [str(error), Meta.tables]
    """,
    "annotations that are read": """
        def checked(function):
            def wrapper(n): return typing.get_type_hints(function)["n"](n)
            return wrapper
        @checked
        def convert(n: «str¦int»): ...
        @workflow
        async def main() -> Any:
            return convert(await echo(1))
    """,
    "logging": """
        log, RECORDS = logging.getLogger(__name__), []
        class Keeping(logging.Handler):
            def emit(self, record): RECORDS.append([record.name, record.module, record.funcName, record.lineno])
        log.handlers, log.propagate = [Keeping()], False
        def note(): log.warning("b")
        def taken(): return [RECORDS.pop(), RECORDS.pop()]
        @workflow
        async def main() -> Any:
            await echo(1)
            log.warning("a")
            note()
            return taken()
    """,
}
PROJECTS["long chains"] = (
    "@workflow\nasync def main() -> Any:\n    return f60()\ndef f0(): return «1¦2»\nclass C0: ...\n"
    + "".join(f"def f{n + 1}(): return f{n}() + bool(C60)\nclass C{n + 1}: inner = C{n}\n" for n in range(60))
)
if sys.version_info >= (3, 12):
    PROJECTS["type parameters"] = """
        from pydantic import BaseModel
        type Many[T] = list[T]
        type Shape = Box[int] | None
        @dataclass
        class Box[T]:
            item: T
            more: Many[T] = field(default_factory=list)
            async def get[U](self, other: U) -> T: return await echo(self.item * «1¦2»)
        class Page[T](BaseModel):
            items: Many[T]
        def first[T](items: list[T]) -> T: return items[«0¦1»]
        @workflow
        async def main() -> Any:
            box: Shape = Box[int](3)
            page = Page[int](items=["1", 2])
            return [await box.get(1), first(page.items), repr(box)]
    """
