"""After `lh erase`, no RPC and no file of the server has the value, wherever it was (07/T-11)."""

from __future__ import annotations

import json
import random
import string
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
import pytest

from littlehorse import create_struct_def, model
from littlehorse._cli.main import main
from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._server.backup.restore.single import restore
from littlehorse._text.run_ids import run_name
from littlehorse.lh_struct import lh_struct_def
from littlehorse.model import ERROR, VariableValue, WfRun, WfRunId
from littlehorse.utils import to_variable_value
from littlehorse.worker import WorkerContext
from littlehorse.workflow import WorkflowThread
from tests.faults.data_dirs import files_with
from tests.server.notifications.receiver import receiver
from tests.server.security.readable_data import Call, caller_on, readable_data, rpcs_with
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

# Random letters: LZ4 cannot shorten their first occurrence in a block of a table. Causes of failures omit digits.
ANN = "".join(random.Random(1).choices(string.ascii_lowercase[6:], k=32))
BOB = "bob@example.com"
NOT_STARTED = WfRunId(id="not-started")
Erase = Callable[..., dict[str, Any]]


@lh_struct_def("contact")
class Contact:
    """A struct with the name."""

    email: str


def files_with_marker(folder: Path) -> set[Path]:
    """Returns the names of the files that contain a quarter of the marker."""
    return {Path(name) for name in files_with(ANN.encode(), folder)}


def in_variables(client: Client, call: Call) -> list[WfRunId]:
    """Puts the marker in present and earlier values of variables. Returns the runs."""
    create_struct_def(Contact, client.config)
    contact = Contact(email=ANN)  # type: ignore[call-arg]

    def start(word: str, declare: Callable[[WorkflowThread], Any], **inputs: Any) -> WfRun:
        return client.run(client.deploy(word, lambda thread: declare(thread) and None), **inputs)

    def waits(thread: WorkflowThread) -> None:
        thread.declare_str("email").searchable().as_public()
        thread.wait_for_event("confirmed", auto_register=True)

    def loops(thread: WorkflowThread) -> None:
        """The overwritten value is in a NodeRun with a record of its own."""
        thread.declare_str("email").assign("unknown")
        rounds = thread.declare_int("rounds").with_default(0)
        thread.do_while(rounds.is_less_than(80), lambda body: rounds.assign(rounds.add(1)))

    def parent(thread: WorkflowThread) -> None:
        thread.declare_str("email").masked()
        thread.run_wf(child, child_id="child")

    child, waiting = client.deploy("child", lambda thread: None), client.deploy("waits", waits)
    corrected = client.start(waiting, email=ANN)
    call("SetVariable", admin.SetVariableRequest(wf_run_id=corrected.id, name="email", value={"str": BOB}))
    rerun = call("RerunWfRun", admin.RerunWfRunRequest(wf_run_id=corrected.id, position=1))
    deleted = client.start(waiting, email=ANN)
    client.stub.DeleteWfRun(model.DeleteWfRunRequest(id=deleted.id))
    masked = client.run(client.deploy("parent", parent), email=ANN)
    by_key = VariableValue(map={"entries": [{"key": {"str": ANN}, "value": {"str": "yes"}}]})
    by_value = VariableValue(map={"entries": [{"key": {"str": "home"}, "value": {"str": ANN}}]})
    large = {"email": ANN, "text": "x" * 100_000}
    runs = [
        *(corrected, rerun, deleted, masked),
        client.run(client.deploy("loops", loops), email=ANN),
        start("list", lambda thread: thread.declare_json_arr("email"), email=[BOB, ANN]),
        *(start("map", lambda thread: thread.declare_map("email", str, str), email=it) for it in (by_key, by_value)),
        start("json", lambda thread: thread.declare_json_obj("order"), order={"buyers": [{"email": ANN}]}),
        start("large", lambda thread: thread.declare_json_obj("order"), order=large),
        start("struct", lambda thread: thread.declare_struct("contact", Contact), contact=contact),
    ]
    schedule = model.ScheduleWfRequest(wf_spec_name=waiting, cron_expression="0 3 1 1 *")
    schedule.variables["email"].str = ANN
    client.stub.ScheduleWf(schedule)
    search = model.SearchWfRunRequest(variable_filters=[{"var_name": "email", "value": {"str": ANN}}])
    call("CreateRepair", admin.CreateRepairRequest(wf_spec=waiting, search=search))
    call("PutSavedView", admin.PutSavedViewRequest(name="planted", page=f"#/runs?var.email={ANN}"))
    return [*(run.id for run in runs), WfRunId(id="child", parent_wf_run_id=masked.id)]


def in_tasks(client: Client, call: Call) -> list[WfRunId]:
    """Puts the marker in inputs, results, checkpoints, failures and the keys of limits."""

    async def look_up() -> dict[str, Any]:
        return {"email": ANN}

    async def mail(email: str, context: WorkerContext) -> None:
        context.log(f"writing to {email}")
        raise ValueError(f"the mailbox {email} is full")

    def mails(thread: WorkflowThread) -> None:
        thread.execute(mailing, thread.declare_str("to"))

    looking, mailing = client.work("look-up", look_up), client.work("mail", mail)
    by_hand = client.register("by-hand", mail)
    call("PutLimit", admin.Limit(name="polite", task=mailing, by="email", starts=5, period_ms=86_400_000))
    # As with a worker in another language, no class is known, so the cause has the text. The rescue stores both.
    with mock.patch("littlehorse.worker.execution.describe", return_value=b""):
        failed = client.run(client.deploy("mails", mails), ERROR, to=ANN)
    [cause] = eventually(lambda: call("CountWfRuns", admin.CountWfRunsRequest(by_cause=True)).failures, "it is counted")
    with receiver() as (url, _):
        assert main(["notifications", "put", "on-call", url]) == 0
        channels = admin.ListNotificationChannelsRequest()
        eventually(lambda: call("ListNotificationChannels", channels).channels[0].sent, "the cause is reported")
    fields = {name: getattr(cause, name) for name in ("wf_spec", "status", "step", "failure_name", "cause")}
    call("AcknowledgeCause", admin.AcknowledgeCauseRequest(**fields))
    repair = call("CreateRepair", admin.CreateRepairRequest(runs=[failed.id.id]))
    eventually(lambda: call("GetRepair", admin.GetRepairRequest(id=repair.id)).results, "the rescued run fails again")
    call("PutLimit", admin.Limit(name="single", task=by_hand, by="email", running=1))
    saving = client.start(client.deploy("saves", lambda thread: thread.execute(by_hand, "") and None))
    value = to_variable_value({"email": ANN})
    client.stub.PutCheckpoint(model.PutCheckpointRequest(task_run_id=client.take(by_hand).task_run_id, value=value))
    holding = client.deploy("holds", lambda thread: thread.execute(by_hand, thread.declare_str("to")) and None)
    # One has the permit of the key, and one waits for it.
    limited = [client.start(holding, to=ANN).id for _ in range(2)]
    client.take(by_hand)
    return [
        failed.id,
        saving.id,
        *limited,
        client.run(client.deploy("result", lambda t: t.execute(looking) and None)).id,
    ]


def in_events_and_forms(client: Client) -> list[WfRunId]:
    """Puts the marker in events of all kinds, and in results and drafts of user tasks."""
    content, paid = to_variable_value({"email": ANN}), model.ExternalEventDefId(name="paid")
    client.stub.PutExternalEventDef(model.PutExternalEventDefRequest(name="paid", correlated_event_config={}))
    client.stub.PutUserTaskDef(model.PutUserTaskDefRequest(name="ask", fields=[{"name": "email", "type": "STR"}]))

    def pays(thread: WorkflowThread) -> None:
        thread.wait_for_event("paid", correlation_id=thread.declare_str("email").masked())

    paying = client.deploy("pays", pays)
    asking = client.deploy("asks", lambda thread: thread.assign_user_task("ask", "clerk") and None)
    correlated, posted = client.start(paying, email=ANN), client.start(asking)
    for key, value in ((ANN, None), ("unclaimed", content)):
        client.stub.PutCorrelatedEvent(
            model.PutCorrelatedEventRequest(key=key, external_event_def_id=paid, content=value)
        )
    for id in (posted.id, NOT_STARTED):
        client.stub.PutExternalEvent(
            model.PutExternalEventRequest(wf_run_id=id, external_event_def_id=paid, content=content)
        )
    client.wait(correlated)
    completed, drafted = client.start(asking), client.start(asking)

    def form(run: WfRun, email: str) -> dict[str, Any]:
        id = client.node_runs(run)[1].user_task.user_task_run_id
        return {"user_task_run_id": id, "user_id": "clerk", "results": {"email": VariableValue(str=email)}}

    client.stub.CompleteUserTaskRun(model.CompleteUserTaskRunRequest(**form(completed, ANN)))
    for email in (ANN, ""):
        client.stub.SaveUserTaskRunProgress(model.SaveUserTaskRunProgressRequest(**form(drafted, email)))
    return [correlated.id, posted.id, completed.id, drafted.id, NOT_STARTED]


def about_others(thread: WorkflowThread) -> None:
    """A workflow for the runs of another person."""
    thread.declare_str("email")
    thread.declare_json_obj("more")


@pytest.fixture
def audited(tmp_path: Path) -> Iterator[ServerProcess]:
    """A server with several shards. Its log and its audit log are in `tmp_path`, too."""
    server = ServerProcess(tmp_path / "data", "--audit-log", str(tmp_path / "audit.log"), "--shards", "2")
    server.start()
    yield server
    server.kill()


@pytest.fixture
def erase(audited: ServerProcess, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Erase:
    """Runs `lh erase` for the marker; returns its JSON."""
    host, _, port = audited.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)

    def erase(*flags: str) -> dict[str, Any]:
        capsys.readouterr()
        assert main(["erase", "--where", f"email={ANN}", "--output", "json", *flags]) == 0
        report: dict[str, Any] = json.loads(capsys.readouterr().out)
        return report

    return erase


def test_nothing_is_left(
    audited: ServerProcess, erase: Erase, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """07/T-11, 10/E-9300: the runs of others stay, and those that mention the value are named until they are deleted,
    too. An earlier backup brings nothing back."""
    backup = tmp_path_factory.mktemp("backups") / "before"
    loop = EventLoopThread()
    with Client(audited.address, loop, "erase") as client, grpc.insecure_channel(audited.address) as channel:
        call = caller_on(channel)
        client.stub.PutTenant(model.PutTenantRequest(id="default", output_topic_config={}))
        planted = [*in_variables(client, call), *in_events_and_forms(client), *in_tasks(client, call)]
        others = client.deploy("others", about_others)
        referred = client.run(others, email=BOB, more={"referrer": {"email": ANN}}).id.id
        quoting = client.run(others, email=BOB, more={"note": f"Ask {ANN}."}).id.id
        unrelated = client.run(others, email=BOB).id
    loop.close()
    assert audited.terminate() == 0
    audited.start()
    assert {".sst"} < {path.suffix for path in files_with_marker(tmp_path)}, "the scan sees tables and the log"
    with grpc.insecure_channel(audited.address) as channel:
        call = caller_on(channel)
        assert rpcs_with(ANN, readable_data(call, NOT_STARTED)) >= {
            *("ListVariables", "GetWfRunHistory", "GetWfRunMoment", "ListTaskRuns", "GetCheckpoint", "ListNodeRuns"),
            *("ListExternalEvents", "GetCorrelatedEvent", "ListUserTaskRuns", "ListSchedules", "ListLimitUse"),
            *("CountWfRuns", "ListRepairs", "ListSavedViews", "ReadChanges"),
        }
        listed = erase("--dry-run")
        assert sorted(listed["wf_runs"]) == sorted(map(run_name, planted))
        assert {it["id"]: it["place"] for it in listed["mentions"]} == {
            referred: "the variable: more.referrer.email",
            quoting: "text in the variable: more.note",
        }
        assert len(listed["records"]) == 5, "two repairs, a view, an acknowledgement and a channel"
        assert set(erase("--dry-run", "--run", quoting)["wf_runs"]) == {*listed["wf_runs"], quoting}
        call("Backup", admin.BackupRequest(directory=str(backup)))
        erased = erase("--mentions")
        assert (set(erased["wf_runs"]), erased["mentions"]) == ({*listed["wf_runs"], referred, quoting}, [])
        eventually(lambda: not rpcs_with(ANN, readable_data(call, NOT_STARTED)), "no RPC returns the value")
        assert call("GetWfRun", unrelated).status == model.COMPLETED
    eventually(
        lambda: "erased data has been removed from the files" in audited.log(), "the server has compacted its files"
    )
    assert files_with_marker(tmp_path) == set()
    assert {path.name for path in backup.parent.iterdir()} == {"before", "lh-erasures"}
    assert files_with_marker(backup)
    assert not files_with_marker(backup.parent / "lh-erasures")
    restore(backup, tmp_path / "restored")
    restored = ServerProcess(tmp_path / "restored")
    try:
        with grpc.insecure_channel(restored.start()) as channel:
            call = caller_on(channel)
            assert rpcs_with(ANN, readable_data(call, NOT_STARTED)) == set()
            assert call("GetWfRun", unrelated).status == model.COMPLETED
        eventually(lambda: "erased data has been removed" in restored.log(), "it has compacted its files")
    finally:
        restored.kill()
    assert files_with_marker(tmp_path) == set()
