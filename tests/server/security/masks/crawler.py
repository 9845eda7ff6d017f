"""Finds requests for every RPC and route that reads. The lists come from the code, so a new one is included."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

import grpc
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from littlehorse._web import dashboard_routes as paths
from littlehorse._web.api.application import OPERATIONS
from littlehorse._web.dashboard.downloads import DOWNLOADS
from littlehorse._web.dashboard.views import VIEWS
from littlehorse.model import CheckpointId, TaskRun
from littlehorse.model.service_pb2 import DESCRIPTOR
from tests.server.security.callers import ADMIN_SERVICE, SECONDS

_NOT_FOR_READERS = re.compile(
    "Acknowledge|Apply|Assign|Cancel|Change|Claim|Close|Complete|Create|Delete|Edit|Erase|Migrate|Pause|Purge|Put|Rerun"
    "|Lift|Place|Rescue|Resume|Retry|Run|Save|Schedule|Set|Sign|Start|Stop|Test|Transfer"  # these change something
    "|Backup|CopyForMember|Drain|Join|PieceOfCopy|RemoveServer|SplitShard"  # these move whole stores
    "|PollTask|ReadRows|RegisterTaskWorker|Report|StageRows|WatchTaskAttempt|WorkerSession"  # these are for workers
    "|Await"  # these wait, and then return what GetWfRun and GetWorkflowEvent do
)
READING_RPCS = [
    method
    for method in (*DESCRIPTOR.services_by_name["LittleHorse"].methods, *ADMIN_SERVICE.methods)
    if not _NOT_FOR_READERS.match(method.name)
]


class Request(NamedTuple):
    """A serialized request of an RPC."""

    method: MethodDescriptor
    data: bytes

    def send(self, channel: grpc.Channel, token: str | None = None) -> tuple[bool, bytes]:
        """Returns whether the server has answered, and its response or the text of its refusal."""
        call = channel.unary_unary(f"/{self.method.containing_service.full_name}/{self.method.name}")
        metadata = [] if token is None else [("authorization", f"Bearer {token}")]
        try:
            return True, call(self.data, timeout=SECONDS, metadata=metadata)
        except grpc.RpcError as error:
            return False, str(error.details()).encode()


def _ids_in(message: Message) -> Iterator[Message]:
    if message.DESCRIPTOR.name.endswith("Id"):
        yield message
    if isinstance(message, TaskRun):
        yield from (CheckpointId(task_run=message.id, checkpoint_number=it) for it in range(message.total_checkpoints))
    for field, value in message.ListFields():
        if field.message_type and not field.message_type.GetOptions().map_entry:
            for part in [value] if isinstance(value, Message) else value:
                yield from _ids_in(part)


def _requests(cls: type[Message], ids: Iterable[Message], texts: Mapping[str, Iterable[str]]) -> Iterator[Message]:
    """Yields an empty request, and one for each id or text that fits."""
    yield cls()
    for field in cls.DESCRIPTOR.fields:
        if field.type == field.TYPE_STRING and not field.is_repeated:
            yield from (cls(**{field.name: text}) for text in texts.get(field.name, ()))
    for id in ids:
        if isinstance(id, cls):
            yield id
        for field in cls.DESCRIPTOR.fields:
            if field.message_type is id.DESCRIPTOR:
                yield cls(**{field.name: [id] if field.is_repeated else id})


def crawl(channel: grpc.Channel, texts: Mapping[str, Iterable[str]]) -> dict[Request, tuple[bool, bytes]]:
    """Calls each reading RPC with each id that a response names, and with `texts` in the fields of these names."""
    answers: dict[Request, tuple[bool, bytes]] = {}
    known: set[tuple[str, bytes]] = set()
    ids: list[Message] = []
    while ids or not answers:
        asked, ids = ids, []
        for method in READING_RPCS:
            for message in _requests(GetMessageClass(method.input_type), asked, texts):
                if (request := Request(method, message.SerializeToString())) in answers:
                    continue
                is_answered, data = answers[request] = request.send(channel)
                for id in _ids_in(GetMessageClass(method.output_type).FromString(data if is_answered else b"")):
                    if (key := (id.DESCRIPTOR.name, id.SerializeToString())) not in known:
                        known.add(key)
                        ids.append(id)
    return answers


def routes(run_id: str, workflow: str) -> Iterator[str]:
    """Yields the paths of the dashboard and the HTTP API that read, for one run and its workflow."""
    for operation in (it for it in OPERATIONS if it.method == "GET"):
        name = workflow if operation.path.startswith("/workflows/") else run_id
        yield "/v1" + re.sub(r"\{[^}]*\}", name, operation.path)
    for query in (f"?id={run_id}", f"?name={workflow}", f"?workflow={workflow}", ""):
        yield from (f"{paths.VIEWS}{name}{query}" for name in VIEWS)
        yield from (f"{paths.DOWNLOADS}{name}{query}" for name in DOWNLOADS)
