"""Extracts what decides the future of a run, so that plays can be compared: its next calls and its live variables.

A *play* is one execution of old or new code against the record of a run. If two plays end with equal values, the run
would continue in the same way after either of them, so the difference between their codes does not matter.
"""

from __future__ import annotations

import functools
import gc
import json
from collections import Counter
from collections.abc import Iterator

from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.schemas import schema_of
from littlehorse._values.schemas.edits import is_same_value
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.rendering import rendered
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.migration.versions import Version, is_hidden
from littlehorse.durable.replay.arguments import canonical, signed_text
from littlehorse.durable.replay.play import Play
from littlehorse.durable.replay.record import WORK

Values = Counter[tuple[str, str]]
"""A multiset of pairs: a name that people recognise, and the path and hash of one part of its value. Each field has a
pair of its own, so a field that differs in every play does not hide a change in the other fields."""


def values_of_play(play: Play) -> Values:
    """Returns the values with which a run would continue after a play: its variables, its open calls and its result."""
    values = values_of_state(play.last_state)
    if play.last_step is not None:
        values["the result", play.last_step.arguments.hex()] += 1
    for call in play.pending_calls:
        arguments = call.arguments if call.kind in WORK and not call.keeps_work else []
        data = {argument.name: json.loads(canonical(argument.value)) for argument in arguments}
        given = {name: value for name, value in sorted(data.items()) if value is not None}
        values.update((f"the call of {call.target}", part) for part in _parts(given))
    return values


def values_of_state(state: RunState) -> Values:
    """Returns the values of the variables that the user's code may still read."""
    program = state.program
    values: Values = Counter()
    for task in state.loop.tasks.values():
        for frame in filter(program.is_in_own_code, frames_of(task)):
            site = _version(program).functions[program.code_number(frame.step.__code__) or 0].site_at(frame.pc)
            for name, cell in frame.cells().items():
                if site is not None and name in site.readable:
                    data = data_of_message(rendered(gc.get_referents(cell)))
                    values.update(("an expression" if is_hidden(name) else name, part) for part in _parts(data))
    return values


def differing_names(one: Values, other: Values) -> list[str]:
    """Returns the names whose values differ."""
    return sorted({name for name, _ in (one - other) + (other - one)})


def changed_signed_variables(play: Play) -> list[str]:
    """Returns the variables of signed forms for which a play computes other values than the old code (06/E-5718)."""
    before, after = _signed_values(play.script.original or play), _signed_values(play)
    differing = (name for name in before.keys() | after.keys() if before.get(name) != after.get(name))
    return sorted(name for name in differing if not _is_only_edited(play, name, before.get(name), after.get(name)))


def _is_only_edited(play: Play, name: str, before: str | None, after: str | None) -> bool:
    """Returns whether two values of a variable differ only by edits of their classes (06/E-6505)."""
    variable = play.script.new.plan.variables.get(name)
    if variable is None or before is None or after is None:
        return False
    return is_same_value(json.loads(before), json.loads(after), [schema_of(variable.annotation)])


def _signed_values(play: Play) -> dict[str, str]:
    """Returns the JSON of the variables that signed forms show, after the moments that the run has passed."""
    replay = play.script.request.migration.replay
    texts = {given.name: signed_text(given, replay) for given in play.script.record.inputs or ()}
    for moment in play.moments:
        if moment.is_past:
            texts |= moment.written
    return {name: texts[name] for name in replay.signed_variables if name in texts}


@functools.lru_cache(maxsize=4)
def _version(program: Program) -> Version:
    return Version(program.bundle)


def _parts(data: object, path: str = "") -> Iterator[str]:
    """Yields the path and the hash of some JSON data, and of everything in it."""
    yield f"{path}={hash(repr(data))}"
    if isinstance(data, (dict, list)):
        for key, item in data.items() if isinstance(data, dict) else enumerate(data):
            yield from _parts(item, f"{path}.{key}")
