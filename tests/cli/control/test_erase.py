"""`lh erase` deletes everything about a person, in all workflows, and says where copies remain (07/T-10)."""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    CorrelatedEventConfig,
    LHStatus,
    PutCorrelatedEventRequest,
    PutExternalEventDefRequest,
    ScheduleWfRequest,
)
from littlehorse.utils import to_variable_value
from littlehorse.workflow import WorkflowThread
from tests.cli.conftest import Result
from tests.support.driver import Client, EventLoopThread, eventually
from tests.wire.queries.test_changes import receiver

Lh = Callable[[str], Result]


@pytest.fixture
def client(address: str, real_lh: Lh) -> Iterator[Client]:
    """A client of the server that `real_lh` calls, with a change feed."""
    assert real_lh("put tenant default --changes").exit_code == 0
    loop = EventLoopThread()
    with Client(address, loop, "erase") as client:
        yield client
    loop.close()


def changed_runs(lh: Lh) -> tuple[set[str], set[str]]:
    """Returns the root runs with changes in the feed, and those whose readers should delete their copies."""
    changes = [json.loads(line) for line in lh("changes").out.splitlines()]
    named = [change for change in changes if "key" in change]
    return (
        {change["key"] for change in named if "execution" in change},
        {change["key"] for change in named if "erased" in change},
    )


def erased_runs(messages: list[tuple[dict[str, str], bytes]]) -> set[str]:
    """Returns the runs of which the receiver of a webhook should delete its copies."""
    changes = [change for _, body in messages for change in json.loads(body)["changes"]]
    return {change["erased"]["id"] for change in changes if "erased" in change}


def erase(lh: Lh, where: str, *flags: str) -> dict[str, Any]:
    """Runs `lh erase`; returns its JSON."""
    result = lh(f"erase --where {where} {' '.join(flags)} --output json")
    assert result.exit_code == 0, result.err
    found: dict[str, Any] = json.loads(result.out)
    return found


def test_a_value_is_found_although_it_is_stored_in_slices(client: Client, real_lh: Lh) -> None:
    """01/E-2050: the beginning of the value is in the record of an earlier result, and only its end in its own."""
    earlier, key = (random.Random(size).randbytes(size).hex() for size in (20_000, 3_000))

    async def write(length: int) -> str:
        return f"{earlier} {key[:length]}"

    writing = client.work("write", write)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(writing, len(key) - 10)
        thread.execute(writing, len(key))

    run = client.run(client.deploy("grows", entrypoint))
    assert erase(real_lh, f"key={key}", "--mentions")["wf_runs"] == [run.id.id]


def test_a_person_is_erased(client: Client, real_lh: Lh, tmp_path: Path) -> None:
    """Runs of all workflows, whatever their status, with their correlated events and changes, and nothing else."""
    paid = client.name("paid")
    client.stub.PutExternalEventDef(
        PutExternalEventDefRequest(name=paid, correlated_event_config=CorrelatedEventConfig())
    )

    def order(thread: WorkflowThread) -> None:
        thread.declare_str("customer").searchable().masked()
        number = thread.declare_str("number")
        thread.wait_for_event(paid, correlation_id=number)

    def greet(thread: WorkflowThread) -> None:
        thread.wait_for_event(paid, correlation_id=thread.declare_str("customer"))

    def letter(thread: WorkflowThread) -> None:
        thread.declare_json_obj("customer")

    wf_order, wf_letter = client.deploy("order", order), client.deploy("letter", letter)
    theirs = [
        client.start(wf_order, customer="ann@example.com", number="7"),
        client.start(wf_order, customer="ann@example.com", number="8"),
    ]
    other = client.start(wf_order, customer="bob@example.com", number="9")
    written = client.run(wf_letter, customer={"mail": "ann@example.com"})
    event = PutCorrelatedEventRequest(key="7", external_event_def_id={"name": paid}, content=to_variable_value("Ann"))
    client.stub.PutCorrelatedEvent(event)
    client.wait(theirs[0])
    client.deploy("greet", greet)
    early = PutCorrelatedEventRequest(key="ann@example.com", external_event_def_id={"name": paid})
    client.stub.PutCorrelatedEvent(early)
    schedule = ScheduleWfRequest(wf_spec_name=wf_order, cron_expression="0 3 * * *")
    schedule.variables["customer"].str = "ann@example.com"
    scheduled = client.stub.ScheduleWf(schedule).id
    ids, others = {run_name(run.id) for run in theirs}, {run_name(other.id), run_name(written.id)}
    eventually(lambda: ids | others <= changed_runs(real_lh)[0], "the feed has the changes of all runs")
    assert real_lh(f"backups create {tmp_path / 'backup'} --keep 14d").exit_code == 0
    with receiver() as (received, url):
        assert real_lh(f"webhooks put warehouse '{url}'").exit_code == 0
        listed = erase(real_lh, "customer=ann@example.com", "--dry-run")
        events = [f"{paid}/7", f"{paid}/ann@example.com"]
        assert (set(listed["wf_runs"]), listed["correlated_events"], listed["erased"]) == (ids, events, False)
        assert listed["schedules"] == [scheduled.id]
        assert client.stub.GetWfRun(theirs[1].id).status == LHStatus.RUNNING
        shown = real_lh("erase --where customer=ann@example.com")
        assert shown.exit_code == 0, shown.err
        eventually(lambda: ids <= erased_runs(received.taken), "the receiver gets a notice")
        assert real_lh("webhooks delete warehouse").exit_code == 0
    assert "Deleted 2 runs with all their data" in shown.out
    assert str(tmp_path / "backup") in shown.out
    assert "The webhooks warehouse get the ids" in shown.out

    eventually(lambda: changed_runs(real_lh)[1] >= ids, "readers of the feed get a notice")
    remaining = changed_runs(real_lh)[0]
    assert not remaining & ids
    assert others <= remaining
    assert real_lh(f"get correlated-event 7 {paid}").exit_code == 1
    assert real_lh(f"get schedule {scheduled.id}").exit_code == 1
    assert erase(real_lh, "customer=ann@example.com")["wf_runs"] == []
    assert erase(real_lh, "customer.mail=ann@example.com")["wf_runs"] == [run_name(written.id)]
    assert client.stub.GetWfRun(other.id).status == LHStatus.RUNNING


@pytest.mark.parametrize("where", ["customer", "=7", "customer="])
def test_an_incomplete_condition_is_refused(lh: Lh, where: str) -> None:
    """An empty name or value would match too much."""
    result = lh(f"erase --where {where}")
    assert result.exit_code == 2
    assert "write VARIABLE=VALUE" in result.err
