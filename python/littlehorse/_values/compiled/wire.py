"""Defines the bytes from which writers assemble a serialized VariableValue.

Joining these bytes is several times as quick as building a protobuf message and serializing it.
"""

from __future__ import annotations

from google.protobuf.message import Message

# The tags of the fields of a VariableValue.
JSON_OBJ = b"\x12"
JSON_ARR = b"\x1a"
DOUBLE = b"\x21"
BOOL = b"\x28"
STR = b"\x32"
INT = b"\x38"
BYTES = b"\x42"
ARRAY = b"\x62"
MAP = b"\x6a"

ITEM = b"\x0a"
"""The tag of an item of an Array, and of an entry of a Map."""
ENTRY_KEY = b"\x0a"
ENTRY_VALUE = b"\x12"

_LENGTH_DELIMITED = 2
"""The wire type of strings, bytes and messages."""

SHORT_MAX = 4096
"""The first number that `SHORT_VARINTS` lacks. For a longer text, the cost of calling `varint` does not matter."""


def varint(number: int) -> bytes:
    """Encodes a number that is not negative, as protobuf does for lengths."""
    encoded = bytearray()
    while number >= 0x80:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


SHORT_VARINTS = [varint(number) for number in range(SHORT_MAX)]


class _Varints(dict[int, bytes]):
    __missing__ = staticmethod(varint)


VARINTS = _Varints(enumerate(SHORT_VARINTS))
"""The encoding of any number that is not negative. A look-up is cheaper than a call."""


def tag(message: type[Message], field: str) -> bytes:
    """Returns the tag of a field that is a varint or has a length."""
    declared = message.DESCRIPTOR.fields_by_name[field]
    has_length = declared.cpp_type in (declared.CPPTYPE_STRING, declared.CPPTYPE_MESSAGE)
    return varint(declared.number << 3 | (_LENGTH_DELIMITED if has_length else 0))
