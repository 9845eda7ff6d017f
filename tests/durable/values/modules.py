"""Imports workflows from text, and runs them on the test's server."""

import contextlib
import importlib.util
import sys
import textwrap
from collections.abc import AsyncIterator
from pathlib import Path
from types import ModuleType
from typing import Any

from littlehorse.client import AsyncClient
from littlehorse.durable import deploy
from littlehorse.worker import Workers

SECONDS = 60

HEADER = """\
import asyncio, enum, random, uuid
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from pydantic import BaseModel
from littlehorse.durable import task, workflow
"""


def module_of(source: str, folder: Path) -> ModuleType:
    """Returns the module with this source behind `HEADER`."""
    path = folder / "flows.py"
    path.write_text(HEADER + textwrap.dedent(source))
    spec = importlib.util.spec_from_file_location("flows", path)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["flows"] = module  # Pydantic stores generic models there
    try:
        exec(compile(path.read_text(), str(path), "exec"), vars(module))
    finally:
        del sys.modules["flows"]
    return module


def main_with(body: str, parameters: str = "", result: str = "Any") -> str:
    """Returns the source of the workflow `main`."""
    return f"@workflow\nasync def main({parameters}) -> {result}:\n{textwrap.indent(textwrap.dedent(body), '    ')}\n"


@contextlib.asynccontextmanager
async def serving(workflow: Any) -> AsyncIterator[AsyncClient]:
    deploy(workflow)
    async with Workers([workflow]), AsyncClient() as client:
        yield client


async def result_of(workflow: Any, *arguments: Any) -> Any:
    async with serving(workflow) as client:
        return await (await client.start(workflow, *arguments)).result(timeout=SECONDS)
