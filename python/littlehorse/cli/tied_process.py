"""Runs a command of `lh` as a child process that ends with its parent, even if that is killed.

The child watches a pipe that only its parent has open for writing. Its standard input stays free for a debugger.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

LAST_OUTPUT_SECONDS = 5.0
"""How long to read the output of a child that has ended: its own children may keep the pipe open."""


@contextmanager
def running(arguments: Sequence[str], **options: Any) -> Iterator[subprocess.Popen[str]]:
    """Starts `lh` with these arguments and options of `Popen`. At the end, sends SIGTERM and waits for it."""
    watched, held = os.pipe()
    # -P: a file in the working directory must not replace a module that `lh` imports.
    command = [sys.executable, "-P", "-m", __name__, str(watched), *arguments]
    try:
        child = subprocess.Popen(command, pass_fds=[watched], text=True, **options)
    finally:
        os.close(watched)
    try:
        yield child
    finally:
        child.terminate()
        child.wait()
        os.close(held)


def _end_with_parent(watched: int) -> None:
    os.read(watched, 1)
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    from littlehorse.cli.main import main

    threading.Thread(target=_end_with_parent, args=(int(sys.argv.pop(1)),), name="parent", daemon=True).start()
    sys.exit(main())
