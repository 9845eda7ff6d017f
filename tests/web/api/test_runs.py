"""Status, results, events, following, cancellation and search."""

import json
from functools import partial

import httpx
import pytest

from littlehorse.client import Client
from tests.support.driver import ServerProcess, eventually
from tests.web.api.conftest import config_of, ok, problem
from tests.web.api.workflows import ORDER


def test_a_run_waits_for_a_correlated_event(api: httpx.Client) -> None:
    """From its start to the event that it throws."""
    started = ok(api.post("/workflows/invoice/runs?wait=0.01", json={"reference": "2026/7"}), 201)
    run, result = started["run"], f"/workflows/invoice/runs/{started['run']}/result"
    assert [(each["kind"], each["subject"]) for each in started["reasons"]] == [("event", "paid")]
    assert ok(api.get(result), 202)["status"] == "RUNNING"
    assert "content must be a number" in problem(api.post("/events/paid", json={"key": "2026/7", "content": "9"}), 422)
    send = partial(api.post, "/events/paid", headers={"Idempotency-Key": "transfer/1"})
    assert ok(send(json={"key": "2026/7", "content": 9}), 201)["is_new"]
    assert ok(api.get(result, params={"wait": 50}))["result"] == 9
    again = ok(send(json={"key": "2026/7", "content": 9}))
    assert again == {"is_new": False, "is_taken": True, "runs": [run]}
    assert "other content" in problem(send(json={"key": "2026/7", "content": 10}), 422)
    further = ok(api.post("/events/paid", json={"key": "2026/7", "content": 9}), 201)
    assert further == {"is_new": True, "is_taken": False, "runs": []}
    (event,) = ok(api.get(f"/runs/{run}/events"))["events"]
    assert (event["name"], event["content"]) == ("booked", 9)
    assert "not of parcel" in problem(api.get(f"/workflows/parcel/runs/{run}/result"), 404)


def test_an_integer_is_the_same_key_as_its_text(api: httpx.Client) -> None:
    run = ok(api.post("/workflows/invoice/runs", json={"reference": "4711"}), 201)["run"]
    ok(api.post("/events/paid", json={"key": 4711, "content": 9}), 201)
    assert ok(api.get(f"/runs/{run}?wait=50"))["result"] == 9
    for key in (True, 1.5, ""):
        assert "key" in problem(api.post("/events/paid", json={"key": key, "content": 9}), 422)


def test_a_follower_sees_the_step_that_an_event_ends(api: httpx.Client) -> None:
    """The stream has the waiting step before the event is sent, and ends with the run."""
    run, key = ok(api.post("/workflows/parcel/runs"), 201)["run"], {"Idempotency-Key": "delivery/1"}
    send = f"/runs/{run}/events/signed"
    with api.stream("GET", f"/runs/{run}/follow") as response:
        assert response.headers["content-type"] == "text/event-stream"
        news = (json.loads(line[5:]) for line in response.iter_lines() if line.startswith("data:"))
        assert next(news)["status"] == "RUNNING"
        assert ok(api.post(send, json={"content": "Ada"}, headers=key), 201)["is_taken"]
        assert list(news)[-1] == {"status": "COMPLETED"}
    assert api.get(f"/runs/{run}/follow", headers={"Last-Event-ID": "end"}).status_code == 204
    assert not ok(api.post(send, json={"content": "Ada"}, headers=key))["is_new"]
    assert "other content" in problem(api.post(send, json={"content": "Bob"}, headers=key), 422)
    assert "has ended" in problem(api.post(send, json={"content": "Bob"}), 409)
    assert "does not exist" in problem(api.post("/runs/unknown/events/signed", json={"content": "Bob"}), 404)
    late = ok(api.post(f"{send}?if_missing=keep", json={"content": "Bob"}), 201)
    assert (late["is_taken"], late["is_lost"]) == (False, True)


def test_a_follower_that_leaves_makes_room(api: httpx.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its run continues to wait, so only the disconnection can end its stream."""
    monkeypatch.setattr("littlehorse._web.api.runs.FOLLOWERS_MAX", 1)
    path = f"/runs/{ok(api.post('/workflows/parcel/runs'), 201)['run']}/follow"

    def is_accepted() -> bool:
        with api.stream("GET", path) as response:
            return response.status_code == 200

    with api.stream("GET", path) as first:
        lines = first.iter_lines()
        next(lines)
        assert not is_accepted()
    eventually(is_accepted, "another follower is accepted")


def test_unknown_things_are_not_found(api: httpx.Client) -> None:
    """An event for a mistyped run is not stored silently."""
    for path in ("/runs/none", "/runs/none/follow", "/runs/none/events", "/runs/a b", "/runs/" + "a_" * 5000 + "a"):
        problem(api.get(path), 404)
    problem(api.post("/runs/none/events/signed", json={"content": "Ada"}), 404)
    problem(api.post("/events/none", json={"key": "a"}), 404)
    problem(api.post("/runs/none/cancel"), 404)
    problem(api.get("/none"), 404)
    response = api.delete("/workflows/parcel/runs")
    problem(response, 405)
    assert response.headers["allow"] == "POST, GET, HEAD"


def test_failed_stopped_and_cancelled_runs(api: httpx.Client, shop: ServerProcess) -> None:
    """A failure is a state of the run, and an error only where the caller asks for the result."""
    failed = ok(api.post("/workflows/doomed/runs?wait=50"), 201)
    assert (failed["failure"]["name"], failed["failure"]["content"]) == ("out-of-stock", {"left": 0})
    response = api.get(f"/workflows/doomed/runs/{failed['run']}/result")
    assert "there is no tea" in problem(response, 409)
    assert response.json()["failure"] == failed["failure"]
    problem(api.post(f"/runs/{failed['run']}/cancel"), 409)

    run = ok(api.post("/workflows/parcel/runs"), 201)["run"]
    with config_of(shop) as config:
        Client(config).run(run).stop()
    assert ok(api.get(f"/runs/{run}"))["status"] == "HALTED"
    ok(api.post(f"/runs/{run}/cancel", json={"reason": "sold out"}))
    assert ok(api.get(f"/runs/{run}?wait=50"))["failure"]["name"] == "cancelled"


def test_searches_have_pages_and_typed_filters(api: httpx.Client) -> None:
    """A customer named like a number stays text. A mistyped filter is refused, because it would find all runs."""
    path = "/workflows/checkout/runs"
    runs = [ok(api.post(path, json={"customer": "42", "order": ORDER, "count": n}), 201)["run"] for n in (5, 5, 5, 6)]
    query = {"var.customer": "42", "var.count": "5", "status": "COMPLETED", "limit": "2"}
    first = ok(api.get(path, params=query))
    second = ok(api.get(path, params=query | {"bookmark": first["next_bookmark"]}))
    assert sorted(each["run"] for each in first["runs"] + second["runs"]) == sorted(runs[:3])
    assert "next_bookmark" not in second
    assert ok(api.get(path, params=query | {"latest": "2020-01-01T00:00:00Z"})) == {"runs": []}
    assert "declares as searchable: customer, count" in problem(api.get(path, params={"var.costumer": "42"}), 400)
    assert "no parameter 'state'" in problem(api.get(path, params={"state": "ERROR"}), 400)
    assert "at most 100" in problem(api.get(path, params={"limit": 101}), 400)
    for listed in (path, f"/runs/{runs[0]}/events", "/user-tasks"):
        for bookmark in ("AAAA", "no base64"):
            assert "bookmark" in problem(api.get(listed, params={"bookmark": bookmark}), 400)


def test_workflows_and_their_runs_are_listed(api: httpx.Client) -> None:
    """The newest run comes first, whatever its workflow."""
    assert ok(api.get("/workflows?prefix=parc")) == {"workflows": [{"workflow": "parcel", "version": "0.0"}]}
    assert {"invoice", "parcel"} < {each["workflow"] for each in ok(api.get("/workflows"))["workflows"]}
    older = ok(api.post("/workflows/parcel/runs?wait=0.01"), 201)["run"]
    newer = ok(api.post("/workflows/invoice/runs", json={"reference": "listed"}), 201)["run"]
    eventually(lambda: newer in api.get("/runs?limit=1").text, "the list has the run")
    bookmark = ok(api.get("/runs?limit=1"))["next_bookmark"]
    for query in (f"bookmark={bookmark}", "workflow=parcel&status=RUNNING"):
        assert ok(api.get(f"/runs?{query}"))["runs"][0]["run"] == older
    assert "none" in problem(api.get("/runs?workflow=none"), 404)
    assert "ERROR" in problem(api.get("/runs?status=failed"), 400), "the refusal lists the statuses"
