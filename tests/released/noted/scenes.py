"""Lists the runs that 6cb5db69 has left open, with the results that their functions have in Python."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from anyio.from_thread import start_blocking_portal

from littlehorse.durable import WorkflowDefinition
from littlehorse.worker import Workers
from tests.released.noted import program, samples

ARCHIVE = Path(__file__).parent / "runs-6cb5db69.tar.xz"
"""It has the folder `server`, and the program's database."""

DATABASE = "accounts.sqlite"
CODE_KEY = "key-of-the-saved-runs"

MOMENTS = ("waiting", "finished", "queued")
"""A run waits for `go`; or its task has finished, but no worker has read the result; or its task is queued."""


class Scene(NamedTuple):
    key: str
    workflow: WorkflowDefinition[..., str]
    arguments: tuple[str, ...]
    result: str


FAILED = Scene("checkpoints", program.with_checkpoints, (), "restored")
"""Its task has failed after all its checkpoints."""


def scenes_at(moment: str) -> Iterator[Scene]:
    for group in samples.GROUPS:
        yield Scene(f"{moment}-{group}", program.with_notes, (group,), "intact")
    yield Scene(f"{moment}-receipt", program.with_receipt, (moment,), f"{moment} Ltd")
    yield Scene(f"{moment}-policies", program.with_policies, (), "4 attempts in north x2; north in north x1")


WORKFLOWS = (program.with_notes, program.with_receipt, program.with_policies, program.with_checkpoints)


def own_functions() -> dict[str, Callable[..., object]]:
    """Returns the task functions of a worker that has the source of the runs."""
    functions = {name: function for flow in WORKFLOWS for name, function in flow.task_functions().items()}
    del functions["python-step"]  # only the WfSpecs of earlier releases have this TaskDef
    return functions


@contextmanager
def serving(functions: dict[str, Callable[..., object]]) -> Iterator[None]:
    """Runs workers that register nothing, in a thread."""
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(Workers(functions, registers=False)):
        yield
