"""`lh work` as a process, with a real server: imports, logging, signals, forks and reloading."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent

import pytest

from littlehorse.client import Client
from tests.support.driver import LH, ROOT, eventually
from tests.worker.runs import SECONDS, has_ended, process_ids, release

pytestmark = pytest.mark.usefixtures("lh_server")


class Work:
    """A running `lh work`."""

    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        self.process, self.log = process, log

    def wait_for(self, text: str, times: int = 1) -> None:
        """Waits until the command has printed a text."""
        eventually(lambda: self.log.read_text().count(text) >= times or self.process.poll() is not None, text, SECONDS)
        assert self.log.read_text().count(text) >= times, self.log.read_text()


@contextlib.contextmanager
def lh_work(folder: Path, *words: str, process_group: int | None = None) -> Iterator[Work]:
    """Runs the command until the block ends; the block begins when it is ready."""
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    with (folder / "output").open("w") as log:
        process = subprocess.Popen(
            [LH, "work", *words],
            cwd=folder,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env=environment,
            process_group=process_group,
        )
    try:
        work = Work(process, folder / "output")
        work.wait_for("Working on")
        yield work
    finally:
        process.kill()
        process.wait()


def write(folder: Path, files: dict[str, str]) -> None:
    """Creates files, or replaces their text."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(dedent(text))


def result(task: str, *values: object) -> object:
    """Returns the result of a task."""
    with Client() as client:
        return client.run_task(task, *values).result(timeout=SECONDS)


def test_a_file_in_a_package_keeps_its_imports_and_its_logging(tmp_path: Path) -> None:
    """For `lh deploy`, too. Imports by a bare name, which a script can use, still work."""
    jobs = """
        import logging
        import prices
        from littlehorse.workflow import Workflow
        from ..rates import VAT

        logging.basicConfig(filename="audit.log", level=logging.WARNING, format="audit: %(message)s")

        def total() -> str:
            import shop.billing.jobs
            logging.getLogger("shop").warning("refund granted")
            return f"{__name__} {prices.TEA + VAT} {shop.billing.jobs.total is total}"

        bill = Workflow("bill", lambda thread: thread.complete(thread.execute("total")))
    """
    package = {"shop/__init__.py": "", "shop/rates.py": "VAT = 19", "shop/billing/__init__.py": ""}
    write(tmp_path, package | {"shop/billing/prices.py": "TEA = 100", "shop/billing/jobs.py": jobs})
    subprocess.run([LH, "deploy", "jobs.py"], cwd=tmp_path / "shop/billing", check=True, capture_output=True)
    with lh_work(tmp_path, "shop/billing/jobs.py") as work, Client() as client:
        assert client.start("bill").result(timeout=SECONDS) == "shop.billing.jobs 119 True"
        assert (tmp_path / "audit.log").read_text() == "audit: refund granted\n"
        work.wait_for("WARNING refund granted")


def test_processes_of_tasks_are_separate_from_the_worker(tmp_path: Path) -> None:
    """09/PY-38a: a signal for a forked child ends that child, and a killed worker takes its pool with it."""
    jobs = """
        from tests.worker.functions import fork, hold
        TASKS = {"fork": fork, "fork-in-pool": fork, "hold": hold}
    """
    write(tmp_path, {"jobs.py": jobs})
    held = tmp_path / "held"
    with lh_work(tmp_path, "jobs.py", "--in-processes=hold", "--in-processes=fork-in-pool") as work, Client() as client:
        for task in ("fork", "fork-in-pool"):
            assert [result(task, how) for how in ("terminate", "none")] == [str(-signal.SIGTERM), "0"]
        assert "stopping" not in work.log.read_text()
        release(held, "compute")
        client.run_task("hold", str(held))
        eventually(held.with_suffix(".computing").exists, "the function computes", SECONDS)
    [process] = process_ids(held)
    try:
        eventually(lambda: has_ended(process), "the process of the pool has ended")
    finally:
        if not has_ended(process):
            os.kill(process, signal.SIGKILL)


def test_a_second_signal_ends_a_worker_that_waits(tmp_path: Path) -> None:
    """04/TW-55a: after the first one, it waits for a function that cannot be interrupted."""
    write(tmp_path, {"jobs.py": "from tests.worker.functions import hold\nTASKS = {'hold': hold}"})
    with lh_work(tmp_path, "jobs.py", "--drain=0.1") as work, Client() as client:
        client.run_task("hold", str(tmp_path / "held"))
        eventually(lambda: process_ids(tmp_path / "held"), "the function runs")
        work.process.send_signal(signal.SIGINT)
        work.wait_for("the worker waits until it ends")

        def interrupt_again() -> int | None:
            """Signals that follow the first one too closely count as the same signal."""
            work.process.send_signal(signal.SIGINT)
            return work.process.poll()

        assert eventually(interrupt_again, "a signal has ended the worker", SECONDS, pause=0.1) == -signal.SIGINT


def test_reload_follows_the_code(tmp_path: Path) -> None:
    """A running task ends first. Mistakes in the code are printed, and the next change corrects them."""
    jobs = """
        from shop.rates import VAT
        from tests.worker.functions import hold
        def vat() -> int:
            return VAT
        TASKS = {"vat": vat, "hold": hold}
    """
    write(tmp_path, {"jobs.py": jobs, "shop/__init__.py": "", "shop/rates.py": "VAT = 19"})
    held, rates = tmp_path / "held", tmp_path / "shop/rates.py"
    with lh_work(tmp_path, "jobs.py", "--reload", f"--drain={SECONDS}") as work, Client() as client:
        running = client.run_task("hold", str(held))
        eventually(lambda: process_ids(held), "the function runs")
        # Within the same second and with the same size, so that Python would use the compiled code.
        time_ns = rates.stat().st_mtime_ns
        write(tmp_path, {"shop/rates.py": "VAT = 21"})
        os.utime(rates, ns=(time_ns, time_ns ^ 1))
        work.wait_for("has changed")
        release(held)
        assert (running.result(timeout=SECONDS), result("vat"), len(process_ids(held))) == ("done", 21, 1)
        write(tmp_path, {"shop/rates.py": "VAT = = 7"})
        work.wait_for("SyntaxError")
        write(tmp_path, {"shop/rates.py": "VAT = 7"})
        assert result("vat") == 7
        write(tmp_path, {"jobs.py": jobs.replace("vat() -> int", "vat(country: str) -> int")})
        work.wait_for("Waiting for a change", times=2)
        assert "Traceback" not in work.log.read_text()
        work.process.send_signal(signal.SIGINT)
        assert work.process.wait(SECONDS) == 130


def test_commands_start_a_task_before_its_first_job(tmp_path: Path) -> None:
    """09/PY-60b: its worker has registered the TaskDef only."""
    write(tmp_path, {"jobs.py": "def echo(text: str) -> str: return text\nTASKS = {'a': echo, 'b': echo}"})
    with lh_work(tmp_path, "jobs.py"):
        for words in (["schedule", "task-a", "0 9 * * *"], ["run", "task-b", "--wait"]):
            subprocess.run([LH, *words, "--var=text=hello"], check=True, timeout=SECONDS)


def test_failures_are_logged_after_a_default_dict_config(tmp_path: Path) -> None:
    jobs = """
        import logging.config
        import littlehorse.worker
        from littlehorse.durable import task

        logging.config.dictConfig({"version": 1})

        @task
        def fail() -> None:
            raise ValueError("out of tea")
    """
    write(tmp_path, {"jobs.py": jobs})
    with lh_work(tmp_path, "jobs.py", "--deploy") as work, Client() as client:
        client.run_task("fail")
        work.wait_for("out of tea")
