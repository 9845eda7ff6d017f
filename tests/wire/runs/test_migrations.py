"""Migration plans, which move running WfRuns to another version of their WfSpec (02 section 16)."""

from typing import Any

import grpc
import pytest

from littlehorse.model import (
    COMPLETED,
    ERROR,
    HALTED,
    ApplyWorkflowMigrationPlanRequest,
    CountNodeRunRequest,
    DeleteWorkflowMigrationPlanRequest,
    ExternalEventDefId,
    GetLatestWfSpecRequest,
    MigrateWfSpecRequest,
    MigrationVars,
    NodeMigrationPlan,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    PutWorkflowMigrationPlanRequest,
    SearchWfRunRequest,
    SearchWorkflowMigrationPlanRequest,
    StopWfRunRequest,
    ThreadMigrationPlanRequest,
    VariableAssignment,
    VariableValue,
    WfRun,
    WfSpec,
    WorkflowMigrationPlan,
    WorkflowMigrationPlanId,
)
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually

ENTRYPOINT = "entrypoint"


def node(wf_spec: WfSpec, kind: str, thread: str = ENTRYPOINT) -> str:
    """Returns the name of the only node of this type."""
    found = [name for name, node in wf_spec.thread_specs[thread].nodes.items() if node.WhichOneof("node") == kind]
    assert len(found) == 1
    return found[0]


class Versions:
    """A WfSpec that waits for the event `old`, and its next version, which waits for `new` and then runs a task."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.done: list[str] = []

        async def note(word: str) -> str:
            self.done.append(word)
            return word.upper()

        task_def = client.work("note", note)
        for event in ("old", "new"):
            client.stub.PutExternalEventDef(PutExternalEventDefRequest(name=client.name(event)))

        def first(thread: WorkflowThread) -> None:
            thread.execute(task_def, "first")
            thread.wait_for_event(client.name("old"))
            thread.execute(task_def, "of the old version")

        def second(thread: WorkflowThread) -> None:
            word = thread.declare_str("word").with_default("default")
            thread.wait_for_event(client.name("new"))
            thread.execute(task_def, word)

        self.name = client.deploy("order", first)
        self.old = self.latest()
        self.runs = [client.start(self.name) for _ in range(2)]
        client.deploy("order", second)
        self.new = self.latest()
        assert self.old.id != self.new.id

    def latest(self) -> WfSpec:
        """Calls GetLatestWfSpec."""
        return self.client.stub.GetLatestWfSpec(GetLatestWfSpecRequest(name=self.name))

    def put(self, **changes: Any) -> WorkflowMigrationPlan:
        """Registers the plan that leads from one event to the other, modified by `changes`."""
        nodes = {node(self.old, "external_event"): NodeMigrationPlan(new_node_name=node(self.new, "external_event"))}
        threads = {ENTRYPOINT: ThreadMigrationPlanRequest(new_thread_name=ENTRYPOINT, node_migrations=nodes)}
        request: dict[str, Any] = {
            "name": self.client.name("plan"),
            "old_wfSpec": self.old.id,
            "major_version": self.new.id.major_version,
            "revision": self.new.id.revision,
            "thread_migrations": threads,
        }
        return self.client.stub.PutWorkflowMigrationPlan(PutWorkflowMigrationPlanRequest(**(request | changes)))

    def apply(self, run: WfRun, plan: WorkflowMigrationPlan, **variables: VariableValue) -> WfRun:
        """Calls ApplyWorkflowMigrationPlan."""
        values = {name: VariableAssignment(literal_value=value) for name, value in variables.items()}
        by_thread = {ENTRYPOINT: MigrationVars(var_assignment_by_var_name=values)} if variables else {}
        return self.client.stub.ApplyWorkflowMigrationPlan(
            ApplyWorkflowMigrationPlanRequest(
                id=plan.workflow_migration_plan_id, wfRun_id=run.id, migration_vars_by_thread=by_thread
            )
        )

    def post(self, run: WfRun, event: str) -> None:
        """Calls PutExternalEvent."""
        definition = ExternalEventDefId(name=self.client.name(event))
        self.client.stub.PutExternalEvent(
            PutExternalEventRequest(wf_run_id=run.id, external_event_def_id=definition, content=VariableValue(str="x"))
        )

    def waits(self, run: WfRun) -> None:
        """Waits until the run waits for its event."""
        eventually(lambda: len(self.client.node_runs(run)) == 3, "the run waits for an event")


@pytest.fixture
def versions(client: Client) -> Versions:
    """Both versions, and two runs of the old one."""
    return Versions(client)


def refusal(call: Any, *arguments: Any, **changes: Any) -> tuple[grpc.StatusCode, str]:
    """Returns status and message of a call that fails."""
    with pytest.raises(grpc.RpcError) as refused:
        call(*arguments, **changes)
    return refused.value.code(), refused.value.details()


def test_a_waiting_run_is_migrated(versions: Versions) -> None:
    """02/M-2, M-14, M-16 to M-21, 07/C-2, W-1: it leaves its node, gets its variable and ends as the new version."""
    client, run = versions.client, versions.runs[0]
    versions.waits(run)
    migrated = versions.apply(run, versions.put(), word=VariableValue(str="given"))
    assert (migrated.wf_spec_id, list(migrated.old_wf_spec_versions)) == (versions.new.id, [versions.old.id])
    assert not migrated.HasField("workflow_migration_plan_id")
    assert not migrated.migration_variables
    assert migrated.thread_runs[0].wf_spec_id == versions.new.id
    versions.post(run, "old")
    versions.post(run, "new")
    client.wait(run)
    assert versions.done.count("given") == 1
    assert "of the old version" not in versions.done
    nodes = client.node_runs(run)
    assert [node.status for node in nodes] == [COMPLETED, COMPLETED, HALTED, COMPLETED, COMPLETED, COMPLETED]
    assert [node.wf_spec_id for node in nodes] == [versions.old.id] * 3 + [versions.new.id] * 3

    def count(wf_spec: WfSpec) -> int:
        version = {"wf_spec_major_version": wf_spec.id.major_version, "wf_spec_revision": wf_spec.id.revision}
        wanted = CountNodeRunRequest.WfSpecFilter(wf_spec_name=versions.name, **version)
        return client.stub.CountNodeRun(CountNodeRunRequest(wf_spec_filter=wanted)).value

    # The other run waits at its third node.
    eventually(lambda: (count(versions.old), count(versions.new)) == (6, 3), "each version has its NodeRuns")
    id = versions.new.id
    found = client.stub.SearchWfRun(
        SearchWfRunRequest(wf_spec_name=id.name, wf_spec_major_version=id.major_version, wf_spec_revision=id.revision)
    )
    assert list(found.results) == [run.id]


def test_a_halted_run_is_migrated_when_it_resumes(versions: Versions) -> None:
    """02/M-16, M-17, M-21: until then the plan is attached to the run, and no other plan can be applied."""
    client, run = versions.client, versions.runs[0]
    versions.waits(run)
    client.stub.StopWfRun(StopWfRunRequest(wf_run_id=run.id))
    client.wait(run, HALTED)
    plan = versions.put()
    stamped = versions.apply(run, plan)
    assert (stamped.wf_spec_id, stamped.workflow_migration_plan_id) == (
        versions.old.id,
        plan.workflow_migration_plan_id,
    )
    code, text = refusal(versions.apply, run, plan)
    assert (code, text) == (grpc.StatusCode.FAILED_PRECONDITION, "A migration is already in progress")
    # The run keeps its plan even if the plan is deleted.
    client.stub.DeleteWorkflowMigrationPlan(DeleteWorkflowMigrationPlanRequest(id=plan.workflow_migration_plan_id))
    client.stub.ResumeWfRun(StopWfRunRequest(wf_run_id=run.id))
    eventually(lambda: client.stub.GetWfRun(run.id).wf_spec_id == versions.new.id, "it has gone over")


def test_runs_of_other_versions_stay(versions: Versions) -> None:
    """02/M-16: the response is OK, and nothing changes; the same with a plan that leads to no other node (M-13)."""
    run = versions.client.start(versions.name)
    untouched = versions.apply(run, versions.put())
    assert (untouched.wf_spec_id, untouched.HasField("workflow_migration_plan_id")) == (versions.new.id, False)
    nodes = {
        node(versions.old, "external_event"): NodeMigrationPlan(new_node_name=node(versions.old, "external_event"))
    }
    same = versions.put(
        major_version=versions.old.id.major_version,
        revision=versions.old.id.revision,
        thread_migrations={ENTRYPOINT: ThreadMigrationPlanRequest(new_thread_name=ENTRYPOINT, node_migrations=nodes)},
    )
    assert versions.apply(versions.runs[1], same).wf_spec_id == versions.old.id


def test_invalid_plans_are_rejected(versions: Versions) -> None:
    """02/M-3 to M-9."""

    def threads(name: str, new: str, **nodes: str) -> dict[str, ThreadMigrationPlanRequest]:
        moves = {old: NodeMigrationPlan(new_node_name=node) for old, node in nodes.items()}
        return {name: ThreadMigrationPlanRequest(new_thread_name=new, node_migrations=moves)}

    old = node(versions.old, "external_event")
    exit_node = node(versions.new, "exit")
    missing = type(versions.old.id)(name=versions.name, major_version=9)
    cases: list[tuple[dict[str, Any], str, str]] = [
        ({"major_version": 9}, "NOT_FOUND", "Destination WfSpec"),
        ({"old_wfSpec": missing}, "NOT_FOUND", "Source WfSpec"),
        ({"thread_migrations": {}}, "INVALID_ARGUMENT", "thread migration"),
        ({"thread_migrations": threads("x", ENTRYPOINT)}, "INVALID_ARGUMENT", "Source WfSpec has no threadSpec x"),
        ({"thread_migrations": threads(ENTRYPOINT, "y")}, "INVALID_ARGUMENT", "no threadSpec y"),
        ({"thread_migrations": threads(ENTRYPOINT, ENTRYPOINT, x="y")}, "INVALID_ARGUMENT", "does not have node x"),
        (
            {"thread_migrations": threads(ENTRYPOINT, ENTRYPOINT, **{old: exit_node})},
            "INVALID_ARGUMENT",
            "are not migratable",
        ),
    ]
    for changes, code, text in cases:
        refused = refusal(versions.put, **changes)
        assert (refused[0].name, text in refused[1]) == (code, True), refused


def test_invalid_applications_are_rejected(versions: Versions) -> None:
    """02/M-16."""
    client, run, plan = versions.client, versions.runs[0], versions.put()
    versions.waits(run)
    unknown = WfRun(id=type(run.id)(id="nobody"))
    assert refusal(versions.apply, unknown, plan)[0] == grpc.StatusCode.NOT_FOUND
    no_plan = WorkflowMigrationPlan(workflow_migration_plan_id=WorkflowMigrationPlanId(name="none"))
    assert refusal(versions.apply, run, no_plan)[0] == grpc.StatusCode.NOT_FOUND
    assert refusal(versions.apply, run, plan, other=VariableValue(str="x"))[0] == grpc.StatusCode.INVALID_ARGUMENT
    assert refusal(versions.apply, run, plan, word=VariableValue(json_arr="[]"))[0] == grpc.StatusCode.INVALID_ARGUMENT
    versions.post(run, "old")
    client.wait(run)
    assert refusal(versions.apply, run, plan)[0] == grpc.StatusCode.FAILED_PRECONDITION


def test_plans_are_stored_until_they_are_deleted(versions: Versions) -> None:
    """02/M-14, M-15, K-1, 07/O-7; 02/M-1: the legacy RPC is not available."""
    stub, plan = versions.client.stub, versions.put()
    id = plan.workflow_migration_plan_id
    assert stub.GetWorkflowMigrationPlan(id) == plan
    eventually(lambda: versions.put().created_at != plan.created_at, "the plan is replaced, in a later millisecond")
    by_wf_spec = SearchWorkflowMigrationPlanRequest(wf_spec_name=versions.name)
    for request in (by_wf_spec, SearchWorkflowMigrationPlanRequest(prefix=id.name)):
        assert list(stub.SearchWorkflowMigrationPlan(request).results) == [id]
    assert id in stub.SearchWorkflowMigrationPlan(SearchWorkflowMigrationPlanRequest(limit=1000)).results
    stub.DeleteWorkflowMigrationPlan(DeleteWorkflowMigrationPlanRequest(id=id))
    assert refusal(stub.GetWorkflowMigrationPlan, id)[0] == grpc.StatusCode.NOT_FOUND
    assert refusal(stub.DeleteWorkflowMigrationPlan, DeleteWorkflowMigrationPlanRequest(id=id))[0] == (
        grpc.StatusCode.NOT_FOUND
    )
    assert refusal(stub.MigrateWfSpec, MigrateWfSpecRequest())[0] == grpc.StatusCode.UNIMPLEMENTED


def test_a_value_that_cannot_be_had_fails_the_run(versions: Versions) -> None:
    """02/M-19."""
    client, run, plan = versions.client, versions.runs[0], versions.put()
    versions.waits(run)
    missing = VariableAssignment(variable_name="nowhere")
    by_thread = {ENTRYPOINT: MigrationVars(var_assignment_by_var_name={"word": missing})}
    client.stub.ApplyWorkflowMigrationPlan(
        ApplyWorkflowMigrationPlanRequest(
            id=plan.workflow_migration_plan_id, wfRun_id=run.id, migration_vars_by_thread=by_thread
        )
    )
    client.wait(run, ERROR)
    assert client.node_runs(run)[-1].failures[0].failure_name == "VAR_SUB_ERROR"
