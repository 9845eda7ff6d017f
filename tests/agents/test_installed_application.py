"""An application's own classes stay its own after `pip install`, even if it has nothing but an agent (03/E-3100)."""

import importlib
import shutil
import subprocess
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


@pytest.mark.slow
@pytest.mark.new_processes
def test_the_tests_of_changes_pass_in_an_installed_package(tmp_path: Path) -> None:
    """The package `tests` is the application."""
    root, installed = Path(__file__).parents[2], tmp_path / "site-packages"
    shutil.copytree(root / "tests", installed / "tests", ignore=shutil.ignore_patterns("node_modules", "*.xz", "java"))
    files = [f"tests/agents/test_{name}.py" for name in ("generated_agents", "changed_state", "same_objects")]
    command = [sys.executable, "-m", "pytest", "-q", "-m", "not slow", "-c", root / "pyproject.toml", "--rootdir", "."]
    done = subprocess.run([*command, *files], cwd=installed, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-5000:]
