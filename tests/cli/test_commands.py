"""The commands of `lh` against a server with canned replies."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._process.own_version import version_with_commit
from littlehorse.model import (
    COMPLETED,
    ERROR,
    RUNNING,
    TASK_FAILED,
    TASK_SUCCESS,
    EntrypointRun,
    ExternalEvent,
    LHTaskError,
    LittleHorseVersion,
    NodeRun,
    NodeRunId,
    NodeRunList,
    Principal,
    PrincipalId,
    ScheduledWfRun,
    ScheduledWfRunId,
    ScheduledWfRunIdList,
    SearchUserTaskRunRequest,
    TaskAttempt,
    TaskDef,
    TaskDefId,
    TaskDefIdList,
    TaskNodeRun,
    TaskRun,
    TaskRunId,
    TaskRunIdList,
    TaskRunList,
    ThreadRun,
    ThreadSpec,
    ThreadVarDef,
    TypeDefinition,
    UserTaskDefId,
    UserTaskRun,
    UserTaskRunId,
    UserTaskRunIdList,
    UserTaskRunStatus,
    Variable,
    VariableDef,
    VariableId,
    VariableIdList,
    VariableList,
    VariableType,
    VariableValue,
    VarNameAndVal,
    WfRun,
    WfRunId,
    WfRunIdList,
    WfRunVariableAccessLevel,
    WfSpec,
    WfSpecId,
    WfSpecIdList,
)
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]

VARIABLES = {
    "item": VariableType.STR,
    "count": VariableType.INT,
    "price": VariableType.DOUBLE,
    "gift": VariableType.BOOL,
    "tags": VariableType.JSON_ARR,
}
SPEC = WfSpec(
    id=WfSpecId(name="order", major_version=2, revision=1),
    entrypoint_thread_name="entrypoint",
    thread_specs={
        "entrypoint": ThreadSpec(
            variable_defs=[
                ThreadVarDef(var_def=VariableDef(name=name, type_def=TypeDefinition(primitive_type=kind)))
                for name, kind in VARIABLES.items()
            ]
        )
    },
)
RUN_ID = WfRunId(id="r1")
CHILD_ID = WfRunId(id="c1", parent_wf_run_id=RUN_ID)


def wf_run(status: int = RUNNING) -> WfRun:
    """Returns a WfRun with this status."""
    thread = ThreadRun(number=0, thread_spec_name="entrypoint", status=status)  # type: ignore[arg-type]
    return WfRun(id=RUN_ID, wf_spec_id=SPEC.id, status=status, thread_runs=[thread])  # type: ignore[arg-type]


def test_run_reads_values_as_the_types_declared(canned: CannedServer, lh: Lh) -> None:
    """08/K-7: the type in the WfSpec decides how `5` is parsed."""
    canned.replies = {"GetLatestWfSpec": SPEC, "RunWf": wf_run()}
    result = lh("run order --id r1 --var item=5 --var count=5 --var price=5 --var gift=True --var 'tags=[1, 2]'")
    assert result.exit_code == 0, result.err
    (request,) = canned.requests("RunWf")
    assert request.id == "r1"
    assert dict(request.variables) == {
        "item": VariableValue(str="5"),
        "count": VariableValue(int=5),
        "price": VariableValue(double=5.0),
        "gift": VariableValue(bool=True),
        "tags": VariableValue(json_arr="[1, 2]"),
    }
    assert not request.HasField("major_version")
    assert "r1" in result.out
    assert "order 2.1" in result.out


def test_run_an_exact_version_below_a_parent(canned: CannedServer, lh: Lh) -> None:
    """The flags reach the request."""
    canned.replies = {"GetWfSpec": SPEC, "RunWf": wf_run()}
    assert lh("run order --major 2 --revision 1 --parent r0").exit_code == 0
    (request,) = canned.requests("RunWf")
    assert (request.major_version, request.revision, request.parent_wf_run_id) == (2, 1, WfRunId(id="r0"))


@pytest.mark.parametrize(("status", "exit_code"), [(COMPLETED, 0), (ERROR, 1)])
def test_run_waits_for_the_end(canned: CannedServer, lh: Lh, status: int, exit_code: int) -> None:
    """The exit code says whether the run completed."""
    canned.replies = {
        "GetLatestWfSpec": SPEC,
        "RunWf": wf_run(),
        "GetWfRun": [wf_run(), wf_run(), wf_run(status)],
    }
    result = lh("run order --wait --output json")
    assert result.exit_code == exit_code
    assert len(canned.requests("GetWfRun")) == 3
    assert json.loads(result.out)["status"] == ("COMPLETED" if status == COMPLETED else "ERROR")


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("run order --var count=many", "'many' is not a value of type INT for variable 'count'"),
        ("run order --var tags={}", "'{}' is not a value of type JSON_ARR"),
        ("run order --var gift=perhaps", "not a value of type BOOL"),
        ("run order --var size=1", "has no variable 'size'; it has: item, count, price, gift, tags"),
        ("run order --var count", "write --var count=VALUE"),
        ("run order --revision 1", "--revision needs --major"),
        ("run order --parent _", "'_' is not a run id"),
        ("run order --parent ''", "'' is not a run id"),
    ],
)
def test_run_refuses_what_it_cannot_read(canned: CannedServer, lh: Lh, command: str, message: str) -> None:
    """The error is one sentence, and no run is started."""
    no_run_has_the_key = (grpc.StatusCode.NOT_FOUND, "Couldn't find WfRun")
    canned.replies = {"GetLatestWfSpec": SPEC, "RunWf": wf_run(), "GetWfRun": no_run_has_the_key}
    result = lh(command)
    assert result.exit_code in (1, 2)
    assert message in result.err
    assert result.err.count("\n") == 1
    assert not canned.requests("RunWf")


def test_missing_inputs_are_listed_with_their_types(canned: CannedServer, lh: Lh) -> None:
    """They are listed as flags to add. Variables that are inherited from a parent are left out."""
    spec = WfSpec()
    spec.CopyFrom(SPEC)
    declared = spec.thread_specs["entrypoint"].variable_defs
    for variable in declared[:4]:
        variable.required = True
    declared[3].access_level = WfRunVariableAccessLevel.INHERITED_VAR
    refusal = (grpc.StatusCode.INVALID_ARGUMENT, "Missing required variable count")
    canned.replies = {"GetLatestWfSpec": spec, "RunWf": refusal}
    result = lh("run order --var item=x")
    message = "lh: Workflow order needs more inputs: add --var count=INT --var price=DOUBLE\n"
    assert (result.exit_code, result.err) == (1, message)
    complete = lh("run order --var item=x --var count=1 --var price=1.5")
    assert complete.err == "lh: Missing required variable count (INVALID_ARGUMENT)\n"


def test_ids_are_shown_without_permission_for_details(canned: CannedServer, lh: Lh) -> None:
    """The ids are printed with the reason why details are missing."""
    canned.replies = {
        "SearchWfRun": WfRunIdList(results=[RUN_ID]),
        "GetWfRun": (grpc.StatusCode.PERMISSION_DENIED, "Missing permissions"),
    }
    result = lh("search wf-run")
    assert (result.exit_code, result.out.splitlines()[1]) == (0, "r1")
    assert result.out.endswith("\n\nlh can only show the ids: Missing permissions (PERMISSION_DENIED)\n")
    assert json.loads(lh("search wf-run -o json").out)["results"] == [{"id": "r1"}]


def test_callers_with_write_but_no_read_permission(canned: CannedServer, lh: Lh) -> None:
    """08/A-4: a command succeeds even if the caller may not read its result."""
    refusal = (grpc.StatusCode.PERMISSION_DENIED, "Missing permissions")
    canned.replies = {
        "PutExternalEvent": ExternalEvent(),
        "GetWfRun": refusal,
        "GetScheduledWfRun": refusal,
        "DeleteScheduledWfRun": Empty(),
        "GetLatestWfSpec": refusal,
        "RunWf": WfRun(),
        "ScheduleWf": ScheduledWfRun(),
    }
    for command in ("post event r1 paid", "delete schedule s1", "run order", "schedule order '* * * * *'"):
        result = lh(command)
        assert (result.exit_code, result.err) == (0, "")


def test_a_search_for_a_misspelt_task_def(canned: CannedServer, lh: Lh) -> None:
    """The server returns an empty list, as for a TaskDef without tasks, so `lh` checks whether the TaskDef exists."""
    canned.replies = {"SearchTaskRun": TaskRunIdList(), "GetTaskDef": TaskDef()}
    assert lh("search task-run pack").out == "(none)\n"
    canned.replies["GetTaskDef"] = (grpc.StatusCode.NOT_FOUND, "")
    assert lh("search task-run pakc").out == "(none)\n\nThere is no task pakc\n"


def test_get_accepts_ids_in_parts_or_joined(canned: CannedServer, lh: Lh) -> None:
    """08/K-3: parents joined with `_`, parts with `/`."""
    node_run = NodeRun(
        id=NodeRunId(wf_run_id=CHILD_ID, position=2), node_name="2-pack-TASK", entrypoint=EntrypointRun()
    )
    canned.replies = {
        "GetWfRun": wf_run(),
        "GetNodeRun": node_run,
        "GetVariable": Variable(value=VariableValue(int=5)),
        "GetTaskRun": TaskRun(),
    }
    assert lh("get wf-run r1_c1").exit_code == 0
    assert canned.requests("GetWfRun") == [CHILD_ID]
    for command in ("get node-run r1_c1 0 2", "get node-run r1_c1/0/2"):
        assert "Step     pack" in lh(command).out
    assert canned.requests("GetNodeRun") == [NodeRunId(wf_run_id=CHILD_ID, position=2)] * 2
    assert "5" in lh("get variable r1/0/a/b").out
    assert canned.requests("GetVariable") == [VariableId(wf_run_id=RUN_ID, name="a/b")]
    lh("get task-run r1 g1")
    assert canned.requests("GetTaskRun") == [TaskRunId(wf_run_id=RUN_ID, task_guid="g1")]


@pytest.mark.parametrize("command", ["get node-run r1", "get node-run r1/x/2", "get variable r1/0"])
def test_get_refuses_incomplete_ids(canned: CannedServer, lh: Lh, command: str) -> None:
    """Exit code 2, one sentence."""
    result = lh(command)
    assert result.exit_code == 2
    assert result.err.startswith("lh: ")


def test_get_definitions(canned: CannedServer, lh: Lh) -> None:
    """The latest version by default, an exact one with `--major`."""
    task_def = TaskDef(
        id=TaskDefId(name="pack"),
        input_vars=[VariableDef(name="what", type_def=TypeDefinition(primitive_type=VariableType.STR, masked=True))],
    )
    canned.replies = {"GetLatestWfSpec": SPEC, "GetWfSpec": SPEC, "GetTaskDef": task_def}
    out = lh("get wf-spec order").out
    assert "order 2.1" in out
    assert "JSON_ARR" in out
    assert not canned.requests("GetLatestWfSpec")[0].HasField("major_version")
    lh("get wf-spec order --major 2 --revision 0")
    assert canned.requests("GetWfSpec") == [WfSpecId(name="order", major_version=2)]
    assert "STR masked" in lh("get task-def pack").out


def test_list_reads_all_pages(canned: CannedServer, lh: Lh) -> None:
    """07/S-3: `lh list` follows bookmarks until a reply has none."""

    def node_run(position: int) -> NodeRun:
        task = TaskNodeRun(task_run_id=TaskRunId(task_guid=f"guid-{position}"))
        return NodeRun(id=NodeRunId(wf_run_id=RUN_ID, position=position), node_name=f"n{position}", task=task)

    canned.replies = {
        "ListNodeRuns": [
            NodeRunList(results=[node_run(0), node_run(1)], bookmark=b"next"),
            NodeRunList(results=[node_run(2)]),
        ]
    }
    out = lh("list node-runs r1 --thread 0").out
    assert [f"guid-{number}" in out for number in range(3)] == [True] * 3
    assert [request.bookmark for request in canned.requests("ListNodeRuns")] == [b"", b"next"]
    assert canned.requests("ListNodeRuns")[0].HasField("thread_run_number")


def test_list_task_runs_and_variables(canned: CannedServer, lh: Lh) -> None:
    """The table shows the result of the last attempt, and readable values."""
    failed = TaskAttempt(status=TASK_FAILED, error=LHTaskError(message="bank is down"))
    done = TaskAttempt(status=TASK_SUCCESS, output=VariableValue(str="paid"))
    task_run = TaskRun(id=TaskRunId(task_guid="g1"), attempts=[failed, done], status=TASK_SUCCESS)
    variable = Variable(id=VariableId(name="gift"), value=VariableValue(bool=True))
    canned.replies = {
        "ListTaskRuns": TaskRunList(results=[task_run]),
        "ListVariables": VariableList(results=[variable, Variable(id=VariableId(name="none"))]),
        "GetTaskRun": TaskRun(
            attempts=[failed], input_variables=[VarNameAndVal(var_name="card", value=VariableValue(str="*****"))]
        ),
    }
    assert "paid" in lh("list task-runs r1").out
    assert "bank is down" in lh("get task-run r1/g1").out
    lines = lh("list variables r1").out.splitlines()
    assert [line.split() for line in lines] == [["THREAD", "NAME", "VALUE"], ["0", "gift", "true"], ["0", "none", "-"]]


def test_search_wf_runs(canned: CannedServer, lh: Lh) -> None:
    """All filters reach the request."""
    canned.replies = {
        "GetLatestWfSpec": SPEC,
        "SearchWfRun": WfRunIdList(results=[CHILD_ID]),
        "GetWfRun": wf_run(),
    }
    result = lh(
        "search wf-run order --status running --var count=5 --parent r1 --full-tree --earliest 2024-01-02T03:04:05 "
        "--latest 1h --limit 7"
    )
    assert result.exit_code == 0, result.err
    assert "r1_c1" in result.out
    (request,) = canned.requests("SearchWfRun")
    assert (request.wf_spec_name, request.status, request.limit, request.show_full_tree) == ("order", RUNNING, 7, True)
    assert request.parent_wf_run_id == RUN_ID
    assert request.variable_filters[0].value == VariableValue(int=5)
    assert request.earliest_start.ToJsonString() == "2024-01-02T03:04:05Z"
    assert request.latest_start.seconds > request.earliest_start.seconds
    assert not request.HasField("bookmark")
    assert "does not come from an earlier page" in lh("search wf-run order --bookmark AW1vcmU=").err
    lh("search wf-run order")
    assert not canned.requests("SearchWfRun")[1].HasField("status")


def test_search_user_task_runs(canned: CannedServer, lh: Lh) -> None:
    """07/O-3: the filters reach the request, and only those that are given."""
    found = UserTaskRunId(wf_run_id=CHILD_ID, user_task_guid="0-1")
    form = UserTaskRun(id=found, user_task_def_id=UserTaskDefId(name="form"), user_group="sales")
    canned.replies = {
        "SearchUserTaskRun": UserTaskRunIdList(results=[found]),
        "GetUserTaskRun": form,
    }
    result = lh(
        "search user-task-run --status unassigned --user bob --group sales --def form --earliest 2024-01-02T03:04:05 "
        "--latest 1h --limit 7"
    )
    assert result.exit_code == 0, result.err
    assert result.out.splitlines()[1].split()[:5] == ["r1_c1", "0-1", "unassigned", "form", "sales"]
    lh("search user-task-run --group sales")
    full, one = canned.requests("SearchUserTaskRun")
    assert (full.status, full.user_id, full.user_group) == (UserTaskRunStatus.UNASSIGNED, "bob", "sales")
    assert (full.user_task_def_name, full.limit) == ("form", 7)
    assert full.earliest_start.ToJsonString() == "2024-01-02T03:04:05Z"
    assert full.latest_start.seconds > full.earliest_start.seconds
    one.ClearField("earliest_start")
    one.ClearField("latest_start")
    assert one == SearchUserTaskRunRequest(user_group="sales", limit=100)


def test_search_other_objects(canned: CannedServer, lh: Lh) -> None:
    """Each search sends its criterion."""
    canned.replies = {
        "GetLatestWfSpec": SPEC,
        "SearchTaskRun": TaskRunIdList(results=[TaskRunId(wf_run_id=RUN_ID, task_guid="g1")]),
        "GetTaskRun": (grpc.StatusCode.NOT_FOUND, "it was deleted meanwhile"),
        "SearchVariable": VariableIdList(),
        "SearchWfSpec": WfSpecIdList(results=[SPEC.id]),
        "SearchTaskDef": TaskDefIdList(results=[TaskDefId(name="pack")]),
    }
    assert lh("search task-run pack --status failed").out.splitlines()[1].split() == ["r1", "g1", "DELETED"]
    assert canned.requests("SearchTaskRun")[0].status == TASK_FAILED
    assert lh("search variable order count 5").out == "(none)\n"
    assert canned.requests("SearchVariable")[0].value == VariableValue(int=5)
    lh("search variable order data_$.x 5 --type STR")
    assert canned.requests("SearchVariable")[1].value == VariableValue(str="5")
    assert "2.1" in lh("search wf-spec --task-def pack").out
    assert canned.requests("SearchWfSpec")[0].task_def_name == "pack"
    assert "pack" in lh("search task-def pa").out
    assert canned.requests("SearchTaskDef")[0].prefix == "pa"


def test_schedules(canned: CannedServer, lh: Lh) -> None:
    """07/SC-1, SC-11, SC-12: values are parsed as the declared types."""
    scheduled = ScheduledWfRun(id=ScheduledWfRunId(id="s1"), wf_spec_id=SPEC.id, cron_expression="0 9 * * MON")
    scheduled.variables["count"].int = 5
    canned.replies = {
        "GetLatestWfSpec": SPEC,
        "ScheduleWf": scheduled,
        "GetScheduledWfRun": scheduled,
        "SearchScheduledWfRun": ScheduledWfRunIdList(results=[scheduled.id]),
        "DeleteScheduledWfRun": Empty(),
    }
    created = lh("schedule order '0 9 * * MON' --id s1 --var count=5 --parent r1")
    assert "To stop it: lh schedules delete s1" in created.out
    (request,) = canned.requests("ScheduleWf")
    assert (request.id, request.wf_spec_name, request.cron_expression) == ("s1", "order", "0 9 * * MON")
    assert (request.variables["count"], request.parent_wf_run_id) == (VariableValue(int=5), RUN_ID)
    assert not request.HasField("major_version")
    shown = lh("get schedule s1").out
    assert "0 9 * * MON" in shown
    assert "count" in shown
    assert lh("search schedule order --major 2 --revision 1").out == "SCHEDULE\ns1\n"
    assert canned.requests("SearchScheduledWfRun")[0].revision == 1
    assert lh("delete schedule s1").exit_code == 0
    assert canned.requests("DeleteScheduledWfRun")[0].id == scheduled.id


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("search wf-run --var count=5", "--var needs a WORKFLOW"),
        ("search wf-run order --status sleeping", "invalid choice"),
        ("search user-task-run --status open", "invalid choice"),
        ("search wf-run order --earliest soon", "neither an ISO time nor an age"),
        ("search wf-run order --bookmark ?", "not a bookmark"),
        ("search wf-run --parent ''", "'' is not a run id"),
        ("post event r1 paid --guid ''", "--guid is empty: give an id, or leave out --guid"),
        ("search variable order size 5", "give --type"),
        ("search wf-spec --name a --prefix b", "not allowed with"),
        ("nonsense", "invalid choice"),
        ("server stop", "lh server start"),
    ],
)
def test_wrong_command_lines(canned: CannedServer, lh: Lh, command: str, message: str) -> None:
    """The error goes to standard error, the exit code is not 0, and at most the WfSpec is requested."""
    canned.replies = {"GetLatestWfSpec": SPEC}
    result = lh(command)
    assert result.exit_code != 0
    assert message in result.err
    assert {rpc for rpc, _ in canned.calls} <= {"GetLatestWfSpec"}


def test_json_is_the_reply(canned: CannedServer, lh: Lh) -> None:
    """08/K-2: lowerCamelCase, unset fields included, names of enums, two spaces."""
    canned.replies = {"GetWfRun": wf_run()}
    out = lh("get wf-run r1 --output json").out
    reply = json.loads(out)
    assert reply["wfSpecId"] == {"name": "order", "majorVersion": 2, "revision": 1}
    assert reply["status"] == "RUNNING"
    assert reply["pendingFailures"] == []
    assert '\n  "status"' in out


def test_the_tenant_is_sent(canned: CannedServer, lh: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """08/K-4, T-1."""
    canned.replies = {"GetWfRun": wf_run()}
    lh("get wf-run r1")
    monkeypatch.setenv("LHC_TENANT_ID", "acme")
    lh("get wf-run r1")
    assert [call.get("tenantid") for call in canned.metadata] == [None, "acme"]


@pytest.mark.parametrize(
    ("status", "details", "message"),
    [
        (grpc.StatusCode.NOT_FOUND, "Couldn't find it.", "Couldn't find it. (NOT_FOUND)"),
        (grpc.StatusCode.UNAVAILABLE, "", "start one with `lh server start`"),
        (grpc.StatusCode.UNAVAILABLE, "server is shutting down", "shutting down (UNAVAILABLE)"),
        (grpc.StatusCode.UNAVAILABLE, "The identity provider does not answer", "lh: The identity provider does not"),
        (grpc.StatusCode.DEADLINE_EXCEEDED, "", "did not answer in time"),
        (grpc.StatusCode.UNIMPLEMENTED, "GetWfRun is not built", "GetWfRun is not built"),
        (grpc.StatusCode.INTERNAL, "", "The server gave no reason (INTERNAL)"),
    ],
)
def test_refusals_are_one_sentence(
    canned: CannedServer, lh: Lh, status: grpc.StatusCode, details: str, message: str
) -> None:
    """08/K-2: on standard error, exit code 1."""
    canned.replies = {"GetWfRun": (status, details)}
    result = lh("get wf-run r1")
    assert (result.exit_code, result.out) == (1, "")
    assert message in result.err
    assert result.err.count("\n") == 1


def test_no_server(lh: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error has the address that was tried and a hint."""
    with socket.socket() as taken:
        # A port that is bound but does not listen refuses every connection.
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
        monkeypatch.setenv("LHC_API_PORT", str(port))
        result = lh("search wf-run")
    assert result.exit_code == 1
    assert f"No server answers at 127.0.0.1:{port}: start one with `lh server start`" in result.err


def test_several_servers(canned: CannedServer, lh: Lh, unused_address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """`lh` uses one that answers. If none does, the error names all."""
    canned.replies = {"GetWfRun": wf_run()}
    monkeypatch.setenv("LHC_API_HOST", f"{unused_address}, 127.0.0.1")
    assert lh("get wf-run r1").exit_code == 0
    monkeypatch.setenv("LHC_API_HOST", f"{unused_address}, {unused_address}")
    assert f"No server answers at {unused_address}" in lh("get wf-run r1").err


def test_a_proxy_is_used_for_other_machines_only(
    canned: CannedServer, lh: Lh, unused_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The proxy of this test does not answer. An error names it, without its password."""
    monkeypatch.setenv("http_proxy", f"http://ada:secret@{unused_address}")
    for name in ("https_proxy", "grpc_proxy", "no_grpc_proxy", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    canned.replies = {"GetWfRun": wf_run()}
    assert lh("get wf-run r1").exit_code == 0
    monkeypatch.setenv("LHC_API_HOST", "lh.example")
    error = lh("get wf-run r1").err
    assert f"cannot be reached through the proxy {unused_address}, which http_proxy names" in error
    assert "secret" not in error


@pytest.mark.parametrize(
    ("name", "value"), [("LHC_API_PORT", "http"), ("LHC_API_PROTOCOL", "QUIC"), ("LHC_CA_CERT", "/no")]
)
def test_bad_environment(canned: CannedServer, lh: Lh, monkeypatch: pytest.MonkeyPatch, name: str, value: str) -> None:
    """08 section 7: the error names the setting."""
    monkeypatch.setenv(name, value)
    if name == "LHC_CA_CERT":
        monkeypatch.setenv("LHC_API_PROTOCOL", "tls")
    result = lh("whoami")
    assert result.exit_code == 1
    assert "LHC_" in result.err


def test_version_shows_the_release_of_the_server(real_lh: Lh) -> None:
    """The version of the API is the same in every release."""
    release = version_with_commit().split()[0]
    assert f"Server release {release}" in " ".join(real_lh("version").out.split())


def test_about(canned: CannedServer, lh: Lh) -> None:
    """08/H-3, P-8."""
    version = LittleHorseVersion(major_version=1, minor_version=3, patch_version=0)
    canned.replies = {"GetServerVersion": version, "Whoami": Principal(id=PrincipalId(id="anonymous"))}
    assert "1.3.0" in lh("version").out
    assert "anonymous" in lh("whoami").out


def test_help_lists_the_commands(lh: Lh) -> None:
    """It needs no server."""
    result = lh("--help")
    assert result.exit_code == 0
    for command in ("Develop:\n  dev ", "Runs:\n  runs ", "Servers:\n  server ", "  deploy ", "  workflows "):
        assert command in result.out
    assert lh("server --help").exit_code == 0
