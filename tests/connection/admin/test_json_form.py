"""Calls every administrative RPC, and checks the JSON form of its response, which scripts read from `lh`."""

from __future__ import annotations

import base64
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.client import SERVICE, rpc_on
from littlehorse.model import (
    LHStatus,
    ListTaskMetricsRequest,
    OutputTopicConfig,
    PutTenantRequest,
    ScheduleWfRequest,
    SearchTaskRunRequest,
    SearchWfRunRequest,
)
from littlehorse.workflow import WorkflowThread
from tests.server.security.test_every_rpc import PERSONAL_RPCS, WATCH_RPCS
from tests.support.admin_json import as_json
from tests.support.driver import Client, EventLoopThread, ServerProcess


@dataclass(frozen=True)
class Row:
    """An RPC, its request, and the keys that scripts read in its response."""

    rpc: str
    request: Callable[[], Message]
    expected: Callable[[Any], dict[str, Any]]


def base64_of(message: Message) -> str:
    """Returns a serialized message as scripts get it."""
    return base64.b64encode(message.SerializeToString()).decode()


def without_new_keys(found: Any, expected: Any) -> Any:
    """Returns `found` without the keys of later fields, which scripts ignore."""
    if isinstance(found, dict) and isinstance(expected, dict):
        return {name: without_new_keys(value, expected[name]) for name, value in found.items() if name in expected}
    if isinstance(found, list) and isinstance(expected, list) and len(found) == len(expected):
        return [without_new_keys(one, other) for one, other in zip(found, expected, strict=True)]
    return found


def status(reply: admin.ClusterStatusResponse) -> dict[str, Any]:
    """Returns what a ClusterStatus is as a Struct."""
    shards = [
        {
            "shard": it.shard, "leader": it.leader, "term": it.term, "voters": list(it.voters),
            "learners": list(it.learners), "isChanging": it.is_changing, "applied": it.applied, "last": it.last,
            "others": [
                {
                    "server": other.server, "matched": other.matched, "isHeard": other.is_heard,
                    "lacksEntries": other.lacks_entries,
                }
                for other in it.others
            ],
        }
        for it in reply.shards
    ]  # fmt: skip
    servers = [
        {
            "number": str(it.number), "cluster": base64.b64encode(it.cluster).decode(), "peerAddress": it.peer_address,
            "addresses": list(it.addresses), "zone": it.zone, "state": admin.ServerState.Name(it.state),
            "joinedMs": str(it.joined_ms), "format": it.protocol_version, "rules": it.machine_version,
        }
        for it in reply.servers
    ]  # fmt: skip
    return {
        "server": reply.server, "cluster": reply.cluster, "shards": shards, "servers": servers,
        "clockAheadSeconds": reply.clock_ahead_seconds,
    }  # fmt: skip


def counts(reply: admin.CountWfRunsResponse) -> dict[str, Any]:
    """Returns what the counts are as a Struct."""
    found = [
        {
            "wf_spec": it.wf_spec, "major_version": it.major_version, "revision": it.revision, "day_ms": it.day_ms,
            "runs": dict(it.runs), "node_runs": it.node_runs,
            "standing": [
                {"thread": at.thread, "node": at.node, "status": LHStatus.Name(at.status), "threads": at.threads}
                for at in it.standing
            ],
        }
        for it in reply.counts
    ]  # fmt: skip
    return {"counts": found}


def run_rows(reply: admin.ListWfRunsResponse) -> dict[str, Any]:
    """Returns what a page of runs is as a Struct."""
    rows = [
        {
            "wf_run": base64_of(it.wf_run),
            "variables": list(map(base64_of, it.variables)),
            "node_runs": list(map(base64_of, it.node_runs)),
            "task_runs": list(map(base64_of, it.task_runs)),
        }
        for it in reply.rows
    ]  # fmt: skip
    next_page = {"bookmark": base64.b64encode(reply.bookmark).decode(), "until_ms": reply.until_ms}
    return {"rows": rows, "looked_at": reply.looked_at, **next_page}


def task_rows(reply: admin.ListOldestTasksResponse) -> dict[str, Any]:
    """Returns what a page of tasks is as a Struct."""
    rows = [
        {"id": base64_of(it.id), "scheduled_ms": it.scheduled_ms, "task_run": base64_of(it.task_run)}
        for it in reply.rows
    ]
    return {"rows": rows, "bookmark": base64.b64encode(reply.bookmark).decode()}


def repair(reply: admin.Repair) -> dict[str, Any]:
    """Returns what a repair is as a Struct."""
    names = (
        "id", "created_ms", "wf_spec", "does", "node", "failure", "cause", "skips", "rate", "state", "last_ms",
        "last_id", "good", "same", "other", "refused",
    )  # fmt: skip
    return {name: getattr(reply, name) for name in names} | {
        "search": MessageToDict(reply.search),
        "runs": list(reply.runs),
        "told": [{"run": it.run, "result": it.result, "text": it.text} for it in reply.results],
        "watched": [
            {"run": it.run, "thread": it.thread, "node": it.node, "failure": it.failure, "text": it.text}
            for it in reply.watched
        ],
    }


def backup(message: admin.StoredBackup) -> dict[str, Any]:
    """Returns the fields of a backup."""
    return {name: getattr(message, name) for name in ("directory", "created_ms", "kept_until_ms")}


def archive(reply: admin.ArchiveStatus) -> dict[str, Any]:
    """Returns what the archive is as a Struct."""
    assert not reply.servers
    return {"directory": reply.directory, "keptSeconds": reply.kept_seconds, "servers": []}


def webhook(reply: admin.Webhook) -> dict[str, Any]:
    """Returns what a webhook is as a Struct."""
    names = ("name", "url", "position", "delivered", "failures", "error", "next_ms", "gaps")
    return {name: getattr(reply, name) for name in names} | ({"secret": reply.secret} if reply.secret else {})


def limit_fields(reply: admin.Limit) -> dict[str, Any]:
    """Returns what a limit is as a Struct."""
    texts = {"name": reply.name, "task": reply.task, "workflow": reply.workflow}
    return texts | {"priorityBy": reply.priority_by, "fairBy": reply.fair_by}


class Receiver(BaseHTTPRequestHandler):
    """Accepts the messages of a webhook."""

    def do_POST(self) -> None:
        """Accepts one message."""
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()

    def log_message(self, format: str, *arguments: Any) -> None:
        """Prints nothing."""


@contextmanager
def receiver() -> Iterator[str]:
    """Yields the URL of a receiver on this machine."""
    with HTTPServer(("127.0.0.1", 0), Receiver) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/changes"
        finally:
            server.shutdown()
            thread.join()


async def charge(item: str) -> str:
    """Has no worker, so that runs wait for it."""
    return item


class Scene:
    """A server with runs that wait for a task, a schedule, and a paused repair."""

    def __init__(self, client: Client, directory: Path, url: str) -> None:
        self.client, self.directory, self.url = client, directory, url
        client.stub.PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))
        self.task_def = client.register("charge", charge)

        def entrypoint(thread: WorkflowThread) -> None:
            thread.execute(self.task_def, thread.declare_str("item"))

        self.wf_spec = client.deploy("pay", entrypoint)
        for item in ("book", "pen", "cup", "pot"):
            client.start(self.wf_spec, item=item)
        client.stub.ScheduleWf(ScheduleWfRequest(id="yearly", wf_spec_name=self.wf_spec, cron_expression="0 0 1 1 *"))
        self.channel = grpc.insecure_channel(client.address)
        search = SearchWfRunRequest(status=LHStatus.RUNNING)
        request = admin.CreateRepairRequest(wf_spec=self.wf_spec, does="stop", search=search)
        self.repair = self.typed("CreateRepair", request).id
        self.typed("ChangeRepair", admin.ChangeRepairRequest(id=self.repair, state="paused"))

    def typed(self, rpc: str, request: Message) -> Any:
        """Calls an RPC with its own messages."""
        return rpc_on(self.channel, rpc)(request, timeout=60)

    def close(self) -> None:
        """Closes the channel."""
        self.channel.close()

    def limit_rows(self, none: Callable[[Any], dict[str, Any]]) -> list[Row]:
        """Returns the rows of limits."""
        return [
            Row("PutLimit",
                lambda: admin.Limit(name="to-2", workflow=self.wf_spec, fair_by="item"),
                limit_fields),
            Row("GetLimit", lambda: admin.GetLimitRequest(name="to-2"), limit_fields),
            Row("ListLimits", lambda: admin.ListLimitsRequest(),
                lambda reply: {"limits": [limit_fields(it) for it in reply.limits]}),
            Row("DeleteLimit", lambda: admin.DeleteLimitRequest(name="to-2"), none),
        ]  # fmt: skip

    def webhook_rows(self, none: Callable[[Any], dict[str, Any]]) -> list[Row]:
        """Returns the rows of the webhooks' RPCs."""
        secret = "s" * 24
        return [
            Row("PutWebhook",
                lambda: admin.PutWebhookRequest(name="to-2", url=self.url, secret=secret), webhook),
            Row("ListWebhooks", lambda: admin.ListWebhooksRequest(),
                lambda reply: {"webhooks": [webhook(it) for it in reply.webhooks]}),
            Row("DeleteWebhook", lambda: admin.DeleteWebhookRequest(name="to-2"), none),
        ]  # fmt: skip

    def channel_and_view_rows(self, none: Callable[[Any], dict[str, Any]]) -> list[Row]:
        """Returns the rows of notification channels and saved views."""
        channel: Callable[[Any], dict[str, Any]] = lambda it: {"target": it.target, "quietHours": it.quiet_hours}  # noqa: E731
        view: Callable[[Any], dict[str, Any]] = lambda it: {"name": it.name, "page": it.page, "savedBy": it.saved_by}  # noqa: E731
        return [
            Row("PutNotificationChannel",
                lambda: admin.PutNotificationChannelRequest(
                    target=self.url, quiet_hours="22:00-07:00", name="to-2"), channel),
            Row("ListNotificationChannels", lambda: admin.ListNotificationChannelsRequest(),
                lambda reply: {"channels": [channel(it) for it in reply.channels]}),
            Row("DeleteNotificationChannel", lambda: admin.DeleteNotificationChannelRequest(name="to-2"), none),
            Row("PutSavedView", lambda: admin.PutSavedViewRequest(page="runs", name="to-2"), view),
            Row("ListSavedViews", lambda: admin.ListSavedViewsRequest(),
                lambda reply: {"views": [view(it) for it in reply.views]}),
            Row("DeleteSavedView", lambda: admin.DeleteSavedViewRequest(name="to-2"), none),
        ]  # fmt: skip

    def rows(self) -> list[Row]:
        """Returns one row for each RPC, in an order in which all of them succeed."""
        runs = SearchWfRunRequest(wf_spec_name=self.wf_spec, limit=2)
        tasks = SearchTaskRunRequest(task_def_name=self.task_def, limit=2)
        none: Callable[[Any], dict[str, Any]] = lambda _reply: {}  # noqa: E731
        return [
            Row("CountWfRuns", lambda: admin.CountWfRunsRequest(wf_spec=self.wf_spec, all_days=True), counts),
            Row("AcknowledgeCause", lambda: admin.AcknowledgeCauseRequest(wf_spec=self.wf_spec, status="ERROR"), none),
            Row("ListWfRuns", lambda: runs, run_rows),
            Row("ListOldestWfRuns", lambda: runs, run_rows),
            Row("ListOldestTasks", lambda: tasks, task_rows),
            Row("SumTaskMetrics", lambda: ListTaskMetricsRequest(),
                lambda reply: {"sums": {name: base64_of(it) for name, it in reply.sums.items()}}),
            Row("ListSchedules", lambda: admin.ListSchedulesRequest(exact=True, limit=5),
                lambda reply: {"schedules": [{"schedule": MessageToDict(it.schedule), "next_ms": it.next_ms,
                                              "options": {}, "time_zone": "UTC", "next": MessageToDict(it.next),
                                              "starts": []}
                                             for it in reply.schedules]}),
            *self.limit_rows(none),
            Row("GetRepair", lambda: admin.GetRepairRequest(id=self.repair), repair),
            Row("ListRepairs", lambda: admin.ListRepairsRequest(brief=True),
                lambda reply: {"repairs": [repair(it) for it in reply.repairs]}),
            Row("ChangeRepair", lambda: admin.ChangeRepairRequest(id=self.repair, state="paused", rate=7), repair),
            Row("CreateRepair",
                lambda: admin.CreateRepairRequest(wf_spec="none", search=SearchWfRunRequest(status="ERROR"), rate=3),
                repair),
            *self.webhook_rows(none),
            *self.channel_and_view_rows(none),
            Row("ReadChanges", lambda: admin.ReadChangesRequest(position="oldest", limit=3),
                lambda reply: {
                    "changes": [MessageToDict(it, always_print_fields_with_no_presence=True) for it in reply.changes],
                    "position": reply.position, "has_more": reply.has_more}),
            Row("FindWfRunsByValue", lambda: admin.FindWfRunsByValueRequest(variable="none", value="1"),
                lambda reply: {"wf_runs": [MessageToDict(it) for it in reply.wf_runs], "bookmark": reply.bookmark,
                               "schedules": []}),
            Row("EraseWfRuns", lambda: admin.EraseWfRunsRequest(),
                lambda reply: {"changes": reply.changes}),
            Row("ListBackups", lambda: admin.ListBackupsRequest(),
                lambda reply: {"backups": [backup(it) for it in reply.backups]}),
            Row("SetArchive", lambda: admin.SetArchiveRequest(), archive),
            Row("GetArchive", lambda: admin.GetArchiveRequest(), archive),
            Row("Backup", lambda: admin.BackupRequest(directory=f"{self.directory}/2"),
                lambda reply: {"directory": reply.directory, "bytes": reply.bytes}),
            Row("Join",
                lambda: admin.JoinRequest(contacted_address=self.client.address, machine_version=1_000, release="9"),
                lambda reply: {"server": reply.server, "cluster": reply.cluster, "copy_of": reply.copy_of,
                               "run_shards": reply.run_shards}),
            Row("ClusterStatus", lambda: admin.ClusterStatusRequest(), status),
            Row("CopyForMember", lambda: admin.CopyForMemberRequest(server=2, with_log=True),
                lambda reply: {"files": dict(reply.files)}),
            Row("PieceOfCopy", lambda: admin.PieceOfCopyRequest(server=2, name=self.copied_file(), offset=1),
                MessageToDict),
            Row("DrainServer", lambda: admin.DrainServerRequest(server=1, ends=True), none),
            Row("TransferShard", lambda: admin.TransferShardRequest(shard="0", to=2), none),
            Row("SplitShard", lambda: admin.SplitShardRequest(shard="none"), none),
            Row("RemoveServer", lambda: admin.RemoveServerRequest(server=2), none),
        ]  # fmt: skip

    def copied_file(self) -> str:
        """Returns the name of the largest file of the copy for server 2."""
        files = self.typed("CopyForMember", admin.CopyForMemberRequest(server=2, with_log=True)).files
        return max(files, key=lambda name: (files[name], name))


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    """A scene on a server of its own."""
    server, loop = ServerProcess(tmp_path / "data", "--health", "off", "--dashboard", "off"), EventLoopThread()
    try:
        with receiver() as url, Client(server.start(), loop, "both") as client:
            scene = Scene(client, tmp_path, url)
            yield scene
            scene.close()
    finally:
        loop.close()
        server.kill()


def test_responses_keep_their_json_form(scene: Scene) -> None:
    """Scripts find the keys that they know, with the content of the response."""
    rows = scene.rows()
    without_struct = {*WATCH_RPCS, *PERSONAL_RPCS, "GetCallerProfile", "PutBlob", "GetBlobChunk"}
    assert {row.rpc for row in rows} == set(SERVICE.methods_by_name) - without_struct
    for row in rows:
        if row.rpc in ("SplitShard", "TransferShard"):  # there is neither such a shard nor another voter
            with pytest.raises(grpc.RpcError):
                scene.typed(row.rpc, row.request())
            continue
        response = scene.typed(row.rpc, row.request())
        expected = row.expected(response)
        assert without_new_keys(as_json(response), expected) == expected, row.rpc
