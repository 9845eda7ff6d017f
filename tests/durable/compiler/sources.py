"""Imports workflows from text, for tests that vary their source."""

import importlib.util
import textwrap
from pathlib import Path
from types import ModuleType

HEADER = """\
import asyncio, random, time, uuid
from datetime import UTC, datetime
from typing import Any
from littlehorse.durable import task, workflow
from tests.durable.compiler.shop import *
"""


def module_of(source: str, folder: Path) -> ModuleType:
    """Returns the module with this source behind `HEADER`. Each call replaces the file `flows.py`."""
    path = folder / "flows.py"
    path.write_text(HEADER + textwrap.dedent(source))
    spec = importlib.util.spec_from_file_location("flows", path)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    exec(compile(path.read_text(), str(path), "exec"), vars(module))
    return module


def main_with(body: str, parameters: str = "", result: str = "Any") -> str:
    """Returns the source of the workflow `main`."""
    return f"@workflow\nasync def main({parameters}) -> {result}:\n{textwrap.indent(textwrap.dedent(body), '    ')}\n"
