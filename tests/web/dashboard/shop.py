"""Fills a server with everything that a dashboard can show: completed orders, a bank that declines cards, parcels that
have not arrived yet, forms that wait for users, mails without a worker."""

from __future__ import annotations

from typing import Any

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.model import (
    COMPLETED,
    ERROR,
    CorrelatedEventConfig,
    ExternalEventDefId,
    PutCorrelatedEventRequest,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    PutUserTaskDefRequest,
    ScheduleWfRequest,
    StopWfRunRequest,
    UserTaskField,
    VariableType,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client

STOCK = {"coffee": 10, "tea": 0, "cocoa": 3}
DECLINED = ("order-4713", "order-4719", "order-4722")
INSPECTION = "inspect-parcel"


async def reserve_stock(item: str, quantity: int) -> dict[str, Any]:
    """Reserves items; returns whether there were enough."""
    return {"item": item, "quantity": quantity, "complete": STOCK[item] >= quantity}


async def charge_card(order_id: str, amount: float) -> str:
    """Charges the card."""
    if order_id in DECLINED:
        raise ConnectionError(f"the bank declines the card of {order_id}: error 51, insufficient funds")
    return f"receipt-{order_id}"


async def ship(order_id: str, item: str) -> str:
    """Ships the parcel; returns the tracking number."""
    return f"parcel-{order_id}-{item}"


async def refund(order_id: str) -> str:
    """Refunds the payment."""
    return f"refund-of-{order_id}"


async def send_mail(address: str, subject: str) -> None:
    """A task without a worker."""


TASKS = {"reserve-stock": reserve_stock, "charge-card": charge_card, "ship": ship, "refund": refund}


def order(thread: WorkflowThread) -> None:
    """Reserves and charges an order, then ships or refunds it."""
    order_id = thread.declare_str("order-id").searchable().required()
    item = thread.declare_str("item").searchable().required()
    quantity = thread.declare_int("quantity", 1)
    amount = thread.declare_double("amount").required()
    reservation = thread.add_variable("reservation", VariableType.JSON_OBJ)
    reservation.assign(thread.execute("reserve-stock", item, quantity))
    thread.execute("charge-card", order_id, amount, retries=1)
    thread.do_if(
        reservation.with_json_path("$.complete").is_equal_to(True),
        lambda then: then.execute("ship", order_id, item),
        lambda otherwise: otherwise.execute("refund", order_id),
    )


def parcel_back(thread: WorkflowThread) -> None:
    """Waits for a returned parcel and its inspection, then refunds the order."""
    order_id = thread.declare_str("order-id").searchable().required()
    thread.wait_for_event("parcel-arrived")
    found = thread.assign_user_task(INSPECTION, user_group="warehouse").with_notes(
        thread.format("The customer of {0} says that the tin has a dent.", order_id)
    )
    thread.do_if(found.with_json_path("$.pay-back").is_equal_to(True), lambda body: body.execute("refund", order_id))


def prepaid(thread: WorkflowThread) -> None:
    """An order that is paid by a bank transfer with its number."""
    order_id = thread.declare_str("order-id").searchable().required()
    thread.wait_for_event("bank-transfer", correlation_id=order_id)


def newsletter(thread: WorkflowThread) -> None:
    """Sends a mail to every customer."""
    subject = thread.declare_str("subject").searchable().required()
    thread.execute("send-mail", "customers@example.com", subject)


FORM = (
    UserTaskField(name="condition", display_name="What does it look like?", type=VariableType.STR, required=True),
    UserTaskField(name="tins", display_name="How many tins came back?", type=VariableType.INT, required=True),
    UserTaskField(
        name="pay-back", display_name="Pay the money back", type=VariableType.BOOL, description="All of it, at once."
    ),
)


def open_shop(client: Client) -> None:
    """Registers all definitions and starts runs; returns when all runs that can end have ended."""
    for name, function in TASKS.items():
        create_task_def(function, name, client.config)
        client.serve(name, function)
    create_task_def(send_mail, "send-mail", client.config)
    client.stub.PutExternalEventDef(PutExternalEventDefRequest(name="parcel-arrived"))
    client.stub.PutExternalEventDef(
        PutExternalEventDefRequest(name="bank-transfer", correlated_event_config=CorrelatedEventConfig())
    )
    client.stub.PutUserTaskDef(
        PutUserTaskDefRequest(name=INSPECTION, description="Look at the parcel and say what is in it.", fields=FORM)
    )
    workflows = {"order": order, "parcel-back": parcel_back, "prepaid": prepaid, "newsletter": newsletter}
    for name, entrypoint in workflows.items():
        create_workflow_spec(Workflow(name, entrypoint), client.config)
    orders = {f"order-{number}": ("coffee", "tea", "cocoa")[number % 3] for number in range(4711, 4725)}
    for id, item in orders.items():
        values = {"order-id": id, "item": item, "quantity": 2, "amount": 19.9}
        client.start("order", id=id, **values)
    for id in orders:
        client.wait(WfRunId(id=id), ERROR if id in DECLINED else COMPLETED)
    _leave_open(client)


def _leave_open(client: Client) -> None:
    """Starts runs that wait for an event, a user, a worker, or a command to resume."""
    for number in (4711, 4712, 4714):
        client.start("parcel-back", id=f"back-{number}", **{"order-id": f"order-{number}"})
    for number in (4711, 4712):
        post(client, f"back-{number}")
    client.start("newsletter", id="spring", subject="New in spring: cocoa")
    client.start("prepaid", id="prepaid-4731", **{"order-id": "order-4731"})
    # The number of the order is misspelt.
    transfer = ExternalEventDefId(name="bank-transfer")
    client.stub.PutCorrelatedEvent(
        PutCorrelatedEventRequest(key="order-4371", external_event_def_id=transfer, content=to_variable_value("19.90"))
    )
    client.start("parcel-back", id="back-4717", **{"order-id": "order-4717"})
    client.stub.StopWfRun(StopWfRunRequest(wf_run_id=WfRunId(id="back-4717")))
    values = {"subject": to_variable_value("What is new this week")}
    client.stub.ScheduleWf(
        ScheduleWfRequest(id="weekly", wf_spec_name="newsletter", cron_expression="0 9 * * MON", variables=values)
    )


def post(client: Client, run: str) -> None:
    """Posts the event that the parcel of this run has arrived."""
    client.stub.PutExternalEvent(
        PutExternalEventRequest(
            wf_run_id=WfRunId(id=run),
            external_event_def_id=ExternalEventDefId(name="parcel-arrived"),
            content=to_variable_value("shelf 7"),
        )
    )
