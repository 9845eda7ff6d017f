"""Finds the *matter* of a signed form: the digests of the values that identify what it concerns (06/E-9125).

The server compares matters to decide whether a deputy may sign (`_definitions/capacities.py`). Two of them differ only
if they share a name, but no value. So an empty matter may be any other.
"""

from __future__ import annotations

import dis
import functools
import itertools
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from types import CodeType
from typing import NamedTuple
from uuid import UUID

from littlehorse._connection.admin.signed_forms_pb2 import DeclaredValue
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.secrets import STARS, has_secret_notes, without_secrets
from littlehorse.durable.activation.signed_values.batch_items import fields_of, place_in_batch
from littlehorse.durable.activation.signed_values.bindings import digest_of
from littlehorse.durable.activation.signed_values.identifiers import (
    Path,
    Rank,
    describes_item,
    is_circumstance,
    mentions_in,
    rank_of,
)
from littlehorse.durable.activation.signed_values.watcher import Watcher
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.watches import SigningCall
from littlehorse.model import VariableValue
from littlehorse.worker.calling.masked_texts import MASK

_EXPLICIT = "matter"
"""The name in `shows=` with which a workflow states the matter itself."""
_DEPTH_MAX = 3
"""Number of the names in a path. `row.invoice.number` has three."""
_NAME_FIELDS = ("name", "login", "username", "email")
"""A record with the assignee in one of these fields describes the assignee."""


class _Identifier(NamedTuple):
    rank: Rank
    name: tuple[object, ...]
    """Its path, after what limits the forms with which it is compared."""
    text: str


def matter_of(
    watcher: Watcher, form: SigningCall, shows: Sequence[DeclaredValue], notes: str, assignees: Collection[str]
) -> dict[str, int]:
    """Returns the matter of a form that opens. No masked value affects it, as long as `notes` has none."""
    shown = {tuple(it.name.split(".")): _public(value) for it, value in zip(form.bindings, shows, strict=False)}
    if (stated := shown.get((_EXPLICIT,))) is not None and not isinstance(stated, Mapping):
        return _digests({(_EXPLICIT,): str(stated) if type(stated) is int else stated})
    reader = _Reader(watcher, assignees)
    parts = [part for path, data in shown.items() for part in reader.parts(path, data)]
    if not shows:
        for it in filter(lambda it: it.objects, form.bindings):
            parts += reader.parts_of_variable(tuple(it.name.split(".")), it.objects[-1], is_in_workflow=True)
    visible = [*_identifiers((), parts), *_identifiers(("notes",), mentions_in(notes))]
    if shows and all(it.rank is Rank.PARTY for it in visible):
        visible += reader.identifiers_of_item(form, parts)
    # Of the sources with the most specific identifier, the nearest one decides.
    sources = filter(None, (visible, *map(reader.identifiers_in, _callers(form))))
    found = min(sources, key=lambda source: min(it.rank for it in source), default=None)
    if found is None:  # such a matter differs from no other, but a confirmation needs an equal one
        whole = [list(shown.items()), parts, notes]
        return _digests({(digest_of(whole),): whole})
    rank = min(it.rank for it in found)
    counts: dict[tuple[object, ...], Iterator[int]] = {it.name: itertools.count() for it in found}
    values: dict[tuple[object, ...], object]
    values = {(*it.name, next(counts[it.name])): it.text for it in found if it.rank is rank}
    # Each level may have its own ticket, so an id that is not shown cannot separate forms that show the same.
    if shows and rank >= Rank.OTHER and all(it.rank is not rank for it in _identifiers((), parts)):
        content = list(shown.items())
        values[(digest_of(content),)] = content
    # Nor can a shown one, if the forms agree in everything else, including whom they concern.
    elif shows and rank is Rank.OTHER and any(it.rank is Rank.PARTY for it in visible):
        rest = [reader.without_ids(path, data) for path, data in shown.items()]
        values[(digest_of(rest),)] = rest
    return _digests(values)


def _digests(values: Mapping[tuple[object, ...], object]) -> dict[str, int]:
    """Returns no digests if a value has a mask, because any other form may have the same value."""
    if _has_mask(values):
        return {}
    return {digest_of(name)[:12]: int(digest_of(value)[:16], 16) for name, value in values.items()}


def _has_mask(data: object) -> bool:
    if isinstance(data, Mapping):
        data = list(data.values())
    return any(map(_has_mask, data)) if isinstance(data, list | tuple) else data in (MASK, STARS)


def _public(declared: DeclaredValue) -> object:
    """Returns the JSON data of a shown value with its masks."""
    if declared.is_masked:
        return MASK
    value = VariableValue.FromString(declared.value.SerializeToString())  # `without_secrets` changes its argument
    return data_of_message(without_secrets(value) if has_secret_notes(value) else value)


def _identifiers(place: tuple[object, ...], parts: Iterable[tuple[Path, object]]) -> list[_Identifier]:
    return [_Identifier(rank, (place, path), str(value)) for path, value in parts if (rank := rank_of(path, value))]


def _callers(form: SigningCall) -> Iterator[Frame]:
    """Yields the running functions that have led to a form, the innermost first."""
    frames = [frame for stack in scope.stacks for frame in stack]
    return reversed(list(itertools.takewhile(lambda frame: frame is not form.call, frames)))


@functools.lru_cache(maxsize=1024)
def _assigned_names(code: CodeType) -> frozenset[str]:
    """Returns the variables that a lowered function assigns. It has got the others from its caller or its closure."""
    return frozenset(it.argval for it in dis.get_instructions(code) if it.opname == "STORE_DEREF")


class _Reader:
    """Splits values into their texts and whole numbers, without lists and without what only names the assignee."""

    def __init__(self, watcher: Watcher, assignees: Collection[str]) -> None:
        self._masks = watcher.masks
        self._assignees = {name.casefold() for name in assignees}

    def identifiers_in(self, frame: Frame) -> list[_Identifier]:
        """Returns the identifiers among the variables of a function, which the form may not show.

        An argument is compared only among the forms of its function. Any other variable may be left over from an
        earlier loop, or be made for one level. So it must name a document, and is compared only at the same statement.
        """
        code, found = frame.step.__code__, []
        for name, cell in frame.cells().items():
            try:
                value = cell.cell_contents
            except ValueError:  # the variable has no value yet
                continue
            parts = self.parts_of_variable((name,), value, is_in_workflow=frame is scope.loop.frame)
            if name not in _assigned_names(code):
                found += _identifiers((code.co_qualname,), parts)
            else:
                found += (it for it in _identifiers((code.co_qualname, frame.pc), parts) if it.rank <= Rank.ORDER)
        return found

    def identifiers_of_item(self, form: SigningCall, parts: Sequence[tuple[Path, object]]) -> list[_Identifier]:
        """Returns the position and the description of the item of a list, if a form shows nothing else.

        The levels of one matter may be the items of a list too, but their forms also show what they share.
        """
        description = [value for path, value in parts if describes_item(path, value)]
        shown = [it.objects[-1] for it in form.bindings if it.objects and not self._is_assignee(it.objects[-1])]
        place = place_in_batch(shown, [*_callers(form), scope.loop.frame]) if description else None
        if place is None:
            return []
        texts = str(place.position), MASK if _has_mask(description) else digest_of(description)
        return [_Identifier(Rank.ITEM, (place.batch, place.length), text) for text in texts]

    def parts_of_variable(self, path: Path, value: object, is_in_workflow: bool) -> list[tuple[Path, object]]:
        """Returns the parts of a variable, or only a mask if one of them may be masked."""
        if path[0].startswith("_"):  # such as a variable that the compiler has added
            return []
        parts = list(self.parts(path, value))
        return [(path, MASK)] if self._masks.hides_parts(path[0] if is_in_workflow else None, parts) else parts

    def parts(self, path: Path, value: object) -> Iterator[tuple[Path, object]]:
        """Yields the parts of a value with their paths."""
        if type(value) in (str, int, UUID):
            if not self._is_assignee(value):
                yield path, MASK if value == STARS else str(value) if type(value) is UUID else value
            return
        fields = fields_of(value) if len(path) < _DEPTH_MAX else {}
        if not any(self._is_assignee(fields.get(name)) for name in _NAME_FIELDS):
            for name, field in fields.items():
                yield from self.parts((*path, name), field)

    def without_ids(self, path: Path, data: object) -> object:
        """Returns shown data with None in place of the ids, and of what says who signs at which step."""
        if isinstance(data, dict):
            return {name: self.without_ids((*path, name), part) for name, part in data.items()}
        return None if rank_of(path, data) is Rank.OTHER or is_circumstance(path) or self._is_assignee(data) else data

    def _is_assignee(self, value: object) -> bool:
        return type(value) is str and value.casefold() in self._assignees
