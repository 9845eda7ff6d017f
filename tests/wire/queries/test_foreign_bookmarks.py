"""The lists of a run take their own bookmarks, and refuse those of each other (07/S-3)."""

import itertools

import grpc
import pytest

from littlehorse import model
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually

LISTS = {
    "ListNodeRuns": model.ListNodeRunsRequest,
    "ListTaskRuns": model.ListTaskRunsRequest,
    "ListVariables": model.ListVariablesRequest,
    "ListUserTaskRuns": model.ListUserTaskRunRequest,
    "ListExternalEvents": model.ListExternalEventsRequest,
    "ListWorkflowEvents": model.ListWorkflowEventsRequest,
}


@pytest.mark.once
def test_each_list_refuses_the_bookmarks_of_the_others(client: Client) -> None:
    """The run has two of everything."""

    async def nothing() -> None:
        pass

    task, name = client.work("nothing", nothing), client.name("any")
    client.stub.PutUserTaskDef(model.PutUserTaskDefRequest(name=name))
    client.stub.PutExternalEventDef(model.PutExternalEventDefRequest(name=name))
    text = model.ReturnType(return_type=model.TypeDefinition(primitive_type=model.VariableType.STR))
    client.stub.PutWorkflowEventDef(model.PutWorkflowEventDefRequest(name=name, content_type=text))

    def ask(thread: WorkflowThread) -> None:
        thread.assign_user_task(name, user_id="anna")

    def twice(thread: WorkflowThread) -> None:
        for number in ("one", "two"):
            thread.declare_str(number)
            thread.execute(task)
            thread.throw_event(name, number)
            thread.spawn_thread(ask, number)

    run = client.start(client.deploy("twice", twice))
    for _ in range(2):
        event = model.PutExternalEventRequest(wf_run_id=run.id, external_event_def_id={"name": name}, content={})
        client.stub.PutExternalEvent(event)

    def next_bookmark(rpc: str, bookmark: bytes = b"") -> bytes:
        return bytes(getattr(client.stub, rpc)(LISTS[rpc](wf_run_id=run.id, limit=1, bookmark=bookmark)).bookmark)

    eventually(lambda: all(map(next_bookmark, LISTS)), "each list has a second page")
    for issuer, reader in itertools.product(LISTS, LISTS):
        bookmark = next_bookmark(issuer)
        if issuer == reader:
            assert next_bookmark(reader, bookmark) != bookmark
            continue
        with pytest.raises(grpc.RpcError, match="does not belong to this list"):
            next_bookmark(reader, bookmark)
    of_release_0_4 = b"\x04" + next_bookmark("ListUserTaskRuns")[1:]
    assert next_bookmark("ListUserTaskRuns", of_release_0_4) == b""
