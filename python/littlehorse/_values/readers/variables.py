"""Parses and formats values of variables (08/K-7)."""

from __future__ import annotations

import base64
import binascii
import contextlib
import re
from collections.abc import Callable

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._text.run_ids import is_run_name, run_id_of, run_name
from littlehorse._text.typed_text import plain, trimmed
from littlehorse._values.files.descriptions import with_described_files
from littlehorse._values.readers.composites import StructDefs, typed_value
from littlehorse._values.readers.json_text import json_of, read_json
from littlehorse._values.readers.numbers import read_double, read_int
from littlehorse._values.readers.timestamps import parse_time, time_text
from littlehorse.model import TypeDefinition, VariableType, VariableValue, WfRunId

_NOT_FINITE = re.compile(r"[+-]?(?:nan|inf|infinity)", re.IGNORECASE)


def read_value(text: str, declared: TypeDefinition, struct_defs: StructDefs | None = None) -> VariableValue:
    """Parses `text` as a value of this type. Raises ValueError that contains only the reason."""
    text.encode()  # text in another encoding, e.g. of a file in UTF-16, has characters that cannot be encoded
    if declared.HasField("primitive_type"):
        return _primitive(text, declared.primitive_type)
    if declared.WhichOneof("defined_type") is None:
        return _untyped(text)
    return json_value(read_json(text), declared, struct_defs)


def read_searched(text: str, declared: TypeDefinition, struct_defs: StructDefs | None = None) -> VariableValue:
    """Like `read_value`, but also takes NaN and the infinities, which a program may have stored (07/E-6322)."""
    is_double = declared.HasField("primitive_type") and declared.primitive_type == VariableType.DOUBLE
    if is_double and _NOT_FINITE.fullmatch(plain(text)):
        return VariableValue(double=float(plain(text)))
    return read_value(text, declared, struct_defs)


def _untyped(text: str) -> VariableValue:
    """Parses text as the first type that loses nothing of it (03/E-7602). The server expects JSON_OBJ (01/TYP-2)."""
    if kind := {"{": "JSON_OBJ", "[": "JSON_ARR"}.get(trimmed(text)[:1]):
        return _primitive(text, getattr(VariableType, kind))
    for each in (VariableType.BOOL, VariableType.INT, VariableType.DOUBLE):
        with contextlib.suppress(ValueError):
            if value_text(value := _primitive(text, each)) == trimmed(text):
                return value
    return _primitive(text, VariableType.STR)


def json_value(content: object, declared: TypeDefinition, struct_defs: StructDefs | None = None) -> VariableValue:
    """Converts parsed JSON to a value of this type. Raises ValueError that contains only the reason."""
    return typed_value(content, declared, _primitive, struct_defs)


def value_text(value: VariableValue) -> str:
    """Formats a value for tables. An uploaded file appears by its name and its size."""
    case = value.WhichOneof("value")
    if case is None:
        return "-"
    content = getattr(value, case)
    if case == "bool":
        return "true" if content else "false"
    if case == "bytes":
        return base64.b64encode(content).decode()
    if case == "wf_run_id":
        return run_name(content)
    if case == "utc_timestamp":
        return time_text(content)
    if case == "struct":
        fields = (f"{name}: {value_text(field.value)}" for name, field in sorted(content.struct.fields.items()))
        return f"{content.struct_def_id.name}({', '.join(fields)})"
    if case == "array":
        return f"[{', '.join(value_text(item) for item in content.items)}]"
    if case == "map":
        entries = (f"{value_text(entry.key)}: {value_text(entry.value)}" for entry in content.entries)
        return f"{{{', '.join(entries)}}}"
    return with_described_files(str(content))


def seconds_between(start: Timestamp, end: Timestamp) -> float:
    """Returns the seconds from `start` to `end`."""
    return (end.ToNanoseconds() - start.ToNanoseconds()) / 1e9


def _primitive(text: str, kind: VariableType) -> VariableValue:
    """Parses a value of a primitive type. Raises ValueError with the reason."""
    return _PARSERS[kind](text)


def _str(text: str) -> str:
    """Removes the byte-order mark and the last line end of a Windows file, which "$(cat name.txt)" passes on."""
    text = text.removeprefix("\ufeff")
    return text.rstrip("\r\n") if text.endswith("\r") else text


def _bool(text: str) -> bool:
    written = plain(text).lower()
    if written not in ("true", "false"):
        raise ValueError("write true or false")
    return written == "true"


def _bytes(text: str) -> bytes:
    """Decodes base64 with or without padding, with line breaks, and with the standard or the URL alphabet."""
    digits = "".join(trimmed(text).split()).translate(_URL_ALPHABET)
    try:
        return base64.b64decode(digits + "=" * (-len(digits) % 4), validate=True)
    except (binascii.Error, ValueError) as error:
        raise ValueError("write base64, e.g. aGVsbG8=") from error


def _run_id(text: str) -> WfRunId:
    typed = trimmed(text)
    if not is_run_name(typed):
        raise ValueError("it is not a run id")
    return run_id_of(typed)


_URL_ALPHABET = str.maketrans("-_", "+/")

_PARSERS: dict[VariableType, Callable[[str], VariableValue]] = {
    VariableType.STR: lambda text: VariableValue(str=_str(text)),
    VariableType.INT: lambda text: VariableValue(int=read_int(text)),
    VariableType.DOUBLE: lambda text: VariableValue(double=read_double(text)),
    VariableType.BOOL: lambda text: VariableValue(bool=_bool(text)),
    VariableType.BYTES: lambda text: VariableValue(bytes=_bytes(text)),
    VariableType.JSON_OBJ: lambda text: VariableValue(json_obj=json_of(text, dict)),
    VariableType.JSON_ARR: lambda text: VariableValue(json_arr=json_of(text, list)),
    VariableType.WF_RUN_ID: lambda text: VariableValue(wf_run_id=_run_id(text)),
    VariableType.TIMESTAMP: lambda text: VariableValue(utc_timestamp=parse_time(text)),
}
