"""Tests what the server says about a wrong value, what it leaves alone, and that no value makes the check slow."""

import json
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

import grpc
import pydantic
import pytest

from littlehorse import create_workflow_spec
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.refusals import reason_of
from littlehorse._definitions.spec_schemas import schemas_of, set_schemas
from littlehorse._runs.fallback.refusals import refused_value
from littlehorse.client import InvalidRequest, Run, RunFailed
from littlehorse.client.keys import user_task_id_of
from littlehorse.client.values import to_request_value
from littlehorse.model import (
    GetLatestWfSpecRequest,
    PutExternalEventRequest,
    TaskDefId,
    WfRunId,
)
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.durable.values import checked_programs as programs
from tests.durable.values.entrances import Sender, sending
from tests.support.driver import eventually


@pytest.fixture(scope="module")
def sender(lh_server_of_session: Server) -> Iterator[Sender]:
    with sending(
        lh_server_of_session, programs.WORKFLOWS, [programs.screen, programs.count_pairs], [programs.Car]
    ) as sender:
        yield sender


def refusal(send: Callable[..., object], *arguments: Any, **keywords: Any) -> str:
    with pytest.raises(grpc.RpcError) as raised:
        send(*arguments, **keywords)
    assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    return str(raised.value.details())


def test_a_refusal_has_the_path_and_what_is_allowed(sender: Sender) -> None:
    """03/E-1241, E-1250: as a sentence and as data, and without the value."""
    with pytest.raises(grpc.RpcError) as raised:
        sender.start("total", order='{"lines": [{"quantity": 1}, {"quantity": -77}]}')
    assert raised.value.details() == "Invalid value of order.lines.1.quantity: it must be at least 1."
    reason, parsed = reason_of(raised.value), refused_value(raised.value)
    assert (reason.code, reason.parameters["allowed"]) == ("INVALID_VALUE", "must be at least 1")
    assert parsed is not None
    assert json.loads(reason.parameters["path"]) == list(parsed.path) == ["order", "lines", "1", "quantity"]
    assert "order.stock.tea: it must be a whole number" in refusal(
        sender.start, "total", order='{"lines": [], "stock": {"tea": "3"}}'
    )


def test_a_field_in_another_spelling_does_not_become_its_default(sender: Sender) -> None:
    """03/E-1242"""
    order = '{"lines": [{"quantity": 1, "unitPrice": 90}]}'
    assert "unit_price: it must be given under exactly this name" in refusal(sender.start, "total", order=order)


def test_wrong_values_end_no_run(sender: Sender) -> None:
    """03/E-1243, E-1245, E-1246: a wrong result is retried, and the run waits for a correct event."""
    run = sender.start("decide")
    sender.execute("screen", '"FRAUD"')
    sender.execute("screen", '"fraud"')
    assert 'content: it must be one of "approve", "reject"' in refusal(sender.post, run, "decision", '"aprove"')
    assert "content: it must be one of" in refusal(sender.post, run, "decision", "5")
    assert 'verdict: it must be one of "clean", "fraud"' in refusal(sender.correct, run, "verdict", '"ok"')
    sender.post(run, "decision", '"approve"')
    assert sender.result(run) == "fraud approve"


def test_a_wrong_value_is_refused_even_with_a_used_id(sender: Sender) -> None:
    """03/E-1760: its sender would take the earlier run or event for its own."""
    run = sender.start("measured", words='["tea"]')
    assert "Invalid value of words" in refusal(sender.start, "measured", run, words="[false]")
    event = {"wf_run_id": {"id": sender.start("decide-by-number")}, "external_event_def_id": {"name": "decision"}}
    sender.stub.PutExternalEvent(first := PutExternalEventRequest(**event, guid="a", content={"int": 5}))
    wrong = PutExternalEventRequest(**event, guid="a", content={"bool": False})
    assert "Invalid value of content" in refusal(sender.stub.PutExternalEvent, wrong)
    with pytest.raises(grpc.RpcError, match="already exists"):
        sender.stub.PutExternalEvent(first)


def test_an_event_without_a_run_must_fit_one_of_its_workflows(sender: Sender) -> None:
    """03/E-1243"""
    assert "Invalid value of content" in refusal(sender.post, "early", "decision", "true")
    sender.post("early", "decision", "5")
    assert sender.result(sender.start("decide-by-number", "early")) == 5


def test_an_answer_is_checked(sender: Sender) -> None:
    """03/E-1244: spaces do not satisfy a required field, and an omitted one gets its default."""
    run = sender.start("review")
    assert refusal(sender.answer, run, reason="  ") == "Invalid value of reason: it must not be blank."
    sender.answer(run, reason="late")
    assert sender.result(run) == 3


def test_what_python_reads_stays_accepted(sender: Sender) -> None:
    """03/E-1242, E-1245: the input of a validator, a default that it must not see, an infinity, a task's own None."""
    run = sender.start("tolerant", tagged='{"tags": "a,b"}', limit='"Infinity"')
    assert sender.result(run) == "['a', 'b'] Infinity None"


def test_patterns_and_nesting_end_early(sender: Sender) -> None:
    """03/E-1251: each of these would take longer than any test may."""
    assert "must match ^(a+)+$" in refusal(sender.start, "costly", value=json.dumps({"nested": "a" * 5000 + "!"}))
    assert "must be shorter" in refusal(sender.start, "costly", value=json.dumps({"wide": "a" * 2_000_000}))
    deep = '{"tree": ' + '{"inner": ' * 60 + "LEAF" + "}" * 61
    assert "checking it would take too long" in refusal(sender.start, "costly", value=deep.replace("LEAF", "5"))
    sender.schedule("costly", value=deep.replace("LEAF", "null"))  # in a run, Pydantic would try every member
    assert "no other fields than tree, nested, wide" in refusal(sender.start, "costly", value='{"other": 1}')


def test_a_result_has_one_type(sender: Sender) -> None:
    """03/E-1248: whether a shortcut or a worker returns it. Published clients read no native map."""
    runs = [sender.start("same-day"), sender.start("next-day"), sender.start("measured", words='["tea"]')]
    assert [sender.result(run) for run in runs][2] == {"tea": 3}
    outputs = [sender.stub.GetWfRun(WfRunId(id=run)).thread_runs[0].output for run in runs]
    assert [each.WhichOneof("value") for each in outputs] == ["utc_timestamp", "utc_timestamp", "json_obj"]


def test_jobs_are_checked(sender: Sender) -> None:
    """03/E-1249: by the schema of the TaskDef, and a plain function's arguments as those of a task."""
    schema = json.loads(rpc_on(sender.config.channel(), "GetTaskDefSchema")(TaskDefId(name="sizes")).json)
    assert schema["inputs"]["properties"]["words"]["items"] == {"enum": ["tea", "milk"]}
    assert sender.client.run_task(programs.sizes, ["tea"]).result(timeout=60) == {"tea": 3}
    assert sender.result(sender.start("task-sizes", words='["milk"]')) == {"milk": 4}
    assert "words.0: it must be one of" in refusal(sender.start, "task-sizes", words='["coffee"]')
    with pytest.raises(InvalidRequest, match="prices"):
        sender.client.run_task(programs.price_of, {7: Decimal("1.10")}, 7)


def test_a_job_returns_json_unless_that_would_change_its_result(sender: Sender) -> None:
    """03/E-1375: published clients read no native map."""
    runs = [sender.client.run_task("sizes", ["tea"]), sender.client.run_task("by-number")]
    assert [run.result(timeout=60) for run in runs] == [{"tea": 3}, {1: "a"}]
    outputs = [sender.stub.GetWfRun(run.wf_run_id).thread_runs[0].output for run in runs]
    assert [each.WhichOneof("value") for each in outputs] == ["json_obj", "map"]


def test_a_builder_returns_the_output_of_a_task_as_json_unless_it_has_given_it_a_type(sender: Sender) -> None:
    """03/E-1385"""

    def kept(thread: Any) -> None:
        sizes = thread.declare_map("sizes", str, int)
        sizes.assign(thread.execute("sizes", ["tea"]))
        thread.complete(sizes)

    create_workflow_spec(Workflow("passed-on", lambda it: it.complete(it.execute("sizes", ["tea"]))), sender.config)
    create_workflow_spec(Workflow("kept", kept), sender.config)
    runs = [sender.start("passed-on"), sender.start("kept")]
    assert [sender.result(run) for run in runs] == [{"tea": 3}] * 2
    outputs = [sender.stub.GetWfRun(WfRunId(id=run)).thread_runs[0].output for run in runs]
    assert [each.WhichOneof("value") for each in outputs] == ["json_obj", "map"]


def test_a_refusal_speaks_of_what_was_sent(sender: Sender) -> None:
    """03/E-1386: all tags, the alias, and the items that remain in a set."""
    assert 'order.kind: it must be one of "pay", "refund"' in refusal(sender.start, "assorted", order='{"kind": "x"}')
    assert "score.riskScore: it must be a whole number" in refusal(
        sender.start, "booked", entry='{"amount": 5}', score='{"riskScore": "x"}'
    )
    assert "at least 2 items" in refusal(sender.start, "priced", prices='["1.0", "1.00", 1]')
    assert sender.result(sender.start("priced", prices='["1.0", "1.00", 10, "-1"]')) == 3


def test_our_client_calls_the_validators_that_it_has(sender: Sender) -> None:
    """03/E-1372"""
    client, changed = sender.client, programs.Pair(n=2)
    run = client.start(programs.paired, changed, "event")
    changed.n = 3
    for send in (
        lambda: client.start(programs.paired, changed),
        lambda: client.start(programs.paired, programs.Pair(n=2), n=3),
        lambda: client.run_task(programs.halve, 3),
        lambda: run.send_event("pair", changed),
        lambda: run.set_variable("pair", changed),
    ):
        with pytest.raises(InvalidRequest, match="n: Value error, odd"):
            send()


def failed(sender: Sender, id: str) -> Run[Any]:
    with pytest.raises(RunFailed, match="odd"):
        sender.result(id)
    return sender.client.run_by_id(id)


@pytest.mark.parametrize("wrong", ['{"n": 3}', '{"n": 5}'])
def test_an_input_that_a_validator_refuses_can_be_corrected(sender: Sender, wrong: str) -> None:
    """03/E-1372: whatever the validator raises."""
    run = failed(sender, sender.start("paired", pair=wrong))
    run.set_variable("pair", {"n": 4})
    run.rescue()
    assert sender.result(run.id) == 4


@pytest.mark.parametrize(
    ("way", "expected", "rounds"), [("task", 4, 0), ("gather", 4, 0), ("skip", 2, 0), ("task", 4, 40), ("skip", 2, 40)]
)
def test_a_result_that_a_validator_refuses_can_be_rescued(sender: Sender, way: str, expected: int, rounds: int) -> None:
    """03/E-1373"""
    id = sender.start("paired", pair='{"n": 2}', way=f'"{way}"', rounds=str(rounds))
    sender.execute("count-pairs", '{"n": 3}')
    failed(sender, id).rescue(skip=way == "skip")
    if way != "skip":
        sender.execute("count-pairs", '{"n": 4}')
    assert sender.result(id) == expected


def test_a_long_run_with_a_refused_result_in_a_gather_needs_a_rerun(sender: Sender) -> None:
    """03/E-1373"""
    id = sender.start("paired", pair='{"n": 2}', way='"gather"', rounds="40")
    sender.execute("count-pairs", '{"n": 3}')
    failed(sender, id).rescue()
    with pytest.raises(RunFailed, match="rerun"):
        sender.result(id)


def test_a_model_that_writes_less_than_it_reads_can_be_sent() -> None:
    """03/E-1372"""

    class Card(pydantic.BaseModel):
        number: str

        @pydantic.field_validator("number")
        @classmethod
        def is_whole(cls, number: str) -> str:
            assert len(number) == 16
            return number

        @pydantic.field_serializer("number")
        def last_digits(self, number: str) -> str:
            return number[-4:]

    assert json.loads(to_request_value(Card(number="4242" * 4), "card").json_obj) == {"number": "4242"}


def test_less_common_annotations_mean_what_they_mean_to_pydantic(sender: Sender) -> None:
    """03/E-1250, E-1374, E-1376."""
    assert "size.width: it must be given" in refusal(sender.start, "assorted", size="{}")
    assert "tags.0: it must be a whole number" in refusal(sender.start, "assorted", tags='["a"]')
    assert "order.kind: it must be given" in refusal(sender.start, "assorted", order="{}")
    assert "two keys with the same meaning" in refusal(sender.start, "assorted", names='{"1": "a", "01": "b"}')
    run = sender.start("assorted", size='{"width": 1}', tags="[2]", order='{"kind": "refund"}', rate="1")
    with pytest.raises(InvalidRequest, match=r"of content\.width: it"):
        sender.client.run_by_id(run).request("resize", {"width": "a"})
    sender.post(run, "go", "true")
    assert sender.result(run) == "[{'width': 1}, Tags(root=[2]), Refund(kind='refund'), 1.0]"


def test_a_record_loses_no_field_that_was_sent(sender: Sender) -> None:
    """03/E-1378, E-1379, E-1382."""
    entry = '{"amount": 5, "fee": 1.10}'
    assert sender.result(sender.start("booked", entry=entry, score='{"riskScore": 9, "otherScore": 8}')) == (
        "Credit(amount=Decimal('5'), fee=Decimal('1.10'), risk_score=0) 0 Score(risk_score=9, other_score=8)"
    )
    assert "risk_score=9" in sender.result(sender.start("booked", entry='{"amount": 5, "risk": 9}'))
    assert "15 digits" in refusal(sender.start, "booked", entry=entry, prepared='{"amount": 1.234567890123456789}')
    assert sender.result(sender.start("fleet", cars='[{"make_name": "VW"}]')) == "VW"


def test_the_arguments_of_a_builder_are_checked(sender: Sender) -> None:
    """03/E-1380"""

    def build(thread: Any) -> None:
        thread.complete(thread.execute("book", thread.declare_json_obj("entry"), thread.declare_json_arr("prices")))

    create_workflow_spec(Workflow("built", build), sender.config)
    assert sender.result(sender.start("built", entry='{"amount": 1}', prices="[1.5, 2]")).endswith(" 3.5")
    with pytest.raises(RunFailed, match="risk_score: it must be given under exactly this name"):
        sender.result(sender.start("built", entry='{"amount": 1, "fee": 1, "riskScore": 9}', prices="[]"))


def test_locals_and_unread_inputs_are_checked(sender: Sender) -> None:
    """03/E-1384"""
    failed(sender, sender.start("unread", pair='{"n": 3}'))
    run = sender.start("with-locals")
    eventually(lambda: sender.client.run_by_id(run).waits_for("go"), "the wait")
    for name, text in {"cap": "9", "line": '{"quantity": 0}', "tries": '"abc"'}.items():
        assert f"Invalid value of {name}" in refusal(sender.correct, run, name, text)
    sender.correct(run, "tries", "4")
    sender.post(run, "go", "true")
    assert sender.result(run) == "1 1 4"


def test_refused_answers_stay_masked(sender: Sender) -> None:
    """03/E-1383"""
    run = sender.client.start(programs.enrol)
    sender.answer(run.id, pin="73x91")
    [again] = eventually(lambda: [it for it in run.user_tasks() if it.notes], "the second task", 20)
    assert again.notes == "The previous answer was refused at pin: *****"
    assert "73x91" not in str(rpc_on(sender.config.channel(), "GetInboxTask")(user_task_id_of(again.id)))


def test_a_version_has_its_schemas(sender: Sender) -> None:
    """03/E-1240: they refer to nothing outside."""
    stored = schemas_of(sender.stub.GetLatestWfSpec(GetLatestWfSpecRequest(name="decide")))
    assert stored["tasks"]["screen"]["result"] == {"enum": ["clean", "fraud"]}
    assert stored["events"] == {"decision": {"enum": ["approve", "reject"]}}
    request = type(programs.decide.compile().request).FromString(programs.decide.compile().request.SerializeToString())
    set_schemas(request, stored | {"inputs": {"$ref": "other.json"}})
    assert "$ref other.json is none of its $defs" in refusal(sender.stub.PutWfSpec, request)
