"""Says what may cross each boundary, and in which encoding. `passing/sending.py` writes a value for any of them.

The boundaries differ in what is known about the receiver. A task reads its argument by an annotation that the sender
knows, so the sender can verify the value. The receiver of an event may read it by any annotation, so the type notes are
only hints. A task in another language cannot read type notes at all.

*Type notes* travel beside the JSON of a value and say what the JSON loses, such as that a text was a Decimal.
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from littlehorse._values.notes.messages import ComputedFields
from littlehorse._values.notes.restoring import Rules

ARGUMENT_RULES = Rules(checks_records=True)
RESULT_RULES = Rules()
CLIENT_RULES = Rules(prefers_annotation=True, is_lenient=True)
"""A client may read a result by another annotation than the workflow's, and may lack its classes."""


class Crossing(NamedTuple):
    """The rules of one boundary."""

    receiver: str
    computed_fields: ComputedFields
    rules: Rules = RESULT_RULES
    """How the receiver applies type notes. The sender uses the same rules to test that a value will arrive intact."""
    accepts_objects: bool = False
    """Whether a library's object without an encoding is sent as a stand-in (`notes/stand_ins.py`), or is refused."""
    gives_hints: bool = False
    """Whether the sender does not know the receiver's annotation, which then takes precedence over the notes."""
    is_between_steps: bool = False
    """Whether a record arrives as it is, without a second run of its validators (`converter/as_sent.py`)."""


class Boundary(Enum):
    """The places at which a value leaves its program."""

    ARGUMENT = Crossing("a job or a run that a client starts", ComputedFields.NONE, ARGUMENT_RULES)
    STEP_ARGUMENT = Crossing("a task or a child run", ComputedFields.NONE, ARGUMENT_RULES, is_between_steps=True)
    PARAMETER = Crossing("the Variable of a parameter, which the workflow may have changed", ComputedFields.NONE)
    TASK_RESULT = Crossing("the caller of a task", ComputedFields.IF_IGNORED, is_between_steps=True)
    UNANNOTATED_RESULT = Crossing("a caller that may ignore it", ComputedFields.IF_IGNORED, accepts_objects=True)
    RUN_RESULT = Crossing(
        "the caller of a run, as JSON without a declared type", ComputedFields.ALL, is_between_steps=True
    )
    CHECKPOINT = Crossing(
        "a retry, which must not repeat the effect", ComputedFields.NONE, accepts_objects=True, is_between_steps=True
    )
    CONTENT = Crossing(
        "the readers of an event, a reply, progress or a business exception",
        ComputedFields.IF_IGNORED,
        accepts_objects=True,
        gives_hints=True,
    )
    OTHER_LANGUAGE = Crossing("an external task, with aliases and secrets, and without notes", ComputedFields.ALL)
