"""The process of one release's workers in `worker_upgrade.py`. It obeys the lines of its input.

* `compile` compiles the workflows, and prints an empty line. `deploy` also deploys them.
* `aliases` prints whether this release keeps the identity of the worker's globals.
* `STAGE PART` starts workers for `activations`, `tasks` or `all`, and prints an empty line when they are ready. The
  next line stops them, and the process prints as JSON the runs whose activations it has executed, and the
  effects of its tasks.
"""

import asyncio
import importlib.util
import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from littlehorse.worker import TaskInfo
from tests.released.resumable import program
from tests.released.workflows import waiting


async def take_turn(stage: str, part: str) -> str:
    """Works until the next line, and returns the report."""
    activated: list[str] = []

    @contextmanager
    def record_activation(task: TaskInfo) -> Iterator[None]:
        if task.task_def_name.endswith(program.STEP_SUFFIX):
            activated.append(task.wf_run_id)
        yield

    functions = {
        name: function
        for name, function in program.own_functions().items()
        if part in ("all", "activations" if name.endswith(program.STEP_SUFFIX) else "tasks")
    }
    waiting.EFFECTS.clear()
    async with program.workers(functions, stage, record_activation) as workers:
        await workers.ready()
        print(flush=True)
        await asyncio.to_thread(sys.stdin.readline)
    return json.dumps({"activated": activated, "effects": waiting.EFFECTS})


async def obey() -> None:
    """Executes commands until the input ends."""
    while words := (await asyncio.to_thread(sys.stdin.readline)).split():
        if words == ["deploy"]:
            program.deploy_first_versions()
        if words in (["deploy"], ["compile"]):
            program.own_functions()
            print(flush=True)
        elif words == ["aliases"]:
            print(importlib.util.find_spec("littlehorse.durable.state.aliases") is not None, flush=True)
        else:
            print(await take_turn(*words), flush=True)


if __name__ == "__main__":
    asyncio.run(obey())
