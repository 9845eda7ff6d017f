"""The types of common libraries arrive as they were sent (03/E-2210)."""

import json
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from http import HTTPStatus
from inspect import Signature
from typing import Annotated, Any

import pydantic
import pytest
from dateutil import parser, relativedelta, tz
from pydantic import BaseModel

from littlehorse._values.compiled import converter_for
from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.notes.annotations import declared_type, full_codec_for
from littlehorse._values.notes.format import notes_of
from littlehorse._values.registry.result_rows import ResultRow
from littlehorse.durable import register_type
from tests.durable.values.boundaries import arrivals, as_result

numpy = pytest.importorskip("numpy")
pandas = pytest.importorskip("pandas")
pendulum = pytest.importorskip("pendulum")
pytz = pytest.importorskip("pytz")
sqlmodel = pytest.importorskip("sqlmodel")


def answered(library: Any, client: str, answer: dict[str, Any]) -> Any:
    """Returns a real client of a provider, whose server gives one answer."""
    httpx = pytest.importorskip("httpx2")
    transport = httpx.MockTransport(lambda _: httpx.Response(200, json=answer, headers={"x-request-id": "req_1"}))
    return getattr(library, client)(api_key="none", http_client=httpx.Client(transport=transport))


def assert_same_model(arrived: Any, sent: Any) -> None:
    assert type(arrived) is type(sent)
    assert repr(arrived) == repr(sent)
    assert arrived.model_dump(exclude_unset=True, warnings=False) == sent.model_dump(exclude_unset=True, warnings=False)


@pytest.mark.parametrize("finish_reason", ["tool_calls", "a reason of another provider", None])
def test_a_completion_of_openai(finish_reason: str | None) -> None:
    openai = pytest.importorskip("openai")
    call = {"id": "1", "type": "function", "function": {"name": "search", "arguments": "{}"}}
    choice = {"index": 0, "finish_reason": finish_reason, "message": {"role": "assistant", "tool_calls": [call]}}
    answer = {"id": "c", "object": "chat.completion", "created": 1, "model": "m", "choices": [choice], "cost": 0.1}
    completion = answered(openai, "OpenAI", answer).chat.completions.create(model="m", messages=[])
    for annotation in (openai.types.chat.ChatCompletion, Any, Signature.empty):
        for arrived in arrivals(annotation, completion):
            assert_same_model(arrived, completion)
            assert arrived._request_id == "req_1"
    messages = [{"role": "user", "content": "hi"}, completion.choices[0].message]
    *in_workers, _ = arrivals(list[openai.types.chat.ChatCompletionMessageParam], messages)
    for arrived in in_workers:
        assert arrived[0] == messages[0]
        assert_same_model(arrived[1], messages[1])


def test_a_response_of_openai_with_a_parsed_output() -> None:
    openai = pytest.importorskip("openai")

    class Answer(BaseModel):
        total: Decimal

    text = {"type": "output_text", "text": '{"total": "1.50"}', "annotations": []}
    output = [{"type": "message", "id": "1", "role": "assistant", "status": "completed", "content": [text]}]
    answer = {"id": "r", "object": "response", "created_at": 1, "model": "m", "output": output}
    response = answered(openai, "OpenAI", answer).responses.parse(model="m", input="hi", text_format=Answer)
    for arrived in arrivals(openai.types.responses.Response, response):
        assert arrived.output_parsed == Answer(total=Decimal("1.50"))
        assert arrived.output_text == response.output_text
    assert set(arrivals(type[BaseModel], Answer)) == {Answer}


def test_a_message_of_anthropic() -> None:
    anthropic = pytest.importorskip("anthropic")
    content = [{"type": "text", "text": "hi"}, {"type": "tool_use", "id": "1", "name": "search", "input": {"q": 1}}]
    usage = {"input_tokens": 1, "output_tokens": 2}
    answer = {"id": "m", "type": "message", "role": "assistant", "model": "m", "content": content, "usage": usage}
    message = answered(anthropic, "Anthropic", answer).messages.create(model="m", max_tokens=1, messages=[])
    for arrived in arrivals(anthropic.types.Message, message):
        assert_same_model(arrived, message)
    history = [{"role": "assistant", "content": message.content}]
    assert all(arrived == history for arrived in arrivals(list[anthropic.types.MessageParam], history))


@pytest.mark.anyio
async def test_the_messages_and_the_result_of_pydantic_ai() -> None:
    from pydantic_ai import Agent, AgentRunResult, BinaryContent, ModelMessage, RunUsage

    class Answer(BaseModel):
        parts: tuple[int, str]

    agent = Agent("test", output_type=Answer)
    agent.tool_plain(name="price")(lambda: Decimal("1.50"))
    result = await agent.run(["what?", BinaryContent(b"\xff\x00", media_type="image/png")])
    assert all(arrived == result.all_messages() for arrived in arrivals(list[ModelMessage], result.all_messages()))
    assert all(arrived == result.usage for arrived in arrivals(RunUsage, result.usage))
    for arrived in arrivals(AgentRunResult[Answer], result):
        assert (arrived.output, arrived.new_messages()) == (result.output, result.new_messages())


class Hero(sqlmodel.SQLModel, table=True):
    id: int | None = sqlmodel.Field(default=None, primary_key=True)
    born: datetime
    fee: Decimal = Decimal(0)


def test_a_row_of_sqlmodel_can_be_inserted_where_it_arrives() -> None:
    engine = sqlmodel.create_engine("sqlite://")
    Hero.metadata.create_all(engine, [Hero.__table__])
    hero = Hero(born=datetime(2000, 1, 1, tzinfo=UTC), fee=Decimal("1.50"))
    with sqlmodel.Session(engine) as session:
        for arrived in (*arrivals(Hero, hero), *arrivals(Any, hero)):
            assert (arrived.born, arrived.fee, arrived.model_fields_set) == (hero.born, hero.fee, {"born", "fee"})
            session.add(arrived)
        session.commit()
        rows = session.exec(sqlmodel.select(Hero)).all()
        assert [row.id for row in next(arrivals(list[Hero], rows))] == list(range(1, 11))
        session.commit()
    engine.dispose()
    with pytest.raises(ValueError, match=r"this Hero cannot be read: .* not bound to a Session.*Pass its id"):
        as_result(Hero, rows[0])


BERLIN = datetime(2027, 10, 31, 2, 30)
VALUES = [
    parser.isoparse("2026-01-01T09:00:00Z"),
    parser.isoparse("2026-01-01T09:00:00+01:00"),
    BERLIN.replace(tzinfo=tz.gettz("Europe/Berlin"), fold=1),
    relativedelta.relativedelta(months=1, weekday=relativedelta.FR(-1)),
    pytz.timezone("Europe/Berlin").localize(BERLIN, is_dst=True),
    BERLIN.replace(tzinfo=pytz.utc),
    BERLIN.replace(tzinfo=pytz.FixedOffset(90)),
    pendulum.datetime(2026, 1, 31, tz="Europe/Paris"),
    pendulum.datetime(2026, 1, 31),
    pendulum.parse("2026-01-01T09:00:00+01:00"),
    pendulum.date(2026, 1, 31),
    pendulum.duration(months=1, days=2, seconds=3),
    numpy.float32(0.1),
    numpy.int64(7),
    numpy.bool_(True),
    numpy.datetime64("2026-01-01"),
    numpy.array([[1.5, numpy.nan]], dtype="float32"),
    numpy.array(["a", "bc"]),
    numpy.zeros((0, 3)),
    pandas.Timestamp("2026-01-01 09:00:00.000000001", tz="Europe/Paris"),
    pandas.Series([1, None], name="count", dtype="Int64", index=["a", "b"]),
    pydantic.PostgresDsn("postgres://one,two/shop"),
    pydantic.NameEmail("Ann", "ann@example.com"),
]


@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
def test_times_and_numbers(value: Any) -> None:
    annotations = [type(value), *([datetime] if isinstance(value, datetime) else [])]
    for annotation in annotations:
        assert {repr(arrived) for arrived in arrivals(annotation, value)} == {repr(value)}
    if not isinstance(value, pydantic.NameEmail):  # only an annotation can choose Pydantic's own code
        assert {repr(arrived) for arrived in arrivals(dict[str, Any], {"a": [value]})} == {repr({"a": [value]})}


def test_a_table_of_pandas_is_a_list_of_rows_for_other_programs() -> None:
    days = pandas.to_datetime(["2026-01-01", None], utc=True)
    kinds = pandas.Categorical(["b", "a"])
    frame = pandas.DataFrame({"sku": ["a", None], "count": [1, 2], "share": [0.5, None], "day": days, "kind": kinds})
    for table in (frame, frame.set_index("count"), frame.groupby(["sku", "count"])[["share"]].sum(), frame[:0]):
        for arrived in arrivals(pandas.DataFrame, table):
            pandas.testing.assert_frame_equal(arrived, table)
    rows = json.loads(as_result(pandas.DataFrame, frame[["sku", "count"]]).json_arr)
    assert rows == [{"sku": "a", "count": 1}, {"sku": None, "count": 2}]


class ObjectId:
    """Imitates a class of a library, which has no attributes that could be passed."""

    __module__ = "decimal"

    def __init__(self, text: str) -> None:
        self.read = lambda: text


def test_a_type_that_a_program_registers() -> None:
    class Money(ObjectId):
        __module__ = "decimal"

    with pytest.raises(UnsupportedAnnotation, match="register_type"):
        full_codec_for(list[Money])
    register_type(Money, lambda money: {"amount": Decimal(money.read())}, lambda data: Money(str(data["amount"] * 1)))
    for annotation in (Money, Any):
        assert {arrived.read() for arrived in arrivals(annotation, Money("1.50"))} == {"1.50"}
    assert json.loads(as_result(list[Money], [Money("1.50")]).json_arr) == [{"amount": "1.50"}]


def test_a_lazy_value_arrives_as_what_it_stands_for() -> None:
    class Lazy(ObjectId):
        __module__ = "decimal"

    register_type(Lazy, lambda lazy: lazy.read(), None)
    assert list(arrivals(str, Lazy("hello"))) == ["hello"] * 5
    assert not notes_of(as_result(dict[str, Any], {"a": Lazy("hello")}))


def test_a_class_that_only_the_metadata_of_its_annotation_describes() -> None:
    class Key(ObjectId):
        __module__ = "decimal"

    written = pydantic.PlainSerializer(lambda key: key.read(), return_type=str)
    annotation = Annotated[Key, pydantic.PlainValidator(Key), written]
    assert declared_type(annotation) == declared_type(str)
    assert converter_for(Key).read(as_result(annotation, Key("k"))).read() == "k"


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (pydantic.EmailStr, "ann@example.com"),
        (pydantic.JsonValue, {"a": [1, None]}),
        (pydantic.PositiveInt, 1),
        (pydantic.NaiveDatetime, BERLIN),
        (pydantic.ByteSize, pydantic.ByteSize(5)),
        (pydantic.RootModel[timedelta], pydantic.RootModel[timedelta](timedelta(400))),
        (pydantic.Secret[int], pydantic.Secret(7)),
    ],
)
def test_the_annotations_of_pydantic(annotation: Any, value: Any) -> None:
    assert [(type(arrived), arrived) for arrived in arrivals(annotation, value)] == [(type(value), value)] * 5


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (dict[tuple[str, str], int], {("a", "b"): 1, ("a", "c"): 2}),
        (dict[tuple[int, HTTPStatus], int], {(1, HTTPStatus.OK): 1}),
        (dict[tuple[Decimal, tuple[int, ...]], list[int]], {(Decimal("1.50"), (1, 2)): [1]}),
        (dict[frozenset[int], str], {frozenset((1,)): "a"}),
        (list[dict[tuple[int, int], Decimal]], [{(0, 1): Decimal(1)}]),
        (Any, {(1, "a"): 1, 2: 2}),
    ],
)
def test_keys_with_several_parts(annotation: Any, value: Any) -> None:
    assert [repr(arrived) for arrived in arrivals(annotation, value)] == [repr(value)] * 5


def test_an_object_of_stripe_arrives_without_its_key() -> None:
    stripe = pytest.importorskip("stripe")
    charge = {"id": "ch_1", "object": "charge", "paid": True}
    answer = {"id": "pi_1", "object": "payment_intent", "metadata": {"order": "7"}, "latest_charge": charge}
    intent = stripe.PaymentIntent.construct_from(answer, "sk_test_1", stripe_account="acct_1")
    for annotation in (stripe.PaymentIntent, Any):
        for arrived in arrivals(annotation, intent):
            assert (type(arrived), type(arrived.latest_charge)) == (stripe.PaymentIntent, stripe.Charge)
            assert (json.loads(str(arrived)), arrived.stripe_account) == (answer, "acct_1")
    sent = as_result(stripe.PaymentIntent, intent)
    assert json.loads(sent.json_obj) == answer
    assert b"sk_test" not in sent.SerializeToString()


def test_a_list_of_stripe_keeps_the_filter_for_its_next_page() -> None:
    stripe = pytest.importorskip("stripe")
    answer = {"object": "list", "url": "/v1/charges", "has_more": True, "data": [{"id": "ch_1", "object": "charge"}]}
    page = stripe.convert_to_stripe_object(answer, "sk_test_1", params={"customer": "cus_1", "api_key": "sk_test_1"})
    for arrived in arrivals(stripe.ListObject[stripe.Charge], page):
        assert (arrived.data[0].id, arrived._retrieve_params) == ("ch_1", {"customer": "cus_1"})


def test_the_rows_of_a_select_arrive_as_tuples() -> None:
    sqlalchemy = pytest.importorskip("sqlalchemy")
    engine = sqlalchemy.create_engine("sqlite://")
    with engine.connect() as connection:
        rows = connection.execute(sqlalchemy.text("select 'tea', 2 union all select 'milk', 1")).all()
    engine.dispose()
    for annotation in (list[tuple[str, int]], Any):
        for arrived in arrivals(annotation, rows):
            assert arrived == [("tea", 2), ("milk", 1)]
            assert type(arrived[0]) is (ResultRow if annotation is Any else tuple)
