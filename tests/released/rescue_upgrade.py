"""Rescues the runs that have failed under a real older build, which has recorded no values (03/E-3005).

    python -m tests.released.rescue_upgrade ../older/.venv/bin/lh

The bank books each payment and then fails. Every run must be refused, or repeat its payment with the same key.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path

from littlehorse.client import Client, Conflict
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess

REFERENCES = ('"fixed"', "uuid.uuid4().hex", "datetime.now().isoformat()", 'random.choice(["a", "b"])')

BODIES = (
    "await pay(name, {reference})",
    "reference = {reference}\n    await reserve()\n    await pay(name, reference)",
    "await asyncio.gather(reserve(), pay(name, {reference}))",
)

TASKS = """
import asyncio, os, random, uuid
from datetime import datetime
from littlehorse.durable import CONTEXT, task, workflow
from littlehorse.worker import WorkerContext

BANK = os.environ.get("BANK", "first")

@task
async def reserve() -> None: ...

@task
async def pay(name: str, reference: str, bank: str = BANK, context: WorkerContext = CONTEXT) -> None:
    with open(name, "a") as ledger:
        print(reference, context.unique_idempotency_key, file=ledger)
    if os.path.exists("outage"):
        raise ConnectionError("the answer was lost")
"""

WORKFLOWS = {
    f"order{number}": body
    for number, body in enumerate(body.format(reference=reference) for body in BODIES for reference in REFERENCES)
}


@contextmanager
def release(server: ServerProcess, lh: str, result: int) -> Iterator[Client]:
    """Runs the server and a worker of a build, with workflows that return this result."""
    head = "@workflow\nasync def {}(name: str) -> int:\n    {}\n    return {}\n"
    Path("app.py").write_text(TASKS + "".join(head.format(*workflow, result) for workflow in WORKFLOWS.items()))
    server.program = lh
    os.environ["LHC_API_HOST"], os.environ["LHC_API_PORT"] = server.start().split(":")
    try:
        subprocess.run([lh, "deploy", "app.py"], check=True, stdout=subprocess.DEVNULL)
        with subprocess.Popen([lh, "work", "app.py"], stderr=subprocess.DEVNULL) as worker, Client() as client:
            try:
                yield client
            finally:
                worker.terminate()
    finally:
        server.terminate()


def main(older: str) -> None:
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        os.environ.update(XDG_CONFIG_HOME=folder, PYTHONDONTWRITEBYTECODE="1")
        server = ServerProcess(Path(folder, "data"))
        Path("outage").touch()
        with release(server, older, 1) as client:
            runs = {name: client.start(name, inputs={"name": name}) for name in WORKFLOWS}
            assert {run.wait(timeout=DEADLINE_SECONDS) for run in runs.values()} == {"ERROR"}
        Path("outage").unlink()
        with release(server, LH, 2) as client:
            for name, failed in runs.items():
                run = client.run(failed.id)
                try:
                    run.rescue(migrate=True)
                except Conflict as refusal:
                    print(f"{name}: {refusal}")
                    assert run.status() == "ERROR"
                else:
                    assert run.result(timeout=DEADLINE_SECONDS) == 2
                    print(f"{name}: rescued")
                assert len(set(Path(name).read_text().splitlines())) == 1, f"{name} has paid twice"


if __name__ == "__main__":
    main(str(Path(sys.argv[1]).absolute()))
