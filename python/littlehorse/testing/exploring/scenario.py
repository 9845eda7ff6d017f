"""Defines the moves and the name of a scenario, and prints a scenario with the source line of each move.

A *turn* is a moment at which something can happen in several ways, and each of these ways is a *move* (`faults.py`).
"""

from __future__ import annotations

import enum
import re
from collections.abc import Sequence
from datetime import timedelta
from typing import NamedTuple

from littlehorse._definitions.calls import BINDING_INPUT, is_omitted
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.secrets import has_secret_notes, secret_paths, with_stars
from littlehorse.durable.format.nodes import DEADLINE
from littlehorse.durable.memory.calls import OpenCall
from littlehorse.testing.in_memory.agenda import Arrival, Attempt, Timer
from littlehorse.testing.in_memory.failures import CANCELLATION
from littlehorse.testing.in_memory.runs import ServedRun
from littlehorse.worker.calling.masked_texts import MASK

Choices = dict[int, int]
"""The index of the chosen move, by the number of the turn. Turns at which the first move is taken are left out."""

USUAL = "usual"
"""The name of the scenario without choices."""

_LINES_MAX = 200
_ARGUMENT_LENGTH_MAX = 30


class Fate(enum.Enum):
    """What happens to a task, a timer, an event or a run."""

    SUCCEEDS = "succeeds"
    FAILS_BY_ITSELF = "fails with {}"
    FAILS = "fails before its effect, in all attempts"
    TIMES_OUT = "has its effect, but times out"
    RUNS_ON_AFTER_TIMEOUT = "times out before its effect, but keeps running"
    RUNS_BESIDE_RETRY = "times out before its effect, and keeps running while it is retried"
    HAS_EFFECT_AFTER_TIMEOUT = "has its effect after its timeout"
    REPEATS = "has its effect, but its reply is lost, so it is retried"
    RAISES = "raises {!r}"
    STOPS_BEFORE = "is cancelled before its effect"
    STOPS_AFTER = "is cancelled after its effect"
    FINISHES = "finishes, although it is cancelled"
    RUNS_ON_IN_THREAD = "keeps running in its thread"
    FIRST = "comes early"
    LAST = "is slower than everything else"
    LATE = "is delayed by {}"
    ALL_LATE = "and everything else are delayed by {}"
    EXPIRES = "ends"
    ARRIVES = "arrives"
    LOST = "never arrives"
    DISMISSED = "is cancelled by an operator"
    UNSERVED = "has no workers for {}"
    WAITS = "waits"
    CANCELLED = "is cancelled"
    RESCUED = "fails with {}, and an operator rescues it"


class Move(NamedTuple):
    """Something that can happen at a turn."""

    fate: Fate
    subject: Timer | Attempt | Arrival | ServedRun
    is_fault: bool = True
    detail: object = None
    """The exception or the delay that the text of the fate shows, or the form that an operator cancels."""


class Line(NamedTuple):
    """A move that has happened."""

    move: Move
    time_ms: int
    run: ServedRun
    call: OpenCall | None


def name_of(choices: Choices) -> str:
    """Returns the argument with which `explore` runs only this scenario."""
    return "-".join(f"{turn}.{move}" for turn, move in choices.items()) or USUAL


def choices_in(name: str) -> Choices:
    """Reverses `name_of`. Raises ValueError."""
    if name == USUAL:
        return {}
    choices = {}
    # A name that is no text is replaced by an empty part, which gets the same error as any other invalid name.
    for part in name.split("-") if isinstance(name, str) else [""]:
        match = re.fullmatch(r"([0-9]{1,9})\.([0-9]{1,9})", part)
        if match is None:
            raise ValueError(f'{name!r} is not a scenario: copy the text that a failed test has printed, such as "2.1"')
        choices[int(match[1])] = int(match[2])
    return choices


def end_of(run: ServedRun) -> str:
    """Returns the state of a run in one word."""
    if run.ending is CANCELLATION:
        return "cancelled"
    return {"RUNNING": "waiting", "COMPLETED": "completed", "ERROR": "failed", "EXCEPTION": "raised"}[run.status]


class _Row(NamedTuple):
    """A line of the text of a scenario."""

    text: str
    place: str = ""
    mark: str = " "


def tell(lines: Sequence[Line], runs: Sequence[ServedRun]) -> str:
    """Returns the text of a scenario: one line for each move, with `!` before a fault, and how each run has ended.

    In a long scenario, the moves in the middle are left out unless they are faults.
    """
    rows: list[_Row] = []
    for number, line in enumerate(lines):
        is_in_middle = _LINES_MAX // 2 <= number < len(lines) - _LINES_MAX // 2
        if is_in_middle and not line.move.is_fault:
            if rows[-1] != _Row("..."):
                rows.append(_Row("..."))
            continue
        if number and line.time_ms > lines[number - 1].time_ms:
            rows.append(_Row(f"({timedelta(milliseconds=line.time_ms - lines[number - 1].time_ms)} later)"))
        place = "" if line.call is None else line.run.version.line_of(line.call)
        text = f"{_subject_of(line)} {line.move.fate.value.format(line.move.detail)}"
        rows.append(_Row(text, place, "!" if line.move.is_fault else " "))
    rows += [_Row(f"the run {run.id} {_ending_of(run)}") for run in runs]
    width = max((len(row.place) for row in rows), default=0)
    return "\n".join(f"{row.mark} {row.place:{width}}  {row.text}" for row in rows)


def _ending_of(run: ServedRun) -> str:
    sentences = {
        "waiting": "is still open",
        "completed": "completes",
        "cancelled": "ends as cancelled",
        "raised": f"ends with {run.ending}",
        "failed": f"stays failed with {run.ending}",
    }
    return sentences[end_of(run)]


def _subject_of(line: Line) -> str:
    subject = line.move.subject
    if isinstance(subject, Attempt):
        return f"{subject.task.__name__}({_arguments_of(subject)})"
    if isinstance(subject, Timer):
        return "the time limit" if subject.call.kind == DEADLINE else "the sleep"
    if isinstance(subject, Arrival):
        return f"the {'answer' if subject.event.is_answer else 'event'} {subject.label}"
    return f"the run {subject.id}" if line.call is None else f"the form {line.call.target}"


def _arguments_of(attempt: Attempt) -> str:
    texts = []
    for given in attempt.run.inputs_of(attempt):
        if given.var_name == BINDING_INPUT or is_omitted(given.value):
            continue
        paths = secret_paths(given.value) if has_secret_notes(given.value) else []
        text = MASK if given.masked else repr(with_stars(data_of_message(given.value), paths))
        texts.append(text if len(text) <= _ARGUMENT_LENGTH_MAX else text[:_ARGUMENT_LENGTH_MAX] + "...")
    return ", ".join(texts)
