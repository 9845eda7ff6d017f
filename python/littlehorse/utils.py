"""Converts Python values and types to those of the contract and back (spec 09 section 5)."""

import json
import re
from datetime import datetime, timedelta
from pathlib import Path
from typing import Annotated, Any, Union, get_args, get_origin

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.exceptions import SerdeException
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.object_id_pb2 import WfRunId
from littlehorse.model.type_definition_pb2 import Comparator, VariableValue

VARIABLE_TYPE_TO_TYPE_MAP: dict[VariableType, Any] = {
    VariableType.JSON_OBJ: dict[str, Any],
    VariableType.JSON_ARR: list[Any],
    VariableType.DOUBLE: float,
    VariableType.BOOL: bool,
    VariableType.STR: str,
    VariableType.INT: int,
    VariableType.BYTES: bytes,
    VariableType.WF_RUN_ID: WfRunId,
    VariableType.TIMESTAMP: datetime,
}
"""The annotation for each primitive type."""

TYPE_TO_VARIABLE_TYPE_MAP: dict[Any, VariableType] = {
    python_type: variable_type for variable_type, python_type in VARIABLE_TYPE_TO_TYPE_MAP.items()
}
"""The inverse of VARIABLE_TYPE_TO_TYPE_MAP."""

_METACLASSES: dict[type, VariableType] = {
    type(datetime): VariableType.TIMESTAMP,
    type(WfRunId): VariableType.WF_RUN_ID,
}

_QUOTE_LENGTH_MAX = 60
"""Maximum number of characters of a text that an error quotes."""

_NON_ASCII = re.compile(r"[^\x00-\x7e]+")
_ESCAPED_BYTES_MAX = 3 * 1024 * 1024
"""Limit of the server for a value (01/SIZ-1)."""

_BARE_CONTAINERS: dict[Any, Any] = {dict: dict[str, Any], list: list[Any]}

NEGATE_COMPARATOR_MAP: dict[Comparator, Comparator] = {
    Comparator.LESS_THAN: Comparator.GREATER_THAN_EQ,
    Comparator.GREATER_THAN_EQ: Comparator.LESS_THAN,
    Comparator.GREATER_THAN: Comparator.LESS_THAN_EQ,
    Comparator.LESS_THAN_EQ: Comparator.GREATER_THAN,
    Comparator.IN: Comparator.NOT_IN,
    Comparator.NOT_IN: Comparator.IN,
    Comparator.EQUALS: Comparator.NOT_EQUALS,
    Comparator.NOT_EQUALS: Comparator.EQUALS,
}
"""The opposite of each comparator."""


def read_binary(file_path: str | Path) -> bytes:
    """Returns the content of a file; raises the operating system's error."""
    return Path(file_path).read_bytes()


def get_event_loop_is_deprecated() -> bool:
    """Whether `asyncio.get_event_loop` is deprecated: true on every supported Python. Exists for old programs."""
    return True


def _attributes_of(value: object) -> dict[str, Any]:
    """Returns the attributes by which JSON represents an object (PY-16); raises TypeError if it has none."""
    if isinstance(value, type) or not isinstance(getattr(value, "__dict__", None), dict):
        raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")
    attributes: dict[str, Any] = value.__dict__
    if "__objclass__" in attributes:  # members of an Enum have their class as an attribute, which is not data
        raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")
    return attributes


def _content_of(value: object) -> Any:
    """Returns the JSON data of a dataclass or pydantic model with e.g. dates; for others as `_attributes_of`."""
    from littlehorse._values.converter.json_values import is_record, to_json_value  # circular import

    return to_json_value(value) if is_record(value) else _attributes_of(value)


def _to_json_text(value: object) -> str:
    """Returns the JSON text of a value; raises SerdeException (PY-16)."""
    from littlehorse._values.converter.json_values import UnsupportedJson, storable_json  # circular import

    try:
        return storable_json(value, _attributes_of)
    except UnsupportedJson as error:
        raise SerdeException(f"Error when serializing value: {error}") from error
    except (TypeError, ValueError, RecursionError) as error:
        try:
            return storable_json(value, _content_of)
        except UnsupportedJson as unsupported:
            raise SerdeException(f"Error when serializing value: {unsupported}") from unsupported
        except TypeError, ValueError, RecursionError:
            raise SerdeException(f"Error when serializing value: '{value}' of type '{type(value)}'") from error


def sendable(text: str) -> str:
    """Escapes lone surrogates, e.g. of a file name, because protobuf messages cannot contain them."""
    return text.encode(errors="backslashreplace").decode()


def with_escaped_json(value: VariableValue) -> VariableValue:
    """Escapes the non-ASCII characters of the JSON in a value, as published clients do; returns the value.

    The server compares WfSpecs and schedules by their bytes, so another spelling would be a change (PY-51). A text that
    would become too large for the server stays as it is.
    """
    case = value.WhichOneof("value")
    if case in ("json_obj", "json_arr"):
        escaped = _NON_ASCII.sub(lambda found: json.dumps(found[0])[1:-1], getattr(value, case))
        if len(escaped) <= _ESCAPED_BYTES_MAX:
            setattr(value, case, escaped)
    for item in (*value.array.items, *(entry.value for entry in value.map.entries)):
        with_escaped_json(item)
    return value


def _require_instant(value: datetime) -> None:
    """Raises SerdeException for a datetime without a time zone, unless the local time is UTC.

    Python interprets it as local time, published clients as UTC.
    """
    # Python cannot convert the first and the last days to local time, and they are no real moments.
    is_real = datetime.min.year < value.year < datetime.max.year
    if value.utcoffset() is None and is_real and _local_offset(value):
        raise SerdeException(
            f"{value} has no time zone, so it could be local time or UTC: write datetime.now(UTC), "
            "datetime(..., tzinfo=UTC) or value.astimezone()"
        )


def _local_offset(value: datetime) -> timedelta | None:
    try:
        return value.astimezone().utcoffset()
    except OSError:  # Windows has no local time before 1970
        return datetime.now().astimezone().utcoffset()


def to_variable_value(value: Any) -> VariableValue:
    """Converts a Python value, by the table of spec 09 section 5.1. The first matching row applies.

    A VariableValue is returned unchanged. Raises SerdeException for values that JSON does not support (PY-16) and for a
    datetime whose time zone is unknown, and ValueError for an int outside 64 bits.
    """
    if value is None:
        return VariableValue()
    if isinstance(value, VariableValue):
        return value
    if isinstance(value, bool):
        return VariableValue(bool=value)
    if isinstance(value, str):
        try:
            return VariableValue(str=value)
        except UnicodeEncodeError as error:  # a lone surrogate, e.g. of a file name
            error.reason += f" in the text {value[:_QUOTE_LENGTH_MAX]!a}"
            raise
    if isinstance(value, int):
        return VariableValue(int=value)
    if isinstance(value, float):
        return VariableValue(double=value)
    if isinstance(value, bytes):
        return VariableValue(bytes=value)
    if isinstance(value, WfRunId):
        return VariableValue(wf_run_id=value)
    if isinstance(value, datetime):
        _require_instant(value)
        timestamp = Timestamp()
        timestamp.FromDatetime(value)  # converts aware times to UTC, and interprets naive ones as UTC
        return VariableValue(utc_timestamp=timestamp)

    from littlehorse.lh_struct import is_lh_struct, serialize_to_struct  # circular import

    if is_lh_struct(type(value)):
        return VariableValue(struct=serialize_to_struct(value))
    if isinstance(value, list):
        return with_escaped_json(VariableValue(json_arr=_to_json_text(value)))
    return with_escaped_json(VariableValue(json_obj=_to_json_text(value)))


def extract_value(lh_value: VariableValue) -> Any:
    """Converts a VariableValue to a Python value, by the table of spec 09 section 5.2.

    Structs, arrays and maps become dict, list and dict. Raises SerdeException if a JSON value contains invalid JSON.
    """
    case = lh_value.WhichOneof("value")
    if case is None:
        return None
    value = getattr(lh_value, case)
    if case in ("json_obj", "json_arr"):
        try:
            return json.loads(value)
        except (ValueError, RecursionError) as error:
            raise SerdeException(f"Error when deserializing {lh_value}") from error
    if case == "utc_timestamp":
        return value.ToDatetime()
    if case == "struct":
        return {name: extract_value(field.value) for name, field in value.struct.fields.items()}
    if case == "array":
        return [extract_value(item) for item in value.items]
    if case == "map":
        return {extract_value(entry.key): extract_value(entry.value) for entry in value.entries}
    return value


def unwrap_annotation(annotation: Any) -> Any:
    """Returns the type inside `Annotated[T, ...]`, `Optional[T]` and `T | None`, in any nesting.

    Other annotations are returned unchanged.
    """
    if type(annotation) is type:
        return annotation
    from types import NoneType, UnionType

    while True:
        origin = get_origin(annotation)
        if origin is Annotated:
            annotation = get_args(annotation)[0]
            continue
        if origin is Union or origin is UnionType:
            members = [argument for argument in get_args(annotation) if argument is not NoneType]
            if len(members) == 1:
                annotation = members[0]
                continue
        return annotation


def to_type(lh_type: VariableType) -> Any:
    """Returns the annotation for a primitive type; raises ValueError for an unknown one."""
    if lh_type not in VARIABLE_TYPE_TO_TYPE_MAP:
        raise ValueError("VariableType not found")
    return VARIABLE_TYPE_TO_TYPE_MAP[lh_type]


def to_variable_type(python_type: Any) -> VariableType:
    """Returns the primitive type for an annotation; raises ValueError if there is none (section 5.3).

    Supports `Annotated`, `Optional`, bare `dict` and `list`, and the aliases of `typing`. Also supports
    `type(datetime)` and `type(WfRunId)`, which the published client requires for these two types.
    """
    plain = unwrap_annotation(python_type)
    if isinstance(plain, type) and plain in _METACLASSES:
        return _METACLASSES[plain]
    plain = _BARE_CONTAINERS.get(plain, plain) if isinstance(plain, type) else plain
    origin, arguments = get_origin(plain), get_args(plain)
    if origin is dict and arguments == (str, Any):
        plain = dict[str, Any]
    elif origin is list and arguments == (Any,):
        plain = list[Any]
    elif origin in _BARE_CONTAINERS and not arguments:  # typing.Dict and typing.List without parameters
        plain = _BARE_CONTAINERS[origin]
    for variable_type, known in VARIABLE_TYPE_TO_TYPE_MAP.items():
        if plain == known:
            return variable_type
    raise ValueError(f"Type {python_type} not supported")


def negate_comparator(comparator: Comparator) -> Comparator:
    """Returns the opposite comparator; raises ValueError for an unknown one."""
    if comparator not in NEGATE_COMPARATOR_MAP:
        raise ValueError("Comparator not found")
    return NEGATE_COMPARATOR_MAP[comparator]
