"""Each committed transaction starts exactly one run, and no other starts any, whatever fails (09/E-2521, E-2522)."""

import os
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import psycopg
import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from tests.applications.postgres import running_postgres
from tests.applications.projects import Project
from tests.support.driver import ServerProcess, eventually
from tests.support.ports import free_port

TRANSACTIONS = 1000
WEB_PROCESSES = 2
OUTAGE = range(400, 600)
"""The transactions during which the server is down."""


@pytest.mark.slow
def test_a_thousand_transactions(shop: Project, tmp_path: Path) -> None:
    """The starts have no keys, so only the outbox prevents a second run. `shop/web.py` chooses the fate of each."""
    port = free_port()
    server = ServerProcess(tmp_path / "data", "--shards", "1")
    server.address = f"127.0.0.1:{port}"
    settings = {"LHC_API_HOST": "127.0.0.1", "LHC_API_PORT": str(port)}
    worker = "manage.py", "lh", "work"
    with running_postgres() as postgres:
        shop.environment |= postgres | settings
        shop.manage("migrate", "--run-syncdb")
        server.start()
        try:
            shop.manage("lh", "deploy")
            with shop.running("first", *worker), shop.running("second", *worker), connected(postgres) as database:
                fates = run_transactions(shop, server)
                committed = Counter(note for (note,) in database.execute("select note from shop_order"))
                eventually(lambda: count(database, "littlehorse_outbox") == 0, "the outbox is empty", 120, pause=0.5)
                with LHConfig() as config, Client(config) as client:
                    config.load(settings)
                    runs = list(client.runs("hand-over"))
                    started = Counter(run.result(str, timeout=120) for run in runs)
        finally:
            server.kill()
    print(f"{dict(fates)}; {committed.total()} committed, {started.total()} runs")
    assert fates.total() == TRANSACTIONS
    assert started == committed
    assert set(started.values()) == {1}
    assert committed.total() == TRANSACTIONS - fates["rollback"] - fates["killed before the commit"]
    assert min(fates[f"killed {when}"] for when in ("before the commit", "after the commit", "after sending")) >= 5


def connected(postgres: dict[str, str]) -> psycopg.Connection:
    return psycopg.connect(host=postgres["PGHOST"], port=5432, user="test", dbname="postgres", autocommit=True)


def count(database: psycopg.Connection, table: str) -> int:
    return database.execute(f"select count(*) from {table}").fetchone()[0]


def run_transactions(shop: Project, server: ServerProcess) -> Counter[str]:
    """Runs web processes until each transaction was tried once. Kills the server while they are at work."""
    journal = shop.scratch / "journal"
    journal.mkdir()

    def start_web() -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "shop.web", str(journal), str(TRANSACTIONS)]
        environment = os.environ | shop.environment | {"DJANGO_SETTINGS_MODULE": "settings"}
        return subprocess.Popen(command, cwd=shop.folder, env=environment)

    webs = [start_web() for _ in range(WEB_PROCESSES)]
    outage_events = [(OUTAGE.start, server.kill), (OUTAGE.stop, server.start)]
    try:
        while any(web.poll() != 0 for web in webs):
            assert {web.returncode for web in webs} <= {None, 0, -9}
            webs = [start_web() if web.returncode == -9 else web for web in webs]
            if outage_events and len(os.listdir(journal)) >= outage_events[0][0]:
                outage_events.pop(0)[1]()
            time.sleep(0.02)
    finally:
        for web in webs:
            web.kill()
            web.wait()
    assert not outage_events
    return Counter(entry.read_text() for entry in journal.iterdir())
