"""Runs the web process as a child of the server. Imports little.

The server owns the port, and starts the child when a connection arrives, also after a child has ended. So a server
without visitors pays for neither its start nor its memory, and the port never changes.

The child reads its settings from its standard input, and stops when that is closed, as it is when the server dies. It
writes its log and heartbeats to its standard error, from which they are passed to the server's log.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
import pickle
import selectors
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator

from littlehorse._process.loggers import logger_of
from littlehorse._web.settings.listening_socket import BACKLOG, open_socket, url_of
from littlehorse._web.settings.process import HEARTBEAT, WebSettings

logger = logger_of(__name__)

# With -P, files in the working directory cannot replace modules.
COMMAND = (sys.executable, "-P", "-m", "littlehorse._web")
# A child that writes nothing for this long hangs. A start on a busy machine is far shorter.
SILENCE_SECONDS_MAX = 60.0
# Pause before the next child starts. It limits the load if children fail again and again.
RESTART_SECONDS = 1.0
# Time for the child to finish its responses. Docker kills the server 10 seconds after SIGTERM.
STOP_SECONDS = 3.0
_READ_BYTES = 1 << 16


class Supervisor:
    """Starts and restarts the web process in a thread of its own, until it is closed. It owns the socket."""

    def __init__(self, settings: WebSettings, listening: socket.socket) -> None:
        self._settings = settings
        self._listening = listening
        self.url = url_of(listening, settings)
        self._stopping = threading.Event()
        self._wake_reader, self._wake_writer = socket.socketpair()
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._wake_reader, selectors.EVENT_READ)
        self._thread = threading.Thread(target=self._supervise, name="web", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stops the child, and closes the port."""
        self._stopping.set()
        self._wake_writer.close()
        self._thread.join()
        self._selector.close()
        self._wake_reader.close()
        self._listening.close()

    def _supervise(self) -> None:
        while self._wait_for(self._listening.fileno(), None):
            try:
                has_served = self._run_child()
            except Exception:  # without this thread, connections would wait for ever
                logger.exception("The web process cannot be started")
                has_served = False
            if not has_served:
                self._refuse_connections()
            self._stopping.wait(RESTART_SECONDS)

    def _wait_for(self, descriptor: int, seconds: float | None) -> bool:
        """Waits until there is something to read; returns False after `seconds`, or if the supervisor is closed."""
        self._selector.register(descriptor, selectors.EVENT_READ)
        try:
            return bool(self._selector.select(seconds)) and not self._stopping.is_set()
        finally:
            self._selector.unregister(descriptor)

    def _run_child(self) -> bool:
        """Runs one child until it ends, hangs or is no longer needed. Returns whether it has begun to serve."""
        descriptor = self._listening.fileno()
        with subprocess.Popen(
            [*COMMAND, str(descriptor)],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            pass_fds=[descriptor],
            # Signals of the terminal are for the server.
            start_new_session=True,
        ) as child:
            assert child.stdin is not None
            assert child.stderr is not None
            logger.info("The web process %d is starting", child.pid)
            output = _Output()
            try:
                with contextlib.suppress(BrokenPipeError):  # its output and exit code show why it has ended
                    child.stdin.write(pickle.dumps(self._settings))
                self._follow(child.stderr.fileno(), output)
                child.stdin.close()
                with contextlib.suppress(subprocess.TimeoutExpired):  # it is killed below
                    child.wait(STOP_SECONDS)
            finally:
                child.kill()
            output.add(child.stderr.read() + b"\n")
        if not self._stopping.is_set():
            code = child.returncode
            how = f"signal {-code}" if code < 0 else f"exit code {code}"
            logger.warning("The web process %d has ended with %s; the next request starts another", child.pid, how)
        return output.has_heartbeat

    def _follow(self, descriptor: int, output: _Output) -> None:
        """Reads the output of the child until it ends or falls silent, or the supervisor is closed."""
        while self._wait_for(descriptor, SILENCE_SECONDS_MAX):
            received = os.read(descriptor, _READ_BYTES)
            if not received:
                return
            output.add(received)
        if not self._stopping.is_set():
            logger.error("The web process has not responded for %.0f seconds, and is stopped", SILENCE_SECONDS_MAX)

    def _refuse_connections(self) -> None:
        """Closes the waiting connections, which would otherwise start one failing child after the other."""
        with contextlib.suppress(OSError):  # none is left
            for _ in range(BACKLOG):
                self._listening.accept()[0].close()


class _Output:
    """What one child writes: heartbeats, and lines for the log."""

    def __init__(self) -> None:
        self.has_heartbeat = False
        self._rest = b""

    def add(self, received: bytes) -> None:
        """Logs the lines that these bytes complete."""
        *lines, self._rest = (self._rest + received).split(b"\n")
        for line in lines:
            if line == HEARTBEAT:
                self.has_heartbeat = True
            elif line:
                _log(line.decode(errors="replace"))


def _log(line: str) -> None:
    """Logs a record of the child, or other text that it has written, such as the traceback of a crash."""
    try:
        name, level, message = json.loads(line)
        logging.getLogger(name).log(level, "%s", message)
    except ValueError, TypeError:
        logger.warning("web process: %s", line)


@contextlib.contextmanager
def supervising(settings: WebSettings) -> Iterator[Supervisor | None]:
    """Serves while the block runs, and logs the address. Its problems are logged, and never stop the server."""
    supervisor = None
    try:
        if (listening := open_socket(settings)) is not None:
            supervisor = Supervisor(settings, listening)
            public = "" if settings.url is None else f" and, for browsers, at {settings.url}"
            logger.info("The dashboard is at %s%s", supervisor.url, public)
    except Exception:
        logger.exception("The dashboard is unavailable until the next start; everything else works")
    try:
        yield supervisor
    finally:
        if supervisor is not None:
            supervisor.close()
