"""`lh server start`: runs the server in this process. It is the only command that imports the server."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import nullcontext

from littlehorse._process.startup import Importing

USAGE = """usage: lh server start [options]

Start a server. `lh server start --help` lists the options.

example:
  lh server start --data-dir lh-data"""


def main(arguments: Sequence[str], importing: Importing = nullcontext) -> int:
    """Runs a server in this process; returns its exit code."""
    if list(arguments[:1]) != ["start"]:
        print(USAGE, file=sys.stdout if arguments in (["--help"], ["-h"]) else sys.stderr)
        return 0 if arguments in (["--help"], ["-h"]) else 2
    with importing():
        from littlehorse._server.app import main as run_server

    return run_server(arguments[1:], "lh server start")
