"""Runs a command of `lh` until its standard input ends: the server of `lh dev`, which stops even if that is killed."""

import os
import signal
import sys
import threading

from littlehorse._cli.main import main


def _end_with_parent() -> None:
    os.read(0, 1)
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    threading.Thread(target=_end_with_parent, name="parent", daemon=True).start()
    sys.exit(main())
