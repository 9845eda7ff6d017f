"""Gives a workflow the content of a business exception as Python data (03/E-3131).

In a direct call, the content is a `VariableValue`, as the published SDK defines it, and code reads
`error.content.json_obj`. So a `dict`, for example, arrives as a subclass of `dict` with the attributes of that message.
"""

from __future__ import annotations

from littlehorse._values.converter.type_hints import json_value
from littlehorse._values.notes.stand_ins import add_plain_subclass, base_value
from littlehorse._values.registry.encodings import add_state_encoding
from littlehorse.model.type_definition_pb2 import VariableValue

_OF_MESSAGE = frozenset((*VariableValue.DESCRIPTOR.fields_by_name, "WhichOneof", "HasField", "SerializeToString"))


class _Content:
    __slots__ = ()

    def __getattr__(self, name: str) -> object:
        if name not in _OF_MESSAGE:
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        return getattr(json_value(base_value(self)), name)


_CLASSES: dict[type, type] = {base: type(base.__name__, (_Content, base), {}) for base in (dict, list, str, int, float)}


def caught_content(data: object) -> object:
    """Returns the content for its JSON data. No content is an empty message, as in the exception's constructor."""
    if data is None:
        return VariableValue()
    return _CLASSES[type(data)](data) if type(data) in _CLASSES else data


add_plain_subclass(_Content)
add_state_encoding("littlehorse.caught-content", _Content, base_value, caught_content)
