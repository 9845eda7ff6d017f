"""The lifecycle of runs as seen through `lh`, with a real server and a real worker."""

from __future__ import annotations

import io
import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stderr

import pytest

from littlehorse.exceptions import LHTaskException
from littlehorse.model import (
    LHStatus,
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWorkflowEventDefRequest,
    ReportTaskRun,
    ReturnType,
    TaskStatus,
    TypeDefinition,
    UserTaskField,
    VariableType,
    WfRunId,
)
from littlehorse.worker import WorkerContext
from littlehorse.workflow import SpawnedThreads, WorkflowThread
from tests.cli.conftest import Result
from tests.support.driver import Client, EventLoopThread, eventually

pytest.importorskip("littlehorse._core", reason="the extension is not built")

Lh = Callable[[str], Result]
TIME = re.compile(r"\+[\d.]+ (ms|s)(, took [\d.]+ (ms|s))?")
GUID = re.compile(r"\b\d+-\d+-[0-9a-f]{16}\b|(?<!\w)[0-9a-f]{32}")
WORKER = re.compile(r"by worker-\w+")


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


async def weigh(item: str) -> int:
    """The task function."""
    return len(item)


def done(result: Result) -> str:
    """Returns the output of a command that must succeed."""
    assert result.exit_code == 0, result.err
    return result.out


def check_refused(result: Result, message: str, exit_code: int = 1) -> None:
    """Checks that a command failed with a single error line."""
    assert (result.exit_code, result.out) == (exit_code, "")
    assert message in result.err
    assert result.err.startswith("lh: ")
    assert result.err.count("\n") == 1


def tree(text: str, client: Client) -> list[str]:
    """Returns the lines of a tree without times, guids, workers and the prefix of the client's names."""
    text = WORKER.sub("by WORKER", GUID.sub("GUID", TIME.sub("TIME", text)))
    return [line.rstrip() for line in text.replace(client.name(""), "").split("\n\n", 1)[1].splitlines()]


def waits_for(client: Client, content: TypeDefinition | None = None) -> str:
    """Deploys a workflow that waits for an event and stores its content in `answer`; returns its name."""
    returns = None if content is None else ReturnType(return_type=content)
    client.stub.PutExternalEventDef(PutExternalEventDefRequest(name=client.name("answer"), content_type=returns))

    def entrypoint(thread: WorkflowThread) -> None:
        answer = thread.declare_int("answer")
        answer.assign(thread.wait_for_event(client.name("answer")))

    return client.deploy("asks", entrypoint)


def test_an_event_resumes_a_waiting_run(client: Client, real_lh: Lh) -> None:
    """08/K-7, 05/E-19: the content is parsed as the declared type; events with the same guid are stored once."""
    run = client.start(waits_for(client, TypeDefinition(primitive_type=VariableType.INT)))
    event = client.name("answer")
    check_refused(real_lh(f"post event {run.id.id} {event} soon"), "'soon' is not a value of type INT for event")
    check_refused(real_lh(f"post event {run.id.id} {event} 1 --type STR"), "declares INT, not STR")
    check_refused(real_lh(f"post event {run.id.id} nothing 1"), "There is no ")
    # A run with this id may be started later (05/E-19).
    check_refused(real_lh(f"post event later {event} 7"), "run later does not exist")
    assert "There is no run later. The event waits" in done(real_lh(f"post event later {event} 7 --if-missing keep"))
    check_refused(real_lh(f"post event {run.id.id} {event} 1 --node 1"), "--node needs --thread", exit_code=2)
    check_refused(real_lh(f"post event {run.id.id} {event} --type INT"), "--type needs a VALUE", exit_code=2)
    assert client.stub.GetWfRun(run.id).status == LHStatus.RUNNING

    taken = done(real_lh(f"post event {run.id.id} {event} 42 --guid once"))
    assert "42" in taken
    assert taken.endswith(f"\n\nNext: lh runs describe {run.id.id}\n")
    client.wait(run)
    check_refused(real_lh(f"post event {run.id.id} {event} 43"), "has ended")
    assert "has ended (completed), so no step will take the event." in done(
        real_lh(f"post event {run.id.id} {event} 43 --if-missing keep")
    )
    assert client.variable(run, "answer").int == 42
    check_refused(real_lh(f"post event {run.id.id} {event} 43 --guid once"), "ALREADY_EXISTS")
    posted = json.loads(done(real_lh(f"runs describe {run.id.id} -o json")))["externalEvents"]["results"]
    assert [event["content"] for event in posted if event["id"]["guid"] == "once"] == [{"int": "42"}]


def test_an_event_without_declared_content_needs_a_type(client: Client, real_lh: Lh) -> None:
    """Text is never parsed as a number by guessing."""
    run = client.start(waits_for(client))
    event = client.name("answer")
    check_refused(real_lh(f"post event {run.id.id} {event} 42"), "declares no type")
    done(real_lh(f"post event {run.id.id} {event} 42 --type int"))
    client.wait(run)
    assert client.variable(run, "answer").int == 42


def test_run_awaits_an_event_that_the_run_throws(client: Client, real_lh: Lh) -> None:
    """05 section 7.2: the command ends with the event, or when the run has ended without throwing it."""
    event = client.name("halfway")
    content = ReturnType(return_type=TypeDefinition(primitive_type=VariableType.STR))
    client.stub.PutWorkflowEventDef(PutWorkflowEventDefRequest(name=event, content_type=content))

    def entrypoint(thread: WorkflowThread) -> None:
        name = thread.declare_str("name")
        thread.do_if(name.is_not_equal_to("nobody"), lambda body: body.throw_event(event, name))

    wf_spec = client.deploy("throws", entrypoint)
    assert "bob" in done(real_lh(f"run {wf_spec} --id throws-1 --var name=bob --await {event}"))
    thrown = json.loads(done(real_lh(f"run {wf_spec} --id throws-2 --var name=eve --await {event} -o json")))
    assert thrown["content"] == {"str": "eve"}
    check_refused(
        real_lh(f"run {wf_spec} --id throws-3 --var name=nobody --await {event}"),
        "has ended (completed) without the event ",
    )
    check_refused(real_lh(f"run {wf_spec} --var name=bob --await nothing"), "nothing")


def test_run_follows_to_the_end(client: Client, real_lh: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """The steps and the progress of tasks are on standard error, the result is on standard output."""
    monkeypatch.setattr("littlehorse.worker.PROGRESS_FLUSH_SECONDS", 30)

    async def write(context: WorkerContext) -> None:
        context.stream("once upon ")
        context.stream("a time")

    name = client.work("write", write)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(name)

    result = real_lh(f"run {client.deploy('tale', entrypoint)} --follow")
    assert result.exit_code == 0
    assert f"{name} once upon a time\ncompleted {name}\n" in result.err
    assert "completed" in result.out


def test_a_run_is_stopped_resumed_and_deleted(client: Client, real_lh: Lh) -> None:
    """03/E-701: a stopped run keeps an event until it is resumed. A finished run can be deleted, but not stopped."""
    run = client.start(waits_for(client, TypeDefinition(primitive_type=VariableType.INT)))
    name = run.id.id
    assert f"Next: lh runs resume {name}" in done(real_lh(f"stop {name}"))
    assert "stopped" in done(real_lh(f"get wf-run {name}"))
    assert "─ stopped: stopped from outside" in done(real_lh(f"runs describe {name}"))
    done(real_lh(f"post event {name} {client.name('answer')} 1"))
    assert client.stub.GetWfRun(run.id).status == LHStatus.HALTED
    assert "Nobody" not in done(real_lh(f"resume {name}"))
    client.wait(run)
    assert "It had already ended. Next: " in done(real_lh(f"resume {name}"))
    stopped = done(real_lh(f"stop {name}"))
    assert "completed" in stopped
    assert stopped.endswith(f"\n\nIt had already ended. Next: lh runs describe {name}\n")
    assert done(real_lh(f"delete wf-run {name}")) == f"Deleted {name}\n"
    check_refused(real_lh(f"get wf-run {name}"), "There is no ")
    for command in ("stop", "resume", "runs cancel", "rescue"):
        check_refused(real_lh(f"{command} {name}"), "There is no ")


def test_a_run_is_corrected_and_cancelled(client: Client, real_lh: Lh) -> None:
    """03/E-710, E-752: each command says what has become of the task."""
    task = client.register("weigh", weigh)
    run = client.start(
        client.deploy("weighs", lambda thread: thread.execute(task, thread.declare_str("item")) and None)
    )
    name = run.id.id
    assert f"task {task} is withdrawn until the run is resumed" in done(real_lh(f"stop {name}"))
    assert f"Attempt 0 of {task} gets the new item\nNext: lh runs resume" in done(
        real_lh(f"variables set {name} item tea")
    )
    assert "retry soon  (withdrawn)" in done(real_lh(f"runs describe {name}"))
    done(real_lh(f"resume {name}"))
    assert client.take(task).variables[0].value.str == "tea"
    late = f"Attempt 0 of {task} was already with a worker, and kept the old item"
    assert late in done(real_lh(f"variables set {name} item rice"))
    assert f": mistake; a worker still has {task}" in done(real_lh(f"runs cancel {name} --reason mistake"))
    described = done(real_lh(f"runs describe {name}"))
    assert "Reason    it was cancelled at " in described
    assert late in described
    check_refused(real_lh(f"rescue {name}"), "was cancelled, so it cannot be rescued")


def test_a_stop_says_that_child_runs_continue(client: Client, real_lh: Lh) -> None:
    """03/E-483."""
    child = client.deploy("sleeps", lambda thread: thread.sleep(100_000))
    run = client.start(
        client.deploy("parent", lambda thread: thread.wait_for_child_wf(thread.run_wf(child, {})) and None)
    )
    assert "Its child runs are not stopped" in done(real_lh(f"stop {run.id.id}"))
    assert f"{run.id.id}_" in done(real_lh(f"search wf-run --parent {run.id.id}"))


def test_a_stopped_run_halts_when_its_task_has_ended(client: Client, real_lh: Lh) -> None:
    """03/E-701: the worker is not interrupted, so the run stays RUNNING until the task ends."""
    task = client.register("weigh", weigh)
    run = client.start(client.deploy("weighs", lambda thread: thread.execute(task, "tea") and None))
    assert "It was not stopped. Next: " in done(real_lh(f"resume {run.id.id}"))
    taken = client.take(task)
    stopped = done(real_lh(f"stop {run.id.id}"))
    assert f"Now       thread 0 stops when its task {task} has ended" in stopped
    report = ReportTaskRun(task_run_id=taken.task_run_id, status=TaskStatus.TASK_SUCCESS)
    report.output.int = 5
    client.stub.ReportTask(report)
    client.wait(run, LHStatus.HALTED)
    assert "Now       thread 0 is stopped until it is resumed" in done(real_lh(f"stop {run.id.id}"))


def test_a_waiting_command_prints_what_the_run_waits_for(client: Client, real_lh: Lh) -> None:
    """Standard error gets the id at once, then the reason. With JSON output it stays empty."""
    task = client.register("weigh", weigh)
    wf_spec = client.deploy("weighs", lambda thread: thread.execute(task, "tea") and None)

    def work_later() -> None:
        eventually(lambda: "polls" in stderr.getvalue(), "the reason is printed")
        client.serve(task, weigh)

    stderr = io.StringIO()
    with ThreadPoolExecutor(1) as later, redirect_stderr(stderr):
        working = later.submit(work_later)
        result = real_lh(f"run {wf_spec} --id waits-1 --wait")
        working.result()
    assert (result.exit_code, "completed" in result.out) == (0, True)
    assert stderr.getvalue().splitlines()[:2] == [
        "Run waits-1 has started",
        f"running: no worker polls {task}",
    ]
    assert real_lh(f"run {wf_spec} --wait -o json").err == ""


def test_a_missing_run_is_reported_without_an_error(client: Client, real_lh: Lh) -> None:
    """07/D-1: deleting a run again succeeds, whatever its status was; the output has what was deleted."""
    wf_spec = waits_for(client)
    running, other = client.start(wf_spec).id.id, client.start(wf_spec).id.id
    result = real_lh(f"delete wf-run {running} nope {other}")
    assert done(result) == f"Deleted {running}\nThere was no run nope\nDeleted {other}\n"
    assert json.loads(done(real_lh(f"delete wf-run {running} -o json"))) == {"results": []}
    check_refused(real_lh(f"get wf-run {running}"), "There is no ")


def test_a_failed_run_is_rescued(client: Client, real_lh: Lh) -> None:
    """RescueThreadRun: retries the failed node or skips it; the stack trace is shown."""
    is_broken = [True]

    async def charge(amount: int) -> str:
        if is_broken[0]:
            raise ConnectionError("the bank does not answer")
        return f"charged {amount}"

    charge_name = client.work("charge", charge)
    wf_spec = client.deploy(
        "pays", lambda thread: thread.execute(charge_name, thread.declare_int("amount"), retries=1) and None
    )
    run = client.run(wf_spec, LHStatus.ERROR, amount=5)
    text = done(real_lh(f"runs describe {run.id.id}"))
    assert "Reason    it failed at charge: ConnectionError: the bank does not answer" in text.replace(
        client.name(""), ""
    )
    assert "attempts 0 to 1  failed" in text
    assert text.count("Traceback") == 1
    assert "littlehorse/worker" not in text
    assert "attempt 1" not in text
    assert 'raise ConnectionError("the bank does not answer")' in text
    assert "in amount = 5" in text
    assert "failure TASK_FAILURE (not handled)" in text
    check_refused(real_lh(f"rescue {run.id.id} --thread 7"), "7")

    is_broken[0] = False
    done(real_lh(f"rescue {run.id.id}"))
    client.wait(run)
    assert "out charged 5" in done(real_lh(f"runs describe {run.id.id}"))
    check_refused(real_lh(f"rescue {run.id.id}"), "FAILED_PRECONDITION")

    is_broken[0] = True
    skipped = client.run(wf_spec, LHStatus.ERROR, amount=6)
    done(real_lh(f"rescue {skipped.id.id} --skip-own"))
    client.wait(skipped)


def test_the_reason_is_the_failure_that_ended_the_run(client: Client, real_lh: Lh) -> None:
    """03/E-532: that of the handler, not the one that it handles."""

    def entrypoint(thread: WorkflowThread) -> None:
        child = thread.spawn_thread(lambda child: child.fail("card-expired", "since May"), "charge")
        charged = thread.wait_for_threads(SpawnedThreads.from_list(child))
        thread.handle_any_failure(charged, lambda handler: handler.fail("not-paid", "no money for the order"))

    run = client.run(client.deploy("unpaid", entrypoint), LHStatus.EXCEPTION)
    text = done(real_lh(f"runs describe {run.id.id}"))
    assert "Reason    it failed at not-paid: no money for the order\n" in text
    assert f"test_life_of_a_run.py:{entrypoint.__code__.co_firstlineno + 3}\n" in text


@pytest.mark.parametrize(("name", "value"), [("amount", "500"), ("customer", "4711")])
def test_a_value_is_found_in_its_declared_type(client: Client, real_lh: Lh, name: str, value: str) -> None:
    """07/W-7: the run was started with whole numbers for a DOUBLE and for a STR."""

    def entrypoint(thread: WorkflowThread) -> None:
        thread.declare_double("amount").searchable()
        thread.declare_str("customer").searchable()

    wf_spec = client.deploy("pays", entrypoint)
    run = client.run(wf_spec, amount=500, customer=4711)
    assert run.id.id in done(real_lh(f"search wf-run {wf_spec} --var {name}={value}"))
    assert run.id.id in done(real_lh(f"search variable {wf_spec} {name} {value}"))


def test_a_variable_is_corrected(client: Client, real_lh: Lh) -> None:
    """03/E-750, E-751: the rescue of a failed run uses the new value, and its description shows the change."""

    async def charge(amount: int) -> str:
        if amount < 0:
            raise ValueError("a negative amount")
        return f"charged {amount}"

    task_def = client.work("charge", charge)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task_def, thread.declare_int("amount"))

    run = client.run(client.deploy("pays", entrypoint), LHStatus.ERROR, amount=-5)
    check_refused(real_lh(f"variables set {run.id.id} amount five"), "'five' is not a value of type INT")
    check_refused(real_lh(f"variables set {run.id.id} total 5"), "has no variable 'total'; it has: amount")
    assert f"Next: lh runs rescue {run.id.id}" in done(real_lh(f"variables set {run.id.id} amount 5"))
    done(real_lh(f"rescue {run.id.id}"))
    client.wait(run)
    text = done(real_lh(f"runs describe {run.id.id}"))
    assert "out charged 5" in text
    assert re.search(r"amount +-5 +5 .* anonymous", text)
    check_refused(real_lh(f"variables set {run.id.id} amount 6"), "FAILED_PRECONDITION")


def test_a_run_is_repeated_from_a_step(client: Client, real_lh: Lh) -> None:
    """03/E-755: with another value, without executing earlier steps again. Both runs name each other."""
    drafts: list[str] = []

    async def draft(topic: str) -> str:
        drafts.append(topic)
        return f"about {topic}"

    async def publish(text: str, title: str) -> str:
        return f"{title}: {text}"

    drafting, publishing = client.work("draft", draft), client.work("publish", publish)

    def entrypoint(thread: WorkflowThread) -> None:
        title = thread.declare_str("title")
        text = thread.execute(drafting, thread.declare_str("topic"))
        thread.complete(thread.execute(publishing, text, title))

    run = client.run(client.deploy("articles", entrypoint), topic="tea", title="Old")
    old = run.id.id
    check_refused(real_lh(f"runs rerun {old} --from print"), f"The run has: {drafting}, {publishing}")
    reply = json.loads(done(real_lh(f"runs rerun {old} --from {publishing} --var title=New -o json")))
    new = client.wait(WfRunId(id=reply["id"]["id"]))
    assert (new.thread_runs[0].output.str, drafts) == ("New: about tea", ["tea"])
    assert f"This is a rerun of {old} from {publishing}" in done(real_lh(f"runs describe {new.id.id}"))
    assert f"It was rerun as {new.id.id}" in done(real_lh(f"runs describe {old}"))


def test_two_runs_are_compared(client: Client, real_lh: Lh) -> None:
    """The sentences say where two runs part and why, which task has other results, and which variables differ."""
    weighing, sending = client.work("weigh", weigh), client.work("send", weigh)

    def entrypoint(thread: WorkflowThread) -> None:
        item = thread.declare_str("item")
        weight = thread.execute(weighing, item)
        thread.do_if(weight.is_greater_than(3), lambda then: then.execute(sending, item))

    wf_spec = client.deploy("parcel", entrypoint)
    light, heavy = (client.run(wf_spec, item=item).id.id for item in ("tea", "kettle"))
    text = done(real_lh(f"runs diff {heavy} {light}"))
    assert f"After {weighing}, {heavy} went to {sending}, because " in text
    assert f'item is "kettle" in {heavy}, and "tea" in {light}.' in text
    assert "Both took the same path." in done(real_lh(f"runs diff {light} {light}"))
    assert json.loads(done(real_lh(f"runs diff {heavy} {light} -o json")))["parting"]["one"]["step"] == sending
    check_refused(real_lh(f"runs diff {heavy} none"), "There is no run none.")
    check_refused(real_lh("runs diff"), "Name what to compare", 2)


def test_the_thread_that_failed_is_rescued(client: Client, real_lh: Lh) -> None:
    """03/E-735: the first thread failed only because it waits for another one."""
    is_broken = [True]

    async def weigh() -> None:
        if is_broken[0]:
            raise ConnectionError("the scales do not answer")

    weigh_name = client.work("weigh-child", weigh)

    def ship(thread: WorkflowThread) -> None:
        child = thread.spawn_thread(lambda body: body.execute(weigh_name) and None, "child")
        thread.wait_for_threads(SpawnedThreads.from_list(child))

    run = client.run(client.deploy("ships", ship), LHStatus.ERROR)
    is_broken[0] = False
    done(real_lh(f"rescue {run.id.id}"))
    client.wait(run)


def test_the_lifecycle_of_a_user_task(client: Client, real_lh: Lh) -> None:
    """06/U-25, U-27, U-29, U-36: claims, progress, comments and results appear in the task's history."""
    form = client.name("form")
    fields = [
        UserTaskField(name="approved", type=VariableType.BOOL, required=True),
        UserTaskField(name="amount", type=VariableType.INT),
    ]
    client.stub.PutUserTaskDef(PutUserTaskDefRequest(name=form, fields=fields))
    run = client.start(client.deploy("asks", lambda thread: thread.assign_user_task(form, user_group="sales") and None))
    (line,) = done(real_lh(f"search user-task-run --status unassigned --group sales --def {form}")).splitlines()[1:]
    task = "/".join(line.split()[:2])
    assert task == f"{run.id.id}/{done(real_lh(f'list user-task-runs {run.id.id}')).splitlines()[1].split()[0]}"
    check_refused(real_lh("search user-task-run"), "at least one", 2)

    check_refused(real_lh(f"user-tasks assign {task}"), "--user, --group, or both", exit_code=2)
    check_refused(real_lh(f"user-tasks claim {run.id.id}/nothing --user bob"), "NOT_FOUND")
    check_refused(
        real_lh(f"user-tasks complete {task} --user bob --result colour=red"), "has no field 'colour'; it has"
    )
    check_refused(
        real_lh(f"user-tasks complete {task} --user bob --result amount=x"), "not a value of type INT for field"
    )
    check_refused(
        real_lh(f"user-tasks complete {task} --user bob --result amount"), "write --result amount=", exit_code=2
    )
    check_refused(real_lh("user-tasks cancel nothing"), "not an id of the form RUN/GUID", exit_code=2)

    claimed = json.loads(done(real_lh(f"user-tasks claim {task} --user bob -o json")))
    assert (claimed["userId"], claimed["userGroup"], claimed["status"]) == ("bob", "sales", "ASSIGNED")
    assert done(real_lh(f"search user-task-run --status unassigned --def {form}")) == "(none)\n"
    assert run.id.id in done(real_lh(f"search user-task-run --user bob --def {form} --earliest 1h"))
    check_refused(real_lh(f"user-tasks claim {task} --user eve"), "FAILED_PRECONDITION")
    check_refused(real_lh(f"user-tasks save {task} --user eve --result amount=3"), "another user")
    done(real_lh(f"user-tasks save {task} --user bob --result amount=3"))
    done(real_lh(f"user-tasks save {task} --user eve --result amount=4 --override"))
    done(real_lh(f"user-tasks comment {task} --user bob --text 'is that much?'"))
    done(real_lh(f"user-tasks assign {task} --user eve --override"))
    completed = done(real_lh(f"user-tasks complete {task} --user eve --result approved=true --result amount=5"))
    assert "done" in completed
    client.wait(run)
    log = [line.split("  ", 1)[1] for line in completed.split("\n\n")[2].splitlines()[1:]]
    assert [entry.strip() for entry in log] == [
        "assigned to group sales (was nobody)",
        "assigned to user bob of group sales (was group sales)",
        "bob saved amount = 3",
        "eve saved amount = 4",
        "bob commented (1): is that much?",
        "assigned to user eve (was user bob of group sales)",
        "completed",
    ]
    assert "already" not in completed
    again = done(real_lh(f"user-tasks complete {task} --user bob --result approved=false"))
    assert again.splitlines()[:-1] == completed.splitlines()[:-1]
    assert again.splitlines()[-1].startswith("User eve had already completed this task at 2")
    assert "The server did not accept this answer." in again
    # A repeated completion is rejected even with the same user and the same result.
    repeated = done(real_lh(f"user-tasks complete {task} --user eve --result approved=true --result amount=5"))
    assert "The server did not accept this answer." in repeated
    described = done(real_lh(f"runs describe {run.id.id}"))
    assert "approved = true" in described
    assert "bob saved amount = 3" in described


def test_a_user_task_is_cancelled(client: Client, real_lh: Lh) -> None:
    """CancelUserTaskRun."""
    form = client.name("form")
    client.stub.PutUserTaskDef(
        PutUserTaskDefRequest(name=form, fields=[UserTaskField(name="x", type=VariableType.STR)])
    )
    run = client.start(client.deploy("asks", lambda thread: thread.assign_user_task(form, user_id="bob") and None))
    assert "cancelled" in done(real_lh(f"user-tasks cancel {run.id.id} 0-1"))
    check_refused(real_lh(f"user-tasks complete {run.id.id} 0-1 --user bob --result x=y"), "was cancelled")


def test_the_tree_of_a_run_with_threads_and_failures(client: Client, real_lh: Lh) -> None:
    """Threads appear below the nodes that started them, handlers below the failed node, child runs by name."""

    async def check(item: str) -> str:
        if item == "bad":
            raise LHTaskException("spoilt", "it smells")
        return f"{item} is fine"

    checks = client.work("check", check)
    child = client.deploy("packs", lambda thread: thread.execute(checks, thread.declare_str("item")) and None)

    def entrypoint(thread: WorkflowThread) -> None:
        def handle(handler: WorkflowThread) -> None:
            handler.execute(checks, "spare")

        def inspect(body: WorkflowThread) -> None:
            body.handle_exception(body.execute(checks, body.declare_str("item")), handle, "spoilt")

        spawned = thread.spawn_thread(inspect, "inspect", {"item": "bad"})
        thread.wait_for_threads(SpawnedThreads.from_list(spawned))
        thread.wait_for_child_wf(thread.run_wf(child, {"item": "good"}, "packs-1"))

    run = client.run(client.deploy("tree", entrypoint))
    handler = "handler of check"
    assert tree(done(real_lh(f"runs describe {run.id.id} --all")), client) == [
        "thread 0 entrypoint  completed  TIME",
        "├─ [0] entrypoint  completed  TIME",
        "├─ [1] inspect  completed  TIME",
        "│  └─ thread 1 inspect  completed  TIME",
        "│     ├─ item = bad",
        "│     ├─ [0] entrypoint  completed  TIME",
        "│     ├─ [1] check  exception  TIME",
        "│     │  ├─ task check GUID  exception",
        "│     │  │  ├─ in item = bad",
        "│     │  │  └─ attempt 0  exception  TIME  by WORKER",
        "│     │  │     └─ spoilt: it smells",
        "│     │  ├─ failure spoilt (handled)",
        f"│     │  └─ failure handler thread 2 {handler}  completed  TIME",
        "│     │     ├─ [0] entrypoint  completed  TIME",
        "│     │     ├─ [1] check  completed  TIME",
        "│     │     │  └─ task check GUID  done",
        "│     │     │     ├─ in item = spare",
        "│     │     │     └─ attempt 0  done  TIME  by WORKER",
        "│     │     │        └─ out spare is fine",
        "│     │     └─ [2] exit  completed  TIME",
        "│     └─ [2] exit  completed  TIME",
        "├─ [2] threads  completed  TIME",
        "│  └─ waits for thread 1: completed or failure handled (completed)",
        "├─ [3] run-packs  completed  TIME",
        "│  ├─ in item = good",
        "│  └─ child run GUID_packs-1 of packs",
        "├─ [4] wait  completed  TIME",
        "│  └─ child run GUID_packs-1",
        "└─ [5] exit  completed  TIME",
    ]
    folded = done(real_lh(f"runs describe {run.id.id}"))
    assert "entrypoint-ENTRYPOINT" not in folded
    assert folded.endswith("\n\nStructural steps are hidden (6); --all shows them\n")
    child_id = WfRunId(id="packs-1", parent_wf_run_id=run.id)
    assert client.stub.GetWfRun(child_id).status == LHStatus.COMPLETED
    assert "out good is fine" in done(real_lh(f"runs describe {run.id.id}_packs-1"))
    reply = json.loads(done(real_lh(f"runs describe {run.id.id} --output json")))
    assert len(reply["nodeRuns"]["results"]) == 12
    check_refused(real_lh("runs describe nothing"), "There is no ")
