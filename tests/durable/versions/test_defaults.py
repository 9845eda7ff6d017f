"""A task is only taken to leave a new field at its default if it does so when CPython executes it."""

import asyncio
from pathlib import Path

import pytest

from littlehorse.durable.deploying.check.defaults import keeps_default
from tests.durable.versions.releases import Shop

HEAD = """
from dataclasses import dataclass, field, replace
from pydantic import BaseModel
from littlehorse.durable import task

@dataclass
class Line:
    cents: int
    currency: str = "EUR"

    def convert(self):
        self.currency = "JPY"

@dataclass
class Cart:
    lines: list[Line]
    owner: str = ""

class Model(BaseModel):
    lines: list[Line]

@dataclass
class Converting:
    lines: list[Line]

    def __post_init__(self):
        self.lines[0].convert()

STORED = Cart([Line(1, "JPY")])
"""
BODIES = """\
return cart
return Cart([Line(1), Line(cents=2)])
cart.owner = "ada"; print(cart, f"{cart.owner}"); return cart
return replace(cart, lines=[replace(it, cents=it.cents + len(it.currency)) for it in cart.lines])
found = Cart(cart.lines) if cart.owner else cart; return found
return Model(lines=cart.lines).model_copy(update={"lines": [Line(1)]})
return Cart([Line(1, "JPY")])
return Cart([Line(**{"cents": 1, "currency": "JPY"})])
return replace(cart, lines=[replace(it, currency="JPY") for it in cart.lines])
return Model(lines=cart.lines).model_copy(update={"lines": STORED.lines})
cart.lines[0].currency = "JPY"; return cart
line = Line(1); line.currency = "JPY"; return Cart([line])
line = Line(1); line.convert(); return Cart([line])
line = other = Line(1); other.convert(); return Cart([line])
line = Line(1); other = Cart([line]); other.lines[0].convert(); return Cart([line])
line = Line(1); setattr(line, "currency", "JPY"); return Cart([line])
lines = []; lines += STORED.lines; return Cart(lines)
cart, _ = STORED, 1; return cart
return STORED
return Converting(cart.lines)"""


def test_the_proof_agrees_with_the_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1390"""
    bodies, path = BODIES.splitlines(), ("lines", "*", "currency")
    text = "".join(f"@task\nasync def task_{at}(cart: Cart) -> Cart:\n    {it}\n" for at, it in enumerate(bodies))
    for body, task in zip(bodies, Shop(tmp_path, monkeypatch).load(text=HEAD + text), strict=True):
        names = task.function.__globals__
        classes = [names[it] for it in ("Line", "Cart", "Model", "Converting") if it in f"Line Cart {body}"]
        result = asyncio.run(task.function(names["Cart"]([names["Line"](1)])))
        is_kept = all(each.currency == "EUR" for each in result.lines)
        assert keeps_default(task, path, [("cart", *path)], classes) == is_kept, body
