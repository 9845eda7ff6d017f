"""The rights of workers: which tasks they get, and for how long (08/A-8, A-10, G-2)."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

import grpc
import pytest
from pydantic import SecretStr

from littlehorse._cli.commands.identity import _acls
from littlehorse._connection.admin.admin_pb2 import (
    PollStreamRequest,
    ReportProgressRequest,
    TaskProgress,
    WatchTaskAttemptRequest,
)
from littlehorse._runs.story import fetch_run_data
from littlehorse._values.passing.sending import send_content
from littlehorse.model import (
    CheckpointId,
    PollTaskRequest,
    PutCheckpointRequest,
    PutTaskDefRequest,
    PutTenantRequest,
    RegisterTaskWorkerRequest,
    ReportTaskRun,
    ReturnType,
    ServerACLs,
    TaskDefId,
    TaskRun,
    TaskStatus,
    TypeDefinition,
    VariableValue,
)
from littlehorse.worker.step_workers import for_workflow
from tests.server.security.callers import ADMIN, ALL_PERMISSIONS, Callers, acls
from tests.server.security.provider import HOUR, Provider
from tests.server.security.runs import PollStream, completed, deploy, deploy_task, start
from tests.support.driver import ServerProcess, eventually
from tests.worker.session.by_hand import session, success

REFUSED = "PERMISSION_DENIED"


@pytest.fixture(scope="module")
def provider() -> Iterator[Provider]:
    """An identity provider for all tests of this file: each test uses tokens of its own."""
    with Provider() as provider:
        yield provider


@pytest.fixture(scope="module")
def callers(provider: Provider, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callers]:
    """Callers of a server where only an admin has permissions."""
    server = ServerProcess(tmp_path_factory.mktemp("polls") / "data", *provider.flags)
    with Callers(server.start()) as callers:
        callers.lock()
        yield callers
    server.kill()


def test_readers_take_no_tasks(callers: Callers) -> None:
    """08/A-8: a poll takes a task from its worker and shows masked inputs, so the right to read is not enough. It is
    enough for everything that `lh runs describe` shows."""
    callers.put(ADMIN, "auditor", acls(("ACL_ALL_RESOURCES", "READ")))
    deploy_task(callers, "count")
    run = start(callers, "count")
    with PollStream(callers, "auditor", "count") as polls:
        assert polls.end() == REFUSED
    data = fetch_run_data(lambda rpc, request: callers.call("auditor", rpc, request), run.id)
    assert [task.status for task in data.tasks] == [TaskStatus.TASK_SCHEDULED]


def test_a_worker_for_one_task(callers: Callers) -> None:
    """08/A-10: rights for one TaskDef are enough to register, poll, store checkpoints and report, for it alone."""
    for task_def in ("charge", "refund"):
        deploy_task(callers, task_def)
    callers.put(ADMIN, "charger", acls(("ACL_TASK", "RUN"), ("ACL_TASK", "READ"), name="charge"))
    callers.put(ADMIN, "refunder", acls(("ACL_TASK", "RUN"), name="refund"))

    def register(task_def: str) -> str:
        request = RegisterTaskWorkerRequest(task_def_id=TaskDefId(name=task_def), task_worker_id="w")
        return callers.code("charger", "RegisterTaskWorker", request=request)

    assert (register("charge"), register("refund")) == ("OK", REFUSED)
    assert callers.code("charger", "GetTaskDef", request=TaskDefId(name="charge")) == "OK"
    with PollStream(callers, "charger", "refund") as polls:
        assert polls.end() == REFUSED
    start(callers, "charge")
    with PollStream(callers, "charger", "charge") as polls:
        task = polls.take()
    checkpoint = PutCheckpointRequest(task_run_id=task.task_run_id, value=VariableValue(int=1))
    for rpc, request in (("PutCheckpoint", checkpoint), ("ReportTask", completed(task))):
        assert callers.code("refunder", rpc, request=request) == REFUSED, rpc
        assert callers.code("charger", rpc, request=request) == "OK", rpc
    done: TaskRun = callers.call(ADMIN, "GetTaskRun", task.task_run_id)
    assert done.status == TaskStatus.TASK_SUCCESS


@pytest.mark.parametrize("task_def", ["noted", "masked-field", "masked-output"])
def test_only_workers_get_the_secret_of_a_checkpoint(callers: Callers, task_def: str) -> None:
    """09/E-3102: while the retry is running, which needs the secret."""
    secret = VariableValue(str="hush")
    stored = {
        "noted": send_content(SecretStr("hush")),
        "masked-field": VariableValue(struct={"struct": {"fields": {"pin": {"value": secret, "masked": True}}}}),
        "masked-output": secret,
    }[task_def]
    returns = {"return_type": {"primitive_type": "STR", "masked": task_def == "masked-output"}}
    callers.call(ADMIN, "PutTaskDef", PutTaskDefRequest(name=task_def, return_type=returns))
    deploy(callers, task_def, lambda thread: thread.execute(task_def, retries=1) and None)
    for caller, runs in (("reader", None), ("other-worker", "other"), ("own-worker", task_def)):
        rights = acls(("ACL_ALL_RESOURCES", "READ"))
        if runs is not None:
            rights.MergeFrom(acls(("ACL_TASK", "RUN"), name=runs))
        callers.put(ADMIN, caller, rights)
    start(callers, task_def)
    with PollStream(callers, "own-worker", task_def) as polls:
        id = polls.take().task_run_id
        callers.call("own-worker", "PutCheckpoint", PutCheckpointRequest(task_run_id=id, value=stored))
        failure = ReportTaskRun(task_run_id=id, status=TaskStatus.TASK_FAILED, error={"message": "down"})
        callers.call("own-worker", "ReportTask", failure)
        polls.poll()
        assert polls.take().total_observed_checkpoints == 1
        for caller in ("own-worker", ADMIN):
            assert callers.call(caller, "GetCheckpoint", CheckpointId(task_run=id)).value == stored
        for caller in ("reader", "other-worker"):
            assert b"hush" not in callers.call(caller, "GetCheckpoint", CheckpointId(task_run=id)).SerializeToString()


def test_polls_end_with_their_token(callers: Callers, provider: Provider) -> None:
    """08/G-2: a stream whose token has expired gets no task. The task goes to another worker, at its first attempt."""
    callers.put(ADMIN, "packer", ALL_PERMISSIONS)
    deploy_task(callers, "pack")
    expiry = int(time.time()) + 3
    provider.token_info["old"] = {"active": True, "scope": "lh", "client_id": "packer", "exp": expiry}
    with PollStream(callers, "old", "pack") as polls:
        eventually(lambda: time.time() > expiry, "the token has expired")
        run = start(callers, "pack")
        assert polls.end() == "UNAUTHENTICATED"
    with PollStream(callers, "packer", "pack") as polls:
        task = polls.take()
    assert (task.task_run_id.wf_run_id, task.attempt_number) == (run.id, 0)


def test_polls_continue_with_the_next_token(callers: Callers, provider: Provider) -> None:
    """08/G-2: published workers reconnect only after a minute, but their heartbeats have a new token at once."""
    callers.put(ADMIN, "sender", acls(("ACL_TASK", "RUN")))
    deploy_task(callers, "send")
    claims = {"active": True, "scope": "lh", "client_id": "sender"}
    expiry = int(time.time()) + 3
    provider.token_info |= {"first": claims | {"exp": expiry}, "second": claims | {"exp": expiry + HOUR}}
    heartbeat = RegisterTaskWorkerRequest(task_def_id=TaskDefId(name="send"), task_worker_id="w")
    with PollStream(callers, "first", "send") as polls:
        eventually(lambda: time.time() > expiry, "the first token has expired")
        callers.call("second", "RegisterTaskWorker", heartbeat)
        run = start(callers, "send")
        assert polls.take().task_run_id.wf_run_id == run.id


def bearer(token: str) -> tuple[str, str]:
    """Returns the header of a token."""
    return "authorization", f"Bearer {token}"


def test_a_session_has_the_rights_of_its_calls(callers: Callers) -> None:
    """04/TW-34l, 08/A-10: streams and calls for other TaskDefs and tenants are refused, and the session continues."""
    for task_def in ("weigh", "label"):
        deploy_task(callers, task_def)
        callers.put(ADMIN, f"{task_def}er", acls(("ACL_TASK", "RUN"), name=task_def))
    callers.call(ADMIN, "PutTenant", PutTenantRequest(id="acme"))
    start(callers, "weigh")
    with (
        session(callers.address, bearer("weigher")) as own,
        session(callers.address, bearer("labeler")) as other,
        session(callers.address, bearer(ADMIN), ("tenantid", "acme")) as foreign,
    ):
        assert other.end_of(other.poll("weigh")) == REFUSED
        foreign.poll("weigh")
        own.poll("weigh", heartbeat_timeout_ms=3_600_000)
        own.read_until(lambda: own.tasks)
        id = own.tasks[0].task_run_id
        requests = {
            "watch": WatchTaskAttemptRequest(task_run_id=id, is_heartbeat=True).SerializeToString(),
            "progress": ReportProgressRequest(progress=[TaskProgress(task_run_id=id, number=1)]).SerializeToString(),
            "report": success(own.tasks[0]),
        }
        assert foreign.codes("report", requests["report"]) == ["INVALID_ARGUMENT"]
        for kind, request in requests.items():
            assert (other.codes(kind, request), own.codes(kind, request)) == ([REFUSED], ["OK"]), kind
        assert other.tasks == foreign.tasks == []


def test_the_shared_queue_has_only_the_steps_of_a_workers_own_workflows(callers: Callers) -> None:
    """04/TW-83: a built-in step has the values of its run."""
    rights = _acls("task:run:python-step,task:run:python-step/*,task:run:ship-python-step")
    callers.put(ADMIN, "shipping", ServerACLs(acls=rights))
    foreign = [("python-step", "payroll"), ("python-step/payroll", ""), ("python-step", "")]
    with session(callers.address, bearer("shipping")) as worker:
        for number, (name, workflow) in enumerate([("python-step", "ship"), *foreign], start=100):
            poll = for_workflow(PollTaskRequest(task_def_id=TaskDefId(name=name), client_id="w"), workflow)
            worker.send(streams=[PollStreamRequest(number=number, poll=poll)])
            worker.send(streams=[PollStreamRequest(number=number, end=PollStreamRequest.HALF_CLOSE)])
            expected = "OK" if workflow == "ship" else REFUSED
            assert (worker.end_of(number), callers.code("shipping", "PollTask", request=poll)) == (expected, expected)


def test_only_workers_read_the_checkpoints_of_an_open_masked_task(callers: Callers) -> None:
    """04/TW-61: also before any attempt has reported."""
    returns = ReturnType(return_type=TypeDefinition(primitive_type="STR", masked=True))
    callers.call(ADMIN, "PutTaskDef", PutTaskDefRequest(name="unlock", return_type=returns))
    deploy(callers, "unlock", lambda thread: thread.execute("unlock") and None)
    callers.put(ADMIN, "auditor", acls(("ACL_ALL_RESOURCES", "READ")))
    start(callers, "unlock")
    with PollStream(callers, ADMIN, "unlock") as polls:
        id = polls.take().task_run_id
        callers.call(ADMIN, "PutCheckpoint", PutCheckpointRequest(task_run_id=id, value={"str": "1234"}, logs="1234"))
        read = [callers.call(caller, "GetCheckpoint", CheckpointId(task_run=id)) for caller in (ADMIN, "auditor")]
    assert [(it.value.str, it.logs) for it in read] == [("1234", "1234"), ("*****", "*****")]


@pytest.mark.parametrize("lost", ["token", "rights"])
def test_a_session_ends_with_its_token_or_its_rights(callers: Callers, provider: Provider, lost: str) -> None:
    """08/G-2: it gets no further task, and its report is not accepted."""
    name = f"wrap-{lost}"
    callers.put(ADMIN, name, ALL_PERMISSIONS)
    deploy_task(callers, name)
    start(callers, name)
    with PollStream(callers, ADMIN, name) as polls:
        task = polls.take()
    expiry = int(time.time()) + (3 if lost == "token" else HOUR)
    provider.token_info[lost] = {"active": True, "scope": "lh", "client_id": name, "exp": expiry}
    with session(callers.address, bearer(lost)) as ending:
        with contextlib.suppress(grpc.RpcError):  # on a slow machine, the token may have expired already
            ending.read_until(lambda: ending.responses)
        if lost == "token":
            eventually(lambda: time.time() > expiry, "the token has expired")
        else:
            callers.put(ADMIN, name, acls(("ACL_TASK", "READ")))
        with pytest.raises(grpc.RpcError) as end:
            ending.codes("report", success(task))
    assert end.value.code().name == ("UNAUTHENTICATED" if lost == "token" else "UNAVAILABLE")
    assert callers.call(ADMIN, "GetTaskRun", task.task_run_id).status == TaskStatus.TASK_RUNNING
