"""Limits are named like tasks, and refusals name their real cause."""

from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse.client import Client, InvalidRequest
from littlehorse.durable import Limit, deploy, task, workflow
from littlehorse.testing import Server
from tests.cli.conftest import Result


@task(limits=Limit("read_source", running=50))
async def read_source(url: str) -> int:
    return len(url)


@workflow
async def ship(order: str, sizes: list[int]) -> None:
    pass


@workflow
async def report() -> None:
    pass


def test_a_limit_is_named_like_a_task(lh_server: Server, lh: Callable[[str], Result]) -> None:
    """02/E-5312."""
    deploy(read_source)
    assert "read-source" in lh("limits get read_source").out
    assert lh("limits put per_url --task read_source --by url --running 1").exit_code == 0
    with Client() as client:
        client.put_limit(Limit("per_minute", task="read_source", starts="9/1m"))
        client.delete_limit("per_url")
        assert [limit.name for limit in client.limits()] == ["per-minute", "read-source"]


def test_only_missing_inputs_are_advised(lh_server: Server, lh: Callable[[str], Result]) -> None:
    deploy(ship)
    refusal = lh("""runs start ship --var 'sizes=["large"]'""").err
    assert "Invalid value of sizes.0" in refusal
    assert "--var" not in refusal
    assert "add --var order=STR" in lh("runs start ship --var sizes=[1]").err


def test_a_zone_in_a_cron_expression_is_named(lh_server: Server, lh: Callable[[str], Result]) -> None:
    deploy(report)
    cron = "CRON_TZ=Europe/Berlin 0 9 * * *"
    assert "add --time-zone Europe/Berlin" in lh(f"schedules create report '{cron}'").err
    with Client() as client, pytest.raises(InvalidRequest, match="option time_zone"):
        client.schedule(report, cron)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be"])
def test_a_source_in_utf_16_is_named(
    encoding: str, lh_server: Server, lh: Callable[[str], Result], tmp_path: Path
) -> None:
    path = tmp_path / "saved_by_powershell.py"
    path.write_text("import littlehorse\n", encoding=encoding)
    assert f"{path} seems to be in UTF-16" in lh(f"deploy {path}").err
