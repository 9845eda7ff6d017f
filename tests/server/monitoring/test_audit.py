"""Tests the content of audit log lines, and lines that cannot be written."""

from __future__ import annotations

import json
from collections import deque
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Struct
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import BackupRequest, CreateRepairRequest, PutWebhookRequest
from littlehorse._server.monitoring.audit import AuditLog, as_json
from littlehorse._server.ports import AuditRecord
from littlehorse.model import (
    AssignUserTaskRunRequest,
    BulkDeleteWfRun,
    CorrelatedEventId,
    CreateBulkJobRequest,
    DeleteCorrelatedEventRequest,
    ExternalEventDefId,
    PutStructDefRequest,
    RescueThreadRunRequest,
    ScheduleWfRequest,
    UserTaskRunId,
    VariableValue,
    WfRunId,
)
from tests.support.driver import eventually

RUN = WfRunId(id="child", parent_wf_run_id=WfRunId(id="order-1"))
SECRET = "canary"


def line(rpc: str, request: Message, code: int = 0) -> AuditRecord:
    """Returns an audit record of the engine."""
    return {
        "time_ms": 1_800_000_000_042,
        "times": 1,
        "rpc": rpc,
        "tenant": "default",
        "principal": "ann",
        "identity": None,
        "address": "::1",
        "code": code,
        "reason": "",
        "request": request.SerializeToString(),
    }


@pytest.mark.parametrize(
    ("rpc", "request_", "expected"),
    [
        (
            "RescueThreadRun",
            RescueThreadRunRequest(wf_run_id=RUN, thread_run_number=2, skip_current_node=True),
            {
                "wf_run_id": {"id": "child", "parent_wf_run_id": {"id": "order-1"}},
                "thread_run_number": 2,
                "skip_current_node": True,
            },
        ),
        (
            "AssignUserTaskRun",
            AssignUserTaskRunRequest(user_task_run_id=UserTaskRunId(user_task_guid="g"), user_id="bob"),
            {"user_task_run_id": {"user_task_guid": "g"}, "user_id": "bob"},
        ),
        (
            "ScheduleWf",
            ScheduleWfRequest(id="nightly", wf_spec_name="order", variables={"pin": VariableValue(str=SECRET)}),
            {"id": "nightly", "wf_spec_name": "order"},
        ),
        (
            "DeleteCorrelatedEvent",
            DeleteCorrelatedEventRequest(
                id=CorrelatedEventId(key=SECRET, external_event_def_id=ExternalEventDefId(name="paid"))
            ),
            {"id": {"external_event_def_id": {"name": "paid"}}},
        ),
        ("PutStructDef", PutStructDefRequest(name="card", description=SECRET), {"name": "card"}),
    ],
)
def test_ids_and_rights_but_no_values(rpc: str, request_: Message, expected: dict[str, Any]) -> None:
    """Ids and rights are logged; values, keys and texts are not, since some of them are masked."""
    assert json.loads(as_json(line(rpc, request_)))["request"] == expected


def test_administrative_rpcs() -> None:
    """Administrative RPCs are logged, too, for example with the target of a backup."""
    request = BackupRequest(directory="/backup")
    written = json.loads(as_json(line("Backup", request, code=1)))
    assert (written["request"], written["result"]) == ({"directory": "/backup"}, "CANCELLED")
    assert written["time"] == "2027-01-15T08:00:00.042Z"


def test_credentials_in_the_address_of_a_bucket_are_not_logged() -> None:
    """The server refuses such an address, but refused calls are logged, too."""
    request = BackupRequest(directory="s3://key:se/cret@bucket/path")
    assert json.loads(as_json(line("Backup", request)))["request"] == {"directory": "(hidden)"}


def test_only_the_host_of_a_webhook_is_logged() -> None:
    """The host of a webhook is logged; the path of its URL may be a secret."""
    request = PutWebhookRequest(name="shop", url=f"https://example.com/{SECRET}", secret=SECRET)
    assert json.loads(as_json(line("PutWebhook", request)))["request"] == {"name": "shop", "host": "example.com"}


def test_a_refused_connection_is_logged() -> None:
    """It has neither an RPC nor a request."""
    assert json.loads(as_json(line("", Struct(), code=16)))["event"] == "refusal"


def test_invalid_requests_are_logged() -> None:
    """Requests are logged whatever they contain: invalid timestamps, and objects among the fields."""
    job = CreateBulkJobRequest(id="a", bulk_delete_wf_run=BulkDeleteWfRun(earliest_start=Timestamp(nanos=-1)))
    assert "request" not in json.loads(as_json(line("CreateBulkJob", job, code=3)))
    request = CreateRepairRequest(wf_spec="order", search={"status": "ERROR"})
    assert json.loads(as_json(line("CreateRepair", request, code=3)))["request"] == {"wf_spec": "order"}


def test_a_bug_loses_one_line_only(tmp_path: Path) -> None:
    """The following lines are written, with a note that one is missing."""
    path, source = tmp_path / "audit.log", Source()
    log = AuditLog(path, source)
    log.start()
    request = ScheduleWfRequest(id="a")
    source.records.extend([line("ScheduleWf", request, code=99), line("ScheduleWf", request)])
    lines = eventually(lambda: path.read_text().splitlines()[1:], "the next line is written")
    log.stop()
    assert [json.loads(path.read_text().splitlines()[0])["lines"], json.loads(lines[0])["request"]] == [1, {"id": "a"}]


class Source:
    """Returns the records that a test has queued."""

    def __init__(self) -> None:
        self.records: deque[AuditRecord] = deque()

    def take_audit_records(self, _timeout_ms: int, /) -> tuple[list[AuditRecord], int]:
        """Returns one record at a time."""
        return ([self.records.popleft()] if self.records else []), 0


def test_missing_lines_are_counted(tmp_path: Path) -> None:
    """Once the disk accepts lines again, the log has the number of the missing ones."""
    path, source = tmp_path / "audit.log", Source()
    path.symlink_to("/dev/full")
    log = AuditLog(path, source)
    log.start()
    request = ScheduleWfRequest(id="a")
    source.records.extend([line("ScheduleWf", request), line("ScheduleWf", request)])
    eventually(lambda: not source.records and log.problems(), "the disk refuses them")
    assert log.problems() == ["the audit log cannot be written: No space left on device"]
    path.unlink()
    log.reopen()
    eventually(lambda: not log.problems(), "it takes lines again")
    log.stop()
    (missing,) = map(json.loads, path.read_text().splitlines())
    assert (missing["event"], missing["lines"]) == ("missing", 2)
