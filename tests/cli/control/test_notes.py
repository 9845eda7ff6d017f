"""What the commands that control a run say about its child runs, its threads and its limits."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from littlehorse._text.run_ids import run_name
from littlehorse.model import LHStatus, WfRun
from littlehorse.workflow import SpawnedThreads, WorkflowThread
from tests.cli.test_life_of_a_run import Lh, check_refused, done
from tests.support.driver import Client, EventLoopThread

pytest.importorskip("littlehorse._core", reason="the extension is not built")


@pytest.fixture
def client(address: str, request: pytest.FixtureRequest) -> Iterator[Client]:
    """Registers definitions and works on tasks, under names that are unique to the test."""
    thread = EventLoopThread()
    with Client(address, thread, request.node.name) as client:
        yield client
    thread.close()


async def pay(amount: int) -> int:
    """The task function."""
    if amount < 0:
        raise ValueError("a negative amount")
    return amount


def deploy_payout(client: Client, task: str) -> str:
    """Deploys a workflow that returns the result of the task."""
    return client.deploy("payout", lambda thread: thread.complete(thread.execute(task, thread.declare_int("sum"))))


def deploy_refund(client: Client, task: str) -> str:
    """Deploys a workflow that waits for a payout of twice its amount."""
    payout = deploy_payout(client, task)

    def refund(thread: WorkflowThread) -> None:
        thread.declare_str("note")
        thread.wait_for_child_wf(thread.run_wf(payout, {"sum": thread.declare_int("amount").multiply(2)}))

    return client.deploy("refund", refund)


def child_of(client: Client, run: WfRun) -> str:
    """Returns the id of the first child run."""
    started = next(node for node in client.node_runs(run) if node.HasField("run_child_wf"))
    return run_name(started.run_child_wf.child_wf_run_id)


def test_a_correction_names_the_copies_that_it_does_not_reach(client: Client, real_lh: Lh) -> None:
    """The rescue would pay the old amount."""
    run = client.run(deploy_refund(client, client.work("pay", pay)), LHStatus.ERROR, amount=-5)
    hint = f"To correct it: lh variables set {child_of(client, run)} sum VALUE\n"
    assert hint in done(real_lh(f"variables set {run.id.id} amount 5"))
    assert "To correct it" not in done(real_lh(f"variables set {run.id.id} note checked"))


def test_a_thread_keeps_its_copy_and_its_stop(client: Client, real_lh: Lh) -> None:
    """The commands for the whole run name the thread that they leave as it is."""
    task = client.register("pay", pay)

    def refund(thread: WorkflowThread) -> None:
        inputs = {"sum": thread.declare_int("amount")}
        child = thread.spawn_thread(lambda body: body.execute(task, body.declare_int("sum")) and None, "pay", inputs)
        thread.wait_for_threads(SpawnedThreads.from_list(child))

    id = client.start(client.deploy("refund", refund), amount=1).id.id
    assert f"lh variables set {id} sum VALUE --thread 1\n" in done(real_lh(f"variables set {id} amount 5"))
    done(real_lh(f"stop {id} --thread 1"))
    assert f"Thread 1 remains stopped. Next: lh runs resume {id} --thread 1" in done(real_lh(f"resume {id}"))


def test_a_cancellation_names_the_running_tasks_of_child_runs(client: Client, real_lh: Lh) -> None:
    """03/E-710: the payment may still happen."""
    task = client.register("pay", pay)
    run = client.start(deploy_refund(client, task), amount=5)
    client.take(task)
    assert f"A worker still has {task} of child run {child_of(client, run)}\n" in done(
        real_lh(f"runs cancel {run.id.id}")
    )


def test_a_rerun_says_that_its_original_continues(client: Client, real_lh: Lh) -> None:
    """03/E-755: both would pay."""
    task = client.register("pay", pay)
    id = client.start(deploy_payout(client, task), sum=5).id.id
    assert f"To end it: lh runs cancel {id}\n" in done(real_lh(f"runs rerun {id} --from {task}"))
    done(real_lh(f"runs cancel {id}"))
    assert "To end it" not in done(real_lh(f"runs rerun {id} --from {task} --force"))


def test_a_skip_says_what_remains_failed(client: Client, real_lh: Lh) -> None:
    """03/E-732: it skips the wait for the child run. In that one, the next step lacks the skipped result."""
    refund = deploy_refund(client, client.work("pay", pay))
    run = client.run(refund, LHStatus.ERROR, amount=-5)
    remains = f"The failure began in child run {child_of(client, run)}, which remains failed"
    assert remains in done(real_lh(f"rescue {run.id.id} --skip-own"))
    child = child_of(client, client.run(refund, LHStatus.ERROR, amount=-5))
    text = done(real_lh(f"rescue {child} --skip-own"))
    assert "Reason    it failed at complete" in text
    assert "remains failed" not in text


def test_a_run_is_rescued_after_its_child_was_deleted(client: Client, real_lh: Lh) -> None:
    """The wait fails again, and can be skipped."""
    run = client.run(deploy_refund(client, client.work("pay", pay)), LHStatus.ERROR, amount=-5)
    done(real_lh(f"delete wf-run {child_of(client, run)}"))
    assert "Couldn't find" not in real_lh(f"rescue {run.id.id}").err
    done(real_lh(f"rescue {run.id.id} --skip-own"))
    client.wait(run)


def test_runs_that_wait_for_a_limit(client: Client, real_lh: Lh) -> None:
    """04/L-7: a rescue that waits has not ended, and the cancellation of running ones lets the others begin."""
    task = client.work("pay", pay)

    def payout(thread: WorkflowThread) -> None:
        thread.execute(task, thread.declare_int("sum"))
        thread.sleep(3600)

    workflow = client.deploy("payout", payout)
    failed = client.run(workflow, LHStatus.ERROR, sum=-1).id.id
    done(real_lh(f"limits put one-payout --workflow {workflow} --running 1"))
    client.run(workflow, LHStatus.RUNNING, sum=1)
    for command in (f"rescue {failed}", f"runs describe {failed}"):
        text = done(real_lh(command))
        assert "Status    starting" in text
        assert "Ended  " not in text
    first = client.start(workflow, sum=1).id.id
    done(real_lh(f"runs cancel {first}"))
    check_refused(real_lh(f"runs rerun {first} --from {task}"), "the run has not begun any. Start a new run instead.")
    done(real_lh(f"runs cancel {failed}"))
    client.start(workflow, sum=1)
    assert f"lh repairs cancel {workflow} --status starting" in done(
        real_lh(f"repairs cancel {workflow} --status RUNNING")
    )
