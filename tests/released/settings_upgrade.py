"""Lets a worker of this build, without any key, continue the runs of a real older build that has stored settings.

    python -m tests.released.settings_upgrade ../older/.venv/bin/lh

The older build must be a59bcc16. Each process has a home folder of its own, so that no key file helps.
"""

import sys
import tempfile
from pathlib import Path

from littlehorse.client import Client
from littlehorse.testing import Server
from tests.durable.changes.containers import Containers
from tests.support.driver import eventually

SECONDS = 120

SHOP = """
import os
from dataclasses import dataclass
import rounding
from littlehorse.durable import receive, task, workflow

@dataclass
class Settings:
    account: str

settings = Settings(os.environ["ACCOUNT"])
FEE = int(os.environ["FEE"])

@task
def pay(text: str) -> str:
    return text.upper()

@workflow
async def payout() -> str:
    before = await pay(settings.account.title())
    await receive("go", bool)
    return f"{before} {await pay(settings.account.title())} {rounding.up(FEE)}"
"""
OF_CI = {"ACCOUNT": "ci", "FEE": "1"}
OF_PRODUCTION = {"ACCOUNT": "production", "FEE": "25"}


def install_library(target: Path) -> None:
    """Leaves what `pip install --target` does."""
    (target / "rounding-1.0.dist-info").mkdir(parents=True)
    (target / "rounding-1.0.dist-info/RECORD").write_text("rounding.py,,\n")
    (target / "rounding.py").write_text("def up(cents):\n    return -(-cents // 10) * 10\n")


def main(older: str) -> None:
    with Server() as server, server.redirect_clients(), Client() as client, tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        install_library(folder / "libraries")
        settings = server.settings | {"PYTHONPATH": str(folder / "libraries")}
        old = Containers(folder / "old", settings, Path(older).absolute())
        new = Containers(folder / "new", settings)
        old.run("lh deploy shop.py", SHOP, 0, **OF_CI)
        with old.worker(SHOP, **OF_PRODUCTION):
            begun = client.start("payout")
            eventually(lambda: begun.waits_for("go") or None, "the run waits", SECONDS)
        queued = client.start("payout")
        new.run("lh deploy shop.py", SHOP, 0, **OF_CI)
        runs = [begun, queued, client.start("payout")]
        with new.worker(SHOP, **OF_PRODUCTION) as log:
            for run in runs:
                run.send_event("go", True)
            results = [run.result(timeout=SECONDS) for run in runs]
        assert results == ["CI CI 10", "PRODUCTION PRODUCTION 30", "PRODUCTION PRODUCTION 30"], results
        assert "not those of the deployment" in log.read_text(), log.read_text()
    print("a run that had begun has kept its values, and the others have read those of their worker")


if __name__ == "__main__":
    main(sys.argv[1])
