"""Runs `lh` for a worker under callgrind, which would otherwise miss its early activations and do other work."""

import gc
import sys

import littlehorse.worker.settings as settings
from bench.sweep import programs  # noqa: F401  # `lh` keeps the garbage collector away from the program too
from littlehorse._cli.main import main

if __name__ == "__main__":
    settings.PREVIEW_SECONDS = settings.LATE_START_SECONDS = 50
    settings.EARLY_WAIT_SECONDS = 10
    gc.freeze()
    sys.exit(main(sys.argv[1:]))  # a call of `main` needs no supervisor, so callgrind follows only one process
