"""A new value reaches a child run, or the operator learns that it does not."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import Conflict
from littlehorse.durable import emit, workflow
from tests.durable.repaired_programs import DONE, do
from tests.durable.test_repairs import SECONDS, failed
from tests.durable.waiting_server import Site, site_with

pytestmark = pytest.mark.slow


@workflow
async def paying(what: str) -> str:
    return await do(what)


@workflow
async def at_once(what: str) -> str:
    return await paying(what)


@workflow
async def after_checks(what: str, other: str = "") -> str:
    await asyncio.gather(do("checked"), asyncio.sleep(0.01))
    return await paying(what)


@workflow
async def in_branch(what: str) -> str:
    await asyncio.gather(do("checked"), asyncio.sleep(0.01))
    _, paid = await asyncio.gather(do("first"), paying(what))
    return paid


@workflow
async def computing(what: str) -> str:
    await asyncio.gather(do("checked"), asyncio.sleep(0.01))
    return await paying(what.casefold())


@workflow
async def emitting(what: str) -> None:
    await asyncio.gather(do("checked"), asyncio.sleep(0.01))
    await emit("paid", what)


@workflow
async def in_bulk(what: str) -> str:
    await asyncio.gather(do("checked"), asyncio.sleep(0.01))
    return await paying(what)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    workflows = [paying, at_once, after_checks, in_branch, computing, emitting, in_bulk]
    with site_with(workflows, tmp_path_factory.mktemp("children")) as found:
        yield found


@pytest.mark.parametrize("flow", [at_once, after_checks, computing], ids=lambda it: it.name)
def test_a_correction_names_the_failed_child_that_keeps_the_old_value(
    site: Site, caplog: pytest.LogCaptureFixture, flow: Any
) -> None:
    """03/E-1826"""
    run = failed(site, flow, "x")
    run.set_variable("what", "y")
    assert f"Child run {run.id}_" in caplog.text
    assert "from what at its start, and keeps it" in caplog.text


@pytest.mark.parametrize("migrate", [False, True])
@pytest.mark.parametrize(("flow", "step"), [(after_checks, "paying"), (in_branch, "paying"), (in_branch, "do")])
def test_a_rerun_that_would_give_a_child_the_old_value_is_refused(
    site: Site, caplog: pytest.LogCaptureFixture, flow: Any, step: str, migrate: bool
) -> None:
    """03/E-1826"""
    run = site.client.start(flow, "x")
    assert run.result(timeout=SECONDS) == "x"
    DONE.clear()
    with pytest.raises(Conflict, match="The step paying keeps the arguments that it had"):
        run.rerun(step, variables={"what": "y"}, migrate=migrate)
    forced = run.rerun(step, variables={"what": "y"}, migrate=migrate, force=True)
    assert forced.result(timeout=SECONDS) == "x"
    assert DONE.count("x") == 1
    assert "without the new what" in caplog.text


@pytest.mark.parametrize(
    ("flow", "variables", "result", "is_reported"),
    [
        (at_once, {"what": "y"}, "y", False),
        (after_checks, {"what": "x"}, "x", False),
        (after_checks, {"other": "y"}, "x", False),
        (computing, {"what": "X"}, "x", True),
    ],
)
def test_a_rerun_needs_force_only_if_it_may_be_wrong(
    site: Site, caplog: pytest.LogCaptureFixture, flow: Any, variables: dict[str, str], result: str, is_reported: bool
) -> None:
    """03/E-1826"""
    run = site.client.start(flow, "x")
    run.result(timeout=SECONDS)
    if is_reported:
        with pytest.raises(Conflict, match="may keep the arguments"):
            run.rerun("paying", variables=variables)
    assert run.rerun("paying", variables=variables, force=is_reported).result(timeout=SECONDS) == result
    assert ("without the new" in caplog.text) == is_reported


def test_a_rerun_needs_force_to_emit_the_old_value(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-1826"""
    run = site.client.start(emitting, "x")
    run.result(timeout=SECONDS)
    with pytest.raises(Conflict, match="may keep the arguments"):
        run.rerun("paid", variables={"what": "y"})
    run.rerun("paid", variables={"what": "y"}, force=True)
    assert "The step paid may keep the arguments that it had, without the new what" in caplog.text


def test_a_repair_leaves_out_a_run_whose_child_would_get_the_old_value(site: Site) -> None:
    """03/E-1826"""
    site.client.start(in_bulk, "x").result(timeout=SECONDS)
    host, _, port = site.config.bootstrap_server.rpartition(":")
    words = ["repairs", "rerun", in_bulk.name, "--status", "completed", "--from", "paying", "--set", "what=y"]
    settings = os.environ | {"LHC_API_HOST": host, "LHC_API_PORT": port}
    done = subprocess.run([Path(sys.executable).with_name("lh"), *words], env=settings, capture_output=True, text=True)
    assert "The step paying keeps the arguments that it had" in done.stdout + done.stderr
