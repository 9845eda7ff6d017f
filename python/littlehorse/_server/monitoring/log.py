"""Writes the log of a server to standard error or a file, one line per event, as text or JSON.

With a file, standard error itself is redirected to it. So the file also has the engine's lines, the output of libraries
and the message of a crash.
"""

from __future__ import annotations

import contextlib
import logging
import os
import sys
from pathlib import Path
from typing import TextIO

from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.monitoring.log_format import LineFormatter

logger = logger_of(__name__)

# A log can contain names and addresses, so only the owner can read a new file. An existing one keeps its mode.
_MODE = 0o600
_STANDARD_ERROR = 2


def redirect_descriptor(number: int, path: Path) -> None:
    """Makes a file descriptor refer to the file at `path`, for all threads that write to it. Raises OSError."""
    file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, _MODE)
    if file != number:
        os.dup2(file, number, inheritable=number == _STANDARD_ERROR)
        os.close(file)


class _StandardError(logging.StreamHandler[TextIO]):
    """Writes to the present `sys.stderr`, which tests replace."""

    @property
    def stream(self) -> TextIO:
        return sys.stderr

    @stream.setter
    def stream(self, stream: TextIO) -> None:
        """Ignores the assignment by the base class."""

    def emit(self, record: logging.LogRecord) -> None:
        """Writes the engine's queued lines, then this line. Every exit logs a line, so no queued line is lost."""
        engine.flush_log()
        super().emit(record)


class Log:
    """The log of this process."""

    name = "the log"

    def __init__(self, form: str, file: Path | None) -> None:
        """Configures logging, in place of an earlier `Log`. Raises OSError if the file cannot be opened."""
        self._file = file
        # The parent process may have closed standard error.
        self._terminal = None if file is None or sys.stderr is None else os.dup(_STANDARD_ERROR)
        self.reopen()
        root = logging.getLogger()
        for handler in [handler for handler in root.handlers if isinstance(handler, _StandardError)]:
            root.removeHandler(handler)
        handler = _StandardError()
        handler.setFormatter(LineFormatter(form))
        root.addHandler(handler)
        root.setLevel(logging.INFO)
        engine.init_logging(form == "json")

    def reopen(self) -> None:
        """Opens a new file if log rotation has renamed or removed the old one.

        Raises OSError if that fails; the old file stays in use then.
        """
        if self._file is not None:
            redirect_descriptor(_STANDARD_ERROR, self._file)

    def write_exit_reason(self, sentence: str) -> None:
        """Logs why the process ends, and also writes it to the terminal if the log is a file."""
        logger.critical("%s", sentence)
        if self._terminal is not None:
            with contextlib.suppress(OSError):  # the terminal may be closed
                os.write(self._terminal, f"{sentence}\n".encode())
