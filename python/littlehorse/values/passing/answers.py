"""Handles the secrets and the unset fields in the answers to a form, which have no type notes to carry them."""

from __future__ import annotations

from collections.abc import Hashable, Mapping

from littlehorse.values.classes import declared_fields
from littlehorse.values.notes.annotations import has_secrets
from littlehorse.values.notes.messages import ITEMS, JsonWriter
from littlehorse.values.notes.records import is_unset_default, unset_fields
from littlehorse.values.passing.unions import has_validators


def holds_secret(answer: object) -> bool:
    """Returns whether a value, or an item of it, is of a class that has a secret type in it."""
    if isinstance(answer, Mapping):
        return any(map(holds_secret, answer.values()))
    if isinstance(answer, ITEMS):
        return any(map(holds_secret, answer))
    return has_secrets(type(answer))


def with_real_secrets(answer: object) -> object:
    """Returns a value with secrets as JSON data that has their contents, and any other as it is (03/E-3112).

    Raises ValueError.
    """
    return JsonWriter(shows_secrets=True).data(answer) if holds_secret(answer) else answer


def dumped_names(form: type) -> dict[str, str]:
    """Returns the key of each field in the JSON that a form's class writes, by the name of its attribute."""
    uses_aliases = getattr(form, "model_config", {}).get("serialize_by_alias")
    return {
        name: field.alias if uses_aliases and field.alias else name for name, field in declared_fields(form).items()
    }


def omitted_keys(answer: object) -> frozenset[str]:
    """Returns the keys in the data of a filled-in form that count as omitted (06/E-5320). Only a model has any."""
    keys = {} if holds_secret(answer) else dumped_names(type(answer))  # `with_real_secrets` writes no aliases
    unset = (name for name in unset_fields(answer) if name in vars(answer))
    return frozenset(keys.get(name, name) for name in unset if _has_default(answer, name))


def _has_default(model: object, name: str) -> bool:
    """Returns whether an unset field is unchanged. A list may have grown, or a validator may have replaced it."""
    if is_unset_default(model, name):
        return True
    # A factory such as `uuid4` or `date.today` does not repeat its result, so a comparison proves no change.
    cls: type = type(model)
    field, value = declared_fields(cls)[name], vars(model)[name]
    if field.factory is None or not isinstance(value, Hashable):
        return False
    return not has_validators(cls) or field.default_for(model) != field.default_for(model)
