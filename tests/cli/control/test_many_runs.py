"""`lh repairs` and `lh bulk-jobs`: operations on many runs, with a real server and a real worker."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

import pytest

from littlehorse._runs.display.statuses import status_word
from littlehorse.model import COMPLETED, ERROR, WfRun
from littlehorse.workflow import WorkflowThread
from tests.cli.test_life_of_a_run import Lh, check_refused, done
from tests.support.driver import Client, EventLoopThread, eventually

pytest.importorskip("littlehorse._core", reason="the extension is not built")


@pytest.fixture(scope="module")
def loop_thread() -> Iterator[EventLoopThread]:
    """The event loop of the workers."""
    thread = EventLoopThread()
    yield thread
    thread.close()


@pytest.fixture
def client(address: str, loop_thread: EventLoopThread, request: pytest.FixtureRequest) -> Iterator[Client]:
    """Registers definitions and works on tasks, under names that are unique to the test."""
    with Client(address, loop_thread, request.node.name) as client:
        yield client


class Bank:
    """A task that fails for certain customers, and the runs that failed because of it."""

    def __init__(self, client: Client, runs: int) -> None:
        self.declines = set(range(runs))

        async def pay(customer: int) -> None:
            if customer in self.declines:
                raise ConnectionError(f"no answer about customer {customer}")

        task = client.work("pay", pay)

        def order(thread: WorkflowThread) -> None:
            thread.execute(task, thread.declare_int("customer").searchable())

        self.client = client
        self.workflow = client.deploy("order", order)
        # Runs that start in the same millisecond have no defined order.
        self.runs: list[WfRun] = [client.run(self.workflow, ERROR, customer=customer) for customer in range(runs)]

    def statuses(self) -> list[int]:
        """Returns the statuses of the runs, oldest first."""
        return [self.client.stub.GetWfRun(run.id).status for run in self.runs]


def repair_id(text: str) -> str:
    """Returns the repair id from the output of a command."""
    found = re.search(r"^Repair +(\w+)$", text, re.MULTILINE)
    assert found is not None, text
    return found[1]


def test_one_run_is_rescued_then_the_others(real_lh: Lh, client: Client) -> None:
    """The result of the trial is printed at once, with the next step. A repair stops when the error occurs again."""
    bank = Bank(client, 4)
    output = done(real_lh(f"repairs rescue {bank.workflow} --cause 'no answer about customer 7'"))
    assert re.search(r"State +stopped\b", output)
    assert "same error again" in output
    assert "no answer about customer 0" in output
    id = repair_id(output)
    assert f"lh repairs try {id}" in output
    bank.declines.clear()
    output = done(real_lh(f"repairs try {id}"))
    assert f"lh repairs continue {id}" in output
    assert sorted(bank.statuses()) == sorted([COMPLETED, ERROR, ERROR, ERROR])
    done(real_lh(f"repairs continue {id} --rate 100"))
    eventually(lambda: "done" in done(real_lh(f"repairs show {id}")), "the repair is done")
    for run in bank.runs:
        client.wait(run)
    assert id in done(real_lh("repairs list"))
    repair = json.loads(done(real_lh(f"repairs show {id} --output json")))
    assert (repair["good"], repair["state"]) == (4, "done")
    check_refused(real_lh(f"repairs pause {id}"), "has already ended")


def test_results_have_the_words_of_the_dashboard(real_lh: Lh, client: Client) -> None:
    """An earlier spelling keeps its words."""
    bank = Bank(client, 1)
    bank.declines.clear()
    output = done(real_lh(f"repairs rescue {bank.workflow}"))
    assert re.search(r"^Rescued +1$.* rescued +(completed|running)$", output, re.MULTILINE | re.DOTALL), output


def test_filters_leave_out_other_runs(real_lh: Lh, client: Client) -> None:
    """By the value of a variable, the error, the node and the time."""
    bank = Bank(client, 3)
    bank.declines.clear()
    for flags in ("--cause 'the disk is full'", "--node ship", "--failure TIMEOUT", "--latest 1d", "--var customer=9"):
        assert "No run matched." in done(real_lh(f"repairs rescue {bank.workflow} {flags}"))
    for flags in ("", "--migrate"):
        assert "There is no workflow no-such." in done(real_lh(f"repairs rescue no-such {flags}"))
    output = done(real_lh(f"repairs rescue {bank.workflow} --var customer=1 --node {client.name('pay')}"))
    assert "done" in output
    repair = json.loads(done(real_lh(f"repairs show {repair_id(output)} --output json")))
    assert repair["search"]["variableFilters"] == [{"varName": "customer"}]
    assert bank.statuses() == [ERROR, COMPLETED, ERROR]


def test_many_are_stopped_resumed_cancelled_and_deleted(real_lh: Lh, client: Client) -> None:
    """Each of these repairs starts with a trial, too."""

    def wait(thread: WorkflowThread) -> None:
        thread.sleep(100_000)

    workflow = client.deploy("wait", wait)
    runs = [client.start(workflow) for _ in range(3)]
    for action, status in (
        ("stop", "HALTED"),
        ("resume", "RUNNING"),
        ("stop", "HALTED"),
        ("cancel --status HALTED", "EXCEPTION"),
        ("delete --status EXCEPTION", ""),
    ):
        output = done(real_lh(f"repairs {action} {workflow}"))
        assert "waiting for you" in output
        id = repair_id(output)
        done(real_lh(f"repairs continue {id} --rate 100"))
        eventually(lambda id=id: "done" in done(real_lh(f"repairs show {id}")), f"{action} is done")
        found = json.loads(done(real_lh(f"search wf-run {workflow} --output json")))["results"]
        assert len(found) == (len(runs) if status else 0)
        for run in runs if status else []:
            assert f"Status    {status_word(status)}" in done(real_lh(f"get wf-run {run.id.id}"))


def test_a_second_rerun_leaves_out_the_reruns_of_the_first(real_lh: Lh, client: Client) -> None:
    """A run is rerun once, unless the repair is forced; through its rerun if the filter does not match the original.

    See 07/E-1459.
    """
    bank = Bank(client, 1)
    bank.declines.clear()
    client.run(bank.workflow, customer=5)

    def rerun(status: str) -> int:
        output = done(
            real_lh(f"repairs rerun {bank.workflow} --status {status} --from {client.name('pay')} --rate 100")
        )
        if "waiting for you" in output:
            done(real_lh(f"repairs continue {repair_id(output)} --wait"))
        return len(json.loads(done(real_lh(f"search wf-run {bank.workflow} --output json")))["results"])

    # The failed run is not repeated once its rerun has completed: it would pay twice.
    assert [rerun(status) for status in ("ERROR", "ERROR", "COMPLETED", "COMPLETED")] == [3, 3, 5, 5]
    assert rerun("COMPLETED --force") == 7


def test_a_bulk_job_deletes_finished_runs(real_lh: Lh, client: Client) -> None:
    """It can be followed and listed, and removed from the list when it is done."""
    workflow = client.deploy("short", lambda thread: None)
    for _ in range(3):
        client.wait(client.start(workflow))
    name = client.name("cleanup")
    output = done(real_lh(f"bulk-jobs delete {workflow} --status COMPLETED --latest 0s --id {name} --wait"))
    assert "Status   completed" in output
    assert json.loads(done(real_lh(f"search wf-run {workflow} --output json")))["results"] == []
    assert name in done(real_lh("bulk-jobs list"))
    assert json.loads(done(real_lh(f"bulk-jobs show {name} --output json")))["id"] == {"id": name}
    done(real_lh(f"bulk-jobs forget {name}"))
    check_refused(real_lh(f"bulk-jobs show {name}"), "There is no bulk job")
    assert "There is no workflow nonsense" in done(real_lh("bulk-jobs delete nonsense --status ERROR --latest 0s"))


def test_wrong_command_lines_are_refused(real_lh: Lh) -> None:
    """They are rejected before any run is changed."""
    check_refused(real_lh("repairs rescue x --rate 0"), "rate must be 1 to 100")
    check_refused(real_lh("repairs show x"), "Couldn't find the repair 'x'.")
    assert "--status" in real_lh("repairs delete x").err
    assert real_lh("repairs delete x --status RUNNING").exit_code == 2
