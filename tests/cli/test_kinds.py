"""`lh get` and `lh search` support every kind of object in the contract."""

from __future__ import annotations

from collections.abc import Callable

import grpc
import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.model import (
    ACLAction,
    ACLResource,
    CorrelatedEventId,
    ExternalEventDefId,
    ExternalEventId,
    ExternalEventIdList,
    InlineStructDef,
    Principal,
    PrincipalId,
    SearchPrincipalRequest,
    ServerACL,
    ServerACLs,
    StructDef,
    StructDefId,
    StructDefIdList,
    StructFieldDef,
    TypeDefinition,
    UserTaskDefId,
    VariableType,
    WfRunId,
    service_pb2,
)
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]

# Metrics of objects, which are not measured yet, and the version of the server, which `lh version` shows.
NO_OBJECTS = {
    "GetMetricWindow",
    "GetServerVersion",
    "GetTaskDefMetricsWindow",
    "GetWfSpecMetricsWindow",
    "SearchWfMetricWindow",
}
COMMANDS = """
get wf-run r1
get node-run r1/0/1
get task-run r1/g1
get user-task-run r1/g1
get variable r1/0/x
get wf-spec order
get wf-spec order --major 1 --revision 0
get task-def pack
get schedule s1
get external-event r1/paid/e1
get workflow-event r1/done/1
get correlated-event 2026/001/paid
runs archived-thread r1/7
get checkpoint r1/g1/0
tasks workers pack
get external-event-def paid
get workflow-event-def done
get user-task-def form
get user-task-def form/3
get struct-def car/1
get tenant default
get principal ann
get quota default
get bulk-job j1
get migration-plan p1
search wf-run
search task-run pack
search user-task-run --user ann
search variable order x 5 --type INT
search wf-spec
search task-def
search schedule order
search node-run running
search external-event paid
search correlated-event paid
search workflow-event done
search external-event-def
search workflow-event-def
search user-task-def
search struct-def
search tenant
search principal
search quota
search bulk-job
search migration-plan
"""


def test_every_object_of_the_contract_can_be_got_and_searched(canned: CannedServer, lh: Lh) -> None:
    """08 section 14: every RPC has a command."""
    refusal = (grpc.StatusCode.NOT_FOUND, "there is none")
    service = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"]
    wanted = {name for name in service.methods_by_name if name.startswith(("Get", "Search"))} - NO_OBJECTS
    canned.replies = dict.fromkeys(wanted, refusal)
    for command in COMMANDS.strip().splitlines():
        result = lh(command)
        assert (result.exit_code, result.err) == (1, "lh: there is none (NOT_FOUND)\n"), command
    assert {rpc for rpc, _ in canned.calls} == wanted


def test_filters_reach_the_request(canned: CannedServer, lh: Lh) -> None:
    """Both values of a boolean flag are criteria; without the flag there is none."""
    paid = ExternalEventDefId(name="paid")
    found = ExternalEventId(wf_run_id=WfRunId(id="r1"), external_event_def_id=paid, guid="e1")
    canned.replies = {"SearchExternalEvent": ExternalEventIdList(results=[found])}
    out = lh("search external-event paid --claimed no --limit 1").out
    assert out.splitlines()[1].split() == ["r1", "paid", "e1"]
    lh("search external-event paid")
    first, *_, second = canned.requests("SearchExternalEvent")
    assert (first.external_event_def_id, first.HasField("is_claimed"), first.is_claimed) == (paid, True, False)
    assert (first.limit, second.limit, second.HasField("is_claimed")) == (1, 100, False)
    lh("search principal --admin yes --latest 2026-12-20T00:00:00Z")
    latest = Timestamp(seconds=1797724800, nanos=999_999_999)
    assert canned.requests("SearchPrincipal") == [SearchPrincipalRequest(is_admin=True, latest_start=latest, limit=100)]
    assert "choose from 'yes', 'no'" in lh("search principal --admin perhaps").err


def test_ids_with_versions_and_slashes(canned: CannedServer, lh: Lh) -> None:
    """The latest version is the default; keys of events may contain slashes."""
    versions = StructDefIdList(results=[StructDefId(name="car", version=version) for version in (0, 2, 1)])
    canned.replies = {"SearchStructDef": versions}
    lh("get struct-def car")
    lh("get struct-def car 1")
    assert [id.version for id in canned.requests("GetStructDef")] == [2, 1]
    canned.replies = {"SearchStructDef": StructDefIdList()}
    assert lh("get struct-def bus").err == "lh: There is no struct 'bus'.\n"
    lh("get user-task-def form/3")
    assert canned.requests("GetUserTaskDef") == [UserTaskDefId(name="form", version=3)]
    lh("get correlated-event 2026/001 paid")
    key = CorrelatedEventId(key="2026/001", external_event_def_id=ExternalEventDefId(name="paid"))
    assert canned.requests("GetCorrelatedEvent") == [key]
    assert "not an id of the form KEY/EVENT" in lh("get correlated-event paid").err


def test_any_object_is_shown_as_fields_and_tables(canned: CannedServer, lh: Lh) -> None:
    """Types, permissions and timestamps are readable text; repeated fields are tables."""
    field = StructFieldDef(field_type=TypeDefinition(primitive_type=VariableType.INT, masked=True))
    acl = ServerACL(resources=[ACLResource.ACL_TASK], allowed_actions=[ACLAction.READ, ACLAction.RUN])
    canned.replies = {
        "GetStructDef": StructDef(
            id=StructDefId(name="car", version=1), struct_def=InlineStructDef(fields={"doors": field, "axles": field})
        ),
        "GetPrincipal": Principal(id=PrincipalId(id="ann"), global_acls=ServerACLs(acls=[acl])),
    }
    assert lh("get struct-def car/1").out.splitlines() == [
        "Id  car/1",
        "",
        "NAME   FIELD TYPE",
        "axles  INT masked",
        "doors  INT masked",
    ]
    assert lh("get principal ann").out.splitlines()[-1].split() == ["Rights", "read", "and", "run", "tasks"]


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("get wfRun r1", "Did you mean wf-run?"),
        ("serach wf-run", "Did you mean search?"),
        ("search wf-run --limit many", "'many' is not a whole number like 5"),
        ("search wf-run --status RUNING", "Did you mean running?"),
        ("get", "one step of a run"),
        ("user-tasks", "add a comment"),
    ],
)
def test_a_wrong_word_is_reported_with_the_expected_ones(lh: Lh, command: str, message: str) -> None:
    """The exit code is 2. If a word is missing, the help lists the valid ones."""
    result = lh(command)
    assert (result.exit_code, result.out, message in result.err) == (2, "", True), result.err


def test_help_is_a_command(lh: Lh) -> None:
    """`lh` without a command prints the help, too, but with exit code 2."""
    alone = lh("")
    assert (alone.exit_code, alone.err) == (2, "")
    assert lh("help").out == lh("--help").out == alone.out
    assert lh("help search wf-run").out == lh("search wf-run --help").out
    assert lh("help").exit_code == 0
    assert "Did you mean search?" in lh("help serach").err
