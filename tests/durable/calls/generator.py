"""Writes a module for each seed: a function, its decorators, one call of it, and a setting that it or its caller reads.

The result of the call is a text with everything that each decorator and the function have seen.
"""

import random
from dataclasses import dataclass

PACKAGE = "shop"

KIT = '''
import functools
import inspect
import os


def around(change):
    """Makes a decorator that records the call, and changes it."""

    def decorate(function):
        @functools.wraps(function)
        def plain(*args, **kwargs):
            seen = repr((args, kwargs))
            args, kwargs = change(args, kwargs)
            return seen + function(*args, **kwargs)

        @functools.wraps(function)
        async def awaiting(*args, **kwargs):
            seen = repr((args, kwargs))
            args, kwargs = change(args, kwargs)
            return seen + await function(*args, **kwargs)

        return awaiting if inspect.iscoroutinefunction(function) else plain

    return decorate


watching = around(lambda args, kwargs: (args, kwargs))
taking_keyword = around(lambda args, kwargs: (args, {key: kwargs[key] for key in kwargs if key != "tenant"}))
taking_first = around(lambda args, kwargs: (args[1:], kwargs))
adding_keyword = around(lambda args, kwargs: (args, {"session": "opened", **kwargs}))
adding_first = around(lambda args, kwargs: (("opened", *args), kwargs))


def forwarding(function):
    @functools.wraps(function)
    def plain(*args, **kwargs):
        return function(*args, **kwargs)

    return plain


def override(table, key, variable):
    table[key] = os.getenv(variable, table[key])


def override_attribute(holder, name, variable):
    setattr(holder, name, os.getenv(variable, getattr(holder, name)))
'''

SHARED_MODULES = {"__init__": "", "kit": KIT, "live": 'LEVEL = "live"', "trial": 'LEVEL = "trial"'}

_HEAD = """
import enum
import functools
import logging
import os
import types
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import TYPE_CHECKING, Any, NamedTuple

from littlehorse.durable import task, workflow
from shop import kit

if TYPE_CHECKING:
    from collections.abc import Sequence


def written(*args, **kwargs):
    return args, kwargs
"""

_READ = 'os.getenv("VARIABLE", "unset")'
_IS_LIVE = 'os.getenv("VARIABLE", "").startswith("worker")'
_RECORD = "@dataclass\nclass Config:\n    key: str"

SETTINGS = {
    "literal": ("", '"literal"'),
    "constant": ('KEY = "constant"', "KEY"),
    "inline": ("", _READ),
    "global": (f"KEY = {_READ}", "KEY"),
    "dict": ('CONFIG = {"key": "unset"}\nkit.override(CONFIG, "key", "VARIABLE")', 'CONFIG["key"]'),
    "rich dict": ('CONFIG = {"key": "", "fee": Decimal(1)}\nkit.override(CONFIG, "key", "VARIABLE")', 'CONFIG["key"]'),
    "derived": ('CONFIG = {"key": ""}\nkit.override(CONFIG, "key", "VARIABLE")\nURL = "/" + CONFIG["key"]', "URL"),
    "rebound": ('KEY = "unset"\nkit.override(globals(), "KEY", "VARIABLE")', "KEY"),
    "record": (f'{_RECORD}\nCONFIG = Config("unset")\nkit.override_attribute(CONFIG, "key", "VARIABLE")', "CONFIG.key"),
    "attribute": ('class Config:\n    key = "unset"\nkit.override_attribute(Config, "key", "VARIABLE")', "Config.key"),
    "computed attribute": (f"class Config:\n    key = {_READ}", "Config.key"),
    "field": (f"{_RECORD} = {_READ}", "Config().key"),
    "enum": (f"class Queue(enum.Enum):\n    MAIN = {_READ}", "Queue.MAIN.value"),
    "helper": (f"def key(value={_READ}):\n    return value", "key()"),
    "closure": (f"def make(value):\n    return lambda: value\nkey = make({_READ})", "key()"),
    "lambda": (f"key = lambda value={_READ}: value", "key()"),
    "class": (f'class A:\n    key = "a"\nclass B:\n    key = "b"\nRules = A if {_IS_LIVE} else B', "Rules().key"),
    "function": (f'if {_IS_LIVE}:\n    def key(): return "a"\nelse:\n    def key(): return "b"', "key()"),
    "table": (f'def a(): return "a"\ndef b(): return "b"\nKEYS = [a if {_IS_LIVE} else b]', "KEYS[0]()"),
    "import": (f"if {_IS_LIVE}:\n    from shop.live import LEVEL\nelse:\n    from shop.trial import LEVEL", "LEVEL"),
    "from module": (f"from shop import live, trial\nstage = live if {_IS_LIVE} else trial\nURL = stage.LEVEL", "URL"),
    "module": (f"from shop import live, trial\nstage = live if {_IS_LIVE} else trial", "stage.LEVEL"),
}
"""The statements that make a setting, and the expression that reads it."""

_PAY = "    async def pay(self): return await show(self.key)"
_BANK = f"class Bank:\n    def __init__(self, key): self.key = key\n{_PAY}"
_FAKE = 'class Fake:\n    async def pay(self): return "fake"'
_CONFIGURABLE = f'class Bank:\n    key = ""\n    @classmethod\n    def configure(cls, key): cls.key = key\n{_PAY}'

HOLDERS = {
    "object": (f"{_BANK}\nbank = Bank({_READ})", "await bank.pay() + bank.key"),
    "record": (f"@dataclass\nclass Bank:\n    key: str\n{_PAY}\nbank = Bank({_READ})", "await bank.pay() + bank.key"),
    "slots": (f"@dataclass(frozen=True, slots=True)\nclass S:\n    key: str\n{_PAY}\ns = S({_READ})", "await s.pay()"),
    "inner": (f'{_BANK}\nBANKS = {{"main": [Bank({_READ})]}}', 'await BANKS["main"][0].pay()'),
    "shared": (f"{_BANK}\nbank = Bank({_READ})\nshop = Bank(bank)", "await shop.key.pay() + str(shop.key is bank)"),
    "keyword": (f"pay = functools.partial(show, value={_READ})", "await pay()"),
    "argument": (f"pay = functools.partial(show, {_READ})", "await pay()"),
    "rebound": (f"async def pay(key): return await show(key)\npay = functools.partial(pay, {_READ})", "await pay()"),
    "closure": (f"def make(key):\n    return lambda: show(key)\npay = make({_READ})", "await pay()"),
    "logger": (f"{_BANK}\nbank = Bank({_READ})\nbank.log = logging.getLogger()", "await bank.pay()"),
    "configured": (f'{_BANK}\nbank = Bank("")\nkit.override_attribute(bank, "key", "VARIABLE")', "await bank.pay()"),
    "optional": (f"{_BANK}\nbank = Bank({_READ}) if {_IS_LIVE} else None", 'await bank.pay() if bank else "none"'),
    "fake": (f"{_BANK}\n{_FAKE}\nbank = Bank({_READ}) if {_IS_LIVE} else Fake()", "await bank.pay()"),
    "several": (f'{_BANK}\nALL = list(map(Bank, {_READ}.split("-")))', "str([await bank.pay() for bank in ALL])"),
    "namespace": (f"{_BANK}\napp = types.SimpleNamespace(bank=Bank({_READ}))", "await app.bank.pay()"),
    "named": (f"class Bank(NamedTuple):\n    key: str\n{_PAY}\nbank = Bank({_READ})", "await bank.pay()"),
    "method": (f"{_BANK}\npay = Bank({_READ}).pay", "await pay()"),
    "class": (f"{_CONFIGURABLE}\nBank.configure({_READ})", "await Bank().pay()"),
    "pair": (f"STEP = show, {_READ}", "await STEP[0](STEP[1])"),
}
"""The same for settings that hold code which a workflow awaits (03/E-3314)."""

_VALUES = {
    ": int": ("1", "-7"),
    ": str": ('"a"', '""'),
    ": bool": ("True", "False"),
    ": str | None": ("None", '"b"'),
    ": list[int]": ("[1, 2]", "[]"),
    ': "Sequence[int]"': ("(1, 2)", "[3]"),
    ": Any": ("None", 'Decimal("1.10")', '{"k": (1,)}'),
    "": ("2.0", "date(2027, 1, 1)", '"c"', "None"),
}
"""Expressions for each annotation."""

_ROUTES = ("call", "call", "call", "client", "name", "schedule", "outbox", "outbox by name")


@dataclass(frozen=True)
class Parameter:
    name: str
    annotation: str
    default: str

    def __str__(self) -> str:
        return f"{self.name}{self.annotation}{self.default and ' = '}{self.default}"


class Program:
    """The module of a seed. It has `target`, `ROUTE`, and either the workflow `caller` or the arguments `CALL`."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self.seed = seed
        self.variable = f"SHOP_SETTING_{seed}"
        self.is_set_for_deployer = self._chance(0.5)
        self._statements, self._setting = SETTINGS[self._random.choice(list(SETTINGS))]
        self._route = self._random.choice(_ROUTES)
        self._is_workflow = self._chance(0.3)
        has_positions = self._route not in ("schedule", "outbox by name") and (self._route, self._is_workflow) != (
            "name",
            True,
        )
        changing = ["taking_keyword", "adding_keyword", "adding_first", *(["taking_first"] if has_positions else [])]
        self._change = self._random.choice(changing) if self._chance(0.4) else ""
        required = self._random.randint(0, 2)
        self._positional = [self._parameter(f"p{n}", n >= required) for n in range(self._random.randint(0, 3))]
        self._keywords = [self._parameter(f"k{n}", self._chance(0.7)) for n in range(self._random.randint(0, 2))]
        self._count = self._random.randint(0, len(self._positional)) if has_positions else 0
        self._has_args = has_positions and self._chance(0.25)
        self._has_kwargs = self._chance(0.25)
        self._keeps_order = has_positions
        self.source = self._module().replace("VARIABLE", self.variable)

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _parameter(self, name: str, has_default: bool) -> Parameter:
        if has_default and self._chance(0.5):
            return Parameter(name, self._random.choice((": str", ": str | None", "")), self._setting)
        annotation = self._random.choice(list(_VALUES))
        return Parameter(name, annotation, self._random.choice(_VALUES[annotation]) if has_default else "")

    def _value(self, annotation: str = "") -> str:
        if self._route == "call" and annotation in ("", ": str") and self._chance(0.4):
            return self._setting
        return self._random.choice(_VALUES[annotation])

    def _arguments(self) -> str:
        args = ['"first"'] if self._change == "taking_first" else []
        args += [self._value(parameter.annotation) for parameter in self._positional[: self._count]]
        if self._has_args and self._count == len(self._positional):
            args += [self._value() for _ in range(self._random.randint(0, 2))]
        named = [*self._positional[self._count :], *self._keywords]
        given = [parameter for parameter in named if not parameter.default or self._chance(0.4)]
        keywords = [f"{parameter.name}={self._value(parameter.annotation)}" for parameter in given]
        keywords += [f"{name}={self._value()}" for name in ("z", "a") if self._has_kwargs and self._chance(0.7)]
        if self._change == "taking_keyword":
            keywords.append('tenant="acme"')
        if self._keeps_order:  # the inputs of a start by name are a map of the contract, which has no order
            self._random.shuffle(keywords)
        return ", ".join([*args, *keywords])

    def _function(self) -> list[str]:
        parameters = list(map(str, self._positional))
        names = [parameter.name for parameter in (*self._positional, *self._keywords)]
        if self._count and self._chance(0.2):
            parameters.insert(self._random.randint(1, self._count), "/")
        keywords = list(map(str, self._keywords))
        if self._change.startswith("adding"):
            (parameters if self._change == "adding_first" else keywords).insert(0, "session")
            names.append("session")
        if self._has_args or keywords:
            parameters += ["*args" if self._has_args else "*", *keywords]
        if self._has_args:
            names.append("args")
        if self._has_kwargs:
            parameters.append("**kwargs")
            names.append("kwargs")
        decorators = [name for name in ("watching" if self._chance(0.3) else "", self._change) if name]
        opening = "async def" if self._is_workflow or self._chance(0.5) else "def"
        result = f"repr([{', '.join(names)}])"
        annotations = ["", " -> str", *([" -> None"] if decorators and not self._is_workflow else [])]  # 03/E-3315
        if self._chance(0.15):
            decorators.insert(0, "forwarding")
        return [
            f'@{"workflow" if self._is_workflow else "task"}(name="shop.seed_{self.seed}")',
            *(f"@kit.{name}" for name in decorators),
            f"{opening} target({', '.join(parameters)}){self._random.choice(annotations)}:",
            f"    return await echo({result})" if self._is_workflow else f"    return {result}",
        ]

    def _module(self) -> str:
        lines = [_HEAD, self._statements, f"ROUTE = {self._route!r}"]
        if self._is_workflow:
            lines += [f'@task(name="echo-{self.seed}")', "async def echo(text: str) -> str:", "    return text"]
        lines += self._function()
        if self._route != "call":
            return "\n".join([*lines, f"CALL = written({self._arguments()})", ""])
        holder, awaited = self._random.choice(list(HOLDERS.values())) if self._chance(0.4) else ("", '""')
        lines += [f'@task(name="show-{self.seed}")', "async def show(value: str) -> str:", "    return value", holder]
        lines += [f'@workflow(name="caller-{self.seed}")', "async def caller() -> str:"]
        lines.append(f"    seen = await target({self._arguments()})")
        if holder:
            lines.append(f"    seen += {awaited}")
        lines.append(
            self._random.choice((f"    return seen + {self._setting}", f"    return repr([seen, {self._setting}])"))
        )
        return "\n".join([*lines, ""])
