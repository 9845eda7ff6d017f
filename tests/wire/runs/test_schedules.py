"""Schedules that start WfRuns by a cron expression: stored, found and rejected (07 section 7).

tests/faults/test_schedules.py tests that they start, also after a time without a server: that takes a minute.
"""

from typing import Any

import grpc
import pytest

from littlehorse.model import (
    DeleteScheduledWfRunRequest,
    RunWfRequest,
    ScheduledWfRun,
    ScheduledWfRunId,
    ScheduleWfRequest,
    SearchScheduledWfRunRequest,
    VariableValue,
    WfRunId,
    WfSpec,
)
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client

YEARLY = "0 0 1 JAN *"


def schedule(client: Client, wf_spec: str, **request: Any) -> ScheduledWfRun:
    """Calls ScheduleWf."""
    request.setdefault("cron_expression", YEARLY)
    return client.stub.ScheduleWf(ScheduleWfRequest(wf_spec_name=wf_spec, **request))


def found(client: Client, wf_spec: str, **versions: int) -> list[str]:
    """Calls SearchScheduledWfRun."""
    request = SearchScheduledWfRunRequest(wf_spec_name=wf_spec, **versions)
    return [id.id for id in client.stub.SearchScheduledWfRun(request).results]


def refused(code: grpc.StatusCode, text: str, client: Client, wf_spec: str, **request: Any) -> None:
    """Checks that ScheduleWf is rejected with this status and text, and that nothing is stored."""
    before = found(client, wf_spec)
    with pytest.raises(grpc.RpcError) as error:
        schedule(client, wf_spec, **request)
    assert error.value.code() == code
    assert text in error.value.details()
    assert found(client, wf_spec) == before


def nothing(thread: WorkflowThread) -> None:
    """Completes at once."""


def counts(thread: WorkflowThread) -> None:
    """Has an optional number as input."""
    thread.declare_int("count")


def asks(thread: WorkflowThread) -> None:
    """Has a name as required input."""
    thread.declare_str("name").required()


def test_a_schedule_is_stored_until_it_is_deleted(client: Client) -> None:
    """07/SC-1, SC-3, SC-12: the parent is not checked; the default id has 32 hex digits."""
    wf_spec = client.deploy("counts", counts)
    parent = WfRunId(id="nobody", parent_wf_run_id=WfRunId(id="above"))
    inputs = {"count": VariableValue(int=5)}
    scheduled = schedule(client, wf_spec, variables=inputs, parent_wf_run_id=parent)
    assert len(scheduled.id.id) == 32
    assert int(scheduled.id.id, 16) >= 0
    assert (scheduled.wf_spec_id.name, scheduled.cron_expression) == (wf_spec, YEARLY)
    assert (scheduled.parent_wf_run_id, dict(scheduled.variables)) == (parent, inputs)
    assert scheduled.HasField("created_at")
    assert client.stub.GetScheduledWfRun(scheduled.id) == scheduled
    for _ in range(2):
        client.stub.DeleteScheduledWfRun(DeleteScheduledWfRunRequest(id=scheduled.id))
        with pytest.raises(grpc.RpcError) as missing:
            client.stub.GetScheduledWfRun(scheduled.id)
        assert missing.value.code() == grpc.StatusCode.NOT_FOUND
        assert found(client, wf_spec) == []


def test_an_id_has_one_schedule(client: Client) -> None:
    """07/SC-10: an identical request returns the existing schedule, a different one is rejected."""
    wf_spec, name = client.deploy("nothing", nothing), client.name("nightly")
    first = schedule(client, wf_spec, id=name)
    assert schedule(client, wf_spec, id=name) == first
    refused(grpc.StatusCode.ALREADY_EXISTS, name, client, wf_spec, id=name, cron_expression="* * * * *")
    client.stub.DeleteScheduledWfRun(DeleteScheduledWfRunRequest(id=ScheduledWfRunId(id=name)))
    assert schedule(client, wf_spec, id=name, cron_expression="0 0 * * 7").cron_expression == "0 0 * * 7"
    assert found(client, wf_spec) == [name]


@pytest.mark.parametrize("days", ["SAT-SUN", "FRI-SUN", "6-0"])
def test_a_range_of_days_may_end_on_sunday(client: Client, days: str) -> None:
    """07/SC-4: Sunday is the last day of such a range, although its number is 0."""
    wf_spec = client.deploy("nothing", nothing)
    scheduled = schedule(client, wf_spec, cron_expression=f"0 9 * * {days}")
    assert found(client, wf_spec) == [scheduled.id.id]
    client.stub.DeleteScheduledWfRun(DeleteScheduledWfRunRequest(id=scheduled.id))


def test_what_cannot_be_scheduled(client: Client) -> None:
    """07/SC-2, SC-3, SC-4."""
    wf_spec = client.deploy("nothing", nothing)
    invalid = grpc.StatusCode.INVALID_ARGUMENT
    refused(invalid, "does not exist", client, client.name("nowhere"))
    refused(invalid, "does not exist", client, "")
    refused(invalid, "does not exist", client, wf_spec, major_version=7)
    refused(invalid, "does not yield a next execution time", client, wf_spec, cron_expression="0 0 31 2 *")
    refused(invalid, "'?' is not a valid day of week", client, wf_spec, cron_expression="0 12 * * ?")
    refused(invalid, "fields", client, wf_spec, cron_expression="@daily")
    refused(invalid, "'/'", client, wf_spec, id="a/b")
    refused(invalid, "empty", client, wf_spec, id="")


def test_a_schedule_that_could_start_nothing(client: Client) -> None:
    """07/SC-3, SC-4: variables are rejected with RunWf's messages, a cron expression without a match with its own."""
    wf_spec = client.deploy("asks", asks)
    for variables in ({}, {"name": VariableValue(json_obj="{}")}, {"nam": VariableValue(str="a")}):
        with pytest.raises(grpc.RpcError) as error:
            client.stub.RunWf(RunWfRequest(wf_spec_name=wf_spec, variables=variables))
        refused(grpc.StatusCode.INVALID_ARGUMENT, error.value.details() or "", client, wf_spec, variables=variables)
    known = {"name": VariableValue(str="a")}
    text = "the step 90 of its minute is never reached"
    refused(grpc.StatusCode.INVALID_ARGUMENT, text, client, wf_spec, variables=known, cron_expression="*/90 * * * *")
    assert schedule(client, wf_spec, variables=known, cron_expression="*/30 * * * *").id.id


def test_schedules_are_found_by_their_wf_spec(client: Client) -> None:
    """07/SC-11: by the version that was the newest when they were created; all of them, oldest first."""
    wf_spec = client.deploy("nothing", nothing)
    created = [schedule(client, wf_spec) for _ in range(102)]
    # Within a millisecond the order is that of the ids.
    many = [id for _, id in sorted((each.created_at.ToMilliseconds(), each.id.id) for each in created)]
    client.deploy("nothing", counts)
    newer = schedule(client, wf_spec)
    assert found(client, wf_spec) == [*many, newer.id.id]
    major, revision = newer.wf_spec_id.major_version, newer.wf_spec_id.revision
    assert (major, revision) != (0, 0)
    assert found(client, wf_spec, major_version=0, revision=0) == many
    assert found(client, wf_spec, major_version=major, revision=revision) == [newer.id.id]
    assert found(client, wf_spec, major_version=9) == []
    assert found(client, client.name("nowhere")) == []
    with pytest.raises(grpc.RpcError) as error:
        found(client, wf_spec, revision=0)
    assert error.value.code() == grpc.StatusCode.INVALID_ARGUMENT
    assert isinstance(client.stub.GetWfSpec(newer.wf_spec_id), WfSpec)
