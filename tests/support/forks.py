"""Lets `subprocess` fork `lh` from a process that has already imported it, which saves most of the cost of a start.

The test process adopts each fork, so tests get an ordinary `Popen` with an ordinary child. A command that a fork could
not imitate gets a new process. The forks of one fork server share their hash seed. Linux only.

This file also runs with the published client, so it uses only the standard library.
"""

import ctypes
import json
import os
import socket
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

from tests.support import fork_server

_SERVER_MODULES = ("littlehorse._cli.main", "littlehorse._server.app")
_CLIENT_MODULES = (
    "littlehorse._cli.main",
    "littlehorse._cli.execution",
    "littlehorse.client.synchronous.client",
    "littlehorse.durable.compiler",
    "littlehorse.durable.deploying.deployment",
)
_SERVER_COMMANDS = {"server", "doctor", "backups"}
# These commands do their work in new processes of their own, so a fork would save little.
_SUPERVISING_COMMANDS = {"work", "dev"}

# Variables that the loader, the interpreter, an allocator or an import reads before the fork.
_EARLY_VARIABLES = ("LD_", "PYTHON", "MALLOC_", "MIMALLOC_", "GLIBC_", "LC_", "LANG", "PROTOCOL_BUFFERS_", "GRPC_")
# The import of `littlehorse._cli` sets this default, and a fork does not repeat that import.
_IMPORTED_DEFAULTS = {"GRPC_VERBOSITY": "NONE"}
# Lines of /proc/PID/status with what a child inherits.
_INHERITED_STATUS = ("Umask:", "Uid:", "SigBlk:", "SigIgn:", "Cpus_allowed:", "THP_enabled:")
_PR_SET_CHILD_SUBREAPER = 36


class _Start(NamedTuple):
    """The arguments of `subprocess._fork_exec` that all supported versions of Python have. -1 and None mean unset."""

    command: Sequence[str | Path]
    executables: Sequence[bytes]
    closes_descriptors: bool
    kept_descriptors: tuple[int, ...]
    directory: str | Path | None
    variables: Sequence[bytes] | None
    stdin: int
    stdin_of_parent: int
    stdout_of_parent: int
    stdout: int
    stderr_of_parent: int
    stderr: int
    errors_of_parent: int
    errors: int
    restores_signals: bool
    starts_session: bool
    process_group: int
    group: int | None
    extra_groups: Sequence[int] | None
    user: int | None
    umask: int
    before_exec: object

    def streams(self) -> list[int]:
        """Returns the descriptors that become the standard streams."""
        return [own if given == -1 else given for own, given in enumerate((self.stdin, self.stdout, self.stderr))]

    def environment(self) -> dict[str, str]:
        """Returns the variables of the process."""
        if self.variables is None:
            return dict(os.environ)
        return dict(os.fsdecode(variable).split("=", 1) for variable in self.variables)

    def is_ordinary(self) -> bool:
        """Returns whether the process needs nothing but arguments, variables, a directory and plain streams."""
        options = (self.process_group, self.group, self.extra_groups, self.user, self.umask, self.before_exec)
        if self.starts_session or any(option not in (None, -1) for option in options):
            return False
        has_only_streams = self.closes_descriptors and self.kept_descriptors == (self.errors,)
        return has_only_streams and not any(map(os.isatty, self.streams()))


def _early_variables(environment: Mapping[str, str]) -> dict[str, str]:
    return _IMPORTED_DEFAULTS | {name: text for name, text in environment.items() if name.startswith(_EARLY_VARIABLES)}


def _inherited_state() -> str:
    """Describes what a child of this thread would inherit. A fork gets all of that from its fork server instead."""
    status = Path("/proc/thread-self/status").read_text().splitlines()
    inherited = [line for line in status if line.startswith(_INHERITED_STATUS)]
    return "\n".join([*inherited, Path("/proc/self/limits").read_text()])


@contextmanager
def _adopting_orphans() -> Iterator[None]:
    """Makes this process the parent of the descendants whose own parents end during the block."""
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1)) != 0:
        raise OSError(ctypes.get_errno(), "cannot adopt orphaned processes")
    try:
        yield
    finally:
        prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(0))


class _ForkServer:
    """A running `fork_server.py`."""

    def __init__(self, python: str, modules: Sequence[str], environment: Mapping[str, str]) -> None:
        self._socket, other_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        # -P: modules of this folder must not hide others.
        command = [python, "-P", fork_server.__file__, *modules]
        with other_end:
            self._process = subprocess.Popen(command, stdin=other_end.fileno(), stdout=subprocess.PIPE, env=environment)
        self._receive()

    def _receive(self) -> bytes:
        response = self._socket.recv(fork_server.MESSAGE_BYTES_MAX)
        assert response, "the fork server has ended; its standard error has the reason"
        return response

    def fork(self, request: bytes, streams: Sequence[int]) -> int:
        """Returns the pid of a new child of this process."""
        with _adopting_orphans():
            socket.send_fds(self._socket, [request], streams)
            return int(self._receive())

    def close(self) -> None:
        """Ends the fork server, and the forks that still run."""
        self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()
        self._process.communicate()


class Forks:
    """Forks one `lh`, which has its Python beside it. Each fork server starts when it is first needed."""

    def __init__(self, lh: Path) -> None:
        self.is_enabled = True
        self._lh = str(lh)
        self._python = str(lh.with_name("python"))
        self._environment = dict(os.environ)
        self._own_pid = os.getpid()
        self._servers: dict[tuple[Sequence[str], str], _ForkServer] = {}
        self._lock = threading.Lock()

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Intercepts the starts of all processes during the block, and kills the remaining forks at its end."""
        new_process = vars(subprocess)["_fork_exec"]

        def fork_exec(*arguments: Any) -> int:
            start = _Start(*arguments[: len(_Start._fields)])
            return self._fork(start) or int(new_process(*arguments))

        try:
            with mock.patch.multiple(subprocess, _fork_exec=fork_exec, _USE_POSIX_SPAWN=False):
                yield
        finally:
            for server in self._servers.values():
                server.close()

    def _modules_for(self, command: list[str]) -> Sequence[str]:
        """Returns the modules to import before a command is forked; nothing if it needs a new process."""
        match command:
            case [self._python, "-m", "littlehorse.testing.server_process", *_]:
                return _SERVER_MODULES
            case [self._lh, *words] | [self._python, "-m", "littlehorse._cli.main", *words]:
                if _SUPERVISING_COMMANDS.isdisjoint(words):
                    return _CLIENT_MODULES if _SERVER_COMMANDS.isdisjoint(words[:1]) else _SERVER_MODULES
        return ()

    def _fork(self, start: _Start) -> int | None:
        """Returns the pid of a fork, or None if a fork would not behave like a new process."""
        if not self.is_enabled or os.getpid() != self._own_pid:
            return None
        command = list(map(os.fsdecode, start.command))
        modules = self._modules_for(command)
        if not modules or not start.is_ordinary():
            return None
        environment = start.environment()
        if _early_variables(environment) != _early_variables(self._environment):
            return None
        request = fork_server.Request(
            arguments=command if command[0] == self._lh else command[1:],
            environment=_IMPORTED_DEFAULTS | environment,
            directory=str(Path(start.directory or ".").absolute()),
        )
        message = json.dumps(request).encode()
        if len(message) > fork_server.MESSAGE_BYTES_MAX:
            return None
        kind = modules, _inherited_state()
        with self._lock:
            if kind not in self._servers:
                self._servers[kind] = _ForkServer(self._python, modules, self._environment)
            return self._servers[kind].fork(message, start.streams())
