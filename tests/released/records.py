"""Records the responses of a server as text. A later build must return the same for the data of a released one.

A line of a record is a query (the RPC and its request); the indented lines below it are the results. The first line is
the time at which the directory was opened for recording; all later times are recorded as `-1`.
"""

import hashlib
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from google.protobuf import message_factory, text_format
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.model import WfRunId, service_pb2
from tests.support.driver import Client

SERVICE = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"]
# Every List RPC with the RPC that reads one object of the list.
GET_OF_LIST = {
    "ListExternalEvents": "GetExternalEvent",
    "ListNodeRuns": "GetNodeRun",
    "ListTaskRuns": "GetTaskRun",
    "ListUserTaskRuns": "GetUserTaskRun",
    "ListVariables": "GetVariable",
    "ListWorkflowEvents": "GetWorkflowEvent",
}
# Key of the section with the final states of the runs.
END = "in the end"
# Small, so that long lists need several pages.
PAGE = 100
# Longer texts are recorded by their digest.
TEXT_LENGTH_MAX = 300
LATER = -1
# Later times are absolute: sleeps that began before the recording last for a century.
LATER_SECONDS = 50 * 365 * 24 * 3600


@dataclass(frozen=True)
class Query:
    """An RPC with its request, which may be any message."""

    rpc: str
    request: Any

    def __str__(self) -> str:
        return f"{self.rpc} {text_format.MessageToString(self.request, as_one_line=True, as_utf8=True)}".strip()


def new_query(rpc: str, text: str = "", **fields: Any) -> Query:
    """Returns a query from the text format of its request, or from fields."""
    kind = message_factory.GetMessageClass(SERVICE.methods_by_name[rpc].input_type)
    return Query(rpc, text_format.Parse(text, kind(**fields)))


def pages(client: Client, query: Query) -> Iterator[Any]:
    """Yields the response to a query, or all pages of a list or search."""
    request = type(query.request)()
    request.CopyFrom(query.request)
    has_pages = "bookmark" in request.DESCRIPTOR.fields_by_name
    if has_pages:
        request.limit = PAGE
    while True:
        response = getattr(client.stub, query.rpc)(request)
        yield response
        if not has_pages or not response.HasField("bookmark"):
            return
        request.bookmark = response.bookmark


def execute(client: Client, query: Query, opened_s: int) -> list[str]:
    """Returns the response as lines of a record. Objects in a list are compared with the result of the Get RPC."""
    lines: list[str] = []
    try:
        for page in pages(client, query):
            if "results" not in page.DESCRIPTOR.fields_by_name:
                return [line(page, opened_s)]
            for result in page.results:
                if not is_started_by_schedule(result):
                    lines.append(line(result, opened_s))
                if query.rpc in GET_OF_LIST:
                    single = getattr(client.stub, GET_OF_LIST[query.rpc])(result.id)
                    if single != result:
                        lines.append(f"! {GET_OF_LIST[query.rpc]}: {line(single, opened_s)}")
    except grpc.RpcError as error:
        return [f"! {error.code().name}"]
    return lines


def is_started_by_schedule(found: Any) -> bool:
    """Returns whether a schedule started the run that was found: the number of such runs depends on the date."""
    id = found if "parent_wf_run_id" in found.DESCRIPTOR.fields_by_name else getattr(found, "wf_run_id", None)
    while id is not None and id.HasField("parent_wf_run_id"):
        id = id.parent_wf_run_id
    return id is not None and len(id.id) == 32


def line(message: Message, opened_s: int) -> str:
    """Returns a message on one line, without what varies between two openings."""
    copy = type(message)()
    copy.CopyFrom(message)
    _normalize(copy, opened_s)
    return text_format.MessageToString(copy, as_one_line=True, as_utf8=True)


def _normalize(message: Message, opened_s: int) -> None:
    if isinstance(message, Timestamp):
        if opened_s <= message.seconds < opened_s + LATER_SECONDS:
            message.seconds, message.nanos = LATER, 0
        return
    for field, value in message.ListFields():
        if isinstance(value, str) and len(value) > TEXT_LENGTH_MAX:
            digest = hashlib.sha256(value.encode()).hexdigest()[:16]
            setattr(message, field.name, f"{len(value)} characters {digest}")
        for part in _messages(value):
            _normalize(part, opened_s)


def _messages(value: Any) -> Iterable[Message]:
    """Returns the messages in the value of a field: one, or those of a list or map."""
    if isinstance(value, Message):
        return [value]
    if isinstance(value, str | bytes) or not isinstance(value, Iterable):
        return []
    parts = value.values() if hasattr(value, "values") else value
    return [part for part in parts if isinstance(part, Message)]


@dataclass
class Record:
    """Queries in their order, with the lines of their results."""

    opened_s: int
    results: dict[str, list[str]]

    @classmethod
    def begin(cls) -> "Record":
        """Creates an empty record of a directory that is opened now."""
        return cls(int(time.time()), {})

    @classmethod
    def read(cls, path: Path) -> "Record":
        """Reads a record from a file."""
        first, *lines = path.read_text(encoding="utf-8").splitlines()
        results: dict[str, list[str]] = {}
        current: list[str] = []
        for text in lines:
            if text.startswith("  "):
                current.append(text[2:])
            else:
                current = results[text] = []
        return cls(int(first), results)

    def write(self, path: Path) -> None:
        """Writes the record to a file."""
        lines = [str(self.opened_s)]
        for query, current in self.results.items():
            lines += [query, *(f"  {text}" for text in current)]
        path.write_text("\n".join(lines) + "\n", encoding="utf-8")

    def queries(self) -> Iterator[Query]:
        """Yields the queries of the record."""
        for text in self.results:
            if text != END:
                rpc, _, request = text.partition(" ")
                yield new_query(rpc, request)

    def runs(self) -> list[WfRunId]:
        """Returns the runs that exist."""
        return [each.request for each in self.queries() if each.rpc == "GetWfRun" and self.exists(each)]

    def exists(self, query: Query) -> bool:
        """Returns whether the requested object existed."""
        return not self.results[str(query)][0].startswith("!")

    def repeat(self, client: Client) -> "Record":
        """Sends the same queries to another server; returns the record of its responses."""
        query = {str(each): execute(client, each, self.opened_s) for each in self.queries()}
        return Record(self.opened_s, query)
