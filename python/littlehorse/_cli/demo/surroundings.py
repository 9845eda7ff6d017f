"""Plays the customers, the staff and the bank of `company.py`, until its standard input ends.

The demo stays small, because finished runs have a retention, and because nothing new is started while many runs are
open. The workflows are called by name, so that the user can edit them.
"""

from __future__ import annotations

import os
import random
import sys
import threading
import time
from collections.abc import Callable
from decimal import Decimal
from itertools import count, islice
from pathlib import Path

from littlehorse.client import Client, ClientError, NotFound

CUSTOMERS = ("Harbour Café", "Corner Bakery", "Hotel Alpina", "Night Owl Bar", "Station Kiosk", "Museum Bistro")
SUPPLIERS = ("Highland Beans", "Paper Cup Works", "Swift Freight", "Roaster Repairs")
# Orders take these in turn, so that some of the first ones meet the bug.
COUNTRIES = ("DE", "FR", "DE", "CH", "NL", "DE", "FR", "NL")

ROUND_SECONDS = 4
"""In each round an order arrives, and in every third one an invoice."""
FIRST_ORDERS, FIRST_INVOICES = 40, 30
"""These arrive at once, so that the first pages are not empty."""
BANK_PERIOD_ROUNDS, BANK_DOWN_ROUNDS = 90, range(15, 35)
"""The bank fails for 80 seconds in every six minutes, which is long enough for the start page to report it."""
LEGAL_BACKLOG = 20
"""Legal answers only while it has more forms than this."""
OPEN_RUNS_MAX = 400
"""For each workflow. Runs pile up if an edit has broken the workers."""
FAILED_ORDERS_MAX = 60
"""Failed runs stay until somebody repairs them. After half an hour, their customers give up."""


class Surroundings:
    """The people and the bank around one company."""

    def __init__(self, client: Client, folder: Path) -> None:
        self._client = client
        self._outage = folder / "bank-is-down"
        self._random = random.Random(0)
        self._orders, self._invoices = count(1001), count(501)
        self._problems: set[str] = set()

    def open(self) -> None:
        """Starts the first runs, once the company is deployed."""
        while not self._is_deployed():
            time.sleep(0.5)
        for _ in range(FIRST_ORDERS):
            self._order()
        for _ in range(FIRST_INVOICES):
            self._invoice()

    def _is_deployed(self) -> bool:
        """A deployment stores the schedules after the workflows."""
        try:
            self._client.get_schedule("every-minute")
        except NotFound:
            return False
        return True

    def play(self, round: int) -> None:
        """Does what happens in one round."""
        if round % BANK_PERIOD_ROUNDS in BANK_DOWN_ROUNDS:
            self._outage.touch()
        else:
            self._outage.unlink(missing_ok=True)
        self._attempt(lambda: self._answer("finance", backlog=0))
        self._attempt(lambda: self._answer("legal", backlog=LEGAL_BACKLOG))
        self._attempt(lambda: self._has_room("order") and self._order())
        self._attempt(self._cancel_old_failures)
        if round % 3 == 0:
            self._attempt(lambda: self._has_room("invoice") and self._invoice())

    def _attempt(self, action: Callable[[], object]) -> None:
        """An edit of the company may refuse these inputs and answers, and the user may answer a form first."""
        try:
            action()
        except ClientError as error:
            if (kind := type(error).__name__) not in self._problems:
                self._problems.add(kind)
                print(f"demo: A customer or a clerk was refused: {error}", file=sys.stderr, flush=True)

    def _has_room(self, workflow: str) -> bool:
        return self._client.count_runs(workflow, status=["STARTING", "RUNNING", "HALTED", "ERROR"]) < OPEN_RUNS_MAX

    def _cancel_old_failures(self) -> None:
        for run in islice(self._client.runs("order", status="ERROR", newest_first=True), FAILED_ORDERS_MAX, None):
            run.cancel()

    def _order(self) -> object:
        number = next(self._orders)
        inputs = {
            "number": f"order-{number}",
            "customer": self._random.choice(CUSTOMERS),
            "country": COUNTRIES[number % len(COUNTRIES)],
            "total": self._euros(20, 400),
        }
        return self._client.start("order", key=f"order-{number}", inputs=inputs)

    def _invoice(self) -> object:
        number = f"invoice-{next(self._invoices)}"
        inputs = {"number": number, "supplier": self._random.choice(SUPPLIERS), "amount": self._euros(50, 3000)}
        return self._client.start("invoice", key=number, inputs=inputs)

    def _euros(self, least: int, most: int) -> Decimal:
        return Decimal(self._random.randint(100 * least, 100 * most)).scaleb(-2)

    def _answer(self, group: str, backlog: int) -> None:
        """Answers the oldest forms of a group that nobody has taken."""
        free = list(self._client.user_tasks(group=group, status="UNASSIGNED"))
        for form in free[: max(0, len(free) - backlog)]:
            form.complete(f"{group}-clerk", {"approved": self._random.random() < 0.9})


def greeting(source: Path, dashboard: str) -> str:
    """Returns the text that tells the user where to begin."""
    return f"""
A small company is at work. Orders arrive, invoices wait for two departments, a report runs
every minute, and the bank fails now and then.

  Dashboard  {dashboard}
  Source     {source}

Three things to try:

1. Find out which department holds up the invoices:
   {dashboard}#/workflow?name=invoice
2. Approve an invoice for that department, under any name:
   {dashboard}#/inbox
3. A bug fails the orders from Switzerland. Add "CH": 12 to POSTAGE in the source, and save it.
   On the start page, click "Repair them", and tick "with the latest version".
   The orders continue where they failed, so no card is charged twice.

Ctrl-C stops the demo and deletes its folder.
"""


def _end_with_parent() -> None:
    os.read(0, 1)
    os._exit(0)


def main(source: Path, dashboard: str) -> None:
    """Runs until the process is ended."""
    threading.Thread(target=_end_with_parent, name="parent", daemon=True).start()
    with Client() as client:
        surroundings = Surroundings(client, source.parent)
        surroundings.open()
        print(greeting(source, dashboard), flush=True)
        for round in count(1):
            time.sleep(ROUND_SECONDS)
            surroundings.play(round)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
