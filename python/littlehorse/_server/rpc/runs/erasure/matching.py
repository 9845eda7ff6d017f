"""Decides whether an object is about the person that `NAME=VALUE` identifies, or only mentions VALUE (07/T-11).

For `email=ann@example.com`, a run is a match if its variable `email` has or had that value. It is also a match if an
input or a field named `email` has the value, unless something else of that name has another value. A run that has the
address only elsewhere, such as in an error message, merely mentions it.

`Evidence.add` walks through a message and all values inside it. `names` is the path of the current value, such as
`("order", "email")`, `place` describes its location for people, and `is_variable` says that it is part of a variable.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass

from google.protobuf.message import Message

from littlehorse._connection.admin.signed_forms_pb2 import Account, ForcedChange
from littlehorse._runs.signatures import VARIABLE_KINDS
from littlehorse._server.errors import invalid
from littlehorse._server.internal.record_pb2 import (
    ActivationRecord,
    KeptSignature,
    RunHistory,
    ShownValue,
    VariableBefore,
    VariableChange,
)
from littlehorse._server.rpc.runs.erasure import stored_objects
from littlehorse._server.search.equal_scalars import equal_scalars
from littlehorse._values.notes.format import notes_of
from littlehorse.model import Variable, VariableValue, VarNameAndVal

MASK = "*****"
# Text fields with names from definitions, or ids that the server generates.
_WITHOUT_DATA = frozenset([
    "name", "node_name", "thread_spec_name", "handler_spec_name", "wf_spec_name", "failure_name", "tenant", "masked",
    "masked_outputs", "task_guid", "user_task_guid", "task_worker_id", "cron_expression", "time_zone",
])  # fmt: skip
# Maps from the names of variables to their first values.
_VARIABLE_MAPS = frozenset([("QueuedThread", "inputs"), ("ScheduleWfRequest", "variables")])
# Descriptions of the messages that contain values.
_PLACES = {
    "WfRunId": "an id",
    "ThreadRun": "the result or error of a thread",
    "NodeRun": "a step",
    "TaskRun": "a task",
    "UserTaskRun": "a user task",
    "Checkpoint": "a checkpoint",
    "ExternalEvent": "an event",
    "WorkflowEvent": "an event",
    "CorrelatedEvent": "its key or content",
    "ChildRun": "a child run",
    "Schedule": "its inputs",
    "KeptSignature": "a signature",
    "KeptChanges": "a change after a signature",
}

Names = tuple[str, ...]


class Subject:
    """The name and the value that identify a person."""

    def __init__(self, name: str, value: str) -> None:
        """Raises INVALID_ARGUMENT if one of them is empty."""
        self.names: Names = tuple(name.split("."))
        if not all(self.names):
            raise invalid("variable must be the name of a Variable.")
        if not value:
            raise invalid("value must not be empty.")
        self.value = value
        self.scalars = equal_scalars(VariableValue(str=value))
        self.is_number = len(self.scalars) > 1
        """Whether the value is a number or BOOL. Unrelated things often have the same one."""
        texts = {value, json.dumps(value)[1:-1], json.dumps(value, ensure_ascii=False)[1:-1]}
        self._encodings = {text.encode() for text in texts} | {it.SerializeToString() for it in self.scalars[1:]}
        self._word = re.compile(rf"(?<![A-Za-z0-9])(?:{'|'.join(map(re.escape, texts))})(?![A-Za-z0-9])")

    def may_be_in(self, serialized: bytes) -> bool:
        """Returns False if a serialized message cannot contain the value. That is much faster than to parse it."""
        return any(encoding in serialized for encoding in self._encodings)

    def is_in(self, text: str) -> bool:
        """Returns whether a text contains the value, and not as a part of a longer word or number."""
        return self._word.search(text) is not None

    def mask_in(self, text: str) -> str:
        """Returns the text without the value."""
        return self._word.sub(MASK, text)

    def is_name(self, names: Names) -> bool:
        """Returns whether a value under these names identifies a person. A number needs the full path."""
        return names == self.names or (not self.is_number and names[-len(self.names) :] == self.names)


@dataclass(slots=True)
class Evidence:
    """What the messages of one object say about a subject."""

    subject: Subject
    is_in_variable: bool = False
    """The variable with the name has or had the value."""
    is_under_name: bool = False
    """An input or a field with the name has the value."""
    has_other_value: bool = False
    """Something with the name has another value, so the object may be about another person."""
    place: str = ""
    """The first place at which the value occurs in any form; empty if there is none."""

    @property
    def is_match(self) -> bool:
        """Whether the object is about the person."""
        return self.is_in_variable or (self.is_under_name and not self.has_other_value)

    def add(self, message: Message, place: str = "its record") -> None:
        """Examines a message, with everything inside of it."""
        kind = message.DESCRIPTOR.name
        place = _PLACES.get(kind, place)
        if isinstance(message, VariableValue):
            # A result or the content of an event, which has no name.
            self._add_value(message, ("",), place)
        elif isinstance(message, Variable):
            self._add_value(message.value, (message.id.name,), "the variable", is_variable=True)
        elif isinstance(message, VariableBefore | VariableChange):
            for value in (message.value, *([message.before] if isinstance(message, VariableChange) else [])):
                self._add_value(value, (message.name,), "an earlier value of the variable", is_variable=True)
        elif isinstance(message, ShownValue):
            names = (message.variable, *filter(None, message.field.split(".")))
            self._add_value(message.value, names, "the values of a signed form", is_variable=True)
        elif isinstance(message, ForcedChange) and message.kind in VARIABLE_KINDS and place == _PLACES["KeptChanges"]:
            for value in (message.before, message.value):
                self._add_value(value, (message.name,), "an earlier value of the variable", is_variable=True)
            self._add_text(message.principal, (), place)
        elif isinstance(message, VarNameAndVal):
            self._add_value(message.value, (message.var_name,), "the input of a task")
        elif isinstance(message, ActivationRecord):
            self._add_objects(stored_objects.text_of(message), "an object of the workflow")
        elif isinstance(message, Account):
            self._add_text(message.name, (), "the account of a signer or starter")
            self._add_text(message.subject, (), "the account of a signer or starter")
        else:
            if isinstance(message, RunHistory | KeptSignature) and message.HasField("starter"):  # 06/E-5725
                self._add_scalar(VariableValue(str=message.starter.name), ("started_by",), "its start", True)
            for field, content in message.ListFields():
                if field.name not in _WITHOUT_DATA:
                    self._add_field(content, place, is_variable=(kind, field.name) in _VARIABLE_MAPS)

    def _add_objects(self, text: bytes, place: str) -> None:
        """Examines a change of the stored objects of a Python workflow, in which a value has only its own name."""
        forms = self.subject.value.encode().hex(), json.dumps(self.subject.names[-1])  # as bytes; another person's
        if not (self.subject.may_be_in(text) or any(each.encode() in text for each in forms)):
            return
        try:
            for name, value in stored_objects.values_in(text):
                self._add_json(value, (name if name == self.subject.names[-1] else "",), place, False)
        except ValueError, RecursionError:
            self._add_text(text.decode(errors="replace"), (), place)

    def _add_field(self, content: object, place: str, *, is_variable: bool) -> None:
        if isinstance(content, Message):
            self.add(content, place)
        elif isinstance(content, str):
            self._add_text(content, (), place)
        elif isinstance(content, Mapping):
            for name, item in content.items():
                if isinstance(item, VariableValue):
                    self._add_value(item, (name,), place, is_variable=is_variable)
                else:
                    self._add_field(item, place, is_variable=False)
        elif hasattr(content, "__len__") and not isinstance(content, bytes):
            for item in content:  # type: ignore[attr-defined]
                self._add_field(item, place, is_variable=False)

    def _add_value(self, value: VariableValue, names: Names, place: str, *, is_variable: bool = False) -> None:
        if notes := notes_of(value):  # they have secrets, and the fields that the JSON lacks
            self._add_text(notes.decode(errors="replace"), (), place)
        match value.WhichOneof("value"):
            case "struct":
                for name, field in value.struct.struct.fields.items():
                    self._add_value(field.value, (*names, name), place, is_variable=is_variable)
            case "array":
                for item in value.array.items:
                    self._add_value(item, names, place, is_variable=is_variable)
            case "map":
                for entry in value.map.entries:
                    key = entry.key.str or str(entry.key.int)
                    self._add_key(key, names, place, is_variable)
                    self._add_value(entry.value, (*names, key), place, is_variable=is_variable)
                    # The values of a map are of one kind, like those of a list.
                    if not self.subject.is_number and entry.value.WhichOneof("value") == "str":
                        self._add_scalar(entry.value, names, place, is_variable)
            case "json_obj" | "json_arr":
                text = value.json_obj or value.json_arr
                try:
                    self._add_json(json.loads(text), names, place, is_variable)
                except ValueError, RecursionError:
                    self._add_text(text, names, place)
            case "bytes":
                self._add_text(value.bytes.decode(errors="replace"), names, place)
            case "wf_run_id":
                self.add(value.wf_run_id)
            case "str" | "int" | "double" | "bool":
                self._add_scalar(value, names, place, is_variable)

    def _add_json(self, content: object, names: Names, place: str, is_variable: bool) -> None:
        if isinstance(content, dict):
            for key, member in content.items():
                self._add_key(key, names, place, is_variable)
                self._add_json(member, (*names, key), place, is_variable)
        elif isinstance(content, list):
            for item in content:
                self._add_json(item, names, place, is_variable)
        elif content is not None:
            # A client may have sent a lone surrogate as an escape.
            text = content.encode(errors="replace").decode() if isinstance(content, str) else json.dumps(content)
            self._add_scalar(VariableValue(str=text), names, place, is_variable)

    def _add_key(self, key: str, names: Names, place: str, is_variable: bool) -> None:
        """Adds a key of a map or an object. Other keys are mostly names of fields, not other persons."""
        if key == self.subject.value:
            self._add_scalar(VariableValue(str=key), names, place, is_variable)
        else:
            self._add_text(key, names, place)

    def _add_scalar(self, value: VariableValue, names: Names, place: str, is_variable: bool) -> None:
        if value in self.subject.scalars:
            self.is_in_variable |= is_variable and names == self.subject.names
            self.is_under_name |= self.subject.is_name(names)
            self._record_place(names, place)
            return
        is_unknown = value.WhichOneof("value") == "str" and value.str in ("", MASK)
        self.has_other_value |= self.subject.is_name(names) and not is_unknown
        self._add_text(value.str, names, place)

    def _add_text(self, text: str, names: Names, place: str) -> None:
        if not self.place and self.subject.is_in(text):
            self._record_place(names, f"text in {place}")

    def _record_place(self, names: Names, place: str) -> None:
        path = ".".join(filter(None, names))
        self.place = self.place or (f"{place}: {path}" if path else place)
