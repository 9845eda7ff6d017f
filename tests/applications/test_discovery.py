"""`lh work` leaves out no task, and executes none in place of another, without saying so."""

import subprocess
import sys
from pathlib import Path

import pytest

from littlehorse.client import Client
from tests.support.driver import LH
from tests.worker.operating.test_work_command import lh_work, write
from tests.worker.runs import SECONDS

pytestmark = pytest.mark.usefixtures("lh_server")

DECORATED = """
    import contextlib, functools
    from littlehorse.durable import CONTEXT, task, workflow
    from littlehorse.worker import WorkerContext
    import reports

    transactions = []

    @contextlib.contextmanager
    def atomic():
        transactions.append("open")
        try:
            yield
        finally:
            transactions.pop()

    def shouted(function):
        @functools.wraps(function)
        async def call(*args):
            return (await function(*args)).upper()
        return call

    @atomic()
    @task(name="reconcile-2", retries=1)
    def reconcile(day: int, context: WorkerContext = CONTEXT) -> str:
        assert context.attempt_number == 1
        return f"{day} {transactions}"

    @atomic()
    @task
    def in_process() -> list[str]: return transactions[:]

    @shouted
    @task
    async def greet() -> str: return "hello"

    @shouted
    @task
    def greet_in_thread() -> str: return "hello"

    @shouted
    @task
    async def step() -> str: return "hello"

    @workflow
    async def order() -> str: return f"{await step()} {await in_process()}"

    @(lambda function: lambda: function())
    @task
    def opaque() -> None: ...

    @shouted
    @workflow
    async def wrapped_workflow() -> None: ...
"""
CLEANUP = """
    from littlehorse.durable import task

    @task
    def {name}() -> str: return __name__
"""
START = "import shop, littlehorse.client as lh; lh.Client().run_task(shop.reconcile, 7, key='reconciled')"


def test_tasks_below_decorators(tmp_path: Path) -> None:
    """09/E-2501: the decorators surround the function, and the job has the name and the retries of `@task`."""
    write(tmp_path, {"shop.py": DECORATED, "reports.py": CLEANUP.format(name="render")})
    with lh_work(tmp_path, "shop.py", "--deploy", "--in-processes=in-process") as work, Client() as client:
        subprocess.run([sys.executable, "-W", "error::RuntimeWarning", "-c", START], cwd=tmp_path, check=True)
        runs = [client.run_task(name) for name in ("in-process", "greet", "greet-in-thread")] + [client.start("order")]
        assert [run.result(timeout=SECONDS) for run in runs] == [["open"], "HELLO", "HELLO", "HELLO ['open']"]
        assert client.run("reconciled").result(timeout=SECONDS) == "7 ['open']"
    notes = [line for line in work.log.read_text().splitlines() if line.startswith("lh: ")]
    assert [note.split(",")[0].split(". ")[0] for note in notes] == [
        "lh: The decorators above the task shop.step run in the workflows that call it",
        "lh: The task shop.opaque is left out",
        "lh: The workflow shop.wrapped_workflow is left out",
        "lh: Not working on reports.render",
    ]


@pytest.fixture
def apps(tmp_path: Path) -> Path:
    """A folder with two modules that each have a task `cleanup`."""
    write(tmp_path, dict.fromkeys(["carts.py", "invoices.py"], CLEANUP.format(name="cleanup")))
    return tmp_path


@pytest.mark.parametrize("command", ["work", "deploy"])
def test_name_collisions_are_refused(command: str, apps: Path) -> None:
    """09/E-2502."""
    write(apps, {"shop.py": "from carts import *\nfrom invoices import *"})
    refused = subprocess.run([LH, command, "shop.py"], cwd=apps, capture_output=True, text=True, timeout=SECONDS)
    assert refused.returncode == 1
    assert "invoices.cleanup and carts.cleanup are both named cleanup" in refused.stderr


def test_a_source_may_replace_a_task(apps: Path) -> None:
    """09/E-2502."""
    write(apps, {"shop.py": CLEANUP.format(name="cleanup") + "\n    import carts"})
    with lh_work(apps, "shop.py") as work:
        assert "shop.cleanup replaces carts.cleanup" in work.log.read_text()


def test_a_module_with_two_names_does_not_collide_with_itself(tmp_path: Path) -> None:
    """09/E-2502."""
    jobs = "import carts\nfrom shop.carts import cleanup"
    write(tmp_path, {"shop/__init__.py": "", "shop/carts.py": CLEANUP.format(name="cleanup"), "shop/jobs.py": jobs})
    subprocess.run([LH, "deploy", "shop/jobs.py"], cwd=tmp_path, check=True, timeout=SECONDS)
