"""`littlehorse.django` in a project: its test cases, its commands, and its workers as a process."""

import json
import re
import sqlite3
from contextlib import closing

import django
import pytest

from littlehorse.client import Client
from littlehorse.testing import Server
from tests.applications.postgres import running_postgres
from tests.applications.projects import Project
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.support.ports import free_port

START = "from littlehorse.django import outbox; from shop.workflows import sign_up; outbox.start(sign_up, 'late')"

TWO_TASKS_AROUND_A_RESET = """
import psycopg
from django.db import connection
from littlehorse.django.workers import fresh_connections
connection.settings_dict["CONN_MAX_AGE"] = None
with fresh_connections(None):
    backend = connection.cursor().execute("select pg_backend_pid()").fetchone()
with psycopg.connect() as other:
    other.execute("select pg_terminate_backend(%s, 60000)", backend)
with fresh_connections(None):
    print(connection.cursor().execute("select 'reconnected'").fetchone())
"""


def passed(output: str) -> int:
    """Returns the number of tests that Django's runner has executed, none of which may be skipped."""
    found = re.search(r"Ran (\d+) tests in .*\n\nOK\n", output)
    assert found, output
    assert "left out" not in output
    return int(found[1])


@pytest.mark.timeout(600)  # it runs a whole test suite, which takes ten times as long on a busy machine
def test_the_cases_of_the_project(shop: Project) -> None:
    """The address in its settings is invalid, so no case can use it (09/E-2500)."""
    shop.environment["SHOP_LITTLEHORSE"] = json.dumps({"LHC_API_HOST": "not an address", "LHC_API_PROTOCOL": "TLS"})
    assert passed(shop.manage("test", "--pattern=cases_*.py")) >= 16


@pytest.mark.skipif(django.VERSION < (6, 0), reason="django.tasks needs Django 6")
def test_the_backend_for_standard_tasks(shop: Project) -> None:
    assert passed(shop.manage("test", "shop.cases.standard_tasks")) >= 11


def test_a_worker_of_the_project(shop: Project, lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-2530, E-2522, PY-38b: it has the server of the settings, sends what is left, and replaces connections."""
    for name in lh_server.settings:
        monkeypatch.delenv(name)
    shop.manage("migrate", "--run-syncdb")
    shop.environment["SHOP_LITTLEHORSE"] = json.dumps(lh_server.settings | {"LHC_API_PORT": free_port()})
    assert "stay in the outbox" in shop.manage("shell", "-c", START)

    shop.environment["SHOP_LITTLEHORSE"] = json.dumps(lh_server.settings)
    words = [
        "manage.py",
        "lh",
        "work",
        "--settings=settings",
        "--deploy",
        "--concurrency=1",
        "--in-processes=in-process",
    ]
    with shop.running("worker", *words) as log, lh_server.redirect_clients(), Client() as client:
        for task in ("in-thread", "in-process", "in-loop"):
            for breaks in (True, False):
                assert client.run_task(task, breaks).result(timeout=DEADLINE_SECONDS) is False
        eventually(lambda: client.run_task("count-orders").result(timeout=DEADLINE_SECONDS), "the start", pause=0.5)
        assert "lh: " not in log.read_text()
    with closing(sqlite3.connect(shop.environment["SHOP_DATABASE"])) as database:
        assert database.execute("select count(*) from littlehorse_outbox").fetchone() == (0,)


@pytest.mark.slow
def test_a_kept_connection_is_checked(shop: Project) -> None:
    """09/E-3259"""
    with running_postgres() as postgres:
        shop.environment |= postgres
        assert "reconnected" in shop.manage("shell", "-c", TWO_TASKS_AROUND_A_RESET)


def test_a_schedule_has_the_time_zone_of_the_project(shop: Project, lh_server: Server) -> None:
    shop.environment |= {"SHOP_LITTLEHORSE": json.dumps(lh_server.settings), "SHOP_TIME_ZONE": "Asia/Tokyo"}
    shop.manage("lh", "deploy")
    create = "lh", "schedules", "create", "task-count-orders", "0 3 * * *", "--id=nightly", "--update"
    assert "Asia/Tokyo" in shop.manage(*create)
    assert "Europe/Oslo" in shop.manage(*create, "--time-zone", "Europe/Oslo")


def test_a_name_collision_between_two_apps_is_refused(shop: Project, lh_server: Server) -> None:
    """09/E-2530."""
    (app := shop.scratch / "carts").mkdir()
    (app / "tasks.py").write_text("from littlehorse.durable import task\n@task\ndef record() -> None: ...")
    shop.environment["SHOP_APPS"] = "carts"
    refusal = shop.manage("lh", "work", exit_code=1)
    assert "shop.tasks.orders.record and carts.tasks.record are both named record" in refusal


def test_a_misspelt_setting_is_refused(shop: Project) -> None:
    shop.environment["SHOP_LITTLEHORSE"] = json.dumps({"API_HOST": "localhost"})
    assert "LITTLEHORSE has no entry API_HOST: write LHC_API_HOST" in shop.manage("check", exit_code=1)
