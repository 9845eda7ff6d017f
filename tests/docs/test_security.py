"""docs/security/secure-a-server.md works as written, and its principals have the described rights."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import grpc
import pytest
import requests

from littlehorse import create_workflow_spec
from littlehorse.model import LHStatus, PutUserTaskDefRequest, SearchWfRunRequest, WfRunId
from littlehorse.worker import LHTaskWorker
from littlehorse.workflow import Workflow, WorkflowThread
from tests.docs.pages import all_blocks
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess

PRINCIPALS = ("ann", "worker", "charger", "shop", "auditor", "other")


async def do_nothing() -> None:
    """A task."""


def order(thread: WorkflowThread) -> None:
    """One task for each of the two workers."""
    thread.execute("charge")
    thread.execute("pack")


def approval(thread: WorkflowThread) -> None:
    """A form for Bob's group."""
    thread.assign_user_task("approve", user_group="finance")


def answer_in_the_inbox(command: str, environment: dict[str, str]) -> None:
    """Starts a dashboard, and sends the requests with which its page logs in and completes the only task."""
    words = ["env", *shlex.split(command), "--listen", "127.0.0.1:0"]
    with ExitStack() as stack:
        dashboard = stack.enter_context(subprocess.Popen(words, env=environment, stdout=subprocess.PIPE, text=True))
        stack.callback(dashboard.terminate)
        assert dashboard.stdout is not None
        [(url, code)] = re.findall(r"is at (\S+) and asks for the code (\w+)", dashboard.stdout.readline())
        page = stack.enter_context(requests.Session())
        page.trust_env = False
        page.headers.update({"Origin": url.rstrip("/"), "X-Littlehorse-Dashboard": "1"})
        page.post(f"{url}api/login", json={"place": url, "token": code}).raise_for_status()
        [task] = page.get(f"{url}api/view/inbox").json()["free"]
        request = {"userTaskRunId": {"wfRunId": {"id": task["run"]}, "userTaskGuid": task["task"]}, "userId": "bob"}
        page.post(f"{url}api/form/CompleteUserTaskRun", json={"request": request, "texts": {}}).raise_for_status()


def test_a_server_is_secured(repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the address of the server differs. The workers of a shop have just the rights of the example."""
    start, commands, dashboard = (block.text for block in all_blocks(repository / "docs/security/secure-a-server.md"))
    monkeypatch.chdir(tmp_path)
    authority = Authority(tmp_path)
    for name in ("server", "bob", *PRINCIPALS):
        authority.issue(name, name)
    program, address = shlex.split(start)[:3], shlex.split(start)[3:5]
    assert (program, address) == (["lh", "server", "start"], ["--listen", "0.0.0.0:2023"])
    server = ServerProcess(tmp_path / "data", *shlex.split(start)[5:])
    host, _, port = server.start().rpartition(":")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "LHC_API_HOST": host, "LHC_API_PORT": port}
    seconds = DEADLINE_SECONDS * len(commands.splitlines())
    done = subprocess.run(["sh", "-ec", commands], env=environment, capture_output=True, text=True, timeout=seconds)
    assert done.returncode == 0, done.stderr
    loop = EventLoopThread()

    def client(name: str) -> Client:
        files = {"LHC_CA_CERT": "ca.pem", "LHC_CLIENT_CERT": f"{name}.pem", "LHC_CLIENT_KEY": f"{name}.key"}
        return Client(server.address, loop, name, {"LHC_API_PROTOCOL": "TLS", **files})

    with ExitStack() as stack:
        stack.callback(loop.close)
        stack.callback(server.kill)
        ann, worker, charger, shop, auditor, other = (stack.enter_context(client(name)) for name in PRINCIPALS)
        for task in ("charge", "pack"):
            LHTaskWorker(do_nothing, task, ann.config).register_task_def()
        for name in ("order-1", "refund-1"):
            create_workflow_spec(Workflow(name, order), ann.config)
        charger.serve("charge", do_nothing)
        worker.serve("pack", do_nothing)
        run = shop.start("order-1", "first")
        assert ann.wait(run).status == LHStatus.COMPLETED
        assert auditor.stub.SearchWfRun(SearchWfRunRequest()).results == [WfRunId(id="first")]
        for caller, name in ((shop, "refund-1"), (auditor, "order-1"), (other, "order-1")):
            with pytest.raises(grpc.RpcError) as refused:
                caller.start(name)
            assert refused.value.code() is grpc.StatusCode.PERMISSION_DENIED
        ann.stub.PutUserTaskDef(PutUserTaskDefRequest(name="approve"))
        create_workflow_spec(Workflow("approval", approval), ann.config)
        run = ann.start("approval")
        answer_in_the_inbox(dashboard, environment | {"LHC_API_PROTOCOL": "TLS", "LHC_CA_CERT": "ca.pem"})
        assert ann.wait(run).status == LHStatus.COMPLETED
