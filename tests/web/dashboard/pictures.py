"""Takes pictures of the main pages with a shop of its own: `python -m tests.web.dashboard.pictures [FOLDER]`."""

from __future__ import annotations

import logging
import os
import sys
import tempfile
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

from littlehorse import create_task_def, create_workflow_spec
from littlehorse.testing import clock
from littlehorse.web.in_process import serve
from littlehorse.workflow import Workflow, WorkflowThread
from tests.conftest import ROOT
from tests.support.driver import Client, EventLoopThread, ServerProcess
from tests.web.dashboard import programs, shop
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import client_of, wait_until_loaded

# Completed orders in each ten minutes before the new version, which is deployed before the cards are declined.
ORDERS = (3, 4, 4, 6, 5, 7, 9, 8, 8, 11, 10, 12, 14, 12, 13, 15, 14, 16, 13, 15, 14, 12, 13, 14)
FOLDER = ROOT / "docs/pictures"
# Name of the picture -> page, theme, and a text that appears when the page is complete.
PICTURES = {
    "now": ("now", "light", "What failed"),
    "runs": ("runs", "light", "order-4713"),
    "run": ("run?id=fan-out", "light", "in send_invoice"),
    "calls": ("run?id=import", "dark", "has no price"),
    "repair": ("repair?workflow=order&status=ERROR&step=charge-card", "dark", "Try it with one"),
    "workflow": ("workflow?name=order", "light", "failed at"),
    "inbox": ("inbox?list=free&run=back-4711&task=0-2", "light", "Take it"),
}
HEIGHTS = {"run": 960, "calls": 900, "workflow": 900}


def main(folder: Path) -> None:
    """Takes all pictures; needs a minute."""
    logging.getLogger().addHandler(logging.NullHandler())  # the bank declines cards on purpose
    folder.mkdir(parents=True, exist_ok=True)
    # Tracebacks in pictures have paths of the repository, not of this machine.
    os.chdir(ROOT)
    shop.charge_card.__code__ = shop.charge_card.__code__.replace(co_filename="tests/web/dashboard/shop.py")
    sending = programs.send_invoice.function
    sending.__code__ = sending.__code__.replace(co_filename="tests/web/dashboard/programs.py")
    loop_thread = EventLoopThread()
    with tempfile.TemporaryDirectory() as directory:
        flags = ("--shards", "1", "--memory-limit", "64MiB", "--movable-clock")
        server = ServerProcess(Path(directory) / "data", *flags)
        server.start()
        with client_of(server.address, loop_thread) as client:
            programs.run_programs(client)
            now = sell_for_hours(client)
            shop.open_shop(client)
            take_pictures(server.address, folder, now - datetime.now(UTC))
        server.terminate()
    loop_thread.close()


def earlier_order(thread: WorkflowThread) -> None:
    """The version of the workflow before that of the shop."""
    order_id = thread.declare_str("order-id").searchable().required()
    item = thread.declare_str("item").searchable().required()
    thread.execute("reserve-stock", item, 1)
    thread.execute("ship", order_id, item)


def sell_for_hours(client: Client) -> datetime:
    """Completes orders while the server's clock moves on. Returns its time."""
    for name in ("reserve-stock", "ship"):
        create_task_def(shop.TASKS[name], name, client.config)
        client.serve(name, shop.TASKS[name])
    create_workflow_spec(Workflow("order", earlier_order), client.config)
    number = 4711 - sum(ORDERS)
    for orders in ORDERS:
        ids = [f"order-{number + index}" for index in range(orders)]
        number += orders
        for run in [client.start("order", id=id, item="tea", **{"order-id": id}) for id in ids]:
            client.wait(run)
        now = clock.skip(client.address, timedelta(minutes=10), None)
    return now


def take_pictures(address: str, folder: Path, ahead: timedelta) -> None:
    """Takes one picture per page, with the width of a laptop screen. The server's clock is ahead of this machine's."""
    machine_time_ns = time.time_ns
    time.time_ns = lambda: machine_time_ns() + int(ahead.total_seconds()) * 1_000_000_000
    dashboard = serve("127.0.0.1:0", address)
    assert dashboard is not None, "no port for the dashboard"
    chosen = {"origin": dashboard.url.rstrip("/"), "localStorage": [{"name": "who", "value": "ada"}]}
    with chromium() as browser:
        for name, (page_name, theme, text) in PICTURES.items():
            window = browser.new_context(
                viewport={"width": 1200, "height": HEIGHTS.get(name, 780)},
                color_scheme=theme,
                storage_state={"cookies": [], "origins": [chosen]},
                timezone_id="UTC",
            )
            page = window.new_page()
            page.clock.install(time=datetime.now(UTC) + ahead)
            page.goto(f"{dashboard.url}#/{page_name}")
            page.get_by_text(text).first.wait_for()
            wait_until_loaded(page)
            page.screenshot(path=folder / f"{name}.png")
            print(folder / f"{name}.png")
            window.close()
    dashboard.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else FOLDER)
