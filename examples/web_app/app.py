"""A shop with a web interface: `uvicorn examples.web_app.app:app`, beside `lh server start`."""

import asyncio
import logging
from collections.abc import AsyncIterator, MutableMapping
from contextlib import asynccontextmanager
from datetime import datetime
from typing import Annotated, Any

from fastapi import APIRouter, Depends, FastAPI, Query, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel

from examples.web_app.process import Order, sell
from littlehorse.client import (
    AsyncClient,
    AsyncRun,
    ClientError,
    Conflict,
    InvalidRequest,
    NotFound,
    Range,
    RunEvents,
    RunFilters,
    Status,
)
from littlehorse.durable import deploy
from littlehorse.worker import Workers

logger = logging.getLogger(__name__)

STATUS_CODES = {NotFound: 404, Conflict: 409, InvalidRequest: 422}


class Decision(BaseModel):
    """A decision of the office on an order."""

    user: str
    approved: bool


class ListedOrder(BaseModel):
    """An order in a list."""

    number: str
    customer: str | None
    amount: float
    status: Status
    placed: datetime


class OrderPage(BaseModel):
    """Some orders, and the cursor that leads to older orders."""

    orders: list[ListedOrder]
    next_cursor: str | None


def order_filters(
    customer: Annotated[list[str] | None, Query()] = None,
    status: Annotated[list[Status] | None, Query()] = None,
    min_amount: float | None = None,
    max_amount: float | None = None,
) -> RunFilters:
    """Converts the query of a request to the filters of a search."""
    variables: dict[str, object] = {"order.amount": Range(ge=min_amount, le=max_amount)}
    if customer:
        variables["order.customer"] = customer
    return RunFilters(status=status, variables=variables)


Filters = Annotated[RunFilters, Depends(order_filters)]
lists = APIRouter()


@lists.get("/orders")
async def list_orders(request: Request, filters: Filters, limit: int = 20, cursor: str | None = None) -> OrderPage:
    """Returns a page of orders, newest first."""
    client: AsyncClient = request.app.state.client
    page = await client.list_runs(sell, limit=limit, cursor=cursor, **filters)
    orders = [
        ListedOrder(
            number=row.variables["order.number"],
            customer=row.variables["order.customer"],
            amount=row.variables["order.amount"],
            status=row.status,
            placed=row.started,
        )
        for row in page.rows
    ]
    return OrderPage(orders=orders, next_cursor=page.next_cursor)


@lists.get("/order-count")
async def count_orders(request: Request, filters: Filters) -> int:
    """Returns the number of orders on all pages."""
    client: AsyncClient = request.app.state.client
    return await client.count_runs(sell, **filters)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Runs the workers in the event loop of the application, for as long as it lives."""
    await asyncio.to_thread(deploy, sell)
    async with AsyncClient() as client, Workers([sell]) as workers:
        await workers.ready()
        app.state.client, app.state.workers = client, workers
        yield


def create_app() -> FastAPI:
    """Creates the application with its workers."""
    app = FastAPI(title="A shop", lifespan=lifespan)
    app.include_router(lists)

    def client() -> AsyncClient:
        found: AsyncClient = app.state.client
        return found

    @app.exception_handler(ClientError)
    async def explain(_request: Request, error: ClientError) -> JSONResponse:
        """Maps a caller's mistakes to their own status codes; all other errors are temporary and can be retried."""
        return JSONResponse({"detail": error.message}, STATUS_CODES.get(type(error), 503))

    @app.post("/orders", status_code=202)
    async def place(order: Order) -> dict[str, Any]:
        """Accepts an order. If a browser sends it twice, the customer still buys once."""
        run = await client().start(sell, order, key=order.number)
        return {"number": order.number, "is_new": run.is_new}

    async def find(scope: MutableMapping[str, Any], number: str) -> AsyncRun | None:
        """Returns the run of an order for a page that follows it. With user accounts, check here whose order it is."""
        return client().run(number)

    app.mount("/progress", RunEvents(find))

    @app.get("/orders/{number:path}")
    async def describe(number: str) -> dict[str, Any]:
        """Returns the status of an order, and what it waits for."""
        run = client().run(number)
        now = await run.explain()
        status = await run.status()  # read last, so that a run which has just failed is not reported as running
        outcome = await run.result(str) if status == "COMPLETED" else None
        return {"status": status, "now": now, "outcome": outcome}

    @app.post("/payments/{reference:path}", status_code=204)
    async def settle(reference: str, amount: float) -> None:
        """Receives the payment provider's callback. It contains only the reference, and may arrive more than once."""
        sent = await client().send_event("paid", reference, amount, event_id=reference)
        if not sent.is_taken:
            logger.warning("A payment for %s has arrived, but no order waits for it.", reference)

    @app.get("/approvals")
    async def open_approvals() -> list[dict[str, Any]]:
        """Returns the decisions that the office has to make, with the form to fill in."""
        return [
            {"id": task.id, "user": task.user, "fields": {field.name: field.label for field in task.fields}}
            async for task in client().user_tasks(group="office")
        ]

    @app.post("/approvals/{id:path}", status_code=204)
    async def decide(id: str, decision: Decision) -> None:
        """Records a decision. If the order has been decided already, the response is an error."""
        task = await client().user_task(id)
        await task.complete(decision.user, {"approved": decision.approved})

    @app.get("/health")
    async def health() -> JSONResponse:
        """Reports to the load balancer whether the workers are connected to their server."""
        problems = app.state.workers.problems()
        return JSONResponse(problems, 503 if problems else 200)

    return app


app = create_app()
