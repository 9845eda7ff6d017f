"""Where and why a run has failed is stored, so the text of an error changes neither that nor its cause."""

from __future__ import annotations

import contextlib
import random
import shlex
import time
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pytest

from littlehorse import model
from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest, RerunWfRunRequest, SearchInboxRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse._connection.refusals import reason_of
from littlehorse._runs.fallback.messages import has_pasted_cause, pasted_cause
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._runs.story.outcome import outcome_of, root_failure
from littlehorse._runs.story.run_data import list_node_runs
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.incidents import incidents_of
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import steps
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.testing import Server
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.cli.conftest import Result, lh
from tests.runs.story import failing
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually

__all__ = ["lh"]
Lh = Callable[[str], Result]
PARTS = (
    "The WfRun was cancelled", "A newer run has taken the place of this one: ", "Child WfRun failed: ",
    "Child thread 1 failed with TASK_FAILURE: ", "Task execution failed: ", "unhandled errors in a TaskGroup",
    '\nTraceback (most recent call last):\n  File "a.py", line 1, in pay\nKeyError: tea', "order 2024-acme-TASK",
    "Failed evaluating edge with sink node 3-pay-TASK: ", "\x1b[31m", "\x1b[0m", "HTTP 503", "HTTP 401", ": *****",
    "it failed at pay, line 3: ", "c-1a2b3c4d", "…", "Ann", "Bob", "'", "\n", " ",
)  # fmt: skip


def hostile_texts(count: int) -> list[str]:
    """Returns texts of which each begins with another part."""
    chance = random.Random(count)
    return [first + "".join(chance.choices(PARTS, k=3)) for first in [PARTS[0], *chance.sample(PARTS[1:], count - 1)]]


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    """A client of a server that the environment names, while the workers run."""
    with Server() as server, pytest.MonkeyPatch.context() as environment:
        for name, value in server.settings.items():
            environment.setenv(name, value)
        names = ("batch", "declined", "checked", "grouped", "pages", "request", "claim", "screened")
        loop, workers = EventLoopThread(), server.workers(*(getattr(failing, name) for name in names))
        loop.run(workers.__aenter__())
        with Client() as connected:
            yield connected
        loop.run(workers.__aexit__(None, None, None))
        loop.close()


@pytest.fixture(scope="module")
def call(client: Client) -> Callable[[str, Any], Any]:
    config = LHConfig()
    stub, channel = config.stub(), config.channel()
    return lambda rpc, request: (getattr(stub, rpc, None) or rpc_on(channel, rpc))(request, timeout=DEADLINE_SECONDS)


def causes_of(call: Any, runs: int, *workflows: str) -> list[Any]:
    """Returns the causes of these workflows, once the server has counted this many runs."""

    def counted() -> list[Any]:
        failures = call("CountWfRuns", CountWfRunsRequest(by_cause=True)).failures
        found = [it for it in failures if it.wf_spec in workflows]
        return found if sum(it.runs for it in found) == runs else []

    return eventually(counted, "the failures are counted")


@pytest.mark.parametrize("count", [5, pytest.param(len(PARTS), marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    ("name", "step", "cause", "prefix"),
    [
        ("payout", "transfer", "ConnectionError", "ConnectionError: "),
        ("batch", "payout", "ConnectionError at transfer in payout", "ConnectionError: "),
        ("declined", "decline", "cancelled", ""),
        ("checked", "checked", "ValueError in checked, line 37", "ValueError: "),
        ("grouped", "grouped", "ExceptionGroup in grouped, line 42 after ConnectionError at transfer", None),
    ],
)
def test_a_text_changes_no_outcome(
    client: Client, call: Any, name: str, step: str, cause: str, prefix: str | None, count: int
) -> None:
    """03/E-1220, 03/E-1221, 03/E-1222, 03/E-1223: and the text itself is shown unchanged."""
    runs = {text: client.start(getattr(failing, name), text) for text in hostile_texts(count)}
    for text, run in runs.items():
        run.wait(DEADLINE_SECONDS)
        found = root_failure(call("GetWfRun", run.wf_run_id))
        assert found is not None, text
        assert (found.outcome.kind, found.title, found.cause) == (RunOutcome.FAILED, step, cause), text
        assert prefix is None or found.text.split() == f"{prefix}{text}".split()
        assert run.explain().startswith(f"it failed at {step}, line"), text


def test_each_raise_that_the_server_executes_is_a_cause(client: Client, call: Any) -> None:
    """03/E-1411"""
    for is_late, text in enumerate(hostile_texts(4)):
        client.start(failing.screened, text, is_late % 2 == 1)
    causes = [(it.cause.partition(" (#")[0], it.runs) for it in causes_of(call, 4, "screened")]
    assert causes == [("ValueError in screened", 2)] * 2


def test_one_outage_is_one_incident(client: Client, call: Any, lh: Lh) -> None:
    """03/E-1223, 03/E-1224: its parents belong to it, and its id selects its runs."""

    def built(wf: WorkflowThread) -> None:
        text = wf.declare_str("text").required()
        branch = wf.spawn_thread(lambda thread: thread.execute("transfer", text) and None, "branch")
        wf.wait_for_threads(SpawnedThreads(fixed_threads=[branch]))

    call("PutWfSpec", Workflow("built", built).compile())
    call("PutWfSpec", Workflow("above", _parent_of_built).compile())
    texts = hostile_texts(4)
    runs = [client.start("above", inputs={"text": text}) for text in texts] + [
        client.start("built", inputs={"text": "Ann"})
    ]
    assert {run.wait(DEADLINE_SECONDS) for run in runs} == {"ERROR"}
    [incident] = incidents_of(causes_of(call, 9, "built", "above"))
    assert (incident.cause.step, incident.cause.runs, [it.runs for it in incident.parents]) == ("transfer", 5, [4])
    assert incident.cause.cause_id in lh(f"runs describe {runs[-1].id}").out
    assert "No run matched" in lh(f"repairs rescue above --cause {incident.cause.cause_id}").out
    assert "same error again" in lh(f"repairs rescue above --cause {incident.parents[0].cause_id}").out

    # A run of an earlier release has the same outcome, except for the class.
    stored = call("GetWfRun", runs[-1].wf_run_id)
    expected = outcome_of(stored)
    expected.original.ClearField("exception")
    expected.original.message = f"Task execution failed: {expected.original.message}"
    stored.DiscardUnknownFields()
    assert outcome_of(stored, list_node_runs(call, stored.id)) == expected
    assert (expected.failed_thread, len(expected.path)) == (1, 2)


def test_a_rerun_resolves_a_failure(client: Client, call: Any) -> None:
    """03/E-1225: although the numbers of runs are as before."""
    call("PutWfSpec", Workflow("resolved", lambda wf: wf.execute("transfer", "Ann") and None).compile())
    run = client.start("resolved")
    causes_of(call, 1, "resolved")
    rerun = call("RerunWfRun", RerunWfRunRequest(wf_run_id=run.wf_run_id, position=1))
    assert outcome_of(call("GetWfRun", run.wf_run_id)).rerun == rerun.id.id
    call("DeleteWfRun", model.DeleteWfRunRequest(id=rerun.id))
    request = CountWfRunsRequest(wf_spec="resolved", by_cause=True)
    counted = eventually(lambda: (it := call("CountWfRuns", request)).taken_over and it, "it is resolved")
    assert not [it for it in counted.failures if it.last_run == run.id]


def _parent_of_built(wf: WorkflowThread) -> None:
    wf.wait_for_child_wf(wf.run_wf("built", {"text": wf.declare_str("text").required()}))


def test_deep_children_do_not_hide_the_reason(client: Client) -> None:
    """03/E-1222."""
    run = client.start(failing.pages, 4)
    run.wait(DEADLINE_SECONDS)
    assert run.explain() == "it failed at pages, line 48: Child WfRun failed: ConnectionError: the last page"


def test_a_timeout_is_the_deadline_of_a_user_task(client: Client, call: Any) -> None:
    """03/E-1226: the earliest of those that would cancel it."""
    for form in ("direct", "gather", "group", "later", "shielded"):
        client.start(failing.request, form, key=form)

    def minutes() -> dict[str, int | None] | None:
        tasks = call("SearchInbox", SearchInboxRequest(groups=["office"])).tasks
        left = {it.task.id.wf_run_id.id: it.deadline.due_ms and it.deadline.due_ms / 1000 - time.time() for it in tasks}
        return (
            {key: round(it / 1800) * 30 or None for key, it in left.items()}
            if len(left) == 5 and left["later"]
            else None
        )

    assert eventually(minutes, "all are in the inbox") == dict.fromkeys(("direct", "gather", "group", "later"), 60) | {
        "shielded": None
    }


@pytest.mark.parametrize("key", ["order 2026/001", "cus_17"])
def test_a_run_is_found_by_its_key_and_does_not_wait_for_a_handler(client: Client, lh: Lh, key: str) -> None:
    """03/E-1220: a cancellation is one whatever its reason says."""
    run = client.start(failing.claim, key=key)
    eventually(lambda: [it.kind for it in run.waits_for()] == ["condition"], "it waits for its condition only")
    assert [it.kind for it in run.waits_for("withdraw")] == ["event"]
    assert lh(f"runs cancel {shlex.quote(key)} --reason 'Child WfRun failed: no'").exit_code == 0
    assert run.wait(DEADLINE_SECONDS) == "EXCEPTION"
    assert "it was cancelled at until" in lh(f"runs describe {shlex.quote(key)}").out


def test_a_handler_has_no_share_in_the_duration_of_a_workflow(client: Client) -> None:
    """So it is never the slowest step, although it lasts as long as its run."""
    run = client.start(failing.claim)
    eventually(lambda: run.waits_for("withdraw"), "the handler listens")
    run.send_event("withdraw")
    run.result(timeout=DEADLINE_SECONDS)
    with contextlib.closing(ServerClient(ServerTarget(LHConfig().bootstrap_server))) as pages:
        shown = eventually(
            lambda: (it := steps.view(pages, Query({"name": ["claim"]})))["runs"] and it, "it is counted"
        )
    assert not [it for it in shown["steps"] if "withdraw" in it["node"]]


def test_an_error_that_a_table_has_cut_matches() -> None:
    error = "ConnectionError: the bank 'a b' has refused order 4711 for ann@example.com today"
    for end in range(22, len(error)):
        cause = pasted_cause(f"pay: {error[:end].rstrip()}…")
        assert has_pasted_cause(error, ["pay"], cause), cause
        assert not has_pasted_cause(error.replace("bank", "shop"), ["pay"], cause), cause


@pytest.mark.parametrize(
    ("rpc", "request_", "code"),
    [
        ("GetWfRun", model.WfRunId(id="none"), "NOT_FOUND"),
        ("GetLatestWfSpec", model.GetLatestWfSpecRequest(name="none"), "NOT_FOUND"),
        ("RunWf", model.RunWfRequest(wf_spec_name="payout"), "MISSING_INPUT"),
        ("ScheduleWf", model.ScheduleWfRequest(wf_spec_name="claim", cron_expression="x"), "INVALID_CRON"),
    ],
)
def test_a_refusal_has_a_reason(call: Any, rpc: str, request_: Any, code: str) -> None:
    """03/E-1230, 08/E-2: from the machine and from Python. The message of an older server gives the same one."""
    with pytest.raises(grpc.RpcError) as refusal:
        call(rpc, request_)
    reason = reason_of(refusal.value)
    assert reason.code == code
    older: Any = grpc.RpcError()
    older.details = refusal.value.details
    assert refusal_reason(older).code == code
    assert refusal_reason(older).parameters.items() <= reason.parameters.items()
