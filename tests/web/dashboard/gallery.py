"""Takes pictures of every page: `python -m tests.web.dashboard.gallery FOLDER [PART OF A NAME]`.

Each page is there wide and on a phone, in the light and in the dark theme: with the shop, long names and Arabic text;
with an incident in a child workflow; with Python workflows of common shapes; with 500 workflows; with an empty server;
and with a large cluster.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import patch

import grpc

from littlehorse import create_task_def, create_workflow_spec
from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._connection.admin.client import AdminClient
from littlehorse._web.dashboard.views import servers
from littlehorse._web.in_process import serve
from littlehorse.durable import task, workflow
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.model import COMPLETED, ERROR, PutUserTaskDefRequest, UserTaskField, VariableType
from littlehorse.worker import WorkerContext
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess
from tests.web.dashboard import programs, report, shop
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import client_of, wait_until_loaded
from tests.web.dashboard.pages.test_servers import large_cluster

LONG = "onboarding-of-business-customers-with-a-check-of-their-identity-and-credit-history"
LONG_TASK = "request-the-credit-history-of-a-business-customer-from-all-agencies"
LONG_FORM = "review-the-documents-of-a-business-customer-with-an-office-abroad"
CUSTOMER = "Gesellschaft für elektrische Unternehmungen und Beteiligungen mbH & Co. Kommanditgesellschaft auf Aktien"
ARABIC = "شركة الأمل للتجارة والتوزيع المحدودة"
ARABIC_ERROR = "رفض البنك البطاقة لأن الرصيد غير كافٍ (error 51)"
WORKFLOWS = 500
ROUNDS = 40
HOUR_S = 3600

SHOP_PAGES = {
    "now": "now",
    "runs": "runs",
    "runs-filtered": "runs?workflow=order&status=ERROR&columns=item,amount",
    "runs-error": "runs?status=ERROR&error=bank&span=custom",
    "runs-starting": "runs?workflow=newsletter",
    "runs-none": "runs?workflow=order&status=HALTED",
    "run-failed": "run?id=order-4713",
    "run-completed": "run?id=order-4712",
    "run-diagram": "run?id=order-4713&view=diagram",
    "run-text": "run?id=order-4712&view=text",
    "run-report": f"run?id={report.LAST}",
    "run-loop": "run?id=loop",
    "run-waits": "run?id=back-4714",
    "run-works": "run?id=letter",
    "run-long-names": "run?id=customer-4711-of-the-business-customers-who-have-an-office-abroad",
    "run-arabic": "run?id=arabic",
    "compare-runs": "compare?one=order-4713",
    "compare-versions": "compare?workflow=order&one=0.1&other=0.0",
    "repair": "repair?workflow=order&status=ERROR&step=charge-card",
    "repair-repeat": "repair?workflow=order&status=COMPLETED",
    "repairs": "repair",
    "tasks": "tasks",
    "tasks-limit": "tasks?limit=mails",
    "servers": "servers",
    "events": "events",
    "metrics": "metrics",
    "workflows": "workflows",
    "workflow": "workflow?name=order",
    "workflow-long-names": f"workflow?name={LONG}",
    "definitions": "definitions",
    "form": "definitions?kind=form&name=inspect-parcel&version=0",
    "access": "access",
    "notifications": "notifications",
    "inbox": "inbox?list=free",
    "inbox-task": "inbox?list=free&run=back-4711&task=0-2",
    "inbox-mine": "inbox?list=mine",
    "login": "login",
    "shortcuts": "definitions",
    "found": "found?text=order&all=1",
    "not-found": "run?id=no-such-run",
}
MANY_PAGES = {name: name for name in ("now", "runs", "workflows", "metrics", "tasks", "definitions")}
EMPTY_PAGES = {name: name for name in SHOP_PAGES if name in SHOP_PAGES.values()} | {"repairs": "repair"}
INCIDENT_PAGES = {
    "now": "now",
    "runs": "runs",
    "runs-unfolded": "runs",
    "runs-failed": "runs?status=ERROR",
    "run-calls": "run?id=checkout-1",
    "run-source": "run?id=checkout-1&view=source",
    "run-diagram": "run?id=checkout-1&view=diagram",
    "compare": "compare?one=checkout-1",
    "workflow": "workflow?name=checkout",
    "task": "tasks?name=charge",
    "repair-trial": "repair?workflow=payment&status=ERROR",
}
PROGRAM_PAGES = {
    **{name: f"run?id={name}" for name in ("saga", "import", "agent", "fan-out")},
    **{f"{name}-diagram": f"run?id={name}&view=diagram" for name in ("saga", "import", "agent", "fan-out")},
    "import-log": "run?id=import&view=log",
    "runs": "runs",
    "inbox": "inbox?list=free",
}
# What a picture needs after its page has loaded.
CLICKS = {"shortcuts": "Shortcuts", "runs-unfolded": "1 child failed", "repair-trial": "Try it with one"}
CHECKOUTS = 30
QUIET_MS = 2000
SIZES = {"phone": {"width": 390, "height": 800}, "wide": {"width": 1280, "height": 800}}
# Lists of 500 rows are cut: a viewer would shrink them until they are unreadable.
HEIGHT_MAX = 3000
THEMES = ("light", "dark")


async def request_history(customer: str) -> str:
    """Fails for one customer, in Arabic."""
    if customer == ARABIC:
        raise ValueError(ARABIC_ERROR)
    return f"history of {customer}"


async def count(number: int) -> int:
    """Counts the rounds of a loop."""
    return number + 1


async def write_letter(context: WorkerContext) -> None:
    """Reports progress, and never ends."""
    for word in ["Dear", "customer,", "your", "parcel", "has", "arrived.", "We", "are", "looking"]:
        context.stream(f"{word} ", fraction=0.4)
    await asyncio.Event().wait()


def onboarding(thread: WorkflowThread) -> None:
    """Has long names everywhere."""
    customer = thread.declare_str("name-of-the-business-customer-as-registered").searchable().required()
    thread.execute(LONG_TASK, customer, retries=0)
    thread.assign_user_task(LONG_FORM, user_id="ada", user_group="department-for-business-customers").with_notes(
        thread.format("Compare the documents of {0} with the register of companies.", customer)
    )


def letter(thread: WorkflowThread) -> None:
    """Has a task that never ends."""
    thread.execute("write-letter", timeout_seconds=HOUR_S)


def loop(thread: WorkflowThread) -> None:
    """Repeats a step, beside another thread."""
    number = thread.declare_int("number", 0)
    thread.spawn_thread(lambda side: side.execute("count", 1) and None, "at-the-side")
    thread.do_while(number.is_less_than(ROUNDS), lambda body: number.assign(body.execute("count", number)))


def fill_shop(client: Client) -> None:
    """Opens the shop, and adds long names, Arabic text, a loop, and a task that reports progress."""
    shop.open_shop(client)
    report.run_reports(client)
    with grpc.insecure_channel(client.address) as channel:
        AdminClient(channel).call("PutLimit", Limit(name="mails", task="send-mail", by="subject", running=1), 30)
    for subject in (ARABIC, ARABIC, CUSTOMER):
        client.start("newsletter", subject=subject)
    for name, function in ((LONG_TASK, request_history), ("count", count), ("write-letter", write_letter)):
        create_task_def(function, name, client.config)
        client.serve(name, function)
    field = UserTaskField(name="result", display_name="ما هي نتيجة الفحص؟", type=VariableType.STR, required=True)
    client.stub.PutUserTaskDef(PutUserTaskDefRequest(name=LONG_FORM, description="افحص المستندات", fields=[field]))
    for name, entrypoint in ((LONG, onboarding), ("loop", loop), ("letter", letter)):
        create_workflow_spec(Workflow(name, entrypoint), client.config)
    client.start("letter", id="letter")
    client.wait(client.start("loop", id="loop"))
    [variable] = ("name-of-the-business-customer-as-registered",)
    client.start(LONG, id="customer-4711-of-the-business-customers-who-have-an-office-abroad", **{variable: CUSTOMER})
    client.wait(client.start(LONG, id="arabic", **{variable: ARABIC}), ERROR)

    def shorter_order(thread: WorkflowThread) -> None:
        shop.order(thread)
        thread.execute("count", 1)

    create_workflow_spec(Workflow("order", shorter_order), client.config)


@task
async def charge(number: int) -> str:
    """Fails for two of three orders, and in other ways for a few."""
    if number % 3:
        raise ConnectionError(f"HTTP 503 from the payment provider for order {number}")
    if number in (6, 12):
        raise ValueError("the card has expired" if number == 6 else "the currency XTS is not supported")
    return "paid"


count_stock = task(name="count-stock")(count)


@workflow
async def payment(number: int) -> str:
    """A child workflow."""
    return await charge(number)


@workflow
async def checkout(customer: str, number: int) -> str:
    """Fails if its child does."""
    await asyncio.gather(count_stock(1), count_stock(2))
    try:
        return await payment(number)
    finally:
        await count_stock(3)


def fill_incident(client: Client) -> None:
    """Deploys a version of a child workflow in which most runs fail."""
    create_workflow_spec(Workflow("payment", lambda thread: thread.declare_int("number") and None), client.config)
    client.wait(client.start("payment"))
    deployment = Deployment([checkout])
    deployment.register(client.config)
    client.serve("charge", charge.function)
    client.serve("count-stock", count)
    for number in range(CHECKOUTS):
        customer = CUSTOMER if number == 27 else f"Customer {number}"
        run = client.start("checkout", id=f"checkout-{number}", customer=customer, number=number)
        client.wait(run, ERROR if number % 3 or number in (6, 12) else COMPLETED)


def fill_many(client: Client) -> None:
    """Registers 500 workflows, one of which has run."""
    for number in range(WORKFLOWS):
        create_workflow_spec(Workflow(f"billing-of-branch-{number:03}", lambda thread: thread.sleep(1)), client.config)
    client.start("billing-of-branch-007", id="branch-007")


def fill_cluster(_client: Client) -> None:
    """From now on, the dashboard sees a cluster of 40 servers with several problems instead of the real server."""
    patch.object(servers, "fetch", return_value=large_cluster()).start()


SCENES: dict[str, tuple[Callable[[Client], None], dict[str, str]]] = {
    "shop": (fill_shop, SHOP_PAGES),
    "incident": (fill_incident, INCIDENT_PAGES),
    "programs": (programs.run_programs, PROGRAM_PAGES),
    "many": (fill_many, MANY_PAGES),
    "empty": (lambda _client: None, EMPTY_PAGES),
    "cluster": (fill_cluster, {"now": "now", "servers": "servers"}),
}


def main(folder: Path, part: str) -> None:
    """Takes the pictures whose name contains `part`."""
    logging.getLogger().addHandler(logging.NullHandler())  # the bank declines cards on purpose
    folder.mkdir(parents=True, exist_ok=True)
    loop_thread = EventLoopThread()
    for scene, (fill, pages) in SCENES.items():
        chosen = {name: page for name, page in pages.items() if part in f"{scene}-{name}"}
        if not chosen:
            continue
        with tempfile.TemporaryDirectory() as directory:
            server = ServerProcess(Path(directory) / "data", "--shards", "1", "--memory-limit", "64MiB")
            server.start()
            with client_of(server.address, loop_thread) as client:
                fill(client)
                take_pictures(server.address, folder, scene, chosen)
            server.terminate()
    loop_thread.close()


def take_pictures(address: str, folder: Path, scene: str, pages: dict[str, str]) -> None:
    """Takes pictures of pages in all sizes and themes."""
    dashboard = serve("127.0.0.1:0", address)
    assert dashboard is not None, "no port for the dashboard"
    user = {"origin": dashboard.url.rstrip("/"), "localStorage": [{"name": "who", "value": "ada"}]}
    state: Any = {"cookies": [], "origins": [user]}
    with chromium() as browser:
        page = browser.new_context(storage_state=state).new_page()
        for name, place in pages.items():
            page.goto(f"{dashboard.url}#/{place}")
            page.reload()
            wait_until_loaded(page)
            wait_until_quiet(page)
            if name in CLICKS:
                page.get_by_role("button", name=CLICKS[name]).first.click()
                page.wait_for_timeout(QUIET_MS)
            for size, viewport in SIZES.items():
                page.set_viewport_size(viewport)
                for theme in THEMES:
                    page.emulate_media(color_scheme=theme)
                    clip: Any = {"x": 0, "y": 0, "width": viewport["width"], "height": HEIGHT_MAX}
                    page.screenshot(path=folder / f"{scene}-{name}-{size}-{theme}.png", full_page=True, clip=clip)
    dashboard.close()


def wait_until_quiet(page: Any) -> None:
    """Waits for later parts of a page. A page that follows a running task never stops loading, so the wait is short."""
    from playwright.sync_api import TimeoutError as PlaywrightTimeout

    with suppress(PlaywrightTimeout):
        page.wait_for_load_state("networkidle", timeout=QUIET_MS)


if __name__ == "__main__":
    main(Path(sys.argv[1]), "".join(sys.argv[2:3]))
