"""A client that may only start runs uses the workflows that others have registered for jobs."""

import pytest

from littlehorse.client import Client, NotAllowed
from littlehorse.config import LHConfig
from littlehorse.model import ExponentialBackoffRetryPolicy, WfRunId
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import ADMIN, ALL_PERMISSIONS, Callers, acls
from tests.support.driver import ServerProcess


async def export(customer: str) -> None:
    """The task of the jobs."""


def with_retries(thread: WorkflowThread) -> None:
    """The workflow that earlier releases registered for jobs with three retries."""
    backoff = ExponentialBackoffRetryPolicy(base_interval_ms=1000, multiplier=2.0, max_delay_ms=600_000)
    thread.execute("export", thread.declare_str("customer").required(), retries=3, exponential_backoff=backoff)


def test_a_caller_without_the_right_to_read_learns_that_its_run_has_started(open_server: ServerProcess) -> None:
    host, _, port = open_server.address.rpartition(":")
    with LHConfig() as config, Callers(open_server.address) as callers:
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        config.stub().PutWfSpec(Workflow("nap", lambda thread: thread.sleep(600)).compile())
        callers.put("anonymous", ADMIN, ALL_PERMISSIONS)
        callers.put("anonymous", "anonymous", acls(("ACL_WORKFLOW", "RUN")))
        with pytest.raises(NotAllowed, match="Run first has started, but cannot be read"):
            Client(config).workflow("nap", key="first").prepare().result()


def test_existing_options_need_no_right_to_register(open_server: ServerProcess) -> None:
    """09/PY-60: other options are refused, not ignored."""
    host, _, port = open_server.address.rpartition(":")
    with LHConfig() as config, Callers(open_server.address) as callers:
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        Client(config).run_task(export, "ada", timeout=600)
        config.stub().PutWfSpec(Workflow("task-export-3-retries", with_retries).compile())
        callers.put("anonymous", ADMIN, ALL_PERMISSIONS)
        callers.put("anonymous", "anonymous", acls(("ACL_ALL_RESOURCES", "READ"), ("ACL_WORKFLOW", "RUN")))
        client = Client(config)
        runs = [
            client.run_task(export, "ada"),
            client.run_task(export, "ada", timeout=600),
            client.run_task(export, "ada", retries=3),
        ]
        names = [config.stub().GetWfRun(WfRunId(id=run.id)).wf_spec_id.name for run in runs]
        assert names == ["task-export", "task-export", "task-export-3-retries"]
        with pytest.raises(NotAllowed):
            client.run_task(export, "ada", retries=4)
