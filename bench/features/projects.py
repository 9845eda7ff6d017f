"""Writes a project with a number of workflows or tests, and deploys, serves, reloads or tests it."""

import itertools
import re
import subprocess
from pathlib import Path

from bench.features.site import TIMEOUT_S, Site
from bench.server import BenchError

_SOURCE = "shop.py"
_WORKFLOW = """
from decimal import Decimal
from pydantic import BaseModel
from littlehorse.durable import task, workflow

class Order(BaseModel):
    amount: Decimal
    items: list[str]

@task(retries=3)
async def charge_{number}(amount: Decimal) -> str:
    return str(amount)

@task(retries=3)
async def ship_{number}(item: str) -> str:
    return item

@workflow
async def order_{number}(order: Order) -> str:
    receipt = await charge_{number}(order.amount * 2)
    labels = []
    for item in order.items:
        labels.append((await ship_{number}(item)).upper())
    return receipt + " {word} ".join(labels)
"""
_DEFINITIONS = "import shop; orders = [it for name, it in vars(shop).items() if name.startswith('order_')]"
_TESTS = """
import pytest
from bench.features.programs import book, quick
from littlehorse.client import Client

@pytest.mark.parametrize("number", range({count}))
def test_in_world(world, number):
    world.allow(book)
    assert world.start(quick, number).result() == number

@pytest.mark.parametrize("number", range({count}))
def test_on_server(lh_server, number):
    with lh_server.workers(quick), Client() as client:
        assert client.start(quick, number).result(timeout=60) == number
"""

_edits = itertools.count()


def _write_workflow(folder: Path, number: int) -> None:
    text = _WORKFLOW.format(number=number, word=f"word {next(_edits)}")
    (folder / "orders" / f"kind_{number}.py").write_text(text)


def write(site: Site, count: int) -> None:
    """Writes workflows, each in a module with its model and two tasks."""
    (site.folder / "orders").mkdir()
    (site.folder / "orders" / "__init__.py").touch()
    for number in range(count):
        _write_workflow(site.folder, number)
    (site.folder / _SOURCE).write_text("".join(f"from orders.kind_{it} import order_{it}\n" for it in range(count)))


def write_and_deploy(site: Site, count: int) -> None:
    """Writes workflows, and deploys them."""
    write(site, count)
    deploy_by_lh(site, count)


def deploy_by_lh(site: Site, count: int) -> int:
    """Returns the number of the deployed workflows."""
    return len(re.findall(r"^workflow +order", site.lh("deploy", _SOURCE), re.MULTILINE))


def deploy_by_python(site: Site, count: int) -> int:
    """Does the same in a program that calls `deploy`."""
    code = f"{_DEFINITIONS}; from littlehorse.durable import deploy; deploy(*orders); print(len(orders))"
    return int(site.python("-c", code))


def _finish_an_order(site: Site, count: int) -> int:
    inputs = {"order": {"amount": "1.5", "items": ["tea"]}}
    result = site.client.start(f"order_{count - 1}", inputs=inputs).result(timeout=TIMEOUT_S)
    return count * (result == "3.0TEA")


def work_by_lh(site: Site, count: int) -> int:
    """Starts a worker for all workflows, and waits until it has finished a run."""
    site.start("work", _SOURCE)
    return _finish_an_order(site, count)


def work_by_python(site: Site, count: int) -> int:
    """Does the same in a program that uses `Workers`."""
    work = "async def work():\n async with Workers(orders):\n  await asyncio.Event().wait()\nasyncio.run(work())"
    site.start_python("-c", f"{_DEFINITIONS}; import asyncio; from littlehorse.worker import Workers\n{work}")
    return _finish_an_order(site, count)


def _await_workers(dev: subprocess.Popen[str]) -> None:
    if not any(line.startswith("Working on") for line in dev.stdout or ()):
        raise BenchError("lh dev has ended")


def develop(site: Site, count: int) -> None:
    """Deploys workflows, and also serves them with `lh dev`, which has a server of its own."""
    write_and_deploy(site, count)
    _await_workers(site.start("dev", _SOURCE, "--listen=127.0.0.1:0", "--dashboard=off", "--health=off"))


def edit_and_reload(site: Site, count: int) -> int:
    """Changes one workflow, and waits until `lh dev` works again."""
    _write_workflow(site.folder, 0)
    _await_workers(site.started["dev"])
    return count


def write_tests(site: Site, count: int) -> None:
    """Writes tests for each fixture, each of which finishes one run."""
    (site.folder / "pytest.ini").touch()  # keeps pytest from finding the settings of this repository
    (site.folder / "test_shop.py").write_text(_TESTS.format(count=count))


def run_tests(name: str, site: Site, count: int) -> int:
    """Returns the number of the passed tests of one function."""
    output = site.python("-m", "pytest", "-q", f"test_shop.py::{name}")
    return sum(map(int, re.findall(r"(\d+) passed", output)))
