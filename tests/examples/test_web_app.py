"""The example of a web application, from the order to the shipment."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from littlehorse.durable import deploy
from littlehorse.testing import Server

pytest.importorskip("fastapi", reason="the example needs fastapi: pip install fastapi httpx")
httpx = pytest.importorskip("httpx", reason="the example needs httpx: pip install fastapi httpx")

from examples.web_app import process  # noqa: E402  # needs the packages that are checked above
from examples.web_app.app import create_app  # noqa: E402

TEA = {"number": "2026/001", "item": "tea", "amount": 9.9}


def play(scene: Callable[[Any], Awaitable[None]]) -> None:
    """Runs the application with its workers, and a browser that sends requests."""

    async def whole() -> None:
        app = create_app()
        transport = httpx.ASGITransport(app=app)
        async with (
            app.router.lifespan_context(app),
            httpx.AsyncClient(transport=transport, base_url="http://shop") as web,
        ):
            await scene(web)

    asyncio.run(whole())


async def look_up(web: Any) -> dict[str, Any]:
    """Returns the state of the order."""
    found: dict[str, Any] = (await web.get("/orders/2026/001")).json()
    return found


def test_an_order_is_approved_paid_and_shipped(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """Ada is absent, so bob approves a day later; the provider is down for over an hour, three attempts long; the
    customer can change their mind for a day."""
    failures = iter([ConnectionError("down")] * 3)

    async def ask_provider(order: process.Order) -> str:
        for failure in failures:
            raise failure
        return f"{order.item}/7"

    async def scene(web: Any) -> None:
        assert (await web.post("/orders", json=TEA)).json() == {"number": "2026/001", "is_new": True}
        assert (await web.post("/orders", json=TEA)).json() == {"number": "2026/001", "is_new": False}
        assert [question["user"] for question in (await web.get("/approvals")).json()] == ["ada"]

        await lh_server.async_skip(days=1)
        (question,) = (await web.get("/approvals")).json()
        assert (question["user"], question["fields"]) == ("", {"approved": "May it be sold?"})
        decided = await web.post(f"/approvals/{question['id']}", json={"user": "bob", "approved": True})
        assert decided.status_code == 204

        await lh_server.async_skip(hours=2)
        assert "event paid with key tea/7" in (await look_up(web))["now"]
        await asyncio.to_thread(deploy, process.sell)
        calls = [await web.post("/payments/tea/7", params={"amount": 9.9}) for _ in range(2)]
        assert [call.status_code for call in calls] == [204, 204]
        await lh_server.async_skip(hours=23)
        assert (await look_up(web))["status"] == "RUNNING"
        await lh_server.async_skip(hours=1)
        assert (await look_up(web))["outcome"] == "tea is on its way"
        progress = (await web.get("/progress/2026/001")).text
        assert '"value": "handed over", "fraction": 1.0' in progress
        assert progress.endswith('event: end\ndata: {"status": "COMPLETED"}\n\n')

    monkeypatch.setattr(process, "ask_provider", ask_provider)
    play(scene)


def test_a_refused_order_ends(lh_server: Server) -> None:
    """The response contains the reason; a later decision is rejected."""

    async def scene(web: Any) -> None:
        await web.post("/orders", json=TEA)
        (question,) = (await web.get("/approvals")).json()
        link = f"/approvals/{question['id']}"
        assert (await web.post(link, json={"user": "cleo", "approved": False})).status_code == 204
        late = await web.post(link, json={"user": "bob", "approved": True})
        assert (late.status_code, "completed by cleo" in late.json()["detail"]) == (409, True)
        await lh_server.async_skip()  # a worker checks the form before the run ends
        order = await look_up(web)
        assert (order["status"], "does not want to sell this" in order["now"]) == ("EXCEPTION", True)

    play(scene)


def test_mistakes_have_their_status(lh_server: Server) -> None:
    """As the clients of a web application expect."""

    async def scene(web: Any) -> None:
        assert (await web.get("/orders/none")).status_code == 404
        assert (await web.get("/progress/none")).status_code == 404
        decision = {"user": "ada", "approved": True}
        assert (await web.post("/approvals/none/0-1", json=decision)).status_code == 404
        assert (await web.post("/orders", json={"number": "1"})).status_code == 422
        assert (await web.get("/health")).json() == {}

    play(scene)


def test_orders_are_listed_filtered_paged_and_counted(lh_server: Server) -> None:
    """The runs are the shop's only store."""

    async def scene(web: Any) -> None:
        for number, (customer, amount) in enumerate([("ann", 20), ("bob", 30), ("ann", 5), ("cy", 40), ("ann", 100)]):
            await web.post("/orders", json=TEA | {"number": f"2026/{number}", "customer": customer, "amount": amount})
        query = {"customer": ["ann", "bob"], "status": ["RUNNING", "COMPLETED"], "min_amount": 10, "limit": 2}
        first = (await web.get("/orders", params=query)).json()
        assert [(order["number"], order["amount"]) for order in first["orders"]] == [("2026/4", 100), ("2026/1", 30)]
        last = (await web.get("/orders", params=query | {"cursor": first["next_cursor"]})).json()
        assert ([order["number"] for order in last["orders"]], last["next_cursor"]) == (["2026/0"], None)
        assert [(await web.get("/order-count", params=params)).json() for params in (query, {})] == [3, 5]
        assert (await web.get("/orders", params={"cursor": "?"})).status_code == 422

    play(scene)
