"""Workers and clients together with Sentry, gevent and uWSGI. The recipes are those of docs/run/workers.md."""

from __future__ import annotations

import json
import re
import signal
import subprocess
from pathlib import Path

import httpx
import pytest

from littlehorse.client import Client
from tests.docs.pages import blocks
from tests.support.driver import LH, ROOT, eventually
from tests.worker.operating.test_work_command import lh_work, result, write
from tests.worker.runs import SECONDS

pytestmark = [pytest.mark.usefixtures("lh_server"), pytest.mark.slow]


def recipe(word: str) -> str:
    [text] = [block.text for block in blocks((ROOT / "docs/run/workers.md").read_text()) if word in block.text]
    return text


SENTRY_TASKS = """
import asyncio, json, os, sys, time
from typing import Annotated
from littlehorse.durable import RetryAfter, task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.worker import LHType

class Local(sentry_sdk.transport.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            with open("events", "a") as events:
                print(json.dumps(event), file=events)

sentry_sdk.get_client().transport = Local()

def fail(order: str, card: Annotated[str, LHType("card", masked=True)]) -> int:
    sentry_sdk.set_user({"id": order})
    sentry_sdk.set_tag(order, "set by its attempt")
    if order == "result":
        return object()
    if order == "dies":
        os._exit(1)
    errors = {"poor": LHTaskException("declined", "no money"), "exit": SystemExit(1), "close": GeneratorExit()}
    errors["busy"] = RetryAfter(1)
    raise errors.get(order, LookupError(order))

async def fail_in_loop(order: str, card: Annotated[str, LHType("card", masked=True)]) -> int:
    await asyncio.sleep(60 if order == "slow" else 0)
    return fail(order, card)

def late(order: str, card: Annotated[str, LHType("card", masked=True)]) -> None:
    time.sleep(3)
    raise LookupError(order)

@task
async def step(number: int) -> int:
    return 1 // (number - 1)

@workflow
async def buggy(number: int) -> int:
    return 1 // (await step(number) + 1)

TASKS = {"in-thread": fail, "in-process": fail, "in-loop": fail_in_loop, "late": late}
WORKFLOWS = [buggy]
"""


def test_sentry_gets_each_error_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-1607, E-1883: with its run and its arguments, but without secrets, business exceptions or other scopes."""
    monkeypatch.delenv("SENTRY_DSN", raising=False)
    write(tmp_path, {"jobs.py": recipe("sentry_sdk") + SENTRY_TASKS})
    expected = []
    subprocess.run([LH, "deploy", "jobs.py"], cwd=tmp_path, check=True, timeout=SECONDS)
    with lh_work(tmp_path, "jobs.py", "--in-processes=in-process"), Client() as client:
        for name in ("in-thread", "in-process", "in-loop"):
            assert client.run_task(name, "poor", "4242-4242").wait(SECONDS) == "EXCEPTION"
        kinds = {"lost": "LookupError", "exit": "SystemExit", "close": "RuntimeError", "result": "SerdeException"}
        cases = [(name, *kind) for name in ("in-thread", "in-process", "in-loop") for kind in kinds.items()]
        cases += [
            ("in-loop", "busy", "RetryAfter"),
            ("in-process", "dies", "BrokenProcessPool"),
            ("late", "slow", "TimeoutError"),
            ("in-loop", "slow", "TimeoutError"),
        ]
        for name, order, kind in cases:
            job = client.run_task(name, order, "4242-4242", timeout=2 if order == "slow" else 600)
            assert job.wait(SECONDS) == "ERROR"
            expected.append(({"task": name, "run": job.id, "attempt": 0}, {"order": order, "card": "*****"}, kind))
        for number, tags, arguments in (
            (1, {"task": "step", "attempt": 0}, {"number": 1}),
            (0, {"task": None, "attempt": None}, {}),
        ):
            run = client.start("buggy", inputs={"number": number})
            assert run.wait(SECONDS) == "ERROR"
            expected.append((tags | {"run": run.id}, arguments, "ZeroDivisionError"))
    text = (tmp_path / "events").read_text()
    events = [json.loads(line) for line in text.splitlines()]
    found = [(it["tags"], it["contexts"]["arguments"], it["exception"]["values"][-1]["type"]) for it in events]
    assert found == expected
    assert not [it["user"] for it in events if "user" in it]
    assert [kind for it, (*_, kind) in zip(events, found, strict=True) if it["level"] != "error"] == ["RetryAfter"]
    assert "4242-4242" not in text


def test_the_lifespan_of_a_file(tmp_path: Path) -> None:
    """09/E-1606: the recipe works, and an error names its place."""
    base = "\n@task\nasync def base(context: WorkerContext = CONTEXT) -> str: return str(context.resources.base_url)"
    write(tmp_path, {"jobs.py": recipe("TASK_LIFESPAN") + base})
    with lh_work(tmp_path, "jobs.py"):
        assert result("base") == "https://bank.example.com"
    write(tmp_path, {"jobs.py": recipe("TASK_LIFESPAN").replace("base_url", "url")})
    failed = subprocess.run([LH, "work", "jobs.py"], cwd=tmp_path, capture_output=True, text=True, timeout=SECONDS)
    assert re.search(r"TASK_LIFESPAN raised TypeError: .*jobs.py, line", failed.stderr)


def test_gevent_is_refused_if_it_replaces_threads(tmp_path: Path) -> None:
    """09/E-1605."""
    jobs = "from gevent import monkey\nmonkey.patch_all()\ndef ping() -> str: return 'pong'\nTASKS = {'ping': ping}"
    write(tmp_path, {"jobs.py": jobs})
    failed = subprocess.run([LH, "work", "jobs.py"], cwd=tmp_path, capture_output=True, text=True, timeout=SECONDS)
    assert failed.returncode == 1
    assert "gevent has replaced the threads" in failed.stderr


HANGING = """
import asyncio, time
from pathlib import Path
import littlehorse.worker

littlehorse.worker.STUCK_FUNCTION_SECONDS = 0.1

def hang(name: str) -> None:
    Path(name).touch()
    time.sleep(3600)

async def hang_in_loop(name: str) -> None:
    await asyncio.to_thread(hang, name)

TASKS = {"in-thread": hang, "in-loop": hang_in_loop}
"""


def test_threads_that_outlive_their_attempts_do_not_block_the_exit(tmp_path: Path) -> None:
    """09/E-1603."""
    write(tmp_path, {"jobs.py": HANGING})
    with lh_work(tmp_path, "jobs.py", "--drain=0") as work, Client() as client:
        jobs = [client.run_task(name, name, timeout=3600) for name in ("in-thread", "in-loop")]
        eventually(lambda: len(list(tmp_path.glob("in-*"))) == len(jobs), "the functions run", SECONDS)
        jobs[0].delete()
        work.process.send_signal(signal.SIGTERM)
        assert work.process.wait(SECONDS) == 0


WEB = """
from littlehorse.client import Client

client = Client()
for _ in range(3):
    client.run_task("ping")

def application(environ, start_response):
    start_response("200 OK", [])
    return [client.run_task("ping").result(timeout=30).encode()]
"""


def test_a_client_works_after_the_fork_of_uwsgi(tmp_path: Path) -> None:
    """09/E-1602: the application has used it while the master imported it."""
    write(tmp_path, {"web.py": WEB, "jobs.py": "def ping() -> str: return 'pong'\nTASKS = {'ping': ping}"})
    words = ["--master", "--processes=2", "--http-socket=127.0.0.1:0", "--wsgi-file=web.py", "--die-on-term"]
    log = tmp_path / "uwsgi.log"
    with lh_work(tmp_path, "jobs.py"), log.open("w") as output:
        server = subprocess.Popen([Path(LH).with_name("pyuwsgi"), *words], cwd=tmp_path, stderr=output)
        try:
            found = eventually(lambda: re.search(r"TCP address (127.0.0.1:\d+)", log.read_text()), "a port", SECONDS)
            for _ in range(6):
                assert httpx.get(f"http://{found[1]}/", timeout=SECONDS, trust_env=False).text == "pong"
        finally:
            server.terminate()
            server.wait(SECONDS)
