"""Creates a data directory, a backup and an archive with what operators do: limits, stops, reruns and a split.

    python -m tests.released.operated COMMIT

For another build than that of this checkout, set `LH_BINARY` to its `lh` and PYTHONPATH to its `python/`.
"""

import asyncio
import os
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.client import AsyncClient, Limit
from littlehorse.config import LHConfig
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from littlehorse.workflow import Workflow, WorkflowThread
from tests.released import copies
from tests.support.driver import LH, ServerProcess

# Large enough for a record of its own.
LARGE_TEXT = "large " * 300_000
SECONDS = 120


async def measure(text: str) -> int:
    """The first task."""
    return len(text)


async def pay(customer: str, amount: int) -> int:
    """The second task."""
    return amount


def refund(thread: WorkflowThread) -> None:
    """Returns the length of its text plus what was paid."""
    customer, amount = thread.declare_str("customer"), thread.declare_int("amount")
    length = thread.execute("measure", thread.declare_str("text", ""))
    thread.wait_for_event("approved", auto_register=True)
    thread.complete(length.add(thread.execute("pay", customer, amount)))


def packed(commit: str) -> Path:
    """Returns the file with the folders `server`, `backup` and `archive` of a release, and the `moment` to restore."""
    return copies.FOLDER / f"operated-{commit}.tar.xz"


def lh(*words: object) -> str:
    """Runs a command that must succeed, and returns its output."""
    done = subprocess.run([LH, *map(str, words)], capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def settings(address: str) -> dict[str, str]:
    """Returns the environment of clients of a server."""
    host, port = address.rsplit(":", 1)
    return {"LHC_API_HOST": host, "LHC_API_PORT": port}


async def play(folder: Path) -> None:
    """Leaves the runs that `test_operated.py` continues."""
    for task in (measure, pay):
        create_task_def(task, task.__name__, LHConfig())
    create_workflow_spec(Workflow("refund", refund), LHConfig())
    async with AsyncClient() as client:
        await client.put_limit(Limit("per-customer", workflow="refund", by="customer", running=1))
        await client.put_limit(Limit("bank", task="pay", running=1))
        async with Workers({"measure": measure}):
            for key, customer, amount in [("first", "a", 1), ("second", "a", 2), ("stopped", "b", 5000)]:
                await client.start("refund", key=key, inputs={"customer": customer, "amount": amount})
            large = await client.start("refund", key="large", inputs={"customer": "c", "amount": 3, "text": LARGE_TEXT})
            for key in ("first", "stopped", "large"):
                await async_until(lambda key=key: client.run(key).waits_for("approved"))
        await large.rerun("approved", variables={"amount": 4})
        stopped = client.run("stopped")
        await stopped.send_event("approved")
        await async_until(lambda: stopped.waits_for("pay"))
    lh("cluster", "split", 0)
    lh("backups", "create", folder / "archive", "--follow")
    await async_until(lambda: _is_archived(folder / "archive", 0), seconds=SECONDS)
    # The archive has this command in its log only.
    lh("stop", "stopped")
    stopped_ms = int(time.time() * 1000)
    await async_until(lambda: _is_archived(folder / "archive", stopped_ms), seconds=SECONDS)
    (folder / "moment").write_text(datetime.fromtimestamp(stopped_ms / 1000, UTC).isoformat(timespec="milliseconds"))
    lh("backups", "create", "--no-follow")
    lh("backups", "create", folder / "backup")


async def _is_archived(archive: Path, moment_ms: int) -> bool:
    from littlehorse._server.backup.archive_directory import parts_of  # tests of the SDK alone import this module

    return any(part.manifest.copies and part.manifest.last_ms >= moment_ms for part in parts_of(archive))


def main(commit: str) -> None:
    """Runs a server, kills it, and packs all three folders."""
    with tempfile.TemporaryDirectory(prefix="lh-released-") as name:
        folder = Path(name) / "data"
        folder.mkdir()
        server = ServerProcess(folder / "server", "--shards", "1")
        try:
            os.environ.update(settings(server.start()))
            asyncio.run(play(folder))
        finally:
            server.kill()
        copies.pack(folder, packed(commit))


if __name__ == "__main__":
    main(sys.argv[1])
