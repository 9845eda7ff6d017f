"""Takes open runs from the oldest supported libraries to the installed ones, and back (03/E-4504).

`python -m tests.durable.calls.libraries` needs pip and its index.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from littlehorse._values.libraries import LIBRARIES
from tests.durable.calls.company import company_in

APP = """
from datetime import datetime

import backoff, httpx, httpx2, numpy, pandas, pendulum, pytz, requests, stamina, stripe, structlog
from dateutil import relativedelta, tz
from django.conf import settings
from django.utils import timezone
from loguru import logger
from opentelemetry import trace
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
from tenacity import *

from littlehorse.durable import emit, receive, task, workflow

@task
async def call_bank(attempt: int) -> str:
    if attempt < 12:
        raise ConnectionError("busy")
    return "paid"

settings.configure(USE_TZ=True)

class Base(DeclarativeBase): ...

class Account(Base):
    __tablename__ = "account"
    id: Mapped[int] = mapped_column(primary_key=True)

@task
async def load():
    return (
        Account(id=7),
        numpy.array([1, 2]),
        pandas.DataFrame({"day": [pandas.Timestamp("2027-01-31")], "cents": [5]}),
        pendulum.datetime(2027, 1, 31, tz="Europe/Berlin"),
        stripe.PaymentIntent.construct_from({"id": "pi_1", "object": "payment_intent", "amount": 9}, "key"),
        [cls({"Age": "4"}) for cls in (httpx.Headers, httpx2.Headers, requests.structures.CaseInsensitiveDict)],
    )

WAIT = wait_exponential_jitter(0.01, max=0.02) + wait_chain(wait_fixed(0), wait_random(0, 0.01))

@logger.catch(reraise=True)
@trace.get_tracer(__name__).start_as_current_span("pay")
@backoff.on_exception(backoff.expo, ConnectionError, max_tries=2, factor=0.01)
@stamina.retry(on=ConnectionError, attempts=2, wait_max=0.01)
@retry(stop=stop_after_attempt(2) | stop_after_delay(900), wait=WAIT, retry=retry_if_exception_message("busy"),
       reraise=True)
async def attempt_all(attempts):
    wait = wait_exponential_jitter(max=0.01) + wait_incrementing(0, 0) + wait_random_exponential(max=0.01)
    async for attempt in AsyncRetrying(stop=stop_after_attempt(2), wait=wait, reraise=True):
        with attempt:
            attempts.append(1)
            if len(attempts) == 1:
                await emit("first", 1)
                await receive("go")
            if len(attempts) == 9:
                await emit("second", 1)
                await receive("go")
            return await call_bank(len(attempts))

@workflow
async def pay() -> str:
    structlog.contextvars.bind_contextvars(user="ada")
    month = relativedelta.relativedelta(months=1)
    due = datetime(2027, 1, 31, tzinfo=tz.gettz("Europe/Berlin"))
    zone = pytz.timezone("Asia/Tokyo")
    timezone.activate("Europe/Paris")
    account, array, frame, day, intent, headers = await load()
    result = await attempt_all([])
    parts = [result, (due + month).astimezone(zone), structlog.contextvars.get_contextvars()["user"]]
    parts += [timezone.get_current_timezone(), account.id, array.sum(), frame.day[0].day, frame.cents.sum()]
    parts += [day.add(months=1).day, intent.amount, *(each["AGE"] for each in headers)]
    return " ".join(map(str, parts))
"""


def cross(folder: Path, begins_with: str, visits: str) -> str:
    """Returns the result of a run, given the folders of the libraries."""
    folder.mkdir()
    with company_in(folder) as company, company.client() as client:
        company.write({"app": APP})
        home, away = (f"{company.checkout}:{libraries}" for libraries in (begins_with, visits))
        company.deploy(PYTHONPATH=home)
        run = client.start("pay")
        for path, event in ((home, "first"), (away, "second")):
            with company.working(PYTHONPATH=path):
                run.event(event, timeout=120)
            run.send_event("go")
        with company.working(PYTHONPATH=home):
            return str(run.result(timeout=120))


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="lh-libraries-") as folder:
        oldest = f"{folder}/site-packages"
        pins = [f"{library.distribution}=={library.oldest}" for library in LIBRARIES.values() if library.distribution]
        pins.append("opentelemetry-sdk")  # the installed one needs a later API
        subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--no-compile", "-t", oldest, *pins], check=True)
        results = cross(Path(folder, "up"), oldest, ""), cross(Path(folder, "down"), "", oldest)
    print(*results, sep="\n")
    sys.exit(set(results) != {"paid 2027-02-28 08:00:00+09:00 ada Europe/Paris 7 3 31 5 28 9 4 4 4"})


if __name__ == "__main__":
    main()
