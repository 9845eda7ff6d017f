"""Carries what the tools have changed in the context from one run of a conversation to the next (11/E-6607).

The conversation is an input, so its values name no classes. Each field is read as the type that the context declares.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NotRequired, TypedDict, get_type_hints

from pydantic import PydanticUserError, TypeAdapter

from littlehorse.agents._built_deps import BuiltDeps, Part
from littlehorse.agents._paths import digest_of
from littlehorse.agents.failures import Unsupported
from littlehorse.agents.state_changes import change_since


class CarriedField(TypedDict):
    """A changed field. It has no `json` if it was deleted or is lost."""

    json: NotRequired[str]
    is_lost: NotRequired[bool]
    given: NotRequired[str]
    """A digest of the value that the run was given. If the next run is given another, that one counts."""


class CarriedContext:
    """The context of one run. Without `shows_digests`, readers of the run could test guesses at masked values."""

    def __init__(self, context: BuiltDeps, *, shows_digests: bool) -> None:
        self._context = context
        self._given = context.snapshot()
        self._shows_digests = shows_digests

    def restore(self, fields: Mapping[str, CarriedField]) -> None:
        """Repeats the changes of earlier runs. Raises Unsupported if one of them is lost."""
        for path, field in fields.items():
            is_replaced = "given" in field and field["given"] != digest_of(self._given.get(path))
            part = self._context.find(path)
            if part is None or is_replaced or not self._context.is_own(path):
                continue
            if field.get("is_lost"):
                raise Unsupported(
                    f"The conversation lacks the field {path} of the context, whose value did not fit its annotation. "
                    "Remove that field from the conversation's `state` to go on without it"
                )
            if "json" in field:
                part.assign(_adapter_of(part).validate_json(field["json"], by_name=True))
            elif isinstance(part.holder, dict):
                part.holder.pop(part.name, None)

    def changes(self) -> dict[str, CarriedField]:
        """Returns how the context differs from the one that the run was given."""
        change, parts = change_since(self._given, self._context), self._context.parts()
        fields = {path: _field_of(parts[path]) for path in change.get("set", ())}
        fields |= {path: CarriedField() for path in change.get("deleted", ())}
        for path, field in fields.items() if self._shows_digests else ():
            field["given"] = digest_of(self._given.get(path))
        return fields


def _field_of(part: Part) -> CarriedField:
    try:
        adapter = _adapter_of(part)
        # As text, so that the server changes no number.
        text = json.dumps(adapter.dump_python(part.value, mode="json", round_trip=True, warnings=False))
        is_exact = adapter.validate_json(text, by_name=True) == part.value
    except (PydanticUserError, ValueError):
        is_exact = False
    return CarriedField(json=text) if is_exact else CarriedField(is_lost=True)


def _adapter_of(part: Part) -> TypeAdapter[Any]:
    try:
        return TypeAdapter(get_type_hints(type(part.holder)).get(part.name, Any))
    except NameError:  # a name that is imported for type checkers only
        return TypeAdapter(Any)
