"""A deployment says how many stored runs it keeps for longer, because a retention may be a duty to delete."""

from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse.client import Client
from tests.cli.conftest import Result, lh
from tests.support.driver import DEADLINE_SECONDS, eventually

__all__ = ["lh"]
SOURCE = """
from littlehorse.durable import workflow

@workflow({options})
async def visit() -> None:
    pass
"""


def test_the_extended_runs_are_counted(
    lh: Callable[[str], Result], lh_server: object, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-6800. A shorter retention, one for failed runs only, and that of a parent extend none of these."""

    def deploy(name: str, options: str, flags: str = "--check") -> str:
        (file := tmp_path / f"visits_{name}.py").write_text(SOURCE.format(options=options))
        result = lh(f"deploy {file} {flags}")
        assert result.exit_code == 0, result.err
        return result.out + result.err

    deploy("first", "retention=3600", flags="")
    assert "also keeps" not in deploy("unused", "")
    with Client() as client:
        for _ in range(2):
            client.start("visit").wait(DEADLINE_SECONDS)
    note = "The new version of visit also keeps 2 stored runs"
    eventually(lambda: f"{note} forever" in deploy("forever", ""), "the runs are counted")
    for number, options in enumerate(["retention=60", "retention=3600, failed_retention=7200", "retention='parent'"]):
        assert "also keeps" not in deploy(f"other{number}", options)
    deploy("longer", "retention=7200", flags="")
    assert f"{note} for its longer retention" in caplog.messages
