"""Reads the values that `shows=` names from the variables of a run, for a signed form that opens (06/E-6500).

Unlike a Variable, such a value is never shortened or only described: it is recorded whole, or the call raises.
"""

from __future__ import annotations

import dataclasses
import enum
import hashlib
import math
from collections.abc import Mapping
from datetime import datetime
from types import CellType
from typing import Any

from littlehorse._connection.admin.signed_forms_pb2 import DeclaredValue
from littlehorse._values.classes import is_installed, is_pydantic_model, record_fields
from littlehorse._values.converter.json_values import TEXT_WRITERS, dump_json, to_json_step
from littlehorse._values.converter.type_hints import json_value
from littlehorse._values.files.content import CONTENT, FileContent, blob_of
from littlehorse._values.files.name import BlobName, blob_named
from littlehorse._values.notes.messages import passed_encoding
from littlehorse._values.notes.stand_ins import StandIn, base_value
from littlehorse._values.passing.answers import holds_secret
from littlehorse.durable.activation.plan import VersionPlan
from littlehorse.durable.activation.steps import frames_of
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.values.signed import objects_along
from littlehorse.model import VariableValue
from littlehorse.worker.calling.masked_texts import MASK

VALUES_BYTES_MAX = 128 << 10
"""Size of the values of one form without their files. Nobody reads more, and each signature has a copy."""
FILES_BYTES_MAX = 2 << 20
"""Size of the files that one form shows, apart from uploaded ones, because the form stores a copy of them."""
_DEPTH_MAX = 32
"""Depth from which a value counts as circular."""
_EXACT_INTS = range(-(2**63), 2**63)


def declared_values(values: Mapping[str, object]) -> list[DeclaredValue]:
    """Returns what a form shows of some values, given by their paths. Raises TypeError and ValueError."""
    reader = _Reader()
    declared = []
    for path, value in values.items():
        name, _, field = path.partition(".")
        known_files = set(reader.files)
        shown = variable_value(reader.data(value, path))
        files = {digest: content for digest, content in reader.files.items() if digest not in known_files}
        declared.append(DeclaredValue(variable=name, field=field, value=shown, files=files))
    if sum(each.value.ByteSize() for each in declared) > VALUES_BYTES_MAX:
        raise _too_large()
    if sum(map(len, reader.files.values())) > FILES_BYTES_MAX:
        raise ValueError(f"The files in shows have more than {FILES_BYTES_MAX >> 20} MiB: create them with File.upload")
    return declared


def shown_data(value: object) -> object:
    """Returns a value as the JSON data that a form shows. Raises TypeError and ValueError."""
    return _Reader().data(value, "")


def unwatched_values(node: str, plan: VersionPlan) -> list[DeclaredValue]:
    """Returns the values of a form whose call was frozen by 0.5.0, where names mean the workflow function's variables.

    Raises Fault if a name means another value in the helper that asks, and what `declared_values` raises.
    """
    cells = {} if scope.loop.frame is None else scope.loop.frame.cells()

    def values_in(cells: Mapping[str, CellType]) -> list[DeclaredValue]:
        split = {path: path.split(".") for path in plan.shows[node]}
        found = {path: objects_along(cells.get(it[0]) or CellType(), it[1:], path)[-1] for path, it in split.items()}
        return declared_values(found)

    declared = values_in(cells)
    if helper := plan.showing_helpers.get(node):
        running = [frame for stack in scope.current.stacks for frame in stack if frame.__name__ == helper]
        # A form inside a `gather` opens in an asyncio task of its own, while its helper waits in another.
        waiting = (it for task in scope.loop.tasks.values() for it in frames_of(task) if it.__name__ == helper)
        for frame in running[-1:] or waiting:
            for path, own, outer in zip(plan.shows[node], values_in(cells | frame.cells()), declared, strict=True):
                if own != outer:
                    raise Fault(
                        f"shows names {path}, which has another value in {helper} than in the workflow function, so "
                        "the form would show the wrong one. Deploy the workflow again, and start a new run"
                    )
    stored_names = {variable.name: variable.stored_name for variable in plan.variables.values()}
    for value in declared:
        value.variable = stored_names[value.variable]
    return declared


def _too_large() -> ValueError:
    return ValueError(f"The values in shows have more than {VALUES_BYTES_MAX >> 10} KiB: name fewer, or show a file")


def variable_value(data: object) -> VariableValue:
    """Returns JSON data as a message."""
    if isinstance(data, dict):
        return VariableValue(json_obj=dump_json(data))
    return VariableValue(json_arr=dump_json(data)) if isinstance(data, list) else json_value(data)


class _Reader:
    """Converts values to JSON data, and collects their files."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        """The contents by their SHA-256. An uploaded file has the name of its blob instead."""
        self._remaining_parts = VALUES_BYTES_MAX

    def data(self, value: object, path: str, depth: int = 0) -> object:
        """Returns the JSON data of the value at `path`."""
        self._remaining_parts -= 1
        if self._remaining_parts < 0:
            raise _too_large()
        if depth > _DEPTH_MAX:
            raise ValueError(f"shows cannot record {path}, which is nested too deeply or contains itself")
        if isinstance(value, StandIn):
            value = base_value(value)
        if isinstance(value, enum.Enum):
            value = value.value
        if value is None or isinstance(value, (bool, str)):
            return value
        if isinstance(value, (int, float)):
            is_exact = int(value) in _EXACT_INTS if isinstance(value, int) else math.isfinite(value)
            return value if is_exact else str(value)
        if isinstance(value, (bytes, bytearray)):
            return self._file(bytes(value))
        if isinstance(value, FileContent) and (blob := blob_of(value)):
            return self.data(vars(value) | {CONTENT: blob}, path, depth + 1)
        if isinstance(value, BlobName):
            self.files.setdefault(value.sha256, str(value).encode())
            return {"size": value.size, "sha256": value.sha256}
        if isinstance(value, Mapping):
            keys = (self.data(key, path, depth + 1) for key in value)
            items = zip(keys, value.values(), strict=True)
            return {
                key if isinstance(key, str) else dump_json(key): self.data(it, path, depth + 1) for key, it in items
            }
        if isinstance(value, (list, tuple, set, frozenset)) and not hasattr(value, "_fields"):
            parts = [self.data(item, path, depth + 1) for item in value]
            return sorted(parts, key=dump_json) if isinstance(value, (set, frozenset)) else parts
        return self.data(_simpler(value, path), path, depth + 1)

    def _file(self, content: bytes) -> dict[str, object]:
        digest = hashlib.sha256(content).hexdigest()
        self.files[digest] = content
        return {"size": len(content), "sha256": digest}


def _with_blobs(dumped: Any) -> object:
    """Returns the data of a model with a `BlobName` as the content of each uploaded file."""
    if isinstance(dumped, dict):
        blob = blob_named(dumped.get(CONTENT))
        return {key: blob if blob and key == CONTENT else _with_blobs(it) for key, it in dumped.items()}
    return [_with_blobs(it) for it in dumped] if type(dumped) in (list, tuple) else dumped


def _simpler(value: Any, path: str) -> object:
    """Returns the fields or the text of an object. Raises TypeError if it has neither."""
    cls = type(value)
    if is_pydantic_model(cls):
        return _with_blobs(value.model_dump())
    if dataclasses.is_dataclass(cls):
        return {name: getattr(value, name) for name in record_fields(cls)}
    if isinstance(value, tuple):
        return dict(zip(getattr(value, "_fields", ()), value, strict=True))
    if holds_secret(value):
        return MASK
    if isinstance(value, (datetime, *TEXT_WRITERS)):
        return to_json_step(value)
    if encoding := passed_encoding(cls):
        return encoding.to_data(value)
    has_own_text = any("__str__" in vars(base) for base in cls.__mro__[:-1])
    if is_installed(cls) and has_own_text:  # such as a URL or an IP address
        return str(value)
    raise TypeError(f"shows cannot record the {cls.__name__} in {path}: name its fields, or make it a dataclass")
