"""Saves weighted starts, searchable values, a schedule of whole days, aliases, constants and a child with a key."""

from contextlib import AbstractContextManager
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from pathlib import Path
from zoneinfo import ZoneInfo

from littlehorse.client import Client
from littlehorse.durable import deploy
from tests.released.configured.scenes import functions_of
from tests.released.noted.scenes import serving
from tests.released.orders import program
from tests.released.saving import Archives, saved_server
from tests.support.driver import DEADLINE_SECONDS, eventually

ORDERS = {"order-1": ("ann", "9.90"), "order-2": ("bob", "100"), "order-3": ("ann", "20.50")}
WEIGHTS = (60, 50, 10, 45)
"""The first job has started. The second does not fit into the same day, and the third must not overtake it."""
REPORT_INTERVAL = timedelta(days=14)


def first_report(moment: datetime) -> datetime:
    """Returns the first start of the schedule. The clocks change before the second start."""
    return datetime(moment.year + 2, 10, 20, tzinfo=ZoneInfo("Europe/Berlin"))


def workers() -> AbstractContextManager[None]:
    """Serves the program."""
    return serving(functions_of(*program.WORKFLOWS) | program.summarise.task_functions())


def leave_runs(client: Client, moment: datetime) -> None:
    """Takes each run to the place at which it is saved."""
    with workers():
        runs = [client.start(program.review, key="review"), client.start(program.ship_once, key="ship-once")]
        for run in runs:
            eventually(partial(run.waits_for, "go"), f"{run.id} waits")
        for key, (customer, total) in ORDERS.items():
            order = client.workflow(program.order, key=key)(customer, Decimal(total))
            eventually(partial(order.waits_for, "go"), f"{key} waits")
        first, *others = WEIGHTS
        client.task(program.summarise, key=f"tokens-{first}")(first).result(timeout=DEADLINE_SECONDS)
    for weight in others:
        job = client.task(program.summarise, key=f"tokens-{weight}")(weight)
        eventually(lambda job=job: "waits for its turn" in job.explain(), f"{job.id} waits")
    start = first_report(moment)
    client.schedule(
        program.report, key="report", every=REPORT_INTERVAL, time_zone=str(start.tzinfo), first_date=start.date()
    )


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive, which has the time of its creation in the file `moment`."""
    program.SCREENED.clear()
    with saved_server(archive) as server:
        moment = datetime.now(UTC)
        server.data_dir.with_name("moment").write_text(moment.isoformat())
        deploy(*program.WORKFLOWS, program.summarise)
        with Client() as client:
            leave_runs(client, moment)
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.4.0", write)
