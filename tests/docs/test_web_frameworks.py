"""The programs of the pages on FastAPI and Django are deployed again while a run is open, and the run then completes.

The workers start after the sign-up, because a frozen worker could hold a lock of the SQLite database.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.testing import Server
from tests.applications.test_flask import BEFORE as FLASK_APPLICATION
from tests.docs.pages import Block, Reader, all_blocks
from tests.support.driver import eventually

pytestmark = [pytest.mark.slow, pytest.mark.locked]

# Includes the start of a worker, which imports a web framework.
WAIT_SECONDS = 120

# On a busy machine, a commit may leave its row in the outbox. Each script therefore also relays it.
FASTAPI_SIGN_UP = """
from fastapi.testclient import TestClient

from app import app
from littlehorse.client import Client
from littlehorse.testing import until

with TestClient(app) as browser, Client() as client:
    browser.post("/users", params={"email": "ada@example.com"}).raise_for_status()
    until(lambda: list(client.runs("onboard")), seconds=60)
"""
FLASK_SIGN_UP = """
import asyncio

from app import app, db, relay
from littlehorse.client import Client
from littlehorse.testing import until


async def await_job():
    with Client() as client:
        async with relay(None):
            await asyncio.to_thread(until, lambda: list(client.runs("task-send-welcome")), seconds=60)


with app.app_context():
    db.create_all()
assert app.test_client().post("/users", data={"email": "ada@example.com"}).status_code == 201
asyncio.run(await_job())
"""
DJANGO_SIGN_UP = """
import os

import django
from django.core.management import call_command
from django.test import Client

os.environ["DJANGO_SETTINGS_MODULE"] = "config.settings"
django.setup()
response = Client(SERVER_NAME="localhost").post("/sign-up/", {"name": "ada", "email": "ada@example.com"})
assert response.status_code == 302
call_command("lh_outbox", "--send")
"""

# What the page on Django leaves out. Its blocks are added to these files.
DJANGO_FILES = {
    "accounts/__init__.py": "",
    "accounts/tasks.py": "from django.contrib.auth.models import User\n",
    "accounts/workflows.py": "import asyncio\n\nfrom accounts.tasks import send_mail_to\n",
    "accounts/views.py": """
from django.contrib.auth.models import User
from django.db import transaction
from django.shortcuts import redirect

from accounts.workflows import onboard
""",
    "accounts/tests.py": "from django.core import mail\n",
    "config/urls.py": """
from django.urls import path

from accounts.views import sign_up

urlpatterns = [path("sign-up/", sign_up, name="home")]
""",
}
DJANGO_SETTINGS = """
DATABASES["default"]["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
MAILERS["default"] = {
    "BACKEND": "django.core.mail.backends.filebased.EmailBackend",
    "OPTIONS": {"file_path": BASE_DIR / "mails"},
}
"""


@pytest.fixture
def reader(lh_server: Server, tmp_path: Path) -> Iterator[Reader]:
    """A reader in an empty directory, whose commands use the server with a movable clock."""
    reader = Reader(tmp_path)
    yield reader
    reader.leave()


def programs_of(page: Path) -> list[str]:
    """Returns the Python blocks of a page."""
    return [f"{block.text}\n" for block in all_blocks(page) if block.language == "python"]


def sign_up(reader: Reader, script: str, deploy: str, work: str) -> None:
    """Deploys, starts a run with a script, and then starts the workers. The reader deploys again in between."""
    (reader.folder / "sign_up.py").write_text(script)
    reader.follow(Block("", "sh", deploy))
    assert len(reader.redeployments.missing()) == 1
    reader.type("python sign_up.py")
    assert reader.redeployments.missing() == set()
    reader.follow(Block("", "sh", work))


def create_django_project(reader: Reader, page: Path) -> None:
    """Creates a project with the page's settings, task, workflow, view and test."""
    apps, *programs = programs_of(page)
    tests = next(program for program in programs if "class SignUpTests" in program)
    added = dict(zip(("tasks.py", "workflows.py", "views.py", "tests.py"), (*programs[:3], tests), strict=True))
    reader.type("python -m django startproject config .\nmkdir accounts mails")
    for name, beginning in DJANGO_FILES.items():
        (reader.folder / name).write_text(beginning + added.get(Path(name).name, ""))
    with (reader.folder / "config/settings.py").open("a") as settings:
        settings.write(DJANGO_SETTINGS + apps.replace("...", '*INSTALLED_APPS, "accounts"'))


def test_the_fastapi_application(reader: Reader, repository: Path) -> None:
    """With the page's commands for production."""
    reader.follow(all_blocks(repository / "docs/connect/fastapi.md")[0])
    sign_up(reader, FASTAPI_SIGN_UP, "lh deploy app.py", "lh work app.py")
    with reader.client() as client:
        (run,) = client.runs("onboard")
        assert run.wait(timeout=WAIT_SECONDS) == "COMPLETED"


def test_the_flask_application(reader: Reader, repository: Path) -> None:
    """Its run is a job."""
    (reader.folder / "app.py").write_text(FLASK_APPLICATION + programs_of(repository / "docs/connect/fastapi.md")[-1])
    sign_up(reader, FLASK_SIGN_UP, "lh deploy app.py", "lh work app.py")
    with reader.client() as client:
        (job,) = client.runs("task-send-welcome")
        assert job.result(timeout=WAIT_SECONDS) == "ada@example.com"


def test_the_django_project(reader: Reader, repository: Path, lh_server: Server) -> None:
    """It is also deployed between its two mails, each of which is sent once."""

    def subjects() -> list[str]:
        lines = [line for file in (reader.folder / "mails").iterdir() for line in file.read_text().splitlines()]
        return sorted(line.removeprefix("Subject: ") for line in lines if line.startswith("Subject: "))

    create_django_project(reader, repository / "docs/connect/django.md")
    reader.type("python manage.py migrate")
    sign_up(reader, DJANGO_SIGN_UP, "python manage.py lh deploy", "python manage.py lh work")
    eventually(subjects, "the first mail", WAIT_SECONDS)
    lh_server.skip(days=1, patience=WAIT_SECONDS)
    reader.redeployments.redeploy("manage.py")
    assert subjects() == ["Welcome"]

    lh_server.skip(days=3, patience=WAIT_SECONDS)
    with reader.client() as client:
        (run,) = client.runs("onboard")
        assert run.wait(timeout=WAIT_SECONDS) == "COMPLETED"
    assert subjects() == ["How is it going?", "Welcome"]


def test_the_test_of_the_django_page_passes(reader: Reader, repository: Path) -> None:
    """In a project that consists of the page's other blocks."""
    create_django_project(reader, repository / "docs/connect/django.md")
    reader.type("python manage.py test")
    assert "Ran 1 test" in reader.printed
