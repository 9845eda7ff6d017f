"""An application's own classes stay its own after `pip install`, even if it has nothing but an agent (03/E-3100)."""

import importlib
import sys
from pathlib import Path

import pytest

from tests.agents.replays import replay

SOURCE = """
from dataclasses import dataclass, field

from littlehorse.agents import DurableLoop

class Cart:
    def __init__(self):
        self.items = []

@dataclass
class Shop:
    cart: Cart = field(default_factory=Cart)

async def sell(loop, prompt):
    return prompt

agent = DurableLoop(sell, deps=lambda _: Shop())
"""


def test_a_change_of_a_plain_object_is_restored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    package = tmp_path / "site-packages" / "installed_shop"
    package.mkdir(parents=True)
    (package / "__init__.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(package.parent)
    try:
        found = replay(importlib.import_module(package.name).Shop, lambda shop: shop.cart.items.append("tea"))
    finally:
        del sys.modules[package.name]
    assert (found.deps.cart.items, found.losses) == (["tea"], [])
