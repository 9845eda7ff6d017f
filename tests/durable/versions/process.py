"""The process of one release of some generated programs. It compiles them once, deploys them, and is their worker.

It imports the modules `shop_SEED` of its folder, prints what the check has refused, and works until its input ends.
Its arguments are the tasks that it leaves in their queues until a line of its input names them.
"""

import asyncio
import functools
import gc
import importlib
import json
import sys
from pathlib import Path
from typing import Any

from littlehorse.config import LHConfig
from littlehorse.durable import TaskDefinition, WorkflowDefinition
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.worker import Workers


def deployed(config: LHConfig, is_checked: bool) -> tuple[Deployment, dict[str, str]]:
    """Deploys the programs that the check accepts, and returns them with a reason for each other seed."""
    programs: dict[str, list[Any]] = {}
    for path in sorted(Path.cwd().glob("shop_*.py")):
        values = vars(importlib.import_module(path.stem)).values()
        programs[path.stem[5:]] = [it for it in values if isinstance(it, (TaskDefinition, WorkflowDefinition))]
    refused: dict[str, str] = {}
    replaced: list[str] = []
    if is_checked:
        findings = Deployment(it for each in programs.values() for it in each).check(config, is_required=True)
        refused |= {each.workflow.rpartition("-")[2]: str(each) for each in findings.breaking_changes}
        refused |= {each.split()[2].rpartition("-")[2]: each for each in findings.conflicts}
        replaced = findings.replaced_tasks
    deployment = Deployment(it for seed, each in programs.items() if seed not in refused for it in each)
    deployment.register(config, replaced)
    return deployment, refused


async def work(config: LHConfig, deployment: Deployment, held: list[str]) -> None:
    functions = dict(deployment.task_functions())
    later = {name: functions.pop(name) for name in held}
    workers = functools.partial(Workers, config=config, registers=False, drain_seconds=600, heartbeat_timeout=0)
    async with workers(functions):
        print("working", flush=True)
        named = await asyncio.to_thread(sys.stdin.readline)
        async with workers({name: later[name] for name in named.split()}):
            await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    gc.disable()
    sys.dont_write_bytecode = True
    sys.path.insert(0, str(Path.cwd()))
    WorkflowDefinition.compile = functools.cache(WorkflowDefinition.compile)  # type: ignore[method-assign]
    with LHConfig() as settings:
        accepted, reasons = deployed(settings, Path.cwd().name == "new")
        print(json.dumps(reasons), flush=True)
        asyncio.run(work(settings, accepted, sys.argv[1:]))
