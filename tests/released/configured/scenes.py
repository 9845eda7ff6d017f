"""Lists the saved runs of `program.py`, with the results that their functions have in Python."""

from collections.abc import Callable
from pathlib import Path

from littlehorse.durable import WorkflowDefinition
from tests.released.configured import program

RESULTS = {
    program.with_spelling: "acme 3 ['z', 'a'] (1, 2) north {'z': 3, 'a': 4}; none 0 ['key'] () north {}",
    program.with_setting: "north north",
    program.with_service: "paid at north",
    program.with_listed_services: "paid at central, north",
    program.with_partial: "paid at NORTH",
    program.with_policy: "3 attempts",
    program.with_shield: "cancelled: True",
}
"""Each of these workflows books its key, waits for `go`, and books its key again."""

MOMENTS = ("waiting", "queued", "new")
"""A run waits for `go`; or its first task is queued; or no worker has seen it."""

WORKFLOWS = (*RESULTS, program.with_secret_answer, program.with_tape)


def archive_of(commit: str, has_key: bool) -> Path:
    """Returns the file with the folder `server`, and with the executed tasks in `bookings.json`."""
    return Path(__file__).with_name(f"{'signed' if has_key else 'unsigned'}-{commit}.tar.xz")


def key_of(moment: str, workflow: WorkflowDefinition[..., str]) -> str:
    """Returns the key of a run, which is also its input."""
    return f"{moment}-{workflow.name}"


def functions_of(*workflows: WorkflowDefinition[..., object]) -> dict[str, Callable[..., object]]:
    """Returns the task functions of a worker that has these workflows."""
    functions = {name: function for flow in workflows for name, function in flow.task_functions().items()}
    del functions["python-step"]  # only the WfSpecs of earlier releases have this TaskDef
    return functions
