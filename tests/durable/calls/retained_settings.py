"""Writes a module for each seed: a workflow that takes settings from some holder, and waits while they change.

The settings are a secret key from the environment, and a fee in the source. A result has only a digest of the key.
"""

import random
import re
import textwrap
from typing import NamedTuple

_HEAD = """
import functools
import os
import pkgutil
import types
import zlib
from dataclasses import dataclass
from typing import NamedTuple

from pydantic import BaseModel
from pydantic_settings import BaseSettings

from littlehorse.durable import emit, receive, task, workflow

@task(name="show-SEED", reveals=True)
async def show(text: str) -> str:
    return text

@task(name="charge-SEED", reveals=True)
async def charge(text: str) -> str:
    return "charged " + text

def summary(key, fee):
    return f"{zlib.crc32(key.encode())} {fee}"

async def pause():
    await emit("begun", "yes")
    await receive("go")

class Box:
    def __init__(self, content): self.content = content
"""

_KEY = 'os.getenv("SHOP_KEY_SEED", "")'
_FIELDS = "    key: str\n    fee: int\n"
_INIT = "    def __init__(self, key, fee): self.key, self.fee = key, fee\n"
_PAY = "    async def pay(self): return await show(summary(self.key, self.fee))\n"
_NEW = f"Config(key={_KEY}, fee=FEE)"


class Value(NamedTuple):
    """The class of some settings, the expression that makes them, and one that reads them from `IT`."""

    definition: str
    made: str = _NEW
    read: str = "await show(summary(IT.key, IT.fee))"


VALUES = {
    "dataclass": Value(f"@dataclass\nclass Config:\n{_FIELDS}"),
    "slots": Value(f"@dataclass(frozen=True, slots=True)\nclass Config:\n{_FIELDS}"),
    "model": Value(f"class Config(BaseModel):\n{_FIELDS}"),
    "named tuple": Value(f"class Config(NamedTuple):\n{_FIELDS}"),
    "namespace": Value("Config = types.SimpleNamespace"),
    "dict": Value("", f'{{"key": {_KEY}, "fee": FEE}}', 'await show(summary(IT["key"], IT["fee"]))'),
    "pair": Value("", f"({_KEY}, FEE)", "await show(summary(*IT))"),
    "settings": Value(
        'class Config(BaseSettings):\n    shop_key_SEED: str = ""\n    fee: int = FEE',
        "Config()",
        "await show(summary(IT.shop_key_SEED, IT.fee))",
    ),
    "object": Value(f"class Config:\n{_INIT}"),
    "service": Value(f"class Config:\n{_INIT}{_PAY}", read="await IT.pay()"),
    "service record": Value(f"@dataclass\nclass Config:\n{_FIELDS}{_PAY}", read="await IT.pay()"),
}

_FACTORY = "def create(config):\n    WORKFLOW\n    return flow\n"
_APP = """
class App:
    def __init__(self, config):
        self.config = config
        WORKFLOW
        self.flow = flow
"""

HOLDERS = {
    "global": ("config = MADE\nWORKFLOW", "config"),
    "loaded": ("def load():\n    return MADE\nconfig = load()\nWORKFLOW", "config"),
    "cache": ("@functools.cache\ndef get():\n    return MADE\nWORKFLOW", "get()"),
    "cache with a size": ("@functools.lru_cache\ndef get(name):\n    return MADE\nWORKFLOW", 'get("a")'),
    "lazy": ("_it = None\ndef get():\n    global _it\n    _it = _it or MADE\n    return _it\nWORKFLOW", "get()"),
    "table": ('ALL = {"main": [MADE]}\nWORKFLOW', 'ALL["main"][0]'),
    "box": ("app = Box(MADE)\nWORKFLOW", "app.content"),
    "class": ("class App:\n    config = MADE\nWORKFLOW", "App.config"),
    "registry": ('ALL = {}\ndef register(it): ALL["a"] = it\nregister(MADE)\nWORKFLOW', 'ALL["a"]'),
    "factory": (f"{_FACTORY}flow = create(MADE)", "config"),
    "factory in a list": (f"{_FACTORY}FLOWS = [create(MADE)]\nflow = FLOWS[0]", "config"),
    "application": (f"{_APP}app = App(MADE)\nflow = app.flow", "self.config"),
    "getter": ("def make(it):\n    return lambda: it\nget = make(MADE)\nWORKFLOW", "get()"),
}
"""The statements around the workflow, and the expression by which it gets the settings."""

_TAKE = "async def take():\n    it = HELD\n    await pause()\n    return it"

USES = {
    "each time": ("pass", "HELD", "await pause()", "HELD"),
    "variable": ("it = HELD", "it", "await pause()", "it"),
    "alias": ("it = HELD", "it", "await pause()\nother = it", "other"),
    "list": ("both = [HELD]", "both[0]", "await pause()\nboth.append(1)", "both[0]"),
    "attribute": ("box = Box(HELD)", "box.content", "await pause()\nbox.count = 1", "box.content"),
    "helper": (_TAKE, "HELD", "late = await take()", "late"),
}
"""Twice a statement, and where the settings are after it."""

_STEP = "@dataclass\nclass Step:\n    action: object\n    key: str\n"
_BANK = f"""
class Bank:
    def __init__(self, name): self.key, self.name = {_KEY}, name
    async def pay(self): return await charge(self.name + summary(self.key, 0))
NAMES = os.getenv("SHOP_BANKS", "eu us").split()
"""
_CLIENTS = f"""
import httpx
def connect(name): return httpx.Client(base_url="http://" + name, headers={{"key": {_KEY}}}, verify=False)
NAMES = [«"new", »*os.getenv("SHOP_BANKS", "eu us").split()]
"""
_GATEWAYS = f"""
class Gateway:
    def __init__(self, name): self.key, self.name = {_KEY}, name
ALL = [Gateway(name) for name in [«"new", »*os.getenv("SHOP_BANKS", "eu us").split()]]
"""

LOOPS = {
    "steps": (
        f'{_STEP}ALL = [«Step(show, "new"), »Step(charge, {_KEY}), Step(show, "")]',
        "ALL",
        "it.action(summary(it.key, 0))",
    ),
    "pairs": (f'ALL = [«(show, "new"), »(charge, {_KEY}), (show, "")]', "ALL", "it[0](summary(it[1], 0))"),
    "banks": (f'{_BANK}ALL = [«Bank("new"), »*map(Bank, NAMES)]', "ALL", "it.pay()"),
    "banks by name": (f'{_BANK}ALL = {{name: Bank(name) for name in [«"new", »*NAMES]}}', "ALL.values()", "it.pay()"),
    "banks in a box": (f'{_BANK}app = Box(tuple(map(Bank, [«"new", »*NAMES])))', "app.content", "it.pay()"),
    "clients": (f"{_CLIENTS}ALL = [connect(name) for name in NAMES]", "ALL", "charge(it.base_url.host)"),
    "client pairs": (f"{_CLIENTS}ALL = [(1, connect(name)) for name in NAMES]", "ALL", "charge(it[1].base_url.host)"),
    "gateways": (_GATEWAYS, "ALL", "charge(it.name + str(it in ALL))"),
    "by path": (f'{_BANK}ALL = [pkgutil.resolve_name(__name__ + ":Bank")(n) for n in NAMES]', "ALL", "it.pay()"),
}
"""A table, its items, and the call for each. The second release adds the text between `«` and `»`."""

_LOOP = """\
done = []
for it in {}:
    done.append(await {call})
    if len(done) == 1:
        await pause()
        done.append(await {call})
return done"""


class RetainedSettings:
    """The module of a seed, whose workflow is `flow`."""

    def __init__(self, seed: int) -> None:
        draw = random.Random(seed)
        self.seed = seed
        self.is_loop = draw.random() < 0.15
        self.edits_data = draw.random() < 0.4
        self._edits_workflow = draw.random() < 0.5
        if self.is_loop:
            self.kind = draw.choice(list(LOOPS))
            table, items, call = LOOPS[self.kind]
            self._statements = f"{table}\nWORKFLOW"
            self._body = _LOOP.format(items, call=call)
            return
        holder = draw.choice(list(HOLDERS))
        # A run cannot keep an object that equals only itself from a cached function with parameters, and says so.
        unkept = ("object", "service") if holder == "cache with a size" else ()
        name = draw.choice([name for name in VALUES if name not in unkept])
        use = draw.choice(list(USES))
        self.kind = f"{name} in {holder}, {use}"
        value = VALUES[name]
        statements, held = HOLDERS[holder]
        self._statements = f"{value.definition}\n{statements.replace('MADE', value.made)}"
        take, first, wait, second = USES[use]
        reads = [value.read.replace("IT", place) for place in (first, second)]
        self._body = f"{take}\nfirst = {reads[0]}\n{wait}\nreturn [first, {reads[1]}]".replace("HELD", held)

    def source(self, is_second: bool = False) -> str:
        """Returns the first or the second release."""
        body = f'await show("new")\n{self._body}' if is_second and self._edits_workflow else self._body
        workflow = f'@workflow(name="flow-SEED")\nasync def flow() -> list[str]:\n{textwrap.indent(body, "    ")}'
        text = _HEAD + re.sub("( *)WORKFLOW", lambda found: textwrap.indent(workflow, found[1]), self._statements)
        is_edited = is_second and self.edits_data
        text = re.sub("«(.*?)»", r"\1" if is_edited else "", text)
        return text.replace("FEE", "2900" if is_edited else "19").replace("SEED", str(self.seed)) + "\n"
