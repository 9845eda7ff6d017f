"""Workers: programs that execute the tasks of workflows (spec 09 section 7).

Open `task_worker.py`, then `connection.py` and `dispatcher.py`. `tests/tidy/test_layers.py` lists the layers.
The constants of `settings.py` can be read and changed in this module, where the published client has them.
"""

import sys
from types import ModuleType
from typing import TYPE_CHECKING

import littlehorse.worker.settings as settings
from littlehorse._compat.reexport import imported_name
from littlehorse.worker.calling.hooks import TaskInfo
from littlehorse.worker.connection import LHConnection
from littlehorse.worker.context import CheckpointContext, WorkerContext
from littlehorse.worker.health import (
    LHLivenessController,
    LHTaskWorkerHealth,
    TaskWorkerHealthReason,
)
from littlehorse.worker.lifecycle import shutdown_hook, start
from littlehorse.worker.settings import *  # noqa: F403
from littlehorse.worker.task import LHTask
from littlehorse.worker.task_definition import LHType
from littlehorse.worker.task_worker import LHTaskWorker
from littlehorse.worker.workers import Workers

__all__ = [
    "CheckpointContext",
    "LHConnection",
    "LHLivenessController",
    "LHTask",
    "LHTaskWorker",
    "LHTaskWorkerHealth",
    "LHType",
    "TaskInfo",
    "TaskWorkerHealthReason",
    "WorkerContext",
    "Workers",
    "shutdown_hook",
    "start",
]


class _ModuleWithSettings(ModuleType):
    """Passes the assignment of a constant on to `settings.py`, where workers read it."""

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if name.isupper():
            setattr(settings, name, value)


sys.modules[__name__].__class__ = _ModuleWithSettings

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Provides names that the published client has in this module, too."""
        return imported_name(__name__, name)
