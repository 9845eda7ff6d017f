"""Imports some modules once, and then forks a process for each request: `python -P fork_server.py MODULE...`.

Standard input is a socket, whose other end belongs to `forks.py`. A request carries the three standard streams of the
new process, and the response is its pid. When the socket closes, the forks that still run are killed. Linux only.
"""

import contextlib
import ctypes
import importlib
import json
import os
import runpy
import select
import signal
import socket
import sys
import time
from pathlib import Path
from typing import TypedDict

MESSAGE_BYTES_MAX = 1 << 17
# A Python that was compiled against old headers, such as conda-forge's, has no functions for these system calls.
_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434


class Request(TypedDict):
    """A process to start."""

    arguments: list[str]
    """What follows `python` on its command line: a script or `-m MODULE`, and the program's own arguments."""
    environment: dict[str, str]
    directory: str


def _system_call(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def _fork_orphan() -> int:
    """Works like `os.fork`, but through a parent that ends at once, so that the test process adopts the fork."""
    reading, writing = os.pipe()
    parent = os.fork()
    pid = 0
    if parent:
        assert os.waitpid(parent, 0)[1] == 0, "the second fork has failed"
        pid = int(os.read(reading, MESSAGE_BYTES_MAX))
    elif orphan := os.fork():
        os.write(writing, str(orphan).encode())
        os._exit(0)
    os.close(reading)
    os.close(writing)
    return pid


def _fork_on_request() -> Request:
    """Serves the socket. Returns only in a fork, which has its descriptors in place."""
    requests = socket.socket(fileno=os.dup(0))
    requests.send(b"ready")
    # Each of these descriptors stands for a fork, and becomes readable when that fork ends.
    forks: set[int] = set()
    while True:
        message, streams, _, _ = socket.recv_fds(requests, MESSAGE_BYTES_MAX, 3)
        for ended in select.select(forks, [], [], 0)[0]:
            forks.remove(ended)
            os.close(ended)
        if not message:
            for fork in forks:
                with contextlib.suppress(ProcessLookupError):  # it has just ended
                    _system_call(_PIDFD_SEND_SIGNAL, fork, signal.SIGKILL, 0, 0)
            os._exit(0)
        pid = _fork_orphan()
        if pid == 0:
            for number, stream in enumerate(streams):
                os.dup2(stream, number)
            requests.close()
            for descriptor in [*streams, *forks]:
                os.close(descriptor)
            request: Request = json.loads(message)
            return request
        for stream in streams:
            os.close(stream)
        forks.add(_system_call(_PIDFD_OPEN, pid, 0))
        requests.send(str(pid).encode())


def _run(request: Request) -> None:
    """Turns this fork into the requested process."""
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["environment"])
    time.tzset()
    arguments = request["arguments"]
    sys.orig_argv = [sys.executable, *arguments]  # a damaged server starts itself again with them
    if arguments[0] == "-m":
        sys.argv = arguments[1:]
        sys.path.insert(0, str(Path.cwd()))
        sys.modules.pop(sys.argv[0], None)  # otherwise runpy warns that the module runs twice
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
    else:
        sys.argv = arguments
        sys.path.insert(0, str(Path(sys.argv[0]).parent))
        runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    from littlehorse._process.startup import lasting_imports

    with lasting_imports():
        for module in sys.argv[1:]:
            importlib.import_module(module)
    assert len(list(Path("/proc/self/task").iterdir())) == 1, "an import has started a thread, which a fork would lack"
    _run(_fork_on_request())
