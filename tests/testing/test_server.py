"""`littlehorse.testing` provides a separate server for tests."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from littlehorse import create_external_event_def, create_task_def, create_workflow_spec, model
from littlehorse.client import Client, NotFound
from littlehorse.config import LHConfig
from littlehorse.model.external_event_pb2 import CorrelatedEventConfig
from littlehorse.testing import Server
from littlehorse.testing.plugin import set_environment
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import eventually


async def brew(drink: str) -> str:
    return drink


def order(thread: WorkflowThread) -> None:
    thread.declare_str("drink")
    thread.wait_for_event("paid")


def leave_something_of_each_kind() -> None:
    """Creates runs, events and definitions; some of the events are for runs that do not exist."""
    config = LHConfig()
    create_task_def(brew, "brew", config)
    create_external_event_def("paid", config, correlated_event_config=CorrelatedEventConfig())
    create_workflow_spec(Workflow("order", order), config)
    stub = config.stub()
    stub.PutUserTaskDef(model.PutUserTaskDefRequest(name="approval"))
    stub.PutWorkflowEventDef(model.PutWorkflowEventDefRequest(name="shipped"))
    stub.ScheduleWf(model.ScheduleWfRequest(wf_spec_name="order", cron_expression="0 0 1 1 *"))
    with Client(config) as client:
        for number in range(3):
            client.start("order", key=f"{number}")
        assert client.run("never started").send_event("paid", event_id="early", if_missing="keep"), (
            "an event is left from before"
        )
        assert client.send_event("paid", "nobody waits for it"), "a correlated event is left from before"
    config.close()


def test_each_test_finds_an_empty_server(lh_server: Server) -> None:
    """Objects of one test are removed before the next one, however they were created."""
    leave_something_of_each_kind()
    lh_server.forget_everything()
    with LHConfig() as config:
        stub = config.stub()
        found = [
            stub.SearchWfRun(model.SearchWfRunRequest()),
            stub.SearchWfSpec(model.SearchWfSpecRequest()),
            stub.SearchTaskDef(model.SearchTaskDefRequest()),
            stub.SearchUserTaskDef(model.SearchUserTaskDefRequest()),
            stub.SearchExternalEventDef(model.SearchExternalEventDefRequest()),
            stub.SearchWorkflowEventDef(model.SearchWorkflowEventDefRequest()),
            stub.SearchScheduledWfRun(model.SearchScheduledWfRunRequest(wf_spec_name="order")),
        ]
        assert [list(page.results) for page in found] == [[]] * len(found)
    with Client() as client, pytest.raises(NotFound):
        client.run("0").status()
    leave_something_of_each_kind()  # events and all other objects can be created again


def test_client_settings_do_not_affect_tests(lh_server_of_session: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Client settings of the surrounding environment are removed during a test and restored afterwards."""
    monkeypatch.setenv("LHC_API_HOST", "nowhere.invalid")
    monkeypatch.setenv("LHC_API_PROTOCOL", "TLS")
    monkeypatch.setenv("LHW_TASK_WORKER_VERSION", "7")
    with pytest.MonkeyPatch.context() as of_the_test:
        set_environment(lh_server_of_session, of_the_test)
        config = LHConfig()
        assert (config.bootstrap_server, config.is_secure()) == (lh_server_of_session.address, False)
        assert config.worker_version == ""
    assert os.environ["LHC_API_HOST"] == "nowhere.invalid"


def test_a_server_that_does_not_start_says_why(monkeypatch: pytest.MonkeyPatch) -> None:
    """The error contains the server's own message."""
    monkeypatch.setattr("littlehorse.testing.server.sys.executable", "/bin/false")
    with pytest.raises(RuntimeError, match="did not start: it said nothing"):
        Server().__enter__()


PROGRAM = """
import os, signal
from littlehorse.testing import Server

server = Server().__enter__()
print(server.address, server._folder.name, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


def test_a_server_ends_with_a_program_that_is_killed() -> None:
    """Neither the process nor its data stay behind."""
    killed = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=60, check=False)
    address, folder = killed.stdout.split()
    host, port = address.split(":")

    def is_gone() -> bool:
        with socket.socket() as client:
            return client.connect_ex((host, int(port))) != 0 and not Path(folder).exists()

    eventually(is_gone, "the server ends and its folder is deleted")


def test_another_python_runs_the_server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """For tests in an environment with the SDK alone. A wrong path is named."""
    python = tmp_path / "python"
    monkeypatch.setenv("LH_TESTING_PYTHON", str(python))
    with pytest.raises(RuntimeError, match=r"LH_TESTING_PYTHON is .*python', which is not a program"):
        Server()
    python.write_text(f'#!/bin/sh\ntouch "$0.used"\nexec {sys.executable} "$@"\n')
    python.chmod(0o755)
    with Server() as server:
        assert server.address
    assert (tmp_path / "python.used").exists()
