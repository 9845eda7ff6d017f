"""`lh backups create` and `lh backups restore` with a real server and a bucket."""

import json
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from littlehorse._server.backup.bucket import Bucket
from tests.faults.backups import lh, run_lh
from tests.faults.data_dirs import server_on
from tests.faults.script import Script
from tests.server.archive.moments import archived_until
from tests.support.driver import ServerProcess, eventually
from tests.support.s3 import KEY_ID, SECRET, WAIT_SECONDS, FaultyProxy

Running = tuple[ServerProcess, Script]


@pytest.fixture
def running(tmp_path: Path, proxy: FaultyProxy) -> Iterator[Running]:
    """A server with one run, and the AWS settings of the proxy."""
    server, script = server_on(tmp_path / "data"), Script()
    server.start_seconds = WAIT_SECONDS
    try:
        script.connect(server.start())
        script.define()
        script.start("count")
        yield server, script
    finally:
        server.kill()
        script.close()


def restored_runs(script: Script, backup: str, data_dir: Path, *options: str) -> int:
    """Restores a backup, and counts the runs of a server that starts on it."""
    run_lh("backups", "restore", backup, data_dir, *options)
    server = server_on(data_dir)
    server.start_seconds = WAIT_SECONDS
    try:
        script.connect(server.start())
        return len(list(script.search("count", WAIT_SECONDS)))
    finally:
        server.kill()


def listed(address: str) -> list[str]:
    """Returns the addresses of the backups in a bucket."""
    return [it["directory"] for it in json.loads(run_lh("backups", "list", address, "--output", "json"))["backups"]]


@pytest.mark.slow
def test_backups_survive_a_kill_during_a_slow_upload(
    running: Running, address: str, proxy: FaultyProxy, tmp_path: Path
) -> None:
    """The server works while the bucket does not answer. A backup of the stopped server goes to the same place."""
    server, script = running
    run_lh("backups", "create", address, address=server.address)
    [first] = listed(address)
    assert first in run_lh("backups", "create", address=server.address)
    script.start("count")
    is_held, is_released = threading.Event(), threading.Event()

    def hold(method: str, _path: str) -> str | None:
        if method != "PUT":
            return None
        is_held.set()
        is_released.wait(WAIT_SECONDS)
        return "refuse"

    proxy.fault = hold
    with ThreadPoolExecutor() as pool:
        interrupted = pool.submit(lh, "backups", "create", address, address=server.address)
        assert is_held.wait(WAIT_SECONDS)
        script.start("count")
        server.kill()
        is_released.set()
        assert interrupted.result().returncode != 0
    proxy.fault = lambda _method, _path: None
    assert listed(address) == [first]
    run_lh("backups", "create", "--data-dir", tmp_path / "data", address)
    assert restored_runs(script, address, tmp_path / "latest") == 3
    assert restored_runs(script, first, tmp_path / "first") == 1
    server.start()
    assert not list((tmp_path / "data").glob("*.unfinished"))

    bucket = Bucket(address)
    for name, size in bucket.sizes("chunks").items():
        bucket.put(f"chunks/{name}", b"?" * size)
    failed = lh("backups", "restore", address, tmp_path / "damaged")
    assert (failed.returncode, "is damaged" in failed.stderr) == (1, True), failed.stderr
    assert not (tmp_path / "damaged").exists()


@pytest.mark.slow
def test_an_archive_continues_after_an_outage_and_a_kill(
    running: Running, address: str, proxy: FaultyProxy, tmp_path: Path
) -> None:
    """A moment within the outage can be restored afterwards. The server's log has no credentials."""
    server, script = running
    run_lh("backups", "create", address, "--follow", address=server.address)
    archived_until(server.address, 1)
    proxy.fault = lambda _method, _path: "refuse"
    script.start("count")
    moment_ms = time.time_ns() // 1_000_000 + 1
    eventually(
        lambda: "SlowDown" in run_lh("backups", "create", address=server.address), "a problem is shown", WAIT_SECONDS
    )
    script.start("count")
    server.kill()
    proxy.fault = lambda _method, _path: None
    archived_until(server.start(), moment_ms)
    server.kill()
    assert [secret for secret in (KEY_ID, SECRET) if secret in server.log()] == []
    assert "archive covers the time from" in run_lh("backups", "list", address)
    until = f"{moment_ms // 1000}.{moment_ms % 1000:03}"
    assert restored_runs(script, address, tmp_path / "restored", "--until", until) == 2


@pytest.mark.parametrize("wrong", [f"s3://{KEY_ID}:{SECRET}@backups/a", f"https://example.invalid/a?key={SECRET}"])
def test_an_address_with_a_secret_is_not_repeated(wrong: str, proxy: FaultyProxy, tmp_path: Path) -> None:
    """It is refused before any call, so no log of a server has it either."""
    failed = lh("backups", "restore", wrong, tmp_path / "new")
    assert (failed.returncode, "s3://BUCKET/PATH" in failed.stderr) == (2, True), failed.stderr
    assert SECRET not in failed.stdout + failed.stderr
