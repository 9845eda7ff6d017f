"""Deploys and serves the program of one row, in its tenant."""

from __future__ import annotations

import re
import signal
from contextlib import ExitStack
from pathlib import Path

from littlehorse.client import Client, ClientError
from tests.conformance.program import ledger
from tests.conformance.releases import ENTRY, UNEDITED, Edit, Release
from tests.conformance.sites import Site
from tests.conformance.ways.interface import Access
from tests.durable.teams.company import Command, Company
from tests.support.driver import eventually

_REFUSED_EDITS = re.compile(r"(event|request|form) \S+: \S*broker is not sent|priority is sent by the new code")
"""The manual refuses a renamed field of an event or a form, and a new field that an open run would pass on."""


class Stage:
    """The releases and processes of a row. `company` runs its commands, and `client` has all rights."""

    def __init__(self, site: Site, access: Access, company: Company, release: Release, edit: Edit) -> None:
        self.site = site
        self.access = access
        self.company = company
        self.deployers = company
        """Runs `lh deploy`. Before an upgrade, that is the command of the last release, as is that of `workers`."""
        self.workers = company
        self.first_release = release
        self.release = release
        """The release that was deployed last."""
        self.next_release = release if edit is UNEDITED else release.edited(edit)
        self.is_forced = False
        """Whether the next release was deployed against the warning that senders must keep their words."""
        self.has_worker = True
        self.client = Client(access.config())
        self._worker: Command | None = None

    def close_with(self, stack: ExitStack) -> None:
        """Ends the client and all processes when the stack closes."""
        stack.callback(self.company.close)
        stack.callback(self.client.close)
        stack.callback((self.folder / ledger.HOLD).unlink, missing_ok=True)

    @property
    def folder(self) -> Path:
        """The folder of the ledger."""
        return self.company.folder

    def deploy(self) -> None:
        """Deploys the release."""
        self.deployers.lh(f"deploy {ENTRY}", folder=self.release.folder)

    def deploy_other(self, source: str) -> None:
        """Deploys a file of `program/` from a folder of its own."""
        other = Release.write(self.folder / "other", {"other": source}, "from other import *\n")
        self.company.lh("deploy other.py", folder=other.folder)

    def start_worker(self) -> None:
        """Starts a worker of the release, unless it has nothing for Python to execute."""
        if not self.has_worker:
            return
        self._worker = self.workers.start(f"work {ENTRY}", self.release.folder, {})
        self._worker.await_work()

    def kill_worker(self) -> None:
        """Kills the worker."""
        if self._worker is not None:
            self._worker.send(signal.SIGKILL)

    def replace_worker(self) -> None:
        """Starts another worker, and then stops the present one."""
        earlier = self._worker
        self.start_worker()
        if earlier is not None:
            earlier.stop()

    def roll_out(self) -> None:
        """Deploys the next release, and replaces the worker."""
        self.release = self.next_release
        deployment = self.deployers.start(f"deploy {ENTRY}", self.release.folder, {})
        if deployment.wait() != 0:
            assert _REFUSED_EDITS.search(deployment.text), deployment.text
            self.deployers.lh(f"deploy {ENTRY} --force", folder=self.release.folder)
            self.is_forced = True
        self.replace_worker()

    def migrate(self) -> None:
        """Moves the open runs that can move. The command exits with 1 if any has to stay."""
        force = "--force" if self.is_forced else ""
        command = self.company.start(f"deploy {ENTRY} --migrate {force}", self.release.folder, {})
        assert command.wait() in (0, 1), command.text
        assert "Traceback" not in command.text, command.text

    def finish_effect(self) -> None:
        """Lets the effect end that has been held up."""
        (self.folder / ledger.HOLD).unlink()
        eventually((self.folder / ledger.EFFECTS).exists, "the effect has ended")

    def restart_server(self) -> None:
        """Starts the killed server, and waits until the client reaches it."""

        def is_reached() -> bool:
            try:
                self.client.limits()
            except ClientError:  # its channel still has the old connection
                return False
            return True

        self.site.server.start()
        eventually(is_reached, "the server is back")
