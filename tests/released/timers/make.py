"""Saves the timers, queues, limits and correlation keys of `scenes.py`."""

import queue
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import grpc

from littlehorse import create_task_def, create_workflow_spec, model
from littlehorse._connection.admin import admin_pb2
from littlehorse._server.internal.record_pb2 import Deadline, RunRecord
from littlehorse.client import Client, Limit
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.shard.store import Store, StoreMemory
from tests.released.saving import saved_server
from tests.released.scenes import failure, post, report
from tests.released.specs import one_text
from tests.released.timers import program, scenes
from tests.released.timers.scenes import seconds_until
from tests.support import driver

# These deadlines are due as soon as they exist, so a server does not keep them until it stops.
MOMENTARY_KINDS = {"continue", "delete"}
# The end of the key of a run, a correlation key or a schedule: the end of a text, and the kind of the record.
RUN_KEY_END = b"\x00\x01\x02"


def put_definitions(config: LHConfig) -> None:
    """Registers everything that the runs use."""
    for name in ("failing", "running", "unserved"):
        create_task_def(one_text, name, config)
    text = model.ReturnType(return_type=model.TypeDefinition(primitive_type=model.VariableType.STR))
    retention = model.ExternalEventRetentionPolicy(seconds_after_put=seconds_until("event-retention"))
    correlation = model.CorrelatedEventConfig(ttl_seconds=seconds_until("correlated-event-ttl"))
    for request in (
        model.PutExternalEventDefRequest(name="go"),
        model.PutExternalEventDefRequest(name="unread", content_type=text, retention_policy=retention),
        model.PutExternalEventDefRequest(name="paid", content_type=text, correlated_event_config=correlation),
    ):
        config.stub().PutExternalEventDef(request)
    approved = model.UserTaskField(name="approved", type=model.VariableType.BOOL)
    config.stub().PutUserTaskDef(model.PutUserTaskDefRequest(name="form", fields=[approved]))
    for wf_spec in program.wf_specs():
        create_workflow_spec(wf_spec, config)
    deploy(*program.JOBS)
    deploy(program.abandon)


def leave_timers(client: Client, by_hand: driver.Client, moment: datetime) -> None:
    """Starts each timer of `scenes.TIMERS`."""
    for name in ("sleep", "task-retry", "event-timeout", "user-task-trigger", "abandon", "archive", "retention"):
        client.start(name, key=name)
    for key in scenes.SLEEPERS:
        client.start("sleep", key=key)
    client.start("sleep", key="overdue", inputs={"seconds": 60})
    for _ in range(2):
        report(by_hand, by_hand.take("failing"), error=failure())
    client.start("task-timeout", key="task-timeout")
    by_hand.take("running")
    client.task("unserved", key="task-expiry", expires=seconds_until("task-expiry"))("input")
    client.task("unserved", key="delayed-job", delay=seconds_until("delayed-start"))("input")
    client.workflow("waiting", key="delayed-start", delay=seconds_until("delayed-start"))()
    client.start("waiting", key="event-retention")
    post(by_hand, "event-retention", "unread")
    client.send_event("paid", "correlated-event-ttl", "never read")
    due = moment + timedelta(seconds=seconds_until("scheduled-start"))
    cron = f"{due.minute} {due.hour} * * *"
    client.schedule("scheduled", cron, key="scheduled-start", first_date=due.date(), last_date=due.date())


def leave_queues(client: Client, by_hand: driver.Client) -> None:
    """Leaves work that waits for a worker, a permit, or the other side of a correlation key."""
    for key in scenes.QUEUED:
        client.task(program.plain_job, key=key)(key)
    client.queue(program.paused_job).pause()
    client.task(program.paused_job, key="paused")("paused")
    for key, urgency in scenes.URGENCIES.items():
        client.task(program.limited_job, key=key)(key, "acme", urgency)
    client.task(program.rated_job, key="rated-0")("rated-0")
    report(by_hand, by_hand.take(program.rated_job.name), output=model.VariableValue())
    for key in ("rated-1", "rated-2"):
        client.task(program.rated_job, key=key)(key)
    client.put_limit(Limit("one-run", workflow="one-at-a-time", running=1))
    first = client.start("one-at-a-time", key="turn-0")
    driver.eventually(lambda: first.waits_for("go"), "the first run has its turn")
    client.start("one-at-a-time", key="turn-1")
    client.start("correlated", key="awaiting", inputs={"order": "late"})
    client.send_event("paid", "early", "before the upgrade")


@contextmanager
def attempt_with_heartbeats(client: Client, address: str) -> Iterator[None]:
    """Holds an attempt in a worker's session during the block."""
    client.start("task-timeout", key="heartbeat-check")
    poll = model.PollTaskRequest(task_def_id=model.TaskDefId(name="running"), client_id="by-hand")
    timeout_ms = scenes.HEARTBEAT_TIMEOUT // timedelta(milliseconds=1)
    stream = admin_pb2.PollStreamRequest(number=1, poll=poll, credits=1, heartbeat_timeout_ms=timeout_ms)
    requests: queue.Queue[bytes | None] = queue.Queue()
    requests.put(admin_pb2.WorkerSessionRequest(streams=[stream]).SerializeToString())
    (service,) = admin_pb2.DESCRIPTOR.services_by_name.values()
    with grpc.insecure_channel(address) as channel:
        responses = channel.stream_stream(f"/{service.full_name}/WorkerSession")(iter(requests.get, None))
        assert any(b"heartbeat-check" in response for response in responses)
        yield
        requests.put(None)


def check_stores(data_dir: Path) -> None:
    """Fails unless the stores have every kind of deadline, so that a release with a new kind must add a scene."""
    kinds = set()
    tables = set()
    for shard in ("0", "1"):
        with closing(Store(data_dir / "shards" / shard, StoreMemory.share(0, 1), read_only=True)) as store:
            for key, value in store.entries(b"", b"\xff"):
                tables.add(chr(key[0]))
                if key.startswith(b"T") and key.endswith(RUN_KEY_END):
                    kinds |= {deadline.WhichOneof("kind") for deadline in RunRecord.FromString(value[1:]).deadlines}
    missing = {field.name for field in Deadline.DESCRIPTOR.oneofs_by_name["kind"].fields} - kinds - MOMENTARY_KINDS
    assert not missing, sorted(missing)
    assert tables >= set("PQW"), "permits, queues and timers"


def save(commit: str) -> None:
    """Writes an archive for each way in which a server ends."""
    for end in scenes.ENDS:
        with (
            # While it waited for running tasks, the attempt without heartbeats would expire.
            saved_server(scenes.archive_of(commit, end), "--drain-seconds", "0") as server,
            closing(driver.EventLoopThread()) as loop,
            driver.Client(server.address, loop, "released") as by_hand,
            Client() as client,
        ):
            moment = datetime.now(UTC)
            server.data_dir.with_name("moment").write_text(moment.isoformat())
            put_definitions(by_hand.config)
            leave_queues(client, by_hand)
            leave_timers(client, by_hand, moment)
            with attempt_with_heartbeats(client, server.address):
                if end == "stopped":
                    assert server.terminate() == 0, server.log()
                    check_stores(server.data_dir)
                else:
                    server.kill()
