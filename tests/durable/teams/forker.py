"""Runs the commands of `lh` in forks of this process, which has imported the compiler but no program.

A line of its input is a `Request`. It answers with the id of the process, which writes its exit code beside the log.
"""

import gc
import importlib
import json
import os
import signal
import sys
import traceback
from importlib.util import find_spec
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import NamedTuple
from unittest import mock

# The tests of upgrades run this program with the SDK of a release, whose private folders have no underscore.
CLI, VALUES = ("_cli", "_values") if find_spec("littlehorse._cli") else ("cli", "values")
main = importlib.import_module(f"littlehorse.{CLI}.main").main
program_modules = importlib.import_module(f"littlehorse.{VALUES}.notes.program_source").program_modules

PRELOADED = (
    "_cli.commands.work.work" if CLI == "_cli" else "cli.commands.tasks.work",
    f"{CLI}.execution",
    f"{CLI}.program",
    "durable.deploying.check.comparison",
    "durable.deploying.deployment",
    "durable.serving.worker",
)
COMMANDS_MAX = 100
"""Most commands of one fork, because each leaves its classes and connections behind."""


class Request(NamedTuple):
    folder: str
    environment: dict[str, str]
    words: list[str]
    log: str
    reuses_process: bool
    """Whether a fork whose command has ended may execute it. The first command of a fork costs about twice as much."""


def execute(request: Request) -> int:
    with open(request.log, "a") as output:
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)
    os.chdir(request.folder)
    try:
        with mock.patch.dict(os.environ, request.environment), mock.patch.object(sys, "path", list(sys.path)):
            return main(request.words)
    except BaseException:
        traceback.print_exc()
        return 70
    finally:
        sys.stdout.flush()
        for file in Path(request.folder).glob("*.py"):
            sys.modules.pop(file.stem, None)


def serve(request: Request, parent: Connection) -> None:
    """Executes a request, and then those that the parent sends."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    for count in range(1, COMMANDS_MAX + 1):
        code = execute(request)
        is_last = count == COMMANDS_MAX or not request.reuses_process
        if not is_last:
            parent.send(os.getpid())
        Path(request.log).with_suffix(".exit").write_text(str(code))
        if is_last:
            return
        request = parent.recv()


def start(request: Request, forks: list[Connection]) -> int:
    """Gives a request to an idle fork or to a new one, and returns its id."""
    for fork in filter(Connection.poll, list(forks)) if request.reuses_process else ():
        try:
            pid = fork.recv()
        except EOFError:
            forks.remove(fork)
        else:
            fork.send(request)
            return pid
    fork, parent = Pipe()
    if (pid := os.fork()) == 0:
        try:
            for inherited in (fork, *forks):
                inherited.close()
            serve(request, parent)
        finally:
            os._exit(0)
    if request.reuses_process:
        forks.append(fork)
    return pid


if __name__ == "__main__":
    for module in PRELOADED:
        importlib.import_module(f"littlehorse.{module}")
    list(program_modules())  # reads the file lists of all installed packages, which each fork would otherwise repeat
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    reusable: list[Connection] = []
    for line in sys.stdin:
        print(start(Request(*json.loads(line)), reusable), flush=True)
