"""The example of an agent, from the question to the refund, with a scripted model."""

from __future__ import annotations

import asyncio
from typing import Any

import httpx
import pytest

from examples.agent.app import create_app
from examples.agent.support import agent, support
from littlehorse.durable import deploy
from littlehorse.testing import async_until
from tests.pydantic_ai.scripted_model import ScriptedModel

pytestmark = pytest.mark.usefixtures("lh_server")


@pytest.mark.parametrize(("approved", "result"), [(True, "9.9 dollars for order 7"), (False, "denied: not yet")])
def test_the_office_decides_on_a_refund(approved: bool, result: str) -> None:
    """The browser reads the text while it arrives, and the cost at the end."""
    model = ScriptedModel(
        [("find_order", {"number": "7"})], [("refund", {"number": "7", "amount": 9.9})], "It is lost, sorry."
    )

    async def scene(web: httpx.AsyncClient) -> None:
        for _ in range(2):  # a browser that sends the question again
            assert (await web.put("/questions/q1", json={"text": "Where is order 7?"})).status_code == 204

        async def waiting() -> dict[str, Any] | None:
            run: dict[str, Any] = (await web.get("/questions/q1")).json()
            return run if run["approvals"] else None

        run = await async_until(waiting, "the approval")
        assert run is not None
        (refund,) = run["approvals"]
        assert refund["call"] == 'refund(number="7", amount=9.9)'
        await asyncio.to_thread(deploy, support)
        decision = {"user": "ada", "approved": approved, "reason": "not yet"}
        assert (await web.post(f"/approvals/{refund['id']}", json=decision)).status_code == 204

        events = (await web.get("/progress/q1")).text  # ends with the run
        assert '"value": "lost, "' in events
        run = (await web.get("/questions/q1")).json()
        assert (run["status"], run["answer"]) == ("COMPLETED", "It is lost, sorry. ")
        assert 0 < run["cost"] < 0.01
        assert (await web.get("/questions/none")).status_code == 404
        assert "EventSource" in (await web.get("/")).text

    async def whole() -> None:
        app = create_app()
        transport = httpx.ASGITransport(app=app)
        async with app.router.lifespan_context(app), httpx.AsyncClient(transport=transport, base_url="http://x") as web:
            await scene(web)

    with agent.override(model=model):
        asyncio.run(whole())
    assert len(model.requests) == 3
    assert "lost in the mail" in model.requests[1]
    assert result in model.requests[2]
