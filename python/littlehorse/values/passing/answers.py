"""Handles the secrets in the answers to a form, which have no type notes to carry them (03/E-3112)."""

from __future__ import annotations

from collections.abc import Mapping

from littlehorse.values.classes import declared_fields
from littlehorse.values.notes.annotations import has_secrets
from littlehorse.values.notes.messages import ITEMS, JsonWriter


def holds_secret(answer: object) -> bool:
    """Returns whether a value, or an item of it, is of a class that has a secret type in it."""
    if isinstance(answer, Mapping):
        return any(map(holds_secret, answer.values()))
    if isinstance(answer, ITEMS):
        return any(map(holds_secret, answer))
    return has_secrets(type(answer))


def with_real_secrets(answer: object) -> object:
    """Returns a value with secrets as JSON data that has their contents, and any other as it is. Raises ValueError."""
    return JsonWriter(shows_secrets=True).data(answer) if holds_secret(answer) else answer


def dumped_names(form: type) -> dict[str, str]:
    """Returns the key of each field in the JSON that a form's class writes, by the name of its attribute."""
    uses_aliases = getattr(form, "model_config", {}).get("serialize_by_alias")
    return {
        name: field.alias if uses_aliases and field.alias else name for name, field in declared_fields(form).items()
    }
