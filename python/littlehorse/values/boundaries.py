"""Says what may cross each boundary, and in which encoding. `passing/sending.py` writes a value for any of them."""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from littlehorse.values.notes.messages import ComputedFields
from littlehorse.values.notes.restoring import Rules

ARGUMENT_RULES = Rules(checks_records=True)
RESULT_RULES = Rules()
CLIENT_RULES = Rules(prefers_annotation=True, is_lenient=True)
"""A client may read a result by another annotation than the workflow's, and may lack its classes."""


class Crossing(NamedTuple):
    """The rules of one boundary."""

    receiver: str
    computed_fields: ComputedFields
    rules: Rules = RESULT_RULES
    """How the receiver applies notes. The sender reads each value back in this way."""
    accepts_objects: bool = False
    """Whether a library's object arrives as a stand-in, where otherwise it is refused (`notes/stand_ins.py`)."""
    gives_hints: bool = False
    """Whether the receiver's annotation is unknown, and takes precedence over the notes."""


class Boundary(Enum):
    """The places at which a value leaves its program."""

    ARGUMENT = Crossing("a task or a run", ComputedFields.NONE, ARGUMENT_RULES)
    PARAMETER = Crossing("the Variable of a parameter, which the workflow may have changed", ComputedFields.NONE)
    TASK_RESULT = Crossing("the caller of a task", ComputedFields.IF_IGNORED)
    UNANNOTATED_RESULT = Crossing("a caller that may ignore it", ComputedFields.IF_IGNORED, accepts_objects=True)
    RUN_RESULT = Crossing("the caller of a run, as JSON without a declared type", ComputedFields.ALL)
    CHECKPOINT = Crossing("a retry, which must not repeat the effect", ComputedFields.NONE, accepts_objects=True)
    CONTENT = Crossing(
        "the readers of an event, a reply, progress or a business exception",
        ComputedFields.IF_IGNORED,
        accepts_objects=True,
        gives_hints=True,
    )
    OTHER_LANGUAGE = Crossing("an external task, with aliases and secrets, and without notes", ComputedFields.ALL)
