"""Starts convert JSON as the Python client converts values, and a key starts one run."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from pprint import pformat
from typing import Any
from uuid import UUID

import httpx
import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import Client
from littlehorse.model import ListVariablesRequest, WfRunId
from littlehorse.utils import extract_value
from littlehorse.workflow import Workflow
from tests.support.driver import ServerProcess
from tests.web.api import workflows
from tests.web.api.conftest import config_of, ok, problem
from tests.web.api.workflows import ORDER, Card, Line, Order, Point, Size, Times, Transfer

CHECKOUT = "/workflows/checkout/runs"
TYPED = {
    "item": "tea",
    "price": 2,
    "gift": True,
    "photo": "aGk=",
    "due": "2026-12-24T18:00:00.123456+01:00",
    "extras": [1, {"a": None}],
    "tags": ["hot"],
    "password": "swordfish",
    "address": {"street": "Dam", "code": 1234},
    "other": "a_b",
}
SAME_CALLS = {
    "checkout": (
        {"customer": "Zoë", "order": {**ORDER, "number": ORDER["number"].upper()}, "count": 2.0},
        ("Zoë", Order(UUID(ORDER["number"]), date(2026, 12, 24), [Line("tea", Decimal("9.90"))]), 2),
    ),
    "pay": (
        {"method": {"kind": "transfer", "fallback": {"number": "4", "kind": "card"}}, "reference": "x"},
        (Transfer("transfer", Card("card", "4")), "x"),
    ),
    "times": (
        {
            "times": {
                "at": "2026-12-24t18:00:00.5+01:00",
                "clock": "09:30",
                "span": "PT36H",
                "data": "aGk=",
                "point": [1, 2],
                "by_day": {"2026-01-02": "1e2"},
                "sizes": ["l"],
            },
            "at": "2026-12-24T17:00:00Z",
            "total": "0.10",
            "counts": {"7": [1, 2.5]},
        },
        (
            Times(
                datetime(2026, 12, 24, 18, 0, 0, 500000, timezone(timedelta(hours=1))),
                time(9, 30),
                timedelta(hours=36),
                b"hi",
                Point(1, 2.0),
                {date(2026, 1, 2): Decimal("1e2")},
                {Size.LARGE},
            ),
            datetime(2026, 12, 24, 17, tzinfo=UTC),
            Decimal("0.10"),
            {7: [1.0, 2.5]},
        ),
    ),
}


@pytest.mark.parametrize("name", SAME_CALLS)
def test_a_run_stores_what_the_python_client_would_send(api: httpx.Client, shop: ServerProcess, name: str) -> None:
    """Defaults, spellings and the classes of numbers included: the server computes with the stored form."""
    body, arguments = SAME_CALLS[name]
    started = ok(api.post(f"/workflows/{name}/runs?wait=50", json=body), 201)
    with config_of(shop) as config:
        client = Client(config)
        run = client.start(getattr(workflows, name), *arguments)

        def stored(id: str) -> str:
            variables = config.stub().ListVariables(ListVariablesRequest(wf_run_id=WfRunId(id=id))).results
            return pformat({each.id.name: extract_value(each.value) for each in variables})

        assert client.run(started["run"], of=getattr(workflows, name)).result() == run.result(timeout=50)
        assert stored(started["run"]) == stored(run.id)


def test_results_are_plain_json(api: httpx.Client) -> None:
    """A union is not wrapped as in the contract, but an object that only looks so stays."""
    card = {"kind": "card", "number": "4"}
    assert ok(api.post("/workflows/pay/runs?wait=50", json={"method": card}), 201)["result"] == 7
    data = {"value": 1}
    assert ok(api.post("/workflows/anything/runs?wait=50", json={"data": data}), 201)["result"] == data


def test_a_workflow_of_the_builder_gets_the_declared_types(api: httpx.Client) -> None:
    """Without a result, the response has its variables. The same request is recognised despite masks and defaults."""
    request: dict[str, Any] = {"url": "/workflows/typed/runs?wait=50", "headers": {"Idempotency-Key": "typed"}}
    response = api.post(**request, json=TYPED)
    assert ok(response, 201)["variables"] == TYPED | {
        "count": 1,
        "due": "2026-12-24T17:00:00.123456+00:00",
        "password": "*****",
        "address": {"street": "Dam", "code": "*****"},
    }
    assert ok(api.get(response.headers["location"]))["run"] == "typed"
    assert not ok(api.post(**request, json=TYPED))["is_new"]
    other = TYPED | {"tags": ["cold"], "address": {"street": "Spui", "code": 1}}
    assert "other inputs: address, tags" in problem(api.post(**request, json=other), 422)


@pytest.mark.parametrize(
    ("change", "pointer", "reason"),
    [
        ({"order": {**ORDER, "day": "24.12.2026"}}, "/order/day", "a date such as"),
        ({"order": {**ORDER, "day": "2026-02-30"}}, "/order/day", "a date such as"),
        ({"order": {**ORDER, "lines": [{"item": "tea", "price": "nan"}]}}, "/order/lines/0/price", "decimal"),
        ({"order": {**ORDER, "lines": [{"item": "tea"}]}}, "/order/lines/0/price", "must be given"),
        ({"order": {**ORDER, "notes": ""}}, "/order", "has no field 'notes'; it has: number, day, lines, note, tags"),
        ({"order": {**ORDER, "note": 1}}, "/order/note", "must be text, or null"),
        ({"count": None}, "/count", "must not be null"),
        ({"count": "2"}, "/count", "whole number"),
        ({"count": True}, "/count", "whole number"),
        ({"count": 1.5}, "/count", "whole number"),
        ({"count": 2**63}, "/count", "at most"),
        ({"customer": None}, "/customer", "must be text"),
    ],
)
def test_invalid_inputs_are_named(api: httpx.Client, change: dict[str, Any], pointer: str, reason: str) -> None:
    """The problem has the place and the cause."""
    response = api.post(CHECKOUT, json={"customer": "ann", "order": ORDER} | change)
    assert reason in problem(response, 422)
    assert response.json()["pointer"] == pointer


def test_concurrent_requests_with_a_key_start_one_run(api: httpx.Client, shop: ServerProcess) -> None:
    """The Python client finds it by the same key, with or without the quotes of the header's draft."""
    body = {"customer": "concurrent", "order": ORDER}
    keys = ["order 2026/1", '"order 2026/1"'] * 8
    with ThreadPoolExecutor(len(keys)) as pool:
        responses = list(pool.map(lambda key: api.post(CHECKOUT, json=body, headers={"Idempotency-Key": key}), keys))
    assert sorted(response.status_code for response in responses) == [200] * 15 + [201]
    (found,) = ok(api.get(CHECKOUT, params={"var.customer": "concurrent"}))["runs"]
    with config_of(shop) as config:
        assert {response.json()["run"] for response in responses} == {found["run"], Client(config).run(keys[0]).id}


def test_a_key_cannot_be_used_for_another_request(api: httpx.Client, shop: ServerProcess) -> None:
    """Its sender would take the first run for its own. A corrected variable is no such difference."""
    key, start = {"Idempotency-Key": "reused"}, "/workflows/invoice/runs"
    ok(api.post(start, json={"reference": "first"}, headers=key), 201)
    refusal = problem(api.post(start, json={"reference": "second"}, headers=key), 422)
    assert "other inputs: reference. For another request, use another Idempotency-Key." in refusal
    assert "a run of invoice" in problem(api.post("/workflows/parcel/runs", headers=key), 409)
    with config_of(shop) as config:
        Client(config).run("reused").set_variable("reference", "corrected")
    assert not ok(api.post(start, json={"reference": "first"}, headers=key))["is_new"]
    assert "Idempotency-Key" in problem(api.post(start, json={}, headers={"Idempotency-Key": ""}), 400)


def test_a_wrong_value_is_no_repetition(api: httpx.Client) -> None:
    """03/E-1760: the key of a run does not spare a value its check."""
    key, body = {"Idempotency-Key": "checked-again"}, {"method": {"kind": "card", "number": "4"}}
    assert [api.post("/workflows/pay/runs", json=body, headers=key).status_code for _ in range(2)] == [201, 200]
    for query in ("", "?key=checked-again&if_open=return&if_ended=return"):
        refused = api.post(f"/workflows/pay/runs{query}", json=body | {"reference": False}, headers=key)
        assert "reference must be a whole number, or text" in problem(refused, 422)


def test_a_search_finds_a_name_in_any_spelling(api: httpx.Client) -> None:
    """07/V-20"""
    run = ok(api.post(CHECKOUT, json={"customer": "O\u2019Neill", "order": ORDER}), 201)["run"]
    query = {"var.customer": "o'neill", "exact": False}
    assert [each["run"] for each in ok(api.get(CHECKOUT, params=query))["runs"]] == [run]


def test_a_limit_refuses_a_start(api: httpx.Client) -> None:
    """It is not taken for a repetition."""
    statuses = [api.post("/workflows/single/runs", headers={"Idempotency-Key": key}).status_code for key in "ab"]
    assert statuses[1] == 409


def test_a_deployment_applies_at_once(api: httpx.Client, shop: ServerProcess) -> None:
    """The cached types of the earlier version refuse nothing."""
    start = "/workflows/changing/runs"
    assert "changing" in problem(api.post(start), 404)
    with config_of(shop) as config:
        for name in ("first", "second"):
            create_workflow_spec(Workflow("changing", lambda thread, name=name: thread.declare_int(name)), config)
            assert ok(api.post(f"{start}?wait=50", json={name: 1}), 201)["variables"] == {name: 1}


def test_masked_values_stay_masked(api: httpx.Client) -> None:
    """In results, in the document, and in the message about an invalid one."""
    started = ok(api.post("/workflows/secret/runs?wait=50", json={"card": "4111-1111"}), 201)
    assert started["is_masked"]
    assert "result" not in started
    run = started["run"]
    for path in (f"/runs/{run}", f"/runs/{run}/follow", f"/workflows/secret/runs/{run}/result", "/openapi.json"):
        response = api.get(path)
        assert response.status_code == 200
        assert "4111-1111" not in response.text
        assert "hunter2" not in response.text
    assert "4111" not in problem(api.post("/workflows/secret/runs", json={"card": 41111111}), 422)
    stars = ok(api.post("/workflows/pay/runs?wait=50", json={**SAME_CALLS["pay"][0], "reference": "*****"}), 201)
    assert stars["result"] == "*****"


def test_a_repetition_may_have_another_spelling_than_the_run(api: httpx.Client) -> None:
    """The server adds defaults and converts numbers, so it stores other JSON than it has got."""
    lines = [{"item": "tea", "price": 9.9}]
    request: dict[str, Any] = {"url": CHECKOUT, "headers": {"Idempotency-Key": "spelled"}}
    body = {"customer": "spelled", "order": {**ORDER, "lines": lines}}
    assert [api.post(**request, json=body).status_code for _ in range(2)] == [201, 200]
    assert "other inputs: order" in problem(api.post(**request, json=body | {"order": {**ORDER, "note": "a"}}), 422)


def test_a_start_has_options_for_its_key_and_may_carry_an_event(api: httpx.Client) -> None:
    """03/E-1660, E-1663, E-1665, E-1667: the Idempotency-Key then identifies the request."""
    start, send = "/workflows/parcel/runs?key=parcel 7", "/workflows/parcel/events/signed"
    first = ok(api.post(f"{start}&delay=3600"), 201)
    assert (first["status"], ok(api.post(start))["run"]) == ("STARTING", first["run"])
    assert ok(api.post(f"{start}&if_open=refuse"), 409)["run"] == first["run"]
    second = ok(api.post(f"{start}&if_open=replace", headers={"Idempotency-Key": "a"}), 201)["run"]
    assert ok(api.post(f"{start}&if_open=replace", headers={"Idempotency-Key": "a"}))["run"] == second != first["run"]
    assert ok(api.post("/workflows/parcel/runs", headers={"Idempotency-Key": "parcel 7"}))["run"] == second
    assert "if_open needs a key" in problem(api.post("/workflows/parcel/runs?if_open=replace"), 422)
    event = {"key": "parcel 7", "content": "Ada"}
    sent = ok(api.post(f"{send}?wait=50", json=event, headers={"Idempotency-Key": "b"}), 201)
    assert (sent["run"], sent["is_new_run"], sent["is_taken"]) == (second, False, True)
    assert ok(api.get(f"/runs/{second}?wait=50"))["result"] == "Ada"
    assert ok(api.post(send, json=event, headers={"Idempotency-Key": "b"})) == sent | {"is_new": False}
    assert "will never take" in problem(api.post(f"{send}?if_ended=return", json=event), 409)
    assert ok(api.post(send, json=event | {"inputs": {"size": 1}}), 422)["pointer"].startswith("/inputs")
    assert ok(api.post(send, json=event), 201)["is_new_run"]
    assert ok(api.post(f"{send}?wait=50", json=event | {"key": 0}), 201)["run"] == "0"


@pytest.mark.parametrize("key", ["é" * 200, "k" * 1000], ids=["wide", "longest"])
def test_a_long_key_refuses_other_inputs(api: httpx.Client, key: str) -> None:
    """03/E-1230: the details of the server's refusal omit the sentence that quotes the key."""
    inputs = {"method": {"kind": "card", "number": "1"}}
    first = ok(api.post("/workflows/pay/runs", params={"key": key}, json=inputs | {"reference": 1}), 201)
    second = api.post("/workflows/pay/runs", params={"key": key}, json=inputs | {"reference": 2})
    assert "with other inputs: reference. For another request" in problem(second, 422)
    assert second.json()["run"] == first["run"]
