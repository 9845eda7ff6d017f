"""A masked value stays masked wherever a workflow passes it, and workers get it all the same (01/MSK-4, MSK-5)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any

import grpc
import pytest

from littlehorse import create_struct_def
from littlehorse._connection.admin.admin_pb2 import (
    CreateRepairRequest,
    GetRepairRequest,
    RerunWfRunRequest,
    SetVariableRequest,
)
from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._runs.search.query import extension_of, with_query
from littlehorse.client import Range
from littlehorse.client.run_lists import search_request
from littlehorse.lh_struct import LHStructField, lh_struct_def
from littlehorse.model import (
    ERROR,
    OutputTopicConfig,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    PutTenantRequest,
    ReturnType,
    RunWfRequest,
    SearchVariableRequest,
    SearchWfRunRequest,
    TypeDefinition,
    VariableMatch,
    VariableValue,
)
from littlehorse.worker import LHType
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.readable_data import Call, caller_on, readable_data, rpcs_with
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

SECRET = "voucher-7391"
# Threads, of which some wait in the queue and some are archived.
THREADS = 70


@lh_struct_def("card")
class Card:
    """A struct with a masked field."""

    holder: str
    number: Annotated[str, LHStructField(masked=True)]


@pytest.fixture
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Client, Call]]:
    """A server with a change feed."""
    server, loop = ServerProcess(tmp_path_factory.mktemp("masks") / "data"), EventLoopThread()
    try:
        with Client(server.start(), loop, "masks") as client, grpc.insecure_channel(server.address) as channel:
            client.stub.PutTenant(PutTenantRequest(id="default", output_topic_config=OutputTopicConfig()))
            yield client, caller_on(channel)
    finally:
        loop.close()
        server.kill()


def from_results(client: Client, call: Call, use: str) -> None:
    """Passes the result of a task through a text, a path, variables, threads, a child run, a rerun and a correction."""

    async def issue() -> Annotated[dict[str, Any], LHType("voucher", masked=True)]:
        return {"code": SECRET, "all": [SECRET] * THREADS}

    def echo(thread: WorkflowThread) -> None:
        text = thread.declare_str("text").as_public()
        thread.execute(use, text)
        thread.complete(text)

    def each(thread: WorkflowThread) -> None:
        thread.complete(thread.declare_str("INPUT"))

    issuing, child = client.work("issue", issue), client.deploy("echo", echo)

    def body(thread: WorkflowThread) -> None:
        code, back = thread.declare_str("code").as_public(), thread.declare_str("back").as_public()
        codes = thread.declare_json_arr("codes")
        voucher = thread.execute(issuing)
        code.assign(voucher.with_json_path("$.code"))
        codes.assign(voucher.with_json_path("$.all"))
        thread.execute(use, thread.format("Your code is {0}", voucher.with_json_path("$.code")))
        thread.wait_for_threads(thread.spawn_thread_for_each(codes, each, "each"))
        back.assign(thread.wait_for_child_wf(thread.run_wf(child, {"text": code})))
        thread.complete(back.extend("!"))

    run = client.run(client.deploy("results", body))
    rerun = RerunWfRunRequest(wf_run_id=run.id, position=2, variables={"code": VariableValue(str=SECRET)})
    client.wait(call("RerunWfRun", rerun))
    at_the_end = RerunWfRunRequest(wf_run_id=run.id, position=run.thread_runs[0].current_node_position)
    assert SECRET not in str(call("RerunWfRun", at_the_end))


def from_events(client: Client, call: Call, use: str) -> None:
    """Passes an event to a variable, a correlation key and a correction."""
    sent, masked = client.name("sent"), ReturnType(return_type=TypeDefinition(primitive_type="STR", masked=True))
    client.stub.PutExternalEventDef(PutExternalEventDefRequest(name=sent, content_type=masked))

    def body(thread: WorkflowThread) -> None:
        code = thread.declare_str("code").as_public()
        code.assign(thread.wait_for_event(sent))
        thread.execute(use, code)
        thread.wait_for_event("redeemed", correlation_id=code, auto_register=True)

    run = client.start(client.deploy("events", body))
    event = PutExternalEventRequest(wf_run_id=run.id, external_event_def_id={"name": sent}, content={"str": SECRET})
    client.stub.PutExternalEvent(event)
    eventually(lambda: len(client.node_runs(run)) == 4, "the run waits for the second event")
    assert SECRET not in str(
        call("SetVariable", SetVariableRequest(wf_run_id=run.id, name="code", value=event.content))
    )


def from_fields(client: Client, use: str) -> None:
    """Reads the fields of a struct, and returns it."""
    create_struct_def(Card, client.config)

    async def read_card() -> Card:
        return Card(holder="Ann", number=SECRET)  # type: ignore[call-arg]

    reading = client.work("read", read_card)

    def body(thread: WorkflowThread) -> None:
        card, holder = thread.declare_struct("card", Card), thread.declare_str("holder")
        card.assign(thread.execute(reading))
        holder.assign(card.get("holder"))
        thread.execute(use, card.get("number"))
        thread.complete(card)

    run = client.run(client.deploy("fields", body))
    assert client.variable(run, "holder").str == "Ann"
    assert run.thread_runs[0].output.struct.struct.fields["holder"].value.str == "Ann"


def from_errors(client: Client) -> None:
    """Lets the server and a worker quote the value in errors."""

    async def issue() -> Annotated[str, LHType("voucher", masked=True)]:
        return SECRET

    async def refuse(code: str) -> None:
        raise ValueError(f"{code} has expired")

    issuing, refusing = client.work("code", issue), client.work("refuse", refuse)
    cast = client.deploy("cast", lambda thread: thread.complete(thread.execute(issuing).cast_to_int()))
    assert "Cannot parse '*****' as INT" in client.run(cast, ERROR).thread_runs[0].error_message
    refused = client.deploy("refused", lambda thread: thread.execute(refusing, thread.execute(issuing)) and None)
    assert "***** has expired" in client.run(refused, ERROR).thread_runs[0].error_message


def test_no_read_shows_a_masked_value(shop: tuple[Client, Call]) -> None:
    """01/MSK-4, MSK-5, 07/T-9: of results, events and fields of structs; other values stay visible."""
    client, call = shop
    received = []

    async def use(text: str) -> None:
        received.append(text)

    using = client.work("use", use)
    from_results(client, call, using)
    from_events(client, call, using)
    from_fields(client, using)
    from_errors(client)
    client.run(client.deploy("plain", lambda thread: thread.execute(using, "plain-text") and None))
    assert received == [f"Your code is {SECRET}", SECRET] * 2 + [SECRET, SECRET, "plain-text"]
    responses = readable_data(call)
    assert rpcs_with("plain-text", responses) == {"GetTaskRun", "ListTaskRuns", "ReadChanges"}
    assert rpcs_with(SECRET, responses) == set()


def test_searches_do_not_reveal_a_copy(server: ServerProcess) -> None:
    """07/V-8: for readers, a variable does not match in the runs in which it has got a masked value."""

    def body(thread: WorkflowThread) -> None:
        pin, is_copied = thread.declare_str("pin").masked(), thread.declare_bool("copied")
        indexed, unindexed = thread.declare_str("indexed").searchable(), thread.declare_str("unindexed")
        thread.do_if(is_copied.is_equal_to(True), lambda then: indexed.assign(pin))
        unindexed.assign(indexed)

    value = VariableValue(str=SECRET)
    with Callers(server.address) as callers:
        callers.lock()
        callers.put(ADMIN, "reader", acls(("ACL_WORKFLOW", "READ")))
        callers.call(ADMIN, "PutWfSpec", Workflow("copies", body).compile())
        for is_copied in (True, False):
            inputs = {"pin" if is_copied else "indexed": value, "copied": VariableValue(bool=is_copied)}
            callers.call(ADMIN, "RunWf", RunWfRequest(wf_spec_name="copies", variables=inputs))
        searches: list[tuple[str, Any]] = [
            ("SearchWfRun", SearchWfRunRequest(variable_filters=[VariableMatch(var_name=name, value=value)]))
            for name in ("indexed", "unindexed")
        ]
        for rpc, request in [*searches, ("SearchVariable", SearchVariableRequest(var_name="indexed", value=value))]:
            request.wf_spec_name = "copies"
            assert [len(callers.call(caller, rpc, request).results) for caller in (ADMIN, "reader")] == [2, 1]


def test_ranges_counts_and_repairs_do_not_reveal_a_copy(server: ServerProcess) -> None:
    """07/V-8, E-5212: a few ranges would be enough to find a masked number."""

    def body(thread: WorkflowThread) -> None:
        thread.declare_int("copy").searchable().assign(thread.declare_int("pin").masked())

    with Callers(server.address) as callers:
        callers.lock()
        callers.put(ADMIN, "operator", acls(("ACL_WORKFLOW", "READ"), ("ACL_WORKFLOW", "RUN")))
        callers.call(ADMIN, "PutWfSpec", Workflow("copies", body).compile())
        callers.call(ADMIN, "RunWf", RunWfRequest(wf_spec_name="copies", variables={"pin": VariableValue(int=1234)}))
        by_pin = search_request("copies", variables={"pin": Range(gt=1000)})
        assert callers.code("operator", "SearchWfRun", request=by_pin) == "PERMISSION_DENIED"

        def found(caller: str, wanted: object) -> tuple[int, int, int]:
            search = search_request("copies", status="COMPLETED", variables={"copy": wanted})
            counted = callers.call(caller, "SearchWfRun", with_query(search, RunQuery(counts=True)))
            repair = CreateRepairRequest(wf_spec="copies", does="rerun", step="exit", search=search, previews=True)
            get = GetRepairRequest(id=callers.call(caller, "CreateRepair", repair).id)
            eventually(lambda: callers.call(caller, "GetRepair", get).preview.is_complete, "the preview is complete")
            previewed = callers.call(caller, "GetRepair", get).preview.runs
            return extension_of(counted).result.count, callers.call(caller, "ListWfRuns", search).looked_at, previewed

        for wanted in (Range(gt=1000), [1234, 5]):
            assert (found(ADMIN, wanted), found("operator", wanted)) == ((1, 1, 1), (0, 0, 0))
