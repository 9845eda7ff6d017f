"""Runs `lh dev --demo`, and follows its three suggestions in a browser."""

from __future__ import annotations

import re
import signal
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from littlehorse.client import Client
from littlehorse.config import LHConfig
from tests.support.driver import DEADLINE_SECONDS, eventually


@dataclass(frozen=True)
class Demo:
    """A running demo, with what it has printed."""

    greeting: str
    log: Path

    def printed(self, pattern: str) -> str:
        """Returns the group of the first match in the greeting."""
        found = re.search(pattern, self.greeting)
        assert found, self.greeting
        return found[1]

    @property
    def url(self) -> str:
        """The address of its dashboard."""
        return self.printed(r"Dashboard +(\S+)")

    @property
    def source(self) -> Path:
        """The copy of its program."""
        return Path(self.printed(r"Source +(.+)"))

    def client(self) -> Client:
        """Returns a client of its server."""
        eventually(lambda: "LHC_API_PORT" in self.log.read_text(), "the workers print the address")
        config = LHConfig()
        config.load(dict(re.findall(r"(LHC_\w+)=(\S+)", self.log.read_text())))
        return Client(config)

    def fix_bug(self) -> None:
        """Edits the source as the greeting says, and waits for the new workers."""
        entry, name = self.printed(r'Add ("\w+": \d+) to'), self.printed(r"Add .* to (\w+) in the source")
        self.source.write_text(self.source.read_text().replace(f"{name} = {{", f"{name} = {{{entry}, "))
        eventually(lambda: self.log.read_text().count("Working on") == 2, "it has reloaded", 3 * DEADLINE_SECONDS)


@contextmanager
def running_demo(lh: list[str], folder: Path, variables: Mapping[str, str] | None = None) -> Iterator[Demo]:
    """Starts the demo on free ports in an empty folder, and checks that Ctrl-C leaves nothing behind."""
    log = folder / "output"
    command = [*lh, "dev", "--demo", "--listen=127.0.0.1:0", "--dashboard=127.0.0.1:0"]
    with log.open("wb") as output:
        process = subprocess.Popen(command, cwd=folder, env=variables, stdout=output, stderr=output)
    try:
        is_ready = lambda: "deletes its folder" in log.read_text() or process.poll() is not None  # noqa: E731
        eventually(is_ready, "it greets", 4 * DEADLINE_SECONDS)
        demo = Demo(log.read_text(), log)
        yield demo
    finally:
        process.send_signal(signal.SIGINT)
        exit_code = process.wait(2 * DEADLINE_SECONDS)
    assert (exit_code, demo.source.parent.exists(), list(folder.iterdir())) == (0, False, [log]), log.read_text()
    assert "Traceback" not in log.read_text()


def follow_suggestions(demo: Demo, page: Any) -> None:
    """Finds the slow department, approves an invoice for it, and rescues the orders after fixing their bug."""
    page.set_default_timeout(2000 * DEADLINE_SECONDS)
    diagram, inbox = re.findall(r"^ +(http\S+#\S+)$", demo.greeting, re.MULTILINE)
    page.goto(diagram)
    page.get_by_text(
        re.compile(r"Slowest step: approval\. \d+ runs are waiting for legal, .* \d+(\.\d)?\ss")
    ).wait_for()
    page.get_by_role("button", name=re.compile(r"^approval, waits for legal, .*slowest step")).wait_for()

    with demo.client() as client:
        page.goto(inbox)
        page.get_by_label("Your name").fill("visitor")
        page.get_by_label("Your groups").fill("legal")
        page.get_by_role("button", name="Show my tasks").click()
        page.get_by_role("link", name=re.compile("invoice-")).last.click()
        page.get_by_role("button", name="Approve and sign").click()
        eventually(lambda: list(client.user_tasks(user="visitor", status="DONE")), "the visitor has signed")

        eventually(lambda: client.count_runs("order", status="ERROR") >= 5, "the first Swiss orders have failed")
        demo.fix_bug()
        failed = list(client.runs("order", status="ERROR"))
        page.goto(demo.url)
        page.get_by_role("link", name="Repair them").click()
        page.get_by_label("with the latest version").check()
        page.get_by_role("button", name="Try it with one").click()
        page.get_by_role("button", name=re.compile("^Rescue the other")).click()
        eventually(lambda: client.count_runs("order", status="ERROR") == 0, "all are rescued", 2 * DEADLINE_SECONDS)
        for run in failed:
            assert run.result(DEADLINE_SECONDS) == "shipped"
            steps = [step.name for thread in run.story().threads for step in thread.steps]
            assert (steps.count("charge-card"), steps.count("ship")) == (1, 1)
