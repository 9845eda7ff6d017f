"""Two tenants with the same names and ids act randomly; each must see what it would see alone (08/T-7, T-8)."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from queue import SimpleQueue
from random import Random
from typing import Any, TypeAlias

import grpc
import pytest
from google.protobuf.message import Message

from littlehorse.model import (
    TASK_SCHEDULED,
    CorrelatedEventId,
    CountTaskRunRequest,
    DeleteCorrelatedEventRequest,
    DeleteScheduledWfRunRequest,
    DeleteTaskDefRequest,
    DeleteWfRunRequest,
    ExternalEventDefId,
    ExternalEventId,
    ListVariablesRequest,
    PollTaskRequest,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    PutTaskDefRequest,
    PutTenantRequest,
    ReportTaskRun,
    ResumeWfRunRequest,
    RunWfRequest,
    ScheduledWfRunId,
    ScheduleWfRequest,
    SearchVariableRequest,
    StopWfRunRequest,
    TaskDefId,
    VariableValue,
    WfRunId,
)
from tests.server.security.test_tenants import Tenant
from tests.support.driver import DEADLINE_SECONDS, ServerProcess
from tests.support.variants import variants

Action: TypeAlias = Callable[[Tenant], Any]
ACTIONS = 60
CHARGE, PAID = TaskDefId(name="charge"), ExternalEventDefId(name="paid")
# Fields that differ between two equal runs: times, and ids that the server generates.
VARYING = re.compile(r"(seconds|\w*guid|event_time|duration\w*): \S+")
# Omitted by protobuf if the time is a full second.
NANOS = re.compile(r" *nanos: \d+\n")


def work(tenant: Tenant) -> int:
    """Completes every queued task; returns their number."""
    count: int = tenant.stub.CountTaskRun(CountTaskRunRequest(task_def_name="charge", status=TASK_SCHEDULED)).value
    polls: SimpleQueue[PollTaskRequest | None] = SimpleQueue()
    tasks = iter(tenant.stub.PollTask(iter(polls.get, None), timeout=DEADLINE_SECONDS))
    for _ in range(count):
        polls.put(PollTaskRequest(task_def_id=CHARGE, client_id="w"))
        task = next(tasks).result
        report = ReportTaskRun(task_run_id=task.task_run_id, status="TASK_SUCCESS", attempt_number=task.attempt_number)
        report.time.GetCurrentTime()
        tenant.stub.ReportTask(report)
    polls.put(None)
    return count


def random_action(random: Random) -> Action:
    """Returns a random call of a tenant."""
    run, amount, key = WfRunId(id=f"order-{random.randint(1, 3)}"), random.randint(1, 3), random.choice("kl")
    values = {"amount": VariableValue(int=amount)}
    event = CorrelatedEventId(key=key, external_event_def_id=PAID)
    calls: list[tuple[str, Message]] = [
        *[("RunWf", RunWfRequest(wf_spec_name="order", id=run.id, variables=values))] * 4,
        ("StopWfRun", StopWfRunRequest(wf_run_id=run)),
        ("ResumeWfRun", ResumeWfRunRequest(wf_run_id=run)),
        ("DeleteWfRun", DeleteWfRunRequest(id=run)),
        ("PutExternalEvent", PutExternalEventRequest(wf_run_id=run, external_event_def_id=PAID, guid=f"e{amount}")),
        ("GetExternalEvent", ExternalEventId(wf_run_id=run, external_event_def_id=PAID, guid=f"e{amount}")),
        ("PutCorrelatedEvent", PutCorrelatedEventRequest(key=key, external_event_def_id=PAID)),
        ("DeleteCorrelatedEvent", DeleteCorrelatedEventRequest(id=event)),
        ("ScheduleWf", ScheduleWfRequest(wf_spec_name="order", id=f"nightly-{key}", cron_expression="0 0 1 1 *")),
        ("DeleteScheduledWfRun", DeleteScheduledWfRunRequest(id=ScheduledWfRunId(id=f"nightly-{key}"))),
        ("PutTaskDef", PutTaskDefRequest(name=f"charge-{key}")),
        ("DeleteTaskDef", DeleteTaskDefRequest(id=TaskDefId(name=f"charge-{key}"))),
        ("GetWfRun", run),
        ("ListVariables", ListVariablesRequest(wf_run_id=run)),
        (
            "SearchVariable",
            SearchVariableRequest(wf_spec_name="order", var_name="amount", value=VariableValue(int=amount)),
        ),
    ]
    name, request = random.choice(calls)
    return random.choice([work, *[lambda tenant: getattr(tenant.stub, name)(request)] * 9])


def outcome(action: Callable[[], Any]) -> str:
    """Returns the response or error of an action, without varying fields."""
    try:
        response = action()
    except grpc.RpcError as error:
        return f"{error.code()}: {error.details()}"
    # Objects created within one millisecond have no defined order.
    parts = (
        response if isinstance(response, list) or hasattr(response, "add") else getattr(response, "results", [response])
    )
    return "\n".join(sorted(VARYING.sub(r"\1", NANOS.sub("", str(part))) for part in parts))


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ServerProcess]]:
    """One server for both tenants, and one for a single tenant."""
    folder = tmp_path_factory.mktemp("servers")
    found = [ServerProcess(folder / name, "--shards", "2") for name in ("shared", "alone")]
    for server in found:
        server.start()
    yield found
    for server in found:
        server.kill()


def new_tenant(server: ServerProcess, name: str) -> Tenant:
    """Creates a tenant with its definitions and an order; returns a client for it."""
    owner = Tenant(server.address, "default")
    owner.stub.PutTenant(PutTenantRequest(id=name))
    owner.close()
    tenant = Tenant(server.address, name)
    tenant.work(amount=1)
    return tenant


@pytest.mark.parametrize("seed", variants(range(3), quick=[0]))
def test_a_tenant_sees_the_same_as_without_others(servers: list[ServerProcess], seed: int) -> None:
    """08/T-7, T-8: responses, errors, and finally all readable data are equal."""
    shared, separate = servers
    random = Random(seed)
    name = f"one-{seed}"
    one, other, alone = new_tenant(shared, name), new_tenant(shared, f"other-{seed}"), new_tenant(separate, name)
    for number in range(ACTIONS):
        outcome(partial(random_action(random), other))
        action = random_action(random)
        assert outcome(partial(action, one)) == outcome(partial(action, alone)), f"action {number}"
    expected = alone.reads()
    for what, read in one.reads().items():
        assert outcome(read) == outcome(expected[what]), what
    for tenant in (one, other, alone):
        tenant.close()
