"""The child process of a server; its argument is the socket's number. `_server/web_supervisor.py` is its parent."""

from __future__ import annotations

import contextlib
import ctypes
import json
import logging
import os
import pickle
import select
import signal
import socket
import sys
from pathlib import Path

from littlehorse._process.startup import lasting_imports
from littlehorse._web.settings.process import HEARTBEAT, HEARTBEAT_SECONDS, WebSettings

_PR_SET_PDEATHSIG = 1
# When memory runs out, Linux ends this process before the server.
_OOM_SCORE = "1000"


class _RecordFormatter(logging.Formatter):
    """Writes a record as one line, from which the server creates it again."""

    def format(self, record: logging.LogRecord) -> str:
        return json.dumps([record.name, record.levelno, super().format(record)])


def main() -> None:
    """Serves until the standard input is closed."""
    if sys.platform == "linux":
        # This ends even a process that is suspended or hangs when the server dies.
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
        with contextlib.suppress(OSError):  # some containers forbid it
            Path("/proc/self/oom_score_adj").write_text(_OOM_SCORE)
    # systemd sends SIGTERM to all processes of a service, but the server decides when this process stops.
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    handler = logging.StreamHandler()
    handler.setFormatter(_RecordFormatter())
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    settings: WebSettings = pickle.load(sys.stdin.buffer)

    with lasting_imports():
        from littlehorse._web.application import start_listener

    listener = start_listener(settings, socket.socket(fileno=int(sys.argv[1])))

    def send_heartbeat() -> None:
        with handler.lock or contextlib.nullcontext():
            os.write(sys.stderr.fileno(), HEARTBEAT + b"\n")

    listener.call_soon(send_heartbeat)
    while not select.select([sys.stdin], [], [], HEARTBEAT_SECONDS)[0]:
        listener.call_soon(send_heartbeat)
    listener.close()
    # Threads that still wait for the provider would delay the server's stop.
    os._exit(0)


if __name__ == "__main__":
    main()
