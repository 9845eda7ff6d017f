"""Secrets do not leak: the tests search all output for canaries in tokens, keys and masked values."""

from __future__ import annotations

import re
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import grpc
import pytest

from littlehorse.model import (
    ERROR,
    ListNodeRunsRequest,
    ListTaskRunsRequest,
    ListVariablesRequest,
    PollTaskRequest,
    PollTaskResponse,
    PutTaskDefRequest,
    ReportTaskRun,
    RunWfRequest,
    ScheduledTask,
    SearchVariableRequest,
    SearchWfRunRequest,
    TaskDefId,
    TypeDefinition,
    VariableDef,
    VariableMatch,
    VariableValue,
    WfRunId,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.certificates import Authority
from tests.server.security.provider import SERVER_SECRET, Provider
from tests.support.driver import ServerProcess, eventually

RUN = WfRunId(id="order-1")
PIN, TOKEN, KEY = "canary-of-pin", "canary-of-token", "canary-of-key"


def order(thread: WorkflowThread) -> None:
    """A workflow whose last step fails, because the PIN is no number."""
    pin = thread.declare_str("pin").searchable().masked()
    thread.declare_str("item").searchable()
    number = thread.declare_int("number")
    thread.execute("charge", pin)
    number.assign(pin.cast_to_int())


class Shop:
    """A client with one order."""

    def __init__(self, callers: Callers) -> None:
        self.callers = callers
        callers.lock()
        pin = VariableDef(name="pin", type_def=TypeDefinition(primitive_type="STR", masked=True))
        callers.call(ADMIN, "PutTaskDef", PutTaskDefRequest(name="charge", input_vars=[pin]))
        callers.call(ADMIN, "PutWfSpec", Workflow("order", order).compile())
        callers.put(ADMIN, "reader", acls(("ACL_WORKFLOW", "READ")))
        variables = {"pin": VariableValue(str=PIN), "item": VariableValue(str="book")}
        callers.call(ADMIN, "RunWf", RunWfRequest(wf_spec_name="order", id=RUN.id, variables=variables))

    def charge(self) -> ScheduledTask:
        """Executes the task; returns it."""
        polls: SimpleQueue[bytes] = SimpleQueue()
        polls.put(PollTaskRequest(task_def_id=TaskDefId(name="charge"), client_id="w").SerializeToString())
        response = next(self.callers.stream(ADMIN, "PollTask", iter(polls.get, b"end")))
        polls.put(b"end")
        task = PollTaskResponse.FromString(response).result
        report = ReportTaskRun(task_run_id=task.task_run_id, status="TASK_SUCCESS", attempt_number=task.attempt_number)
        report.time.GetCurrentTime()
        self.callers.call(ADMIN, "ReportTask", report)
        return task

    def visible_text(self) -> str:
        """Returns everything that clients can read about the run."""
        reads: dict[str, Any] = {
            "GetWfRun": RUN,
            "ListNodeRuns": ListNodeRunsRequest(wf_run_id=RUN),
            "ListTaskRuns": ListTaskRunsRequest(wf_run_id=RUN),
            "ListVariables": ListVariablesRequest(wf_run_id=RUN),
        }
        return "\n".join(str(self.callers.call(ADMIN, rpc, request)) for rpc, request in reads.items())


@pytest.fixture
def audited(tmp_path: Path, provider: Provider) -> Iterator[ServerProcess]:
    """A server with an audit log."""
    process = ServerProcess(tmp_path / "data", "--audit-log", str(tmp_path / "audit.log"), *provider.flags)
    process.start()
    yield process
    process.kill()


def test_secrets_are_only_where_they_are_needed(audited: ServerProcess, provider: Provider, tmp_path: Path) -> None:
    """01/MSK-1 to MSK-3, 08/N-8: no log, error, metric or audit line has a token, a password or a masked value."""
    provider.token_info[TOKEN] = {"active": False}
    with Callers(audited.address) as callers:
        shop = Shop(callers)
        assert shop.charge().variables[0].value.str == PIN, "the worker needs it"
        eventually(lambda: callers.call(ADMIN, "GetWfRun", RUN).status == ERROR, "the conversion fails")
        visible = shop.visible_text()
        assert re.search(r"Cannot parse \S+\*{5}\S+ as INT", visible)
        assert callers.code(TOKEN, "Whoami") == "UNAUTHENTICATED"
        wrong = RunWfRequest(wf_spec_name="order", variables={"number": VariableValue(str=PIN)})
        with pytest.raises(grpc.RpcError) as refused:
            callers.call(ADMIN, "RunWf", wrong)
        probes = re.search(r"probes and metrics are at (\S+)", audited.log())
        assert probes is not None
        for page in ("metrics", "status"):
            with urllib.request.urlopen(f"{probes[1].rstrip('/')}/{page}") as response:
                visible += response.read().decode()
    assert audited.terminate() == 0
    assert "lh_connections" in visible
    assert "coreState" in visible
    searched = visible + str(refused.value) + audited.log() + (tmp_path / "audit.log").read_text()
    assert [canary for canary in (PIN, TOKEN, SERVER_SECRET) if canary in searched] == []
    stored = b"".join(path.read_bytes() for path in audited.data_dir.rglob("*") if path.is_file())
    assert PIN.encode() in stored, "this is where it belongs"
    assert [canary for canary in (TOKEN, SERVER_SECRET) if canary.encode() in stored] == []


def test_a_wrong_key_is_not_quoted(tmp_path: Path) -> None:
    """The content of the file may be a valid key for another purpose."""
    certificate, _ = Authority(tmp_path).issue("server", "server")
    key = tmp_path / "wrong.key"
    key.write_text(f"-----BEGIN PRIVATE KEY-----\n{KEY}\n-----END PRIVATE KEY-----\n")
    server = ServerProcess(tmp_path / "data", "--tls-cert", str(certificate), "--tls-key", str(key))
    with pytest.raises(AssertionError, match=r"wrong\.key contains no private key") as refused:
        server.start()
    assert KEY not in str(refused.value)


def test_searches_do_not_reveal_masked_values(server: ServerProcess) -> None:
    """07/V-8, W-7: searching by a masked value needs the permission to change the workflow: readers could guess it."""
    with Callers(server.address) as callers:
        Shop(callers)

        def searches(name: str, value: str) -> list[tuple[str, Any]]:
            wanted = VariableValue(str=value)
            match = VariableMatch(var_name=name, value=wanted)
            return [
                ("SearchWfRun", SearchWfRunRequest(wf_spec_name="order", variable_filters=[match])),
                ("SearchVariable", SearchVariableRequest(wf_spec_name="order", var_name=name, value=wanted)),
            ]

        for rpc, request in searches("pin", PIN) + searches("pin", "wrong") + searches("pin", "*****"):
            assert callers.code("reader", rpc, request=request) == "PERMISSION_DENIED"
        for rpc, request in searches("item", "book"):
            assert len(callers.call("reader", rpc, request).results) == 1
        for rpc, request in searches("pin", PIN):
            assert len(callers.call(ADMIN, rpc, request).results) == 1

        def unmasked(thread: WorkflowThread) -> None:
            thread.declare_str("pin").searchable()

        callers.call(ADMIN, "PutWfSpec", Workflow("order", unmasked).compile())
        for rpc, request in searches("pin", PIN):
            assert callers.code("reader", rpc, request=request) == "PERMISSION_DENIED", "older runs have it masked"
