"""Runs a server for tests: a process on any free port, with its data in a temporary folder."""

from __future__ import annotations

import importlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from datetime import datetime, timedelta
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self

from littlehorse._connection.debugger import is_debugged

if TYPE_CHECKING:
    from littlehorse.durable.definitions import AnyDefinition
    from littlehorse.durable.deploying.deployment import Deployment
    from littlehorse.testing.workers import ReadyWorkers
    from littlehorse.worker.calling.hooks import Hook
    from littlehorse.worker.workers import Lifespan

_MEMORY = Path("/dev/shm")
"""File system in memory on Linux. Syncing takes no time there, and the data of a test need not be durable."""

_FREE_BYTES_MIN = 1 << 30
"""If less memory is free, the data is stored on disk. Containers often limit this file system to 64 MiB."""


def _data_parent() -> Path | None:
    """Returns the parent of the data folder; None = the system's folder for temporary files."""
    has_space = _MEMORY.is_dir() and os.access(_MEMORY, os.W_OK) and shutil.disk_usage(_MEMORY).free >= _FREE_BYTES_MIN
    return _MEMORY if has_space else None


def _server_python() -> str:
    """Returns the interpreter that runs the server: that of another environment, or this one."""
    other = os.environ.get("LH_TESTING_PYTHON")
    if not other:
        try:
            importlib.import_module("littlehorse._server")  # the package without the server says how to get it
        except ImportError as error:
            way_out = "If another environment has the server, set LH_TESTING_PYTHON to the path of its `python`."
            raise ImportError(f"{error} {way_out}", name=error.name) from error
        return sys.executable
    if shutil.which(other) is None:
        raise RuntimeError(f"LH_TESTING_PYTHON is {other!r}, which is not a program. Give the path of a Python.")
    return other


def _hidden_from_debugger() -> AbstractContextManager[object]:
    """Keeps pydevd out of child processes. It would slow the server down, or let it wait for an editor."""
    return getattr(sys.modules.get("pydevd"), "skip_subprocess_arg_patch", nullcontext)()


def client_variables() -> dict[str, str]:
    """Returns the variables of the environment that configure clients and workers."""
    return {name: value for name, value in os.environ.items() if name.upper().startswith(("LHC_", "LHW_"))}


def _replace_client_variables(variables: dict[str, str]) -> None:
    for name in client_variables():
        del os.environ[name]
    os.environ.update(variables)


class Server:
    """Runs a server during a `with` block. Tests get one from the fixture `lh_server`.

    Raises ImportError if only the SDK is installed, and RuntimeError, with the log of the server, if it does not start.
    """

    def __init__(self) -> None:
        self._python = _server_python()
        self._folder = tempfile.TemporaryDirectory(prefix="lh-testing-", dir=_data_parent())
        self._process: subprocess.Popen[str] | None = None
        self._before_skips: list[Callable[[], None]] = []
        self._is_skipping = False
        self._clock_reading: tuple[datetime, float] | None = None
        """A time of the server, and that of the monotonic clock at the same moment."""
        self.address = ""
        """The address of the server, as HOST:PORT."""

    def __enter__(self) -> Self:
        command = [self._python, "-m", "littlehorse.testing.server_process", self._folder.name]
        # A server with one shard starts fastest, and a test needs no more.
        command += [
            "--movable-clock",
            "--data-dir",
            str(Path(self._folder.name) / "data"),
            "--listen",
            "127.0.0.1:0",
            "--shards",
            "1",
        ]
        with self._log.open("w") as log, _hidden_from_debugger():
            # Settings in the environment are meant for other servers.
            environment = {name: value for name, value in os.environ.items() if not name.startswith("LHS_")}
            pipe = subprocess.PIPE  # standard input stays open as long as this program runs
            self._process = subprocess.Popen(command, env=environment, stdin=pipe, stdout=pipe, stderr=log, text=True)
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line.startswith("ready "):
            log_text = self.log()
            self._kill()
            raise RuntimeError(f"The server did not start: {log_text or line or 'it said nothing'}")
        self.address = line.removeprefix("ready ").strip()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._kill()

    @property
    def settings(self) -> dict[str, str]:
        """The environment of clients and workers of this server. No other variables that begin with LHC_ may be set."""
        host, _, port = self.address.rpartition(":")
        return {"LHC_API_HOST": host, "LHC_API_PORT": port}

    @contextmanager
    def redirect_clients(self) -> Iterator[None]:
        """Makes all clients and workers use this server during a `with` block, as the fixture `lh_server` does."""
        from littlehorse._connection import redirection
        from littlehorse._values.libraries import FAKE_DATES_MODULE

        if FAKE_DATES_MODULE in sys.modules:  # an import under a frozen time would keep the fake classes in tables
            importlib.import_module("littlehorse.durable.deploying.deployment")
            importlib.import_module("littlehorse.testing.workers")
        variables_before = client_variables()
        redirection_before = redirection.current
        _replace_client_variables(self.settings)
        redirection.current = redirection.Redirection(self.settings)
        try:
            yield
        finally:
            redirection.current = redirection_before
            _replace_client_variables(variables_before)

    @property
    def _log(self) -> Path:
        return Path(self._folder.name) / "log"

    def log(self) -> str:
        """Returns the log of the server."""
        return self._log.read_text("utf-8", "replace")

    def workers(
        self,
        *definitions: AnyDefinition | object,
        lifespan: Lifespan | None = None,
        hooks: Iterable[Hook] = (),
        force: bool = False,
    ) -> ReadyWorkers:
        """Deploys decorated workflows and tasks, and returns their workers for a `with` or `async with` block.

        A listed task replaces the one with its name that a workflow uses, and so does `mock.patch` of the task. A
        mapping such as `TASKS` adds plain functions. `lifespan` and `hooks` are those of `Workers`. Like clients, it
        connects to the server of the environment, which the fixture `lh_server` sets; see `redirect_clients`.

        As in `deploy`, an edit that would break open runs raises DeploymentError, unless you `force` it.
        """
        from littlehorse.testing.patches import following_patches  # gRPC is slow to import
        from littlehorse.testing.workers import ReadyWorkers

        deployment = self._deploy(definitions, force)
        functions = deployment.task_functions()
        functions |= following_patches(deployment.tasks)
        for value in definitions:
            if isinstance(value, Mapping):
                functions |= value
        heartbeat_timeout = 0 if is_debugged() else None  # a breakpoint stops all threads
        return ReadyWorkers(
            functions, self._estimated_now, lifespan=lifespan, hooks=hooks, heartbeat_timeout=heartbeat_timeout
        )

    def _deploy(self, definitions: Collection[object], is_forced: bool) -> Deployment:
        from littlehorse.config import LHConfig
        from littlehorse.durable.debugging import is_measured, without_shortcuts_if
        from littlehorse.durable.deploying.deployment import Deployment
        from littlehorse.durable.discovery import with_decorators
        from littlehorse.durable.mocks.replacements import record_fakes, task_behind
        from littlehorse.testing.patches import variables_of_program

        record_fakes(variables_of_program())
        listed = [
            task_behind(value) or with_decorators(value) for value in definitions if not isinstance(value, Mapping)
        ]
        with without_shortcuts_if(is_debugged() or is_measured()):
            deployment = Deployment(listed, is_local=True)
        with LHConfig() as config:
            if config.bootstrap_server != self.address:
                raise RuntimeError(f"The environment names another server than {self.address}: set {self.settings}")
            served = [name for value in definitions if isinstance(value, Mapping) for name in value]
            findings = deployment.approve(config, "pass `force=True`", served, is_forced=is_forced)
            # Each skip would start scheduled runs.
            deployment.register(config, findings.replaced_tasks, stores_schedules=False)
        return deployment

    @contextmanager
    def calling_before_skips(self, function: Callable[[], None]) -> Iterator[None]:
        """Calls a function at the start of each `skip` during a `with` block, for example to send an outbox."""
        self._before_skips.append(function)
        try:
            yield
        finally:
            self._before_skips.remove(function)

    @contextmanager
    def _skipping(self) -> Iterator[None]:
        from littlehorse.testing import clock

        clock.require_no_loop()
        for function in self._before_skips:
            function()
        self._is_skipping = True
        try:
            yield
        finally:
            self._clock_reading = None
            self._is_skipping = False

    def _estimated_now(self) -> datetime:
        """Returns the server's time, usually without a request.

        Between skips, the server's clock runs at the normal speed, so one reading after each skip is enough.
        """
        if self._is_skipping:
            return self.now()
        if self._clock_reading is None:
            self._clock_reading = self.now(), time.monotonic()
        moment, read_at = self._clock_reading
        return moment + timedelta(seconds=time.monotonic() - read_at)

    def forget_everything(self) -> None:
        """Deletes all runs, events, schedules and definitions, leaving the server as good as new."""
        from littlehorse.testing.forgetting import forget_everything  # gRPC is slow to import

        forget_everything(self.address)

    def skip(
        self,
        by: timedelta = timedelta(0),
        *,
        days: float = 0,
        hours: float = 0,
        minutes: float = 0,
        seconds: float = 0,
        patience: float | None = None,
    ) -> datetime:
        """Advances the server's clock by the sum of all arguments; returns the new time.

        Everything that is due in this period happens in order and at its own time: sleeps end, tasks are retried,
        deadlines expire, schedules start runs. At each such time, the clock stops until the server is idle and workers
        have finished the tasks that they have taken. Without arguments, the call only waits for that.

        Args:
            by: The period as a timedelta.
            days: Days to add.
            hours: Hours to add.
            minutes: Minutes to add.
            seconds: Seconds to add.
            patience: Maximum real time in seconds that a worker may take for a task before the clock continues without
                it; 5 by default, and an hour under a debugger. Tests of workers that hang use a smaller value.

        Raises ValueError for a time in the past, and RuntimeError inside an event loop: use `async_skip` there.
        """
        from littlehorse.testing import clock  # gRPC is slow to import

        by += timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        with self._skipping():
            return clock.skip(self.address, by, patience)

    def skip_to(self, moment: datetime, *, patience: float | None = None) -> datetime:
        """Advances the clock to this moment, like `skip`. The moment must have a time zone."""
        from littlehorse.testing import clock

        with self._skipping():
            return clock.skip_to(self.address, moment, patience)

    async def async_skip(
        self,
        by: timedelta = timedelta(0),
        *,
        days: float = 0,
        hours: float = 0,
        minutes: float = 0,
        seconds: float = 0,
        patience: float | None = None,
    ) -> datetime:
        """Like `skip`, for use in an event loop. Workers in that loop keep running."""
        import asyncio  # slow to import

        by += timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        return await asyncio.to_thread(self.skip, by, patience=patience)

    async def async_skip_to(self, moment: datetime, *, patience: float | None = None) -> datetime:
        """Like `skip_to`, for use in an event loop. Workers in that loop keep running."""
        import asyncio

        return await asyncio.to_thread(self.skip_to, moment, patience=patience)

    def now(self) -> datetime:
        """Returns the time of the server's clock, in UTC. After `skip`, it is ahead of the machine's clock."""
        from littlehorse.testing import clock

        return clock.now(self.address)

    def _kill(self) -> None:
        """Kills the process and deletes its data."""
        if self._process is not None:
            self._process.kill()
            self._process.communicate()
        self._folder.cleanup()
