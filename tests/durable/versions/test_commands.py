"""`lh deploy` refuses breaking changes and moves runs, and `lh workflows versions` shows what remains."""

import asyncio
import json
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from littlehorse._cli.main import main
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import DeploymentError, deploy
from littlehorse.model import ScheduleWfRequest
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS
from tests.worker.operating.test_work_command import lh_work

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]

Lh = Callable[..., Awaitable[str]]
RENAMED = {"flagged": "suspicious"}


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shop:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(sys, "path", list(sys.path))
    return Shop(tmp_path, monkeypatch)


@pytest.fixture
def lh(capsys: pytest.CaptureFixture[str]) -> Lh:
    async def lh(*words: object, exit_code: int = 0) -> str:
        code = await asyncio.to_thread(main, list(map(str, words)))
        output = capsys.readouterr()
        assert code == exit_code, output
        return output.out or output.err

    return lh


async def test_a_breaking_change_needs_force(shop: Shop, lh: Lh, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-1313"""
    await lh("deploy", shop.write())
    path = shop.write(RENAMED)
    assert "No open run or schedule would break" in await lh("deploy", path, "--check")
    retyped = shop.write({"tries: int": "tries: str"})
    await lh("deploy", retyped, "--check")
    async with AsyncClient() as client:
        for _ in range(2):
            await client.start(shop.workflow, inputs={"cents": 100})
    assert "cannot change its signature" in await lh("deploy", retyped, "--check", exit_code=1)
    refusal = await lh("deploy", path, exit_code=1)
    assert all(it in refusal for it in (f"0.0 of {shop.workflow}", "2 open runs", "result.flagged", "alias", "--force"))
    assert (await lh("deploy", shop.write(RENAMED | {'LOW = "low': 'LOW = "no'}), exit_code=1)).count("alias") == 1
    (breaking_change,) = json.loads(await lh("deploy", path, "--check", "-o", "json", exit_code=1))["harms"]
    assert (breaking_change["version"], breaking_change["openRuns"], breaking_change["subject"]) == (
        "0.0",
        2,
        f"task screen-{shop.number}",
    )
    with pytest.raises(DeploymentError, match=r"result\.flagged"):
        deploy(*shop.load(RENAMED))
    assert " 0.1 " not in await lh("workflows", "versions", shop.workflow)
    deploy(*shop.load(RENAMED), force=True)
    assert "result.flagged" in caplog.text
    await lh("deploy", path, "--force")
    old, new = json.loads(await lh("workflows", "versions", shop.workflow, "-o", "json"))["versions"]
    assert (old["openRuns"], new["openRuns"], new["tasks"]) == (2, 0, [])
    assert {"name": f"screen-{shop.number}", "workers": 0} in old["tasks"]
    listed = await lh("workflows", "versions")
    assert f"charge-{shop.number} (no worker)" in listed
    assert f"stock-{shop.number}" in listed


@pytest.mark.slow
async def test_a_worker_that_deploys_is_refused_too(shop: Shop, lh: Lh) -> None:
    """03/E-1313, E-7650"""
    await lh("deploy", shop.write())
    await lh("runs", "start", shop.workflow, "--var", "cents=100")
    path = Path(shop.write(RENAMED))
    with pytest.raises(AssertionError, match=r"result\.flagged"), lh_work(path.parent, path.name, "--deploy"):
        pass


async def test_schedules_count(shop: Shop, lh: Lh) -> None:
    """03/E-1313: one keeps its version in use, and the other must fit the parameters of the latest one."""
    await lh("deploy", shop.write())
    with LHConfig() as config:
        for id, version in (("fixed", {"major_version": 0, "revision": 0}), ("latest", {})):
            request = ScheduleWfRequest(id=id, wf_spec_name=shop.workflow, cron_expression="0 0 1 1 *", **version)
            request.variables["cents"].int = 5
            config.stub().ScheduleWf(request)
    # It may be resumed, so it still counts.
    await lh("schedules", "update", "fixed", "--when", "every 30d", "--var", "cents=6")
    await lh("schedules", "pause", "fixed")
    path = shop.write(RENAMED | {"(cents: int)": "(cents: int, shop: str)"})
    breaking_changes = json.loads(await lh("deploy", path, "--check", "-o", "json", exit_code=1))["harms"]
    assert [(it["usedBy"], it["text"].split()[0]) for it in breaking_changes] == [
        ("the schedule fixed", "result.flagged"),
        ("the schedule latest", "shop"),
    ]


async def test_a_run_that_starts_the_latest_version_must_fit_it(shop: Shop, lh: Lh) -> None:
    """03/E-1313"""
    renewing = {"    screening = ": "    sale_N.continue_as_new(cents)\n    screening = "}
    await lh("deploy", shop.write(renewing))
    async with AsyncClient() as client:
        await client.start(shop.workflow, inputs={"cents": 100})
    refusal = await lh("deploy", shop.write({"(cents: int)": "(cents: int, shop: str)"}), exit_code=1)
    assert f"it starts the latest version of {shop.workflow}: shop is required" in refusal


@pytest.mark.slow
async def test_a_migration_brings_a_corrected_helper_to_the_runs_that_can_move(shop: Shop, lh: Lh) -> None:
    """Also if the function of the workflow has another name."""
    edits = {"// 10": "// 5", "@workflow\nasync def sale_N": '@workflow(name="sale-N")\nasync def sell'}
    edits |= {'await ask(Approval, group="sales")': "pass"}
    deploy(*shop.load())
    async with AsyncClient() as client, Workers(shop.load(edits)):
        moving, staying = [await client.start(shop.workflow, inputs={"cents": 100}) for _ in range(2)]
        await staying.send_event(shop.event, {})

        async def are_waiting() -> bool:
            return "user task" in await staying.explain() and "event" in await moving.explain()

        await async_until(are_waiting, "both runs wait")
        (row,) = json.loads(await lh("deploy", shop.write(edits), "--migrate", "-o", "json", exit_code=1))["migrations"]
        assert (row["moved"], row["stayed"], row["reasons"][0].partition(":")[0]) == (1, 1, staying.id)
        await moving.send_event(shop.event, {})
        assert await moving.result(timeout=DEADLINE_SECONDS) == "True high declined 20 5"
