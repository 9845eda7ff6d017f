"""The Django example passes its own tests on both databases, and starts with one command."""

import re
import shutil
from pathlib import Path

import httpx
import pytest

from tests.applications.postgres import running_postgres
from tests.applications.projects import Project
from tests.support.driver import ROOT, eventually
from tests.support.ports import free_port


@pytest.fixture
def example(tmp_path: Path) -> Project:
    """A copy, because the example stores its data beside its code."""
    ignored = shutil.ignore_patterns("db.sqlite3", "lh-data")
    return Project(shutil.copytree(ROOT / "examples/django_billing", tmp_path / "example", ignore=ignored), tmp_path)


def test_its_tests_pass_on_postgres(example: Project) -> None:
    with running_postgres() as example.environment:
        assert "Ran 5 tests" in example.manage("test")
    assert not (example.folder / "db.sqlite3").exists()


@pytest.mark.slow
def test_its_tests_pass_on_sqlite_in_parallel(example: Project) -> None:
    assert "Ran 5 tests" in example.manage("test", "--parallel=2")


def test_it_starts_with_one_command(example: Project) -> None:
    site = f"127.0.0.1:{free_port()}"
    example.environment = {"LHC_API_PORT": str(free_port()), "LHS_DASHBOARD": "off", "LHS_HEALTH": "off"}
    with example.running("start", "start.py", site) as log, httpx.Client(base_url=f"http://{site}") as browser:
        eventually(lambda: site in log.read_text(), "the web server starts")

        def post(path: str, **fields: str) -> str:
            browser.get("/")
            fields["csrfmiddlewaretoken"] = browser.cookies["csrftoken"]
            return browser.post(path, data=fields, follow_redirects=True).text

        page = post("/sign-up/", email="ada@example.com")
        eventually(lambda: "Subject: Welcome to your trial" in log.read_text(), "the mail", pause=0.1)
        example.manage("lh", "deploy")
        post(re.findall(r"/cancel/[^\"]+", page)[0])
        eventually(lambda: "<td>cancelled</td>" in browser.get("/").text, "the cancellation", pause=0.2)
