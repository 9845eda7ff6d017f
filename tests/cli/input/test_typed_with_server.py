"""Values and times that are typed into `lh`, against a real server."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from pathlib import Path
from textwrap import dedent

import pytest

from tests.cli.conftest import Result

pytest.importorskip("littlehorse._core", reason="the extension is not built")

Lh = Callable[[str], Result]
SetZone = Callable[[str], None]

PROGRAM = """
    from datetime import datetime

    from littlehorse.lh_struct import lh_struct_def
    from littlehorse.workflow import Workflow


    @lh_struct_def("engine")
    class Engine:
        built: datetime
        name: str


    @lh_struct_def("car")
    class Car:
        doors: int
        engine: Engine


    def declare(thread):
        thread.declare_array("numbers", int)
        thread.declare_map("names", int, str)
        thread.declare_struct("car", Car)
        thread.declare_timestamp("at")


    shapes = Workflow("shapes", declare)
"""


@pytest.fixture
def deployed(address: str, lh: Lh, home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, clocks: SetZone) -> Lh:
    """The command line with the program deployed. The zone is Shanghai; only the configuration file has the address."""
    from littlehorse import create_struct_def
    from littlehorse.config import LHConfig

    for name in ("LHC_API_HOST", "LHC_API_PORT", "LHC_TENANT_ID"):
        monkeypatch.delenv(name, raising=False)
    host, _, port = address.rpartition(":")
    file = home / ".config" / "littlehorse.config"
    file.parent.mkdir()
    file.write_text(f"LHC_API_HOST={host}\nLHC_API_PORT={port}\n", "utf-16")
    monkeypatch.setattr(sys, "path", list(sys.path))
    program = tmp_path / "typed_for_real.py"
    program.write_text(dedent(PROGRAM))
    monkeypatch.syspath_prepend(str(tmp_path))
    module = __import__("typed_for_real")
    with LHConfig() as config:
        config.load(file)
        create_struct_def(module.Engine, config)
        create_struct_def(module.Car, config)
    clocks("Asia/Shanghai")
    result = lh(f"deploy {program}")
    assert result.exit_code == 0, result.err
    return lh


def test_values_of_all_shapes_reach_the_run(deployed: Lh) -> None:
    """08/K-7, K-1: the server accepts values that are typed as JSON; times without a zone are local."""
    car = '{"doors": 4, "engine": {"built": "20260304", "name": "5"}}'
    started = deployed(
        f"""run shapes --id s1 --var 'numbers=[1, 2]' --var 'names={{"7": "x"}}' --var 'car={car}' --var at=20260304"""
    )
    assert started.exit_code == 0, started.err

    def value(name: str) -> dict[str, object]:
        reply: dict[str, object] = json.loads(deployed(f"get variable s1/0/{name} --output json").out)["value"]
        return reply

    assert value("at") == {"utcTimestamp": "2026-03-03T16:00:00Z"}
    printed = {
        line.split()[1]: line.split(maxsplit=2)[2] for line in deployed("list variables s1").out.splitlines()[1:]
    }
    assert printed["numbers"] == "[1, 2]"
    assert printed["names"] == "{7: x}"
    assert printed["car"].startswith("car(doors: 4, engine: engine(built: 2026-03-04 00:00")
    assert printed["at"] == "2026-03-04 00:00:00.000 +08:00"


def test_runs_of_today_are_found(deployed: Lh) -> None:
    """07/S-7: by second, by day, and by the time format that `lh` prints."""
    assert deployed("run shapes --id now").exit_code == 0
    started = json.loads(deployed("get wf-run now --output json").out)["startTime"]
    printed = next(line for line in deployed("get wf-run now").out.splitlines() if line.startswith("Started"))
    local = printed.removeprefix("Started").strip()
    for moment in (started, local, local[:10], local[:19]):
        for flags in (f"--earliest '{moment}'", f"--latest '{moment}'"):
            assert "now" in deployed(f"search wf-run shapes {flags}").out.split(), flags
