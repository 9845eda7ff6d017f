"""Finds the files of a run or a form among the values that the caller may read, without loading them (11/E-9413)."""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from google.protobuf.message import Message

from littlehorse._connection.admin.signed_forms_pb2 import InboxTaskOptions
from littlehorse._connection.reads import Call, all_results
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.display.named_files import is_file_content
from littlehorse._runs.story.run_data import PAGE_SIZE, fetch_run_data
from littlehorse._text.json_numbers import read_stored_json
from littlehorse._values.files.name import BlobName, blob_named
from littlehorse._values.files.reader import checked_chunks
from littlehorse._values.files.stores import BlobStore
from littlehorse.model import ListVariablesRequest, UserTaskRunId, VariableValue, WfRunId

BYTES_MIN = 75
"""Shorter bytes are more likely a key or a hash than a file."""


class FoundFile(NamedTuple):
    """A file with the variable or the field that has it. Only a `File` has a name."""

    path: str
    content: bytes | BlobName
    name: str = ""

    @property
    def size(self) -> int:
        """The length of the content, in bytes."""
        return self.content.size if isinstance(self.content, BlobName) else len(self.content)

    @property
    def sha256(self) -> str:
        """The digest of the content, in hexadecimal digits."""
        return self.content.sha256 if isinstance(self.content, BlobName) else hashlib.sha256(self.content).hexdigest()

    def chunks(self, store: BlobStore) -> Iterator[bytes]:
        """Yields the content in parts. Raises OSError."""
        return checked_chunks(store, self.content) if isinstance(self.content, BlobName) else iter([self.content])

    def head(self, store: BlobStore) -> bytes:
        """Returns the first of these parts, which shows the kind of the file. Raises OSError."""
        return next(self.chunks(store), b"")


def fetch_run_files(call: Call, id: WfRunId) -> Iterator[FoundFile]:
    """Yields the files in the variables of a run, then those in its result, steps and events. Raises grpc.RpcError."""
    for variable in all_results(call, RPC.ListVariables, ListVariablesRequest(wf_run_id=id, limit=PAGE_SIZE)):
        yield from files_in_value(variable.id.name, variable.value)
    for thread in call(RPC.GetWfRun, id).thread_runs:
        yield from files_in_value("result" if thread.number == 0 else "step", thread.output)
    data = fetch_run_data(call, id)
    parts: dict[str, Iterable[Message]] = {
        "form": data.user_tasks,
        "event": [*data.events, *data.thrown],
        "step": [*data.tasks, *data.nodes],
    }
    for path, messages in parts.items():
        for value in (value for message in messages for value in _values_in(message)):
            # The bytes of a step may be the state of a Python workflow.
            yield from (file for file in files_in_value(path, value) if file.name or path != "step")


def fetch_form_file(call: Call, id: UserTaskRunId, sha256: str) -> FoundFile | None:
    """Returns a file that a form shows, or one of its saved answers. Raises grpc.RpcError."""
    request = UserTaskRunId.FromString(id.SerializeToString() + InboxTaskOptions(shown_file=sha256).SerializeToString())
    found = call(RPC.GetInboxTask, request)
    if found.HasField("shown_file"):
        names = (name for title in found.title_values for name in _shown_names(_json_in(title.value), sha256))
        return FoundFile("shown", shown_content(found.shown_file, sha256), next(names, ""))
    results = call(RPC.GetInboxTask, id).task.results
    files = (file for field, value in results.items() for file in files_in_value(field, value))
    return next((file for file in files if file.sha256 == sha256), None)


def shown_content(stored: bytes, sha256: str) -> bytes | BlobName:
    """Returns the content of a file of `shows=`, of which a form stores the name of the blob if it was uploaded."""
    blob = blob_named(stored[:1000].decode("latin-1"))
    return blob if blob is not None and blob.sha256 == sha256 else stored


def files_in_value(path: str, value: VariableValue) -> Iterator[FoundFile]:
    """Yields each `File` in a value, or the value itself if it is long bytes."""
    if len(value.bytes) >= BYTES_MIN:
        yield FoundFile(path, value.bytes)
    elif value.WhichOneof("value") in ("array", "map", "struct"):
        for inner in _values_in(getattr(value, value.WhichOneof("value") or "")):
            yield from (file for file in files_in_value(path, inner) if file.name)
    else:
        yield from _named_files(path, _json_in(value))


def _json_in(value: VariableValue) -> object:
    """Returns the JSON of a value that may have a `File`; None for any other. A form stores JSON as a text."""
    text = value.json_obj or value.json_arr or value.str
    try:
        return read_stored_json(text) if '"content"' in text else None
    except json.JSONDecodeError, RecursionError:  # the server does not validate JSON
        return None


def _named_files(path: str, data: object) -> Iterator[FoundFile]:
    match data:
        case {"name": str(name), "content": str(content), **others} if not others and (blob := blob_named(content)):
            yield FoundFile(path, blob, name)
        case {"name": str(name), "content": str(content), **others} if not others and is_file_content(content):
            yield FoundFile(path, base64.urlsafe_b64decode(content), name)
        case dict():
            yield from _named_files(path, list(data.values()))
        case list():
            for item in data:
                yield from _named_files(path, item)


def _shown_names(data: object, sha256: str) -> Iterator[str]:
    match data:
        case {"name": str(name), "content": {"sha256": digest}} if digest == sha256:
            yield name
        case dict():
            yield from _shown_names(list(data.values()), sha256)
        case list():
            for item in data:
                yield from _shown_names(item, sha256)


def _values_in(part: object) -> Iterator[VariableValue]:
    """Yields the outermost values in a message, or in one of its fields."""
    if isinstance(part, VariableValue):
        yield part
    elif isinstance(part, Message):
        for field, content in part.ListFields():
            if field.message_type is not None:
                yield from _values_in(content)
    elif isinstance(part, Iterable) and not isinstance(part, str | bytes):
        for item in part.values() if isinstance(part, Mapping) else part:
            yield from _values_in(item)
