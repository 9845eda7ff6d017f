"""Handles the secrets, files and unset fields in the answers to a form, which have no type notes to carry them."""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import Any

from littlehorse._values.classes import config_of, declared_fields, is_validated, reads_bytes_as_text
from littlehorse._values.notes.annotations import has_secrets
from littlehorse._values.notes.messages import ITEMS, JsonWriter
from littlehorse._values.notes.records import fields_of, is_record_class, is_unset_default, unset_fields
from littlehorse._values.passing.unions import has_validators


def holds_secret(answer: object) -> bool:
    """Returns whether a value, or an item of it, is of a class that has a secret type in it."""
    if isinstance(answer, Mapping):
        return any(map(holds_secret, answer.values()))
    if isinstance(answer, ITEMS):
        return any(map(holds_secret, answer))
    return has_secrets(type(answer))


def _holds_text_bytes(value: object, is_in_model: bool = False) -> bool:
    """Returns whether a value has bytes that a model would write as UTF-8 text, which a file is not."""
    cls = type(value)
    if isinstance(value, bytes):
        return is_in_model
    if is_record_class(cls):
        is_in_model = reads_bytes_as_text(config_of(cls)) if is_validated(cls) else is_in_model
        value = fields_of(value)
    parts = value.values() if isinstance(value, Mapping) else value if isinstance(value, ITEMS) else ()
    return any(_holds_text_bytes(part, is_in_model) for part in parts)


def is_written_by_field(answer: object) -> bool:
    """Returns whether the JSON that an answer's class writes would lose a secret (03/E-3112) or a file (06/E-5739)."""
    return holds_secret(answer) or _holds_text_bytes(answer)


def writable_answer(answer: object) -> Any:
    """Returns an answer that `is_written_by_field` as JSON data, and any other as it is. Raises ValueError."""
    return JsonWriter(shows_secrets=True).data(answer) if is_written_by_field(answer) else answer


def dumped_names(form: type) -> dict[str, str]:
    """Returns the key of each field in the JSON that a form's class writes, by the name of its attribute."""
    uses_aliases = getattr(form, "model_config", {}).get("serialize_by_alias")
    return {
        name: field.alias if uses_aliases and field.alias else name for name, field in declared_fields(form).items()
    }


def omitted_keys(answer: object) -> frozenset[str]:
    """Returns the keys in the data of a filled-in form that count as omitted (06/E-5320). Only a model has any."""
    keys = {} if is_written_by_field(answer) else dumped_names(type(answer))  # `writable_answer` writes no aliases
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
