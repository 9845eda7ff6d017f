"""Writes the audit log: administrative changes of definitions, identities and runs, and rejected calls.

docs/security/audit-log.md describes the lines. The engine queues the records and a thread writes them, so no call waits
for this disk.
"""

from __future__ import annotations

import errno
import json
import math
import os
import re
import threading
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Protocol
from urllib.parse import urlsplit

from google.protobuf.json_format import MessageToDict, SerializeToJsonError
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.struct_pb2 import Struct
from google.rpc import code_pb2

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest
from littlehorse._connection.admin.client import SERVICE
from littlehorse._connection.admin.legal_holds_pb2 import LiftLegalHoldRequest, PlaceLegalHoldRequest
from littlehorse._connection.admin.people_pb2 import PutPersonRequest
from littlehorse._connection.admin.struct_form import to_struct
from littlehorse._process.loggers import logger_of
from littlehorse._server.data_services import Call
from littlehorse._server.monitoring.log import redirect_descriptor
from littlehorse._server.ports import AuditRecord
from littlehorse.model import CorrelatedEventId, UserTaskRunId
from littlehorse.model.service_pb2 import DESCRIPTOR

logger = logger_of(__name__)

# How long rejections are collected, so that equal ones become one line. Changes are written at once.
REFUSAL_BATCH_MS = 1_000
# Maximum delay of the server's stop by a disk that does not respond.
STOP_SECONDS = 2.0
# Maximum number of disclosures that wait for the disk. Further ones count as missing lines.
DISCLOSURES_MAX = 10_000
REFUSALS = ("PERMISSION_DENIED", "UNAUTHENTICATED")
# Request fields that are logged: they identify objects and callers. All others may contain values of workflows.
AUDITED_FIELDS = frozenset([
    "id", "name", "wf_run_id", "wfRun_id", "thread_run_number", "skip_current_node", "bulk_delete_wf_run",
    "user_task_run_id", "user_id", "user_group", "override_claim", "action", "colleague",
    "tenant", "principal", "global_acls", "per_tenant_acls", "overwrite", "write_requests_per_second",
    "output_topic_config", "wf_spec_name", "major_version", "revision", "old_wf_spec", "old_wfSpec", "allowed_updates",
    "parent_wf_run_id", "cron_expression", "task_def_id", "task_def_name", "external_event_def_id",
    "workflow_event_def_id",
])  # fmt: skip
# The logged fields of administrative RPCs, by their JSON names.
AUDITED_ADMIN_FIELDS = frozenset([
    "directory", "server", "shard", "copies", "address", "name", "task", "workflow",
    "id", "wf_spec", "wf_spec_id", "force", "does", "node", "failure", "skips", "rate", "state",
    "cron", "every_ms", "is_paused", "run_id", "delayed", "application", "kind", "is_dry", "opens", "resets",
    "isForced", "overrides_signatures",
])  # fmt: skip
# The whole requests of these RPCs are logged, because the reason for a legal hold belongs on record.
HOLD_RPCS: dict[str, type[Message]] = {"PlaceLegalHold": PlaceLegalHoldRequest, "LiftLegalHold": LiftLegalHoldRequest}


class AuditSource(Protocol):
    """The method of `littlehorse._core.Engine` that returns queued audit records."""

    def take_audit_records(self, timeout_ms: int, /) -> tuple[list[AuditRecord], int]: ...


class AuditLog:
    """The audit log of a server. If lines cannot be written, calls continue; the missing lines are counted and
    reported."""

    name = "the audit log"

    def __init__(self, path: Path, source: AuditSource) -> None:
        """Opens the file. Raises OSError."""
        self._path, self._source = path, source
        # Reserves a file descriptor; `reopen` makes it that of the log file.
        self._file = os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)
        self.reopen()
        # Number of lines that could not be written, and the reason.
        self._missing = 0
        self._error = ""
        self._lock = threading.Lock()
        self._disclosures: list[str] = []
        self._dropped_disclosures = 0
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="audit", daemon=True)

    def start(self) -> None:
        """Starts the thread that writes."""
        self._thread.start()

    def stop(self) -> None:
        """Writes the remaining records. The engine must have stopped, so that no more arrive."""
        self._stopping.set()
        if self._thread.ident is not None:
            self._thread.join(STOP_SECONDS)
        if self._thread.is_alive() or self._missing:
            logger.error("lines of the audit log are missing: %s", self._error or "its disk does not answer")

    def reopen(self) -> None:
        """Opens a new file if log rotation has moved the old one. Raises OSError; the old file stays in use then."""
        redirect_descriptor(self._file, self._path)

    def problems(self) -> list[str]:
        """Returns the problem that the server's status reports, if any."""
        return [f"the audit log cannot be written: {self._error}"] if self._error else []

    def add_disclosure(self, call: Call, id: UserTaskRunId, names: Sequence[str]) -> None:
        """Queues the line which says that a caller has got the masked values of a signed form (06/E-8105)."""
        entry = {
            "time": _time(time.time_ns() // 1_000_000),
            "event": "disclosure",
            "rpc": "GetInboxTask",
            "request": MessageToDict(id, preserving_proto_field_name=True),
            "tenant": call.tenant,
            "principal": call.principal,
            "identity": call.profile.user_id,
            "names": list(names),
        }
        with self._lock:
            if len(self._disclosures) < DISCLOSURES_MAX:
                self._disclosures.append(_json({name: value for name, value in entry.items() if value}))
            else:
                self._dropped_disclosures += 1

    def _run(self) -> None:
        while not self._stopping.is_set():
            self._write(*self._source.take_audit_records(REFUSAL_BATCH_MS))
        self._write(*self._source.take_audit_records(0))

    def _write(self, records: Sequence[AuditRecord], dropped: int) -> None:
        with self._lock:
            lines, self._disclosures = self._disclosures, []
            self._missing += dropped + self._dropped_disclosures
            self._dropped_disclosures = 0
        for record in records:
            try:
                lines.append(as_json(record))
            except Exception:  # the remaining lines must be written
                logger.exception("cannot write a line of the audit log: %s of %s", record["rpc"], record["principal"])
                self._missing += 1
        new_lines = len(lines)
        if self._missing:
            lines.append(
                _json({"time": _time(time.time_ns() // 1_000_000), "event": "missing", "lines": self._missing})
            )
        if not lines:
            return
        content = "".join(f"{line}\n" for line in lines).encode()
        try:
            written = os.write(self._file, content)
            if written < len(content):
                # Removes the incomplete line.
                os.truncate(self._file, os.fstat(self._file).st_size - written)
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        except OSError as error:
            self._missing += new_lines
            self._log_disk_state(error.strerror or str(error))
        else:
            self._missing = 0
            self._log_disk_state("")

    def _log_disk_state(self, error: str) -> None:
        """Logs when the disk starts to reject lines, and when it accepts them again."""
        if error != self._error:
            logger.warning("the audit log %s", f"cannot be written: {error}" if error else "can be written again")
        self._error = error


def as_json(record: AuditRecord) -> str:
    """Returns the line for a record."""
    result = code_pb2.Code.Name(record["code"])
    entry = {
        "time": _time(record["time_ms"]),
        "event": "refusal" if result in REFUSALS else "change",
        "rpc": record["rpc"],
        "request": _audited_fields(record["rpc"], record["request"]),
        "tenant": record["tenant"],
        "principal": record["principal"],
        "identity": record["identity"],
        "address": record["address"],
        "result": result,
        "reason": record["reason"],
        "times": record["times"] if record["times"] > 1 else None,
    }
    return _json({name: value for name, value in entry.items() if value})


def _audited_fields(rpc: str, request: bytes) -> dict[str, Any]:
    """Returns the logged fields of a request; none if it cannot be parsed."""
    method = DESCRIPTOR.services_by_name["LittleHorse"].methods_by_name.get(rpc)
    try:
        if rpc == "ChangeInboxTask":  # an administrative RPC, but its id is a message of the contract
            return _client_fields(ChangeInboxTaskRequest.FromString(request))
        if rpc in HOLD_RPCS:
            return MessageToDict(HOLD_RPCS[rpc].FromString(request), preserving_proto_field_name=True)
        if rpc == "PutPerson":
            return _person_fields(PutPersonRequest.FromString(request))
        if method is None:
            return _admin_fields(_admin_request(rpc, request))
        return _client_fields(GetMessageClass(method.input_type).FromString(request))
    except DecodeError, SerializeToJsonError, ValueError, RecursionError:  # an invalid timestamp, for example
        return {}


def _person_fields(request: PutPersonRequest) -> dict[str, Any]:
    if "://" in request.address:  # only the host: the path of a URL may be a secret
        request.address = urlsplit(request.address).hostname or ""
    return MessageToDict(request, preserving_proto_field_name=True)


def _admin_request(rpc: str, request: bytes) -> Struct:
    """Returns the request of an administrative RPC as a Struct."""
    if not rpc:  # a rejected connection
        return Struct()
    kind = GetMessageClass(SERVICE.methods_by_name[rpc].input_type)
    return to_struct(kind.FromString(request), with_defaults=False)


def _admin_fields(request: Struct) -> dict[str, Any]:
    fields: dict[str, Any] = {
        name: value for name, value in request.items() if name in AUDITED_ADMIN_FIELDS and _is_json_value(value)
    }
    if re.match(r"\w{1,20}://[^@?]*[@?]", request.fields["directory"].string_value):
        # The address of a bucket may contain credentials by mistake.
        fields["directory"] = "(hidden)"
    if address := request.fields["url"].string_value:
        # Only the host: the path of a URL may be a secret.
        fields["host"] = urlsplit(address).hostname
    if run := request.fields["wfRunId"].struct_value.fields:
        fields["wf_run_id"] = {name: MessageToDict(value) for name, value in run.items()}
    if erased := request.fields["wf_runs"].list_value.values:
        fields["wf_runs"] = [MessageToDict(id) for id in erased]
    return fields


def _is_json_value(value: Any) -> bool:
    """Returns whether a value can be written as JSON: clients may send NaN or infinity."""
    return isinstance(value, str | bool) or (isinstance(value, float) and math.isfinite(value))


def _client_fields(message: Message) -> dict[str, Any]:
    for field, value in message.ListFields():
        if field.name not in AUDITED_FIELDS:
            message.ClearField(field.name)
        elif isinstance(value, CorrelatedEventId):
            # The key may be the value of a masked variable.
            value.ClearField("key")
    return MessageToDict(message, preserving_proto_field_name=True)


def _json(entry: dict[str, Any]) -> str:
    return json.dumps(entry, ensure_ascii=False, separators=(",", ":"))


def _time(time_ms: int) -> str:
    moment = datetime.fromtimestamp(time_ms / 1000, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")
