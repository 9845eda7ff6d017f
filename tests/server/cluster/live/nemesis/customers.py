"""Starts and searches payments with the shipped client, runs them with `lh work`, and compares them with the bank."""

from __future__ import annotations

import contextlib
import os
import random
import subprocess
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TypeVar

from google.protobuf.text_format import MessageToString

from littlehorse._connection.server_choice import ServerChoice
from littlehorse.client import Client, ClientError, RunFailed
from littlehorse.config import LHConfig
from littlehorse.model import ListTaskRunsRequest
from tests.server.cluster.live.growth.calls import REPEATED, Wait
from tests.server.cluster.live.nemesis import payments
from tests.server.cluster.live.servers import JOIN_SECONDS
from tests.support.driver import LH, eventually

T = TypeVar("T")
PACE_SECONDS = 0.75
"""Mean time between two payments of one customer."""
CHARGE_SECONDS_MAX = 3.0
"""Long enough that each fault meets running functions, and far below their heartbeat timeout."""
RETRY_SECONDS = 0.1
BATCH_SIZE = 30
READERS = 16


def connect(addresses: str) -> LHConfig:
    """Returns the settings of a client that prefers the first of these servers."""
    config = LHConfig()
    config._choice = ServerChoice()
    host, _, port = addresses.rpartition(":")
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
    return config


class Customers:
    """One client for each server, which it prefers. All know all servers, as the worker does."""

    def __init__(self, addresses: str, folder: Path, seed: int, refused_seconds: float = 0) -> None:
        """`refused_seconds` is the duration of an overload, during which calls may be refused."""
        self._patience_seconds = JOIN_SECONDS + refused_seconds
        self.waits: list[Wait] = []
        self.acknowledged: list[str] = []
        self.violations: list[str] = []
        self.counts = Counter[str]()
        self._addresses = addresses
        self._bank, self._log = folder / "bank", folder / "worker.log"
        self._seed = seed
        self._stopping = threading.Event()
        self._round = 0
        self._served: list[list[tuple[float, str]]] = [[] for _ in addresses.split(",")]
        """By customer: the orders that were started and found, each with the time at which it was sent."""
        self._customers: list[Future[None]] = []

    @contextlib.contextmanager
    def paying(self) -> Iterator[None]:
        """Pays during the block. Afterwards, waits for all payments and adds to `violations`."""
        addresses = self._addresses.split(",")
        with self._working(), ThreadPoolExecutor(len(addresses)) as threads:
            try:
                for at in range(len(addresses)):
                    self._customers.append(threads.submit(self._pay, at, ",".join(addresses[at:] + addresses[:at])))
                self.await_calls()
                eventually(lambda: self._bank.stat().st_size, "the first payment begins", JOIN_SECONDS, RETRY_SECONDS)
                yield
            finally:
                self._stopping.set()
            for customer in self._customers:
                customer.result()
            self._compare()

    def await_calls(self) -> None:
        """Waits until the calls that are under way have ended, and has the customers connect again. Raises the error of
        a customer that has failed."""
        before = list(map(len, self._served))
        self._round += 1

        def have_ended() -> bool:
            for customer in filter(Future.done, self._customers):
                customer.result()
            return all(len(served) > count for served, count in zip(self._served, before, strict=True))

        eventually(have_ended, "all customers get answers", JOIN_SECONDS, RETRY_SECONDS)

    def have_paid_since(self, moment: float) -> bool:
        """Returns whether each customer has started and found a later payment, and one of these was charged."""
        later = [[order for sent, order in served if sent > moment] for served in self._served]
        notes = self._bank.read_text()
        return all(later) and any(f"{order} returned " in notes for orders in later for order in orders)

    @contextlib.contextmanager
    def _working(self) -> Iterator[None]:
        self._bank.touch()
        environment = os.environ | {"LHC_API_HOST": self._addresses, "BANK": str(self._bank)}
        subprocess.run([LH, "deploy", payments.__file__], env=environment, check=True, stdout=subprocess.DEVNULL)
        command = [LH, "work", payments.__file__, "--concurrency", "32"]
        with self._log.open("w") as log, subprocess.Popen(command, env=environment, stdout=log, stderr=log) as worker:
            try:
                yield
                assert worker.poll() is None, f"the worker has ended: {self._log.read_text()[-2000:]}"
            finally:
                worker.kill()

    def _pay(self, customer: int, addresses: str) -> None:
        """Each round has a new client, because one that has left a server does not return to it."""
        rng, orders = random.Random(f"{self._seed}-{customer}"), list[str]()
        while True:
            with connect(addresses) as config, Client(config) as client:
                round = self._round
                while round == self._round:
                    if self._stopping.wait(rng.uniform(0, 2 * PACE_SECONDS)):
                        return
                    number, position = divmod(len(orders), BATCH_SIZE)
                    batch, sent = f"{customer}-{number}", time.monotonic()
                    orders.append(order := f"order-{batch}-{position}")
                    inputs = {"order": order, "batch": batch, "seconds": rng.uniform(0, CHARGE_SECONDS_MAX)}
                    self._repeat("start", config, partial(client.start, "pay", key=order, inputs=inputs))
                    self.acknowledged.append(order)
                    found = self._repeat("search", config, partial(search, client, batch=batch))
                    self.violations += faults_of_search(found, orders[number * BATCH_SIZE :])
                    self._served[customer].append((sent, order))

    def _repeat(self, what: str, config: LHConfig, call: Callable[[], T]) -> T:
        """Repeats a call after the errors that allow it, and records the whole wait."""
        sent, errors = time.monotonic(), Counter[str]()
        while True:
            try:
                result = call()
            except ClientError as error:
                code = getattr(error.__cause__, "code", None)
                if code is None or code() not in REPEATED or time.monotonic() - sent > self._patience_seconds:
                    raise
                errors[str(error)] += 1
                time.sleep(RETRY_SECONDS)
            else:
                self.waits.append(Wait(what, sent, time.monotonic(), config.bootstrap_server, tuple(errors)))
                return result

    def _compare(self) -> None:
        with connect(self._addresses) as config, Client(config) as client, ThreadPoolExecutor(READERS) as readers:
            results = dict(
                zip(self.acknowledged, readers.map(partial(_result, client), self.acknowledged), strict=True)
            )
            self.violations += faults_of_search(search(client), self.acknowledged)
            notes = self._bank.read_text().splitlines()
            for fault in faults_of_payments(results, notes):
                self.violations.append(f"{fault}\n{_evidence(config, fault.split()[0], notes)}")
        self.counts.update(
            {
                "payments": len(results),
                "payments that failed before they began": len(results.keys() - {note.split()[0] for note in notes}),
                "searches": sum(wait.rpc == "search" for wait in self.waits),
            }
        )


def search(client: Client, **variables: str) -> list[str]:
    """Returns the orders of the payments that have these inputs."""
    return [run.id for run in client.runs("pay", variables=variables)]


def _result(client: Client, order: str) -> str | RunFailed:
    try:
        return client.run(order).result(str, timeout=2 * JOIN_SECONDS)
    except RunFailed as failure:
        return failure


def _evidence(config: LHConfig, order: str, notes: Iterable[str]) -> str:
    """Returns the notes of the bank about an order, and all attempts of its tasks with their workers and errors."""
    tasks = config.stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id={"id": order}), timeout=JOIN_SECONDS).results
    lines = [note for note in notes if note.split()[0] == order]
    lines += [MessageToString(task, as_one_line=True) for task in tasks]
    return "\n".join(f"    {line}" for line in lines)


def faults_of_search(found: Iterable[str], acknowledged: Collection[str]) -> Iterator[str]:
    """A search finds each acknowledged run once, and no other."""
    counts, wanted = Counter(found), Counter(acknowledged)
    if counts != wanted:
        lacking, extra = sorted(wanted - counts)[:5], sorted(counts - wanted)[:5]
        yield f"{time.strftime('%X')}: a search lacks {lacking}, and has too many of {extra}"


def faults_of_payments(results: Mapping[str, str | RunFailed], notes: Iterable[str]) -> Iterator[str]:
    """Compares the result of each run with the notes of the bank.

    A run may fail only if its function has never begun: a delivery that was lost is not repeated (04/TW-23).
    """
    receipts: dict[tuple[str, str], list[str]] = defaultdict(list)
    for order, what, receipt, *_ in map(str.split, notes):
        receipts[order, what].append(receipt)
    for order, result in results.items():
        began, returned = receipts[order, "began"], receipts[order, "returned"]
        if len(began) > 1:
            yield f"{order} was charged {len(began)} times"
        elif returned != [result] and (began or isinstance(result, str)):
            yield f"{order} has lost its result: the function returned {returned}, and the run has {result!r}"
