"""The program in the manual's section on Flask, with a real worker."""

import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from littlehorse.client import Client
from littlehorse.testing import Server, until
from tests.support.driver import LH

PAGE = Path(__file__).parents[2] / "docs/connect/fastapi.md"

BEFORE = """
from flask import Flask, request
from flask_sqlalchemy import SQLAlchemy

from littlehorse.durable import task
from littlehorse.outbox.sqlalchemy import Outbox

app = Flask(__name__)
app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite:///shop.db"
db = SQLAlchemy(app)


class User(db.Model):
    email = db.Column(db.String, primary_key=True)


@task
def send_welcome(email: str) -> str:
    return db.session.get(User, email).email
"""

REQUEST = """
from shop import app, db, outbox

outbox._delivery.send_committed = lambda *_: None  # as if the process had died after its commit
with app.app_context():
    db.create_all()
assert app.test_client().post("/users", data={"email": "ada@example.com"}).status_code == 201
"""


def test_the_worker_sends_the_row_and_gives_the_task_an_app_context(lh_server: Server, tmp_path: Path) -> None:
    section = PAGE.read_text().partition("## Flask")[2]
    program = section.partition("```python")[2].partition("```")[0]
    (tmp_path / "shop.py").write_text(BEFORE + program)
    subprocess.run([sys.executable, "-c", REQUEST], cwd=tmp_path, check=True)
    with Client() as client, subprocess.Popen([LH, "work", "shop.py"], cwd=tmp_path) as worker:
        try:
            with closing(sqlite3.connect(tmp_path / "instance" / "shop.db")) as database:
                until(lambda: not database.execute("SELECT id FROM littlehorse_outbox").fetchall(), seconds=90)
            (job,) = client.runs("task-send-welcome")
            assert job.result(timeout=60) == "ada@example.com"
        finally:
            worker.kill()
