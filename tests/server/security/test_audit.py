"""The audit log (docs/security/audit-log.md): administrative changes, refused calls, and nothing else."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import CancelWfRunRequest, EraseWfRunsRequest, SetVariableRequest
from littlehorse.model import (
    DeletePrincipalRequest,
    PollTaskRequest,
    PrincipalId,
    PutTaskDefRequest,
    RunWfRequest,
    ServerACLs,
    StopWfRunRequest,
    TaskDefId,
    VariableValue,
    WfRunId,
)
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess, eventually
from tests.wire.calls.test_tls import refused, settings

Line = dict[str, Any]


def lines(file: Path) -> list[Line]:
    """Returns the present lines of the log."""
    return [json.loads(line) for line in file.read_text().splitlines()]


def wait_for_line(file: Path, wanted: Callable[[Line], bool], what: str) -> Line:
    """Waits for a line and returns it."""
    return eventually(lambda: next(filter(wanted, lines(file)), None), what)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Path of the log."""
    return tmp_path / "audit.log"


@pytest.fixture
def callers(tmp_path: Path, provider: Provider, file: Path) -> Iterator[Callers]:
    """Callers of a server with this log, where only an admin has permissions."""
    server = ServerProcess(tmp_path / "data", "--audit-log", str(file), *provider.flags)
    with Callers(server.start()) as callers:
        callers.lock()
        yield callers
        assert server.terminate() == 0, server.log()


def test_changes_are_logged(callers: Callers, file: Path) -> None:
    """The log has changes with their result, but no calls of applications."""
    callers.put(ADMIN, "clerk", acls(("ACL_WORKFLOW", "RUN")))
    stop = StopWfRunRequest(wf_run_id=WfRunId(id="order-1"))
    assert callers.code("clerk", "StopWfRun", request=stop) == "NOT_FOUND"
    line = wait_for_line(file, lambda line: line["rpc"] == "StopWfRun", "the stop is reported")
    del line["time"]
    assert line == {
        "event": "change",
        "rpc": "StopWfRun",
        "request": {"wf_run_id": {"id": "order-1"}},
        "tenant": "default",
        "principal": "clerk",
        "identity": "clerk",
        "address": "127.0.0.1",
        "result": "NOT_FOUND",
    }
    (granted,) = [line for line in lines(file) if line.get("request", {}).get("id") == "clerk"]
    assert granted["principal"] == ADMIN
    assert granted["request"]["global_acls"] == {"acls": [{"resources": ["ACL_WORKFLOW"], "allowed_actions": ["RUN"]}]}
    assert callers.code("clerk", "RunWf", request=RunWfRequest(wf_spec_name="order")) != "PERMISSION_DENIED"
    callers.call(ADMIN, "DeletePrincipal", DeletePrincipalRequest(id=PrincipalId(id="clerk")))
    wait_for_line(file, lambda line: line["rpc"] == "DeletePrincipal", "the last change is reported")
    assert "RunWf" not in {line["rpc"] for line in lines(file)}


def test_erasures_are_logged(callers: Callers, file: Path) -> None:
    """With the ids of the runs, but not with the value that they were found by."""
    request = EraseWfRunsRequest(wf_runs=[WfRunId(id="order-1")])
    assert callers.code(ADMIN, "lhadmin.Admin/EraseWfRuns", request=request) == "OK"
    line = wait_for_line(file, lambda line: line["rpc"] == "EraseWfRuns", "the erasure is reported")
    assert (line["principal"], line["request"]) == (ADMIN, {"wf_runs": [{"id": "order-1"}]})


def test_corrections_are_logged(callers: Callers, file: Path) -> None:
    """03/E-751: with the names of run and variable, but not with the value, which may be secret."""
    value = VariableValue(str="canary")
    request = SetVariableRequest(wf_run_id=WfRunId(id="order-1"), name="card", value=value)
    assert callers.code(ADMIN, "lhadmin.Admin/SetVariable", request=request) == "NOT_FOUND"
    line = wait_for_line(file, lambda line: line["rpc"] == "SetVariable", "the correction is reported")
    assert (line["principal"], line["request"]) == (ADMIN, {"wf_run_id": {"id": "order-1"}, "name": "card"})


def test_cancellations_are_logged(callers: Callers, file: Path) -> None:
    """03/E-710: with the run, but not with the reason, which may name a person."""
    request = CancelWfRunRequest(wf_run_id=WfRunId(id="order-1"), reason="canary")
    assert callers.code(ADMIN, "lhadmin.Admin/CancelWfRun", request=request) == "NOT_FOUND"
    line = wait_for_line(file, lambda line: line["rpc"] == "CancelWfRun", "the cancellation is reported")
    assert (line["principal"], line["request"]) == (ADMIN, {"wf_run_id": {"id": "order-1"}})


def test_refused_calls_are_logged(callers: Callers, provider: Provider, file: Path) -> None:
    """For all reasons: permission, name, tenant, token. Repeated refusals share a line, and no token is logged."""
    provider.token_info["stolen"] = {"active": False}
    callers.put(ADMIN, "payer", acls(("ACL_TASK", "ALL_ACTIONS"), prefix="pay-"))
    poll = PollTaskRequest(task_def_id=TaskDefId(name="other"), client_id="w")
    for caller, rpc, tenant, request in (
        ("payer", "GetWfRun", None, None),
        ("payer", "PutTaskDef", None, PutTaskDefRequest(name="other")),
        ("payer", "PollTask", None, poll),
        (ADMIN, "RunWf", "nowhere", None),
        ("stolen", "Whoami", None, None),
    ):
        for _ in range(3):
            assert callers.code(caller, rpc, tenant, request) in ("PERMISSION_DENIED", "UNAUTHENTICATED")

    def refusals() -> list[Line]:
        return [line for line in lines(file) if line["event"] == "refusal"]

    eventually(lambda: sum(line.get("times", 1) for line in refusals()) >= 15, "all of them are reported")
    reported = {(line["rpc"], line.get("principal"), line["tenant"], line["reason"][:19]) for line in refusals()}
    assert reported == {
        ("GetWfRun", "payer", "default", "Missing permissions"),
        ("PutTaskDef", "payer", "default", "Missing permissions"),
        ("PollTask", "payer", "default", "Missing permissions"),
        ("RunWf", ADMIN, "nowhere", "Tenant not allowed"),
        ("Whoami", None, "default", "Token is not active"),
    }
    assert "stolen" not in file.read_text()


def test_a_revoked_permission_ends_a_waiting_poll(callers: Callers, file: Path) -> None:
    """08/G-2: the stream ends at once, without a message from the worker, and the refusal is logged."""
    callers.put(ADMIN, "worker", acls(("ACL_TASK", "RUN")))
    polls: SimpleQueue[bytes] = SimpleQueue()
    polls.put(PollTaskRequest(task_def_id=TaskDefId(name="charge"), client_id="w").SerializeToString())
    stream = callers.stream("worker", "PollTask", iter(polls.get, b"end"))
    callers.put(ADMIN, "other", ServerACLs())
    assert stream.is_active(), "the right of others does not matter"
    callers.put(ADMIN, "worker", ServerACLs())
    with pytest.raises(grpc.RpcError) as ended:
        next(stream)
    polls.put(b"end")
    assert ended.value.code() is grpc.StatusCode.PERMISSION_DENIED
    wait_for_line(file, lambda line: line["rpc"] == "PollTask" and line["event"] == "refusal", "the end is reported")


def test_clients_without_certificate_are_logged(tmp_path: Path, file: Path) -> None:
    """08/L-6: such a client cannot make a call, but its connection is logged."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("server", "server")
    tls = [
        "--tls-cert",
        str(certificate),
        "--tls-key",
        str(key),
        "--client-ca",
        str(authority.certificate),
        "--admin",
        "ann",
    ]
    server = ServerProcess(tmp_path / "data", "--audit-log", str(file), *tls)
    server.start()
    assert refused(settings(server, authority)) is grpc.StatusCode.UNAVAILABLE
    line = wait_for_line(file, lambda line: line["event"] == "refusal", "the refused connection is logged")
    assert (line["address"], line["result"]) == ("127.0.0.1", "UNAUTHENTICATED")
    assert "rpc" not in line
    server.kill()


@pytest.fixture
def server_with_log(tmp_path: Path) -> Iterator[Callable[[Path], ServerProcess]]:
    """Starts a server without authentication, with its log in a file."""
    server = ServerProcess(tmp_path / "data")

    def start(file: Path) -> ServerProcess:
        server.arguments = ("--audit-log", str(file))
        server.start()
        return server

    yield start
    server.kill()


def test_the_log_is_reopened(server_with_log: Callable[[Path], ServerProcess], file: Path) -> None:
    """After SIGHUP, which logrotate sends."""
    server = server_with_log(file)
    with Callers(server.address) as callers:
        callers.call("", "PutTaskDef", PutTaskDefRequest(name="before"))
        wait_for_line(file, lambda line: line.get("request") == {"name": "before"}, "the first line")
        old = file.rename(file.with_suffix(".1"))
        server.process.send_signal(signal.SIGHUP)
        eventually(file.exists, "there is a new file")
        callers.call("", "PutTaskDef", PutTaskDefRequest(name="after"))
        wait_for_line(file, lambda line: line.get("request") == {"name": "after"}, "the second line")
        assert len(lines(old)) == 1


def test_a_full_disk_stops_no_call(server_with_log: Callable[[Path], ServerProcess]) -> None:
    """The server's log reports it, and calls succeed."""
    server = server_with_log(Path("/dev/full"))
    with Callers(server.address) as callers:
        callers.call("", "PutTaskDef", PutTaskDefRequest(name="a"))
        eventually(lambda: "the audit log cannot be written: No space left" in server.log(), "it is reported")
        callers.call("", "PutTaskDef", PutTaskDefRequest(name="b"))
        callers.call("", "Whoami", Empty())
    assert server.terminate() == 0
