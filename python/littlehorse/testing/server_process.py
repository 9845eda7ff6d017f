"""The process of a test's server: `python -m littlehorse.testing.server_process FOLDER ARGUMENTS...`.

It runs until the test program closes its standard input. The operating system does that, too, when the program is
killed. So no server and no data stay behind.
"""

from __future__ import annotations

import os
import runpy
import shutil
import sys
import threading


def _end_with_parent(folder: str) -> None:
    """Waits for the end of standard input, deletes the folder and ends the process at once."""
    while os.read(0, 1024):
        pass
    shutil.rmtree(folder, ignore_errors=True)  # the parent deletes it as well, if it can
    os._exit(0)


if __name__ == "__main__":
    parent_thread = threading.Thread(target=_end_with_parent, args=(sys.argv.pop(1),), name="parent", daemon=True)
    parent_thread.start()
    runpy.run_module("littlehorse._server", run_name="__main__", alter_sys=True)
