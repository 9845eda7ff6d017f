"""Runs each command of `lh` in a fork of this process, which has imported the compiler but no program.

A line of its input has the folder, the environment, the words and the log of a command. It answers with the id of the
process, which writes its exit code beside the log.
"""

import gc
import importlib
import json
import os
import signal
import sys
import traceback
from pathlib import Path

from littlehorse.cli.main import main

PRELOADED = ("cli.commands.tasks.work", "cli.program", "durable.deploying.check.comparison", "durable.serving.worker")


def execute(folder: str, environment: dict[str, str], words: list[str], log: str) -> None:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    output = os.open(log, os.O_WRONLY | os.O_APPEND)
    os.dup2(output, 1)
    os.dup2(output, 2)
    os.chdir(folder)
    os.environ.update(environment)
    try:
        code = main(words)
    except BaseException:
        traceback.print_exc()
        code = 70
    sys.stdout.flush()
    Path(log).with_suffix(".exit").write_text(str(code))
    os._exit(code)


if __name__ == "__main__":
    for module in PRELOADED:
        importlib.import_module(f"littlehorse.{module}")
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    for line in sys.stdin:
        if (pid := os.fork()) == 0:
            execute(*json.loads(line))
        print(pid, flush=True)
