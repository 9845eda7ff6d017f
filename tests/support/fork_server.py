"""Starts `lh` by forking a process that has already imported the server, which is three quarters of a server's start.

The fork gets the arguments, environment, working directory and output of a new process, and runs the same script.
It is a child of the fork server, which reports its exit code, and kills it if the test process ends first. Linux only.

Both sides are in this file. The test's side also runs with the published client, so it uses only the standard library.
"""

import contextlib
import json
import os
import runpy
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, TypedDict

# Variables that the loader, the interpreter or an allocator reads before the fork.
_EARLY_VARIABLES = ("LD_", "PYTHON", "MALLOC_", "MIMALLOC_", "GLIBC_", "LC_", "LANG", "PROTOCOL_BUFFERS_")
_MESSAGE_BYTES_MAX = 1 << 17


class _Request(TypedDict):
    command: list[str]
    environment: dict[str, str]
    directory: str


def _socket_pair() -> tuple[socket.socket, socket.socket]:
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)


def _early_variables(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environment.items() if name.startswith(_EARLY_VARIABLES)}


class ForkedProcess:
    """The part of `subprocess.Popen` that tests use on a server. Its socket receives the pid, then the exit code."""

    def __init__(self, command: Sequence[str], reports: socket.socket, stdout: IO[str]) -> None:
        self.args = command
        self.stdout = stdout
        self.returncode: int | None = None
        self._reports = reports
        self._lock = threading.Lock()
        self.pid = self._receive()

    def _receive(self) -> int:
        report = self._reports.recv(_MESSAGE_BYTES_MAX)
        assert report, "the fork server has ended; its standard error has the reason"
        return int(report)

    def poll(self) -> int | None:
        """Returns the exit code, or None while the process runs."""
        with self._lock:
            if self.returncode is None and _is_readable(self._reports.fileno(), 0):
                self.returncode = self._receive()
                self._reports.close()
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Returns the exit code. Raises subprocess.TimeoutExpired."""
        began = time.monotonic()
        while (code := self.poll()) is None:
            if timeout is not None and time.monotonic() - began >= timeout:
                raise subprocess.TimeoutExpired(self.args, timeout)
            with contextlib.suppress(ValueError):  # another thread has taken the code and closed the socket
                _is_readable(self._reports.fileno(), 0.1)
        return code

    def send_signal(self, number: int) -> None:
        """Sends a signal, unless the process has ended."""
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):  # the report of its end is on its way
                os.kill(self.pid, number)

    def terminate(self) -> None:
        """Sends SIGTERM."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """Sends SIGKILL."""
        self.send_signal(signal.SIGKILL)


def _is_readable(descriptor: int, seconds: float) -> bool:
    waiting = select.poll()
    waiting.register(descriptor, select.POLLIN)
    return bool(waiting.poll(seconds * 1000))


class ForkServer:
    """Forks one `lh`, which has its Python beside it. The fork server's process starts when it is first needed."""

    def __init__(self, program: str) -> None:
        self._program = program
        self._environment = dict(os.environ)
        self._requests, self._other_end = _socket_pair()
        self._process: subprocess.Popen[bytes] | None = None
        self._lock = threading.Lock()

    def can_start(self, command: Sequence[str], environment: Mapping[str, str]) -> bool:
        """Returns whether a fork would behave like a new process."""
        return command[0] == self._program and _early_variables(environment) == _early_variables(self._environment)

    def start(self, command: Sequence[str], environment: Mapping[str, str], stderr: IO[str]) -> ForkedProcess:
        """Runs a command, with a pipe for its standard output."""
        self._start_once()
        request = _Request(command=list(map(str, command)), environment=dict(environment), directory=str(Path.cwd()))
        reports, reporting = _socket_pair()
        reading, writing = os.pipe()
        with reporting, os.fdopen(writing, "wb"):
            descriptors = [reporting.fileno(), writing, stderr.fileno()]
            socket.send_fds(self._requests, [json.dumps(request).encode()], descriptors)
        return ForkedProcess(command, reports, os.fdopen(reading))

    def _start_once(self) -> None:
        with self._lock:
            if self._process is None:
                # -P: modules of this folder must not hide others.
                command = [str(Path(self._program).with_name("python")), "-P", __file__]
                self._process = subprocess.Popen(
                    command, stdin=self._other_end.fileno(), stdout=subprocess.PIPE, env=self._environment
                )
                self._other_end.close()

    def close(self) -> None:
        """Ends the fork server, and the forks that still run."""
        self._requests.shutdown(socket.SHUT_RDWR)
        self._requests.close()
        self._other_end.close()
        if self._process is not None:
            self._process.communicate()


current: ForkServer | None = None
"""The fork server that the running test may use; `economy.py` sets it."""


def start_process(
    command: Sequence[str], environment: Mapping[str, str], stderr: IO[str]
) -> subprocess.Popen[str] | ForkedProcess:
    """Runs a command with a pipe for its standard output: in a fork if possible, otherwise as a new process."""
    if current is not None and current.can_start(command, environment):
        return current.start(command, environment, stderr)
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr, text=True, env=environment)


def _fork_on_request() -> _Request:
    """Serves the socket that is standard input. Returns only in a fork, which has its descriptors in place."""
    requests = socket.socket(fileno=os.dup(0))
    with Path(os.devnull).open() as nothing:
        os.dup2(nothing.fileno(), 0)
    # A descriptor that becomes readable when a fork ends -> its pid, and the descriptor for its reports.
    forks: dict[int, tuple[int, int]] = {}
    while True:
        readable, _, _ = select.select([requests.fileno(), *forks], [], [])
        for ended in forks.keys() & readable:
            pid, reports = forks.pop(ended)
            _report_end(reports, pid)
            os.close(ended)
        if requests.fileno() not in readable:
            continue
        message, descriptors, _, _ = socket.recv_fds(requests, _MESSAGE_BYTES_MAX, 3)
        if not message:
            for pid, reports in forks.values():
                os.kill(pid, signal.SIGKILL)
                _report_end(reports, pid)
            os._exit(0)
        reports, stdout, stderr = descriptors
        pid = os.fork()
        if pid == 0:
            os.dup2(stdout, 1)
            os.dup2(stderr, 2)
            requests.close()
            for descriptor in [*descriptors, *forks, *(other_reports for _, other_reports in forks.values())]:
                os.close(descriptor)
            request: _Request = json.loads(message)
            return request
        os.close(stdout)
        os.close(stderr)
        forks[os.pidfd_open(pid)] = (pid, reports)
        _report(reports, pid)


def _report_end(descriptor: int, pid: int) -> None:
    _, status = os.waitpid(pid, 0)
    _report(descriptor, os.waitstatus_to_exitcode(status))
    os.close(descriptor)


def _report(descriptor: int, number: int) -> None:
    with contextlib.suppress(ConnectionError):  # the test has dropped its process
        os.write(descriptor, str(number).encode())


def _run(request: _Request) -> None:
    """Turns this fork into the requested process."""
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["environment"])
    time.tzset()
    sys.argv = request["command"]
    sys.orig_argv = [sys.executable, *sys.argv]  # a damaged server starts itself again with them
    runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    from littlehorse.startup import lasting_imports

    with lasting_imports():
        import littlehorse.cli.main
        import littlehorse.server.app  # noqa: F401
    assert len(list(Path("/proc/self/task").iterdir())) == 1, "an import has started a thread, which a fork would lack"
    _run(_fork_on_request())
