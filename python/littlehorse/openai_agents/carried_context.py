"""Carries what the tools have changed in the context from one run of a conversation to the next (11/E-6607).

The conversation is an input, so its values name no classes. Each field is read as the type that the context declares.

Every reader of the run sees the conversation, and a context that a function has built may have credentials. Of such a
context, the conversation therefore carries only texts that its messages show anyway. Any other is lost (11/E-6619).
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import is_dataclass
from enum import Enum
from itertools import chain
from typing import Any, NotRequired, TypedDict, get_type_hints

from pydantic import BaseModel, PydanticUserError, TypeAdapter, ValidationError

from littlehorse.agents.journal import PASSED, Record
from littlehorse.agents.losses import CREATE_EARLIER, Loss
from littlehorse.agents.recorded_values import SECRETS, attributes_of
from littlehorse.agents.renamed_fields import Layout, present_path, with_present_names
from littlehorse.agents.run_data import Part, RunData, StartValues, names_in
from littlehorse.agents.same_objects import Link, is_within, keys_in
from littlehorse.agents.state_changes import new_clients


class CarriedField(TypedDict):
    """A changed field. It has no `json` if it was deleted or is lost."""

    json: NotRequired[str]
    is_lost: NotRequired[bool]
    is_needed: NotRequired[bool]
    """Whether a lost field is a client or a secret, on which another change of its step may rely."""
    links: NotRequired[list[Link]]
    """Its objects that are in another place too."""
    given: NotRequired[str]
    """A digest of the value that the run was given. If the next run is given another, that one counts."""


class CarriedContext:
    """The context of one run. Without `shows_digests`, readers of the run could test guesses at masked values."""

    def __init__(self, context: RunData, *, shows_digests: bool) -> None:
        self._context = context
        self._given = context.snapshot()
        self._start = StartValues(context, self._given)
        self._shows_digests = shows_digests

    def restore(self, fields: Mapping[str, CarriedField], layout: Layout) -> list[Loss]:
        """Repeats the changes of earlier runs, and returns those that are lost. Raises Renamed."""
        losses = []
        restored: dict[str, list[Link]] = {}
        for old_path, field in fields.items():
            path = present_path(self._context.value, old_path, layout)
            has_digest = "given" in field and self._start.is_known(path)
            is_replaced = has_digest and field["given"] != self._start.digest(path, old_path)
            part = self._context.find(path)
            if part is None or is_replaced or any(map(self._context.is_shared, (part.holder, part.value))):
                continue
            if field.get("is_lost"):
                losses.append(_loss_of(path, field))
            elif "json" not in field:
                part.delete()
            else:
                try:
                    part.assign(_read(field["json"], _annotation_of(part)))
                    restored[path] = field.get("links", [])
                except PydanticUserError, ValidationError:  # a release has changed the annotation
                    losses.append(_loss_of(path, field))
        self._context.join(chain(*restored.values()), restored)
        return losses

    def changes(self, shown: str | None, steps: Iterable[Record]) -> dict[str, CarriedField]:
        """Returns how the context differs from the given one, after `steps` with these recorded changes.

        With `shown`, all its texts must occur there.
        """
        difference = self._context.difference(self._given)
        fields = {path: CarriedField() for path in difference.deleted}
        omitted = new_clients(self._given, difference)
        links = self._context.links(difference.changed)
        for path, changed in difference.changed.items():
            part = changed.part
            if isinstance(part.value, SECRETS):
                omitted.append(path)  # the next run gets it again
            if path in omitted:
                continue
            if changed.has_resource or part.holder is None:
                fields[path] = CarriedField(is_lost=True)
                continue
            field = _field_of(part)
            if own_links := [link for link in links if is_within(link["copy"], [names_in(path)])]:
                field["links"] = own_links
            texts = chain(texts_in(part.value), *map(keys_in, own_links))
            is_shown = shown is None or "json" not in field or all(text in shown for text in texts)
            fields[path] = field if is_shown else CarriedField(is_lost=True)
        fields |= _needed_fields(omitted, list(fields), steps)
        for path, field in fields.items() if self._shows_digests else ():
            field["given"] = self._start.digest(path)
        return fields


def texts_in(value: object) -> Iterator[str]:
    """Yields the texts in a value that has a JSON form, including the keys of its dicts."""
    if isinstance(value, Enum):
        return
    if isinstance(value, str | bytes):
        yield value if isinstance(value, str) else value.decode(errors="replace")
    elif isinstance(value, BaseModel) or is_dataclass(value):
        yield from texts_in(list(attributes_of(value).values()))
    elif isinstance(value, Collection):
        for item in value.items() if isinstance(value, Mapping) else value:
            yield from texts_in(item)


def _needed_fields(omitted: list[str], carried: list[str], steps: Iterable[Record]) -> dict[str, CarriedField]:
    """Returns the omitted fields that a step has changed together with a carried one."""
    needed: dict[str, CarriedField] = {}
    for step in steps:
        paths = [*step.get(PASSED, ()), *step.get("set", ()), *step.get("deleted", ())]
        if _touched(carried, paths):
            needed |= {path: CarriedField(is_lost=True, is_needed=True) for path in _touched(omitted, paths)}
    return needed


def _touched(fields: list[str], paths: list[str]) -> list[str]:
    """Returns the fields that contain one of these paths, or are part of one."""
    return [it for it in fields if any(f"{it}.".startswith(f"{path}.") or path.startswith(f"{it}.") for path in paths)]


def _loss_of(path: str, field: CarriedField) -> Loss:
    fact = f"The conversation lacks the field {path} of the context"
    if field.get("is_needed"):
        fact += ", which has a client or a credential, and which a step has changed together with other fields"
        remedy = f"{CREATE_EARLIER}. To go on with a new context, remove `context` from the conversation's `state`"
        return Loss(fact, remedy)
    remedy = (
        "Its value did not fit its annotation, or had a text that no message shows. Annotate its type, get a "
        "credential in the function that builds the context (`deps=`), and let a tool return any other text. To go on "
        "with a new context, remove `context` from the conversation's `state`"
    )
    return Loss(fact, remedy)


def _read(text: str, annotation: Any) -> object:
    data = with_present_names(json.loads(text), annotation)
    return TypeAdapter[Any](annotation).validate_json(json.dumps(data), by_name=True)


def _field_of(part: Part) -> CarriedField:
    try:
        adapter = TypeAdapter[Any](_annotation_of(part))
        # As text, so that the server changes no number.
        text = json.dumps(adapter.dump_python(part.value, mode="json", round_trip=True, warnings=False))
        is_exact = adapter.validate_json(text, by_name=True) == part.value
    except PydanticUserError, ValueError:
        is_exact = False
    return CarriedField(json=text) if is_exact else CarriedField(is_lost=True)


def _annotation_of(part: Part) -> Any:
    try:
        return get_type_hints(type(part.holder)).get(part.name, Any)
    except NameError:  # a name that is imported for type checkers only
        return Any
