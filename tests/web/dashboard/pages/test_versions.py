"""The pages of a workflow and of a run say which workers old and new versions need."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import Client as RunClient
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.durable.versions.releases import Shop
from tests.durable.versions.test_incompatible_tasks import IN_YEN, PAYMENTS
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess


@pytest.mark.slow
def test_a_missing_worker_is_shown(
    open_page: Callable[..., Any], server: ServerProcess, shop: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """04/E-1300"""
    host, _, port = server.address.rpartition(":")
    for name, value in {"LHC_API_HOST": host, "LHC_API_PORT": port, "XDG_CONFIG_HOME": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)
    program, text = Shop(tmp_path, monkeypatch), PAYMENTS.replace("pay(", "pay_N(").replace("checkout", "sale_N")
    with RunClient() as client:
        deploy(*(old := program.load(text=text)))
        client.start(program.workflow).stop()
        deploy(*(new := program.load(IN_YEN, text)))
        run = client.start(program.workflow)
    versions = open_page(f"workflow?name={program.workflow}").get_by_role("table", name="Versions in use")
    for number in ("0.0", "0.1"):
        versions.get_by_role("row").filter(has_text=number).filter(has_text="1 open run").get_by_text(
            "no worker"
        ).first.wait_for()
    loop, workers = EventLoopThread(), Workers([new[1], old[0]])
    loop.run(workers.__aenter__())
    try:
        page = open_page(f"run?id={run.id}")
        page.get_by_text(f"waits for a worker that fits version 0.1 of {program.workflow}").first.wait_for()
    finally:
        loop.run(workers.__aexit__(None, None, None))
        loop.close()


@pytest.mark.slow
def test_a_version_with_only_failed_runs_is_shown(
    open_page: Callable[..., Any], server: ServerProcess, shop: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1401"""
    host, _, port = server.address.rpartition(":")
    for name, value in {"LHC_API_HOST": host, "LHC_API_PORT": port, "XDG_CONFIG_HOME": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)
    program = Shop(tmp_path, monkeypatch)
    definitions = program.load({"pay(": "pay_N(", "checkout": "sale_N", "return f": "raise OSError; f"}, PAYMENTS)
    loop, workers = EventLoopThread(), Workers(definitions)
    deploy(*definitions)
    loop.run(workers.__aenter__())
    try:
        with RunClient() as client:
            client.start(program.workflow).wait(timeout=DEADLINE_SECONDS)
    finally:
        loop.run(workers.__aexit__(None, None, None))
        loop.close()
    deploy(*program.load({"pay(": "pay_N(", "checkout": "sale_N", "5000": "1"}, PAYMENTS))
    versions = open_page(f"workflow?name={program.workflow}").get_by_role("table", name="Versions in use")
    versions.get_by_role("cell", name="1 failed run", exact=True).wait_for()
