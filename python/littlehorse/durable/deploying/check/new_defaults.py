"""Names the steps of the changelog that a program may need when it is first deployed after 0.5.0 (05/E-7052).

Any other changed default raises an error that names its step.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from littlehorse._definitions.spec_schemas import COMPILER_KEY, schemas_of
from littlehorse.durable.deploying.check.shared_events import Receiver
from littlehorse.durable.format.bundle import SINGLE_EFFECTS_COMPILER
from littlehorse.model import WfSpec
from littlehorse.worker.calling.traits import is_coroutine_function

if TYPE_CHECKING:
    from littlehorse.durable.definitions import TaskDefinition


def has_earlier_defaults(spec: WfSpec) -> bool:
    """Returns whether a release up to 0.5.0 has deployed this version of a Python workflow."""
    return bool(schemas_of(spec).get(COMPILER_KEY, 0) < SINGLE_EFFECTS_COMPILER)


def changed_events(receivers: Iterable[Receiver]) -> Iterator[str]:
    """Yields a note for each event that all runs of a workflow have got until now."""
    for receiver in receivers:
        if receiver.uses_events_up:
            yield (
                f"In {receiver.workflow}, each event {receiver.event} of a key now reaches only one run. If several "
                "runs need it, write receive(..., broadcast=True)."
            )


def changed_tasks(tasks: Iterable[TaskDefinition[..., Any]]) -> Iterator[str]:
    """Yields a note for each kind of these tasks whose timeouts or retries behave in another way."""
    tasks = sorted(tasks, key=lambda task: task.name)
    own = [task for task in tasks if not task.is_external]
    if threaded := [task.name for task in own if not is_coroutine_function(task.function)]:
        yield (
            f"A timeout now waits until the function of {', '.join(threaded)} returns. If that can take long, check "
            "context.cancelled in it."
        )
    if external := [task.name for task in tasks if task.is_external]:
        yield (
            f"An asyncio.timeout now waits for a running attempt of {', '.join(external)}. To limit that wait, give "
            "the task a timeout."
        )
    if retried := [task.name for task in own if task.options.retries]:
        yield (
            f"A retry of {', '.join(retried)} no longer repeats the starts, events and requests of an earlier attempt. "
            "If it should, give each its own key."
        )
