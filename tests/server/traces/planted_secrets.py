"""Generates workflows that get a secret from one kind of source, keep it in a masked variable, and use it."""

from __future__ import annotations

import base64
import random
import string
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

SOURCES = {
    "input": "pass",
    "event": "got = await receive('NAME', TYPE)",
    "early event": "got = await receive('NAME', TYPE)",
    "correlated event": "got = await receive('NAME', TYPE, key='NAME')",
    "handler": "box = []\n@on('NAME')\ndef take(it: TYPE) -> None:\n    box.append(it)\n"
    "await until(lambda: bool(box))\ngot = box[0]",
    "request": "box = []\n@on_request('NAME')\ndef take(it: TYPE) -> int:\n    box.append(it)\n    return 7\n"
    "await until(lambda: bool(box))\ngot = box[0]",
    "answer": "form = await ask(Form, group='clerks')\ngot = form.pin",
    "task": "got = await fetch_NAME()",
    "gathered task": "got, _ = await asyncio.gather(fetch_NAME(), asyncio.sleep(0))",
    "helper": "got = await helper_NAME()",
    "child": "got = await child_NAME()",
    "function": "got = stored('NAME')",
    "default": "pass",
    "default of a task": "got = await reveal_NAME()",
    "prefill": "secret = await fetch_NAME()\ngot = (await ask(Form, group='clerks', prefill={'pin': secret})).pin",
    "prefill of a child": "secret = await fetch_NAME()\ngot = await asking_NAME(secret)",
    "correction": "secret = 'none'\nawait receive('NAME', bool)\ngot = secret",
}
"""The statements that give `got` the secret."""

_TEXT_SOURCES = ("answer", "default", "default of a task", "prefill", "prefill of a child", "correction")
_WAYS = ["secret = got", "secret = [got][0]", "secret = {'a': got}['a']", "secret = same(got)"]
_USES = [
    "await use_NAME(secret, 'return')",
    "await use_NAME(secret, 'error')",
    "await use_NAME(secret, 'business')",
    "await use_NAME(got, 'error')",
    "await passing_NAME(secret)",
    "raise Refused(secret)",
    "return secret",
]
_START = """
import asyncio
import logging
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal

from littlehorse.durable import CONTEXT, ask, on, on_request, receive, task, until, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.worker import WorkerContext

SECRETS = {}

@dataclass
class Card:
    number: str
    code: int
    born: date

@dataclass
class Form:
    pin: str
    approved: bool = True

class Refused(Exception):
    def __init__(self, value):
        super().__init__(f"{value} or {value!r} is refused")
        self.value = value

def stored(name):
    SECRETS["read"] = name
    return SECRETS[name]

def same(value):
    return value
"""
_PROGRAM = """
@task(retries=0)
async def fetch_NAME() -> TYPE:
    return stored('NAME')

@task(retries=0, reveals=True)
async def use_NAME(value: TYPE, how: str, context: WorkerContext = CONTEXT) -> None:
    context.log(f"got {value!r}")
    logging.getLogger("shop").warning("got %s", value)
    if how != "return":
        raise Refused(value) if how == "error" else LHTaskException("refused", f"not {value!r}")

@task(masked=["value", "return"])
async def reveal_NAME(value: str = LITERAL) -> str:
    return value

@workflow
async def asking_NAME(value: str) -> str:
    return (await ask(Form, group='clerks', prefill={'pin': value})).pin

async def helper_NAME() -> TYPE:
    return await fetch_NAME()

@workflow(masked="return")
async def child_NAME() -> TYPE:
    return await fetch_NAME()

@workflow
async def passing_NAME(value: TYPE) -> None:
    await use_NAME(value, "error")

@workflow(masked=MASKED)
async def NAME(PARAMETERS) -> TYPE | None:
    BODY
"""


@dataclass(frozen=True)
class Planted:
    """A workflow with its secret, and the patterns that would give that away."""

    name: str
    source: str
    value: Any
    patterns: tuple[str, ...]
    text: str


def _secret(kind: str, chance: random.Random) -> tuple[Any, list[str]]:
    word = "".join(chance.choices(string.ascii_lowercase[6:], k=9))
    short, number = f"Z{chance.choice('QXJ')}{chance.randrange(10)}", chance.randrange(10**14, 10**15)
    day = date(chance.randrange(1931, 1969), chance.randrange(10, 13), chance.randrange(10, 29))
    days = [str(day), f"{day.year}, {day.month}, {day.day}"]
    key = chance.randbytes(9)
    return {
        "str": chance.choice(
            [(word, [word]), (f"it's\n{word}", [word]), (short, [rf"(?<![\w+/-]){short}(?![\w+/-])"])]
        ),
        "int": (number, [str(number)]),
        "Decimal": (Decimal(f"{number}.50"), [str(number)]),
        "bytes": (word.encode() + key, [word, base64.b64encode(word.encode()).decode(), word.encode().hex()]),
        "date": (day, days),
        "datetime": (datetime(day.year, day.month, day.day, 3, 4, 5, tzinfo=UTC), days),
        "list[str]": ([word, word[::-1]], [word, word[::-1]]),
        "Card": ({"number": word, "code": 737, "born": day}, [word, r"code\W{1,5}737", *days]),
    }[kind]


def planted(seed: int) -> Planted:
    """Returns a workflow. Consecutive seeds have different sources."""
    chance, name, source = random.Random(seed), f"planted{seed}", list(SOURCES)[seed % len(SOURCES)]
    kinds = ["str", "int", "Decimal", "bytes", "date", "datetime", "list[str]", "Card"]
    kind = "str" if source in _TEXT_SOURCES else chance.choice(kinds)
    value, patterns = _secret(kind, chance)
    use = chance.choice([it for it in _USES if source != "function" or "got" not in it])
    body = "\n".join([SOURCES[source], chance.choice(_WAYS), use])
    if source == "function":  # only a variable that is listed masks what the workflow computes itself
        body = body.replace("got = ", "secret = ").replace("got", "secret")
    text = _PROGRAM.replace("BODY", body.replace("\n", "\n    "))
    parameters = {"input": "got: TYPE", "default": "got: str = LITERAL"}.get(source, "")
    text = text.replace("PARAMETERS", parameters).replace("MASKED", repr("got" if parameters else "secret"))
    text = text.replace("LITERAL", repr(value if kind == "str" else ""))
    return Planted(name, source, value, tuple(patterns), text.replace("NAME", name).replace("TYPE", kind))


def module_text(workflows: list[Planted]) -> str:
    """Returns the source of a module with these workflows. Put their values into its `SECRETS`."""
    return _START + "".join(each.text for each in workflows)
