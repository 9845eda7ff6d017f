"""Generates bursts of runs with outages, limits, pauses, cancellations and retention, and compares the pages with a
ledger (08/E-8240, E-8270, 07/E-8210, 04/E-8201). LH_DAY_SEEDS=10:20 plays other seeds."""

from __future__ import annotations

import os
import random
from collections import Counter
from dataclasses import dataclass
from datetime import timedelta
from typing import Literal

import pytest

from littlehorse.client import Client, Run
from littlehorse.durable import Limit, task, workflow
from littlehorse.testing import Server
from tests.web.dashboard.figures.conftest import Pages

SEEDS = range(*map(int, os.environ.get("LH_DAY_SEEDS", "0:4").split(":")))
BANK = Limit("bank", running=2)
RETENTION = timedelta(hours=5)
outage: list[str] = []


@task(retries=0, limits=BANK)
async def charge() -> None:
    if outage:
        raise ConnectionError("the bank is down")


@task(retries=0, limits=BANK)
async def refund() -> None:
    if outage:
        raise ConnectionError("the bank is down")


@workflow(retention=RETENTION)
async def settle(is_refund: bool) -> None:
    if is_refund:
        await refund()
    else:
        await charge()


@dataclass
class Entry:
    """A run, and what must have become of it."""

    run: Run[None]
    task: str
    state: Literal["waiting", "completed", "failed", "cancelled"] = "waiting"
    is_deleted: bool = False


class Ledger:
    """Acts on the server, and predicts the result without asking it."""

    def __init__(self, server: Server, client: Client, chance: random.Random) -> None:
        self.server, self.client, self.chance = server, client, chance
        self.entries: list[Entry] = []
        self.paused: set[str] = set()

    def having(self, state: str) -> list[Entry]:
        return [it for it in self.entries if it.state == state and not it.is_deleted]

    def start(self, name: str, count: int) -> None:
        keys = (f"run-{len(self.entries) + number}" for number in range(count))
        runs = self.client.start_many(self.client.workflow(settle, key=it).prepare(name == "refund") for it in keys)
        self.entries += [Entry(run, name) for run in runs]

    def burst(self) -> None:
        self.start(self.chance.choice(["charge", "refund"]), self.chance.choice([1, 3, 25]))

    def switch_outage(self) -> None:
        outage[:] = [] if outage else ["down"]

    def switch_pause(self) -> None:
        name = self.chance.choice(["charge", "refund"])
        (self.client.queue(name).resume if name in self.paused else self.client.queue(name).pause)()
        self.paused ^= {name}

    def cancel(self) -> None:
        for entry in (self.having("waiting") + self.having("failed"))[:: self.chance.randint(1, 3)]:
            entry.run.cancel()
            entry.state = "cancelled"

    def rescue(self) -> None:
        for entry in self.having("failed"):
            entry.run.rescue()
            entry.state = "waiting"

    def expire(self) -> None:
        self.server.skip(RETENTION + timedelta(minutes=1))
        for entry in self.having("completed") + self.having("cancelled"):
            entry.is_deleted = True

    def recover(self) -> None:
        outage.clear()
        for name in self.paused:
            self.client.queue(name).resume()
        self.paused.clear()
        self.rescue()

    def work(self) -> None:
        """Lets the workers do what they can."""
        self.server.skip(seconds=2)
        for entry in self.having("waiting"):
            if entry.task not in self.paused:
                entry.state = "failed" if outage else "completed"


def compare_counts(pages: Pages, ledger: Ledger) -> None:
    states = Counter(it.state for it in ledger.entries)
    [counted] = pages.view("numbers")["workflows"]
    assert [counted[it] for it in ("started", "completed", "failed")] == [
        states.total(),
        states["completed"],
        states["failed"],
    ]
    assert pages.view("runs")["total"] == sum(not it.is_deleted for it in ledger.entries)
    tasks = pages.view("tasks")
    assert {it["name"]: it["waiting"] for it in tasks["queues"] if it["waiting"]} == Counter(
        it.task for it in ledger.having("waiting")
    )
    assert [(it["running"], it["waiting"]) for it in tasks["limits"]] == [(0, 0)]
    now = pages.view("now")
    assert (now["failed"], now["needsPerson"]) == (states["failed"], bool(states["failed"] or ledger.paused))


def compare_shares(pages: Pages, ledger: Ledger) -> None:
    stored = [it for it in ledger.entries if not it.is_deleted]
    steps = pages.view("steps", name="settle")
    [shares] = steps["branches"].values()
    refunds = sum(it.task == "refund" for it in stored) / len(stored)
    assert (steps["population"], steps["margin"] <= 10) == (len(stored), True)
    assert shares["yes"] == pytest.approx(refunds, abs=(steps["margin"] + 1) / 100)


@pytest.mark.parametrize(
    "seed", [seed if seed == SEEDS[0] else pytest.param(seed, marks=pytest.mark.slow) for seed in SEEDS]
)
def test_the_pages_agree_with_the_ledger(lh_server: Server, pages: Pages, client: Client, seed: int) -> None:
    outage.clear()
    lh_server.skip(days=14)  # the server still counts the runs of earlier seeds
    chance = random.Random(seed)
    ledger = Ledger(lh_server, client, chance)
    actions = [ledger.switch_outage, ledger.switch_pause, ledger.cancel, ledger.rescue, ledger.expire] * 2
    actions += [ledger.burst] * 8
    chance.shuffle(actions)
    with lh_server.workers(settle):
        for act in (ledger.burst, *actions, ledger.recover):
            act()
            ledger.work()
            compare_counts(pages, ledger)
        # One burst takes a branch, and a few runs over a longer time take the other.
        ledger.start("charge", 150)
        for _ in range(10):
            ledger.start("refund", 3)
            lh_server.skip(seconds=10)
        ledger.work()
        compare_shares(pages, ledger)
