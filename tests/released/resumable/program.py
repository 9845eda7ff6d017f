"""The workers of the runs. They use only public names, so that every release since a59bcc16 can run them.

| Stage | Workers |
|---|---|
| `outage` | leave `ship` and the external task in their queues, fail `fragile` and `insist`, and stop one run |
| `repaired` | leave the same tasks in their queues |
| `complete` | execute everything |
"""

import functools
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager

from littlehorse import create_task_def
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, workflow
from littlehorse.worker import TaskInfo, Workers
from tests.released.resumable import agent, holding, noted
from tests.released.resumable.scenes import LARGE_STATE, LINGERING, SCENES
from tests.released.workflows import waiting
from tests.released.workflows.scenes import OTHER_PROGRAM

Functions = Mapping[str, Callable[..., object]]

STEP_SUFFIX = "-python-step"
FIRST_VERSIONS = {scene.workflow.name: scene.workflow for scene in (*SCENES.values(), LARGE_STATE)}
CHILDREN = (waiting.child, holding.independent)


def deploy_first_versions() -> None:
    """Deploys what the scenes start."""
    with LHConfig() as config:
        for name, function in OTHER_PROGRAM.items():
            create_task_def(function, name, config)
    deploy(*(definition for definition in FIRST_VERSIONS.values() if definition is not noted.standalone))
    deploy(noted.standalone)


@functools.cache
def own_functions() -> Functions:
    """Returns the task functions of a worker that has the source of the runs."""
    functions = dict(OTHER_PROGRAM)
    for definition in (FIRST_VERSIONS | {noted.moved.name: noted.moved}).values():
        functions |= definition.task_functions()
    return functions


async def successor() -> None:
    """Stands for a later version of any workflow."""
    await waiting.pack("the stored code was not used")


def successor_functions() -> Functions:
    """Returns those of a worker in which every workflow has been rewritten, so that it must execute stored code."""
    functions = {**OTHER_PROGRAM, **agent.support.task_functions()}
    tasks = (waiting.ship, waiting.insist, waiting.charge, waiting.unlock, holding.call_bank)
    definitions = [*tasks, noted.fragile, noted.issue_token, noted.linger]
    for name in (*FIRST_VERSIONS, *(child.name for child in CHILDREN)):
        definitions.append(workflow(name=name)(successor))
    for definition in definitions:
        functions |= definition.task_functions()
    return functions


@contextmanager
def _outage(task: TaskInfo) -> Iterator[None]:
    if task.task_def_name in ("fragile", "insist"):
        raise ConnectionError("the network is down")
    if task.task_def_name == "linger":  # the server cannot tell whether the function of a running task has begun
        with Client() as client:
            client.run(LINGERING).cancel("not needed")
    if task.wf_run_id == LINGERING and task.task_def_name.endswith(STEP_SUFFIX):
        with Client() as client:
            client.run(LINGERING).stop()
    yield


def workers(functions: Functions, stage: str, *hooks: Callable[[TaskInfo], AbstractContextManager[None]]) -> Workers:
    """Returns the workers of a stage."""
    held = {"python-step"}  # only the WfSpecs of earlier releases have this TaskDef
    if stage != "complete":
        held |= {"ship", *OTHER_PROGRAM}
    served = {name: function for name, function in functions.items() if name not in held}
    return Workers(served, registers=False, hooks=[*hooks, _outage] if stage == "outage" else hooks)
