"""Finds all objects of a server by searches, and lists queries that read each in every way of the contract."""

from collections.abc import Iterator
from typing import Any

from littlehorse.model import LHStatus, TaskStatus, UserTaskRunStatus, WfRun, WfRunId
from tests.released.records import GET_OF_LIST, Query, new_query, pages
from tests.support.driver import Client

# Each search for definitions with the RPC that reads one.
GET_OF_DEFINITION = {
    "SearchExternalEventDef": "GetExternalEventDef",
    "SearchStructDef": "GetStructDef",
    "SearchTaskDef": "GetTaskDef",
    "SearchTenant": "GetTenant",
    "SearchUserTaskDef": "GetUserTaskDef",
    "SearchWfSpec": "GetWfSpec",
    "SearchWorkflowEventDef": "GetWorkflowEventDef",
}
# Objects that no search finds, and searches by values.
OTHERS = """
GetExternalEventDef name: "deleted"
GetLatestUserTaskDef name: "form"
GetLatestWfSpec name: "versions"
GetPrincipal id: "anonymous"
GetScheduledWfRun id: "deleted"
GetTaskDef name: "deleted"
GetTaskWorkerGroup name: "queued"
GetUserTaskDef name: "deleted"
GetWfRun id: "deleted"
GetWfRun id: "due-retained"
GetWfSpec name: "deleted"
GetWorkflowEventDef name: "deleted"
ListExternalEvents wf_run_id { id: "event-ahead" }
SearchUserTaskRun user_group: "sales"
SearchUserTaskRun user_id: "ada"
SearchUserTaskRun user_id: "ada" user_task_def_name: "form" status: DONE
SearchVariable wf_spec_name: "one-task" var_name: "text" value { str: "input" }
SearchVariable wf_spec_name: "values" var_name: "int" value { int: -4611686018427387904 }
SearchWfRun wf_spec_name: "deleted"
SearchWfRun wf_spec_name: "task-queued" variable_filters { var_name: "text" value { str: "text 1" } }
SearchWfRun wf_spec_name: "versions" variable_filters { var_name: "number" value { int: 1 } }
SearchWfRun wf_spec_name: "versions" wf_spec_major_version: 1
SearchWfRun wf_spec_name: "heir" parent_wf_run_id { id: "parent" }
Whoami
""".strip().splitlines()

# Runs that no search finds, because their WfSpec is deleted.
WITHOUT_WF_SPEC = ("without-wf-spec",)


def ids(client: Client, query: Query) -> list[Any]:
    """Returns the results of a search."""
    return [result for page in pages(client, query) for result in page.results]


def all_queries(client: Client) -> Iterator[Query]:
    """Yields all queries in a readable order."""
    for text in OTHERS:
        rpc, _, request = text.partition(" ")
        yield new_query(rpc, request)
    for search, get in GET_OF_DEFINITION.items():
        yield new_query(search)
        for id in ids(client, new_query(search)):
            yield Query(get, id)
    yield from _of_definitions(client)
    runs: dict[str, WfRunId] = {id: WfRunId(id=id) for id in WITHOUT_WF_SPEC}
    for name in sorted({id.name for id in ids(client, new_query("SearchWfSpec"))}):
        yield new_query("SearchScheduledWfRun", wf_spec_name=name)
        for schedule in ids(client, new_query("SearchScheduledWfRun", wf_spec_name=name)):
            yield Query("GetScheduledWfRun", schedule)
        for status in LHStatus.values():
            query = new_query("SearchWfRun", wf_spec_name=name, status=status)
            found = ids(client, query)
            runs |= {str(id): id for id in found}
            if found:
                yield query
    for id in runs.values():
        yield from _of_run(client, id)


def _of_definitions(client: Client) -> Iterator[Query]:
    """Yields searches by a definition or a status."""
    for task_def in ids(client, new_query("SearchTaskDef")):
        for status in TaskStatus.values():
            if ids(client, new_query("SearchTaskRun", task_def_name=task_def.name, status=status)):
                yield new_query("SearchTaskRun", task_def_name=task_def.name, status=status)
                yield new_query("CountTaskRun", task_def_name=task_def.name, status=status)
    for event_def in ids(client, new_query("SearchExternalEventDef")):
        for is_claimed in (False, True):
            yield new_query("SearchExternalEvent", external_event_def_id=event_def, is_claimed=is_claimed)
    correlated = new_query("SearchCorrelatedEvent", 'external_event_def_id { name: "correlated" }')
    yield correlated
    for id in ids(client, correlated):
        yield Query("GetCorrelatedEvent", id)
    for event_def in ids(client, new_query("SearchWorkflowEventDef")):
        yield new_query("SearchWorkflowEvent", workflow_event_def_id=event_def)
    for status in UserTaskRunStatus.values():
        yield new_query("SearchUserTaskRun", status=status)
    for status in LHStatus.values():
        yield new_query("SearchNodeRun", status=status)


def _of_run(client: Client, id: WfRunId) -> Iterator[Query]:
    """Yields queries for a run and everything in it."""
    yield Query("GetWfRun", id)
    for rpc in GET_OF_LIST:
        if ids(client, new_query(rpc, wf_run_id=id)):
            yield new_query(rpc, wf_run_id=id)
    for task in ids(client, new_query("ListTaskRuns", wf_run_id=id)):
        for number in range(task.total_checkpoints):
            yield new_query("GetCheckpoint", task_run=task.id, checkpoint_number=number)
    run: WfRun = client.stub.GetWfRun(id)
    active = {thread.number for thread in run.thread_runs}
    for number in range(run.greatest_threadrun_number + 1):
        if number not in active:
            yield new_query("GetInactiveThreadRun", wf_run_id=id, thread_run_number=number)
