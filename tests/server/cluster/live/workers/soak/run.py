"""Resets connections, kills servers and restarts workers while Python workflows write to a ledger.

No run may fail, and each step must have its effect once. If workers are killed as well, the tasks have retries, and the
ledger ignores a repeated idempotency key.

Workers that are cut off from running servers count as dead. Their runs may fail, but must then continue by themselves.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import os
import random
import signal
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import grpc

from littlehorse._server.settings.config import resolve_settings
from littlehorse.client import Client, ClientError, RunFailed, TimedOut, Unreachable
from littlehorse.config import LHConfig
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.servers import Cluster, cluster
from tests.server.cluster.live.workers.soak import ledger
from tests.support.driver import LH, ROOT, eventually
from tests.support.relay import Relay
from tests.worker.runs import signal_with_children

PROGRAM = "tests.server.cluster.live.workers.soak.shop"
CUSTOMERS = 12
"""Number of the orders in flight."""
WORKERS = 2
SHARDS_MAX = 6
STUCK_SECONDS = 180.0
"""Longest time without progress."""
DELAY_SECONDS = 0.005
"""Latency between a worker and a server, during which a reset loses a delivery."""
BEYOND_HEARTBEATS_SECONDS = 20
BEYOND_TIMEOUTS_SECONDS = 70
"""Lengths of outages, for the default heartbeat timeout of 15 s and the default timeout of 60 s."""


@dataclass(frozen=True)
class Plan:
    """Size and kind of a soak."""

    seed: int
    faults: int
    kills_workers: bool = False
    outages: bool = False
    retries: bool = False
    reboots: bool = False
    """Whether one machine has a single server and the workers, all with their default drain times."""
    minutes: float = math.inf
    """Time after which no further fault begins."""
    call_seconds: float = 0.02
    """Longest time of a usual task. Slower tasks need less of the processor, and as many of them are in flight."""


@dataclass
class Outcome:
    """What has happened. `repeated` counts the calls that the ledger has ignored because of their key."""

    faults: Counter[str] = field(default_factory=Counter)
    orders: int = 0
    effects: int = 0
    repeated: int = 0
    continued: int = 0
    """Number of the runs that have failed while their workers were cut off, and continued afterwards."""
    violations: list[str] = field(default_factory=list)


def run_soak(plan: Plan, folder: Path) -> Outcome:
    """Runs a whole soak. Raises AssertionError if a process fails, or if something waits for ever."""
    with contextlib.ExitStack() as stack:
        links = stack.enter_context(contextlib.closing(Links(plan.seed)))
        servers = stack.enter_context(cluster(folder, size=1 if plan.reboots else 3, shards=2, links=links))
        relays = [Relay(server.address, DELAY_SECONDS) for server in servers.servers]
        for server, relay in zip(servers.servers, relays, strict=True):
            stack.callback(relay.close)
            server.arguments += ("--advertise", relay.address)
            if plan.reboots:
                server.arguments += ("--drain-seconds", str(resolve_settings([], "lh", {}).config.drain_seconds))
        servers.start_first()
        servers.grow()
        return stack.enter_context(contextlib.closing(_Soak(plan, folder, servers, links, relays))).run()


def _settings_for(addresses: str) -> dict[str, str]:
    """Only a list of hosts may contain their ports."""
    host, _, port = addresses.rpartition(":")
    return {"LHC_API_HOST": addresses if "," in addresses else host, "LHC_API_PORT": port}


class _Soak:
    """The seed decides the order of the faults and their targets, but not their timing."""

    def __init__(self, plan: Plan, folder: Path, servers: Cluster, links: Links, relays: list[Relay]) -> None:
        self._plan = plan
        self._folder = folder
        self._servers = servers
        self._links = links
        self._relays = relays
        self._rng = random.Random(plan.seed)
        self._end = time.monotonic() + 60 * plan.minutes
        self._outcome = Outcome()
        self._workers: list[subprocess.Popen[bytes]] = []
        self._stopped_workers: list[subprocess.Popen[bytes]] = []
        self._worker_numbers = itertools.count()
        self._orders: list[str] = []
        self._is_closing = threading.Event()
        self._customers: list[Future[None]] = []
        self._threads = ThreadPoolExecutor(CUSTOMERS)
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith(("LHC_", "LHW_"))}
        self._environment |= _settings_for(",".join(relay.address for relay in relays))
        self._environment[ledger.LEDGER] = str(folder / "ledger")
        self._environment[ledger.CALL_SECONDS] = str(plan.call_seconds)
        (folder / "ledger").touch()
        self._faults: dict[str, Callable[[], object]] = {
            "reset workers": self._reset_workers,
            "reset servers": self._reset_servers,
            "killed server": lambda: self._kill_servers(self._rng.randrange(3)),
            "killed leader": lambda: self._kill_servers(servers.leader(self._some_shard())),
            "killed all servers": lambda: self._kill_servers(0, 1, 2),
            "stopped server": self._stop_server,
            "moved leader or runs": self._move,
            "restarted worker": lambda: self._replace_worker(signal.SIGTERM),
        }
        if plan.reboots:
            self._faults = {"reboot": self._reboot, "stopped server": self._stop_server}
        self._is_cut_off = False
        self._open_orders: set[str] = set()
        self._failed_orders: set[str] = set()
        if plan.outages:
            self._faults |= {
                "long outage": self._kill_servers_for_long,
                "joint stop": self._stop_everything,
                "paused worker": self._pause_worker,
                "dropped connections": self._drop_connections,
                "cut-off workers": self._cut_off_workers,
            }
        if plan.retries:
            self._environment[ledger.RECORDS_ENDS] = "1"
        if plan.kills_workers:
            self._environment[ledger.WITH_RETRIES] = "1"
            self._faults["killed worker"] = lambda: self._replace_worker(signal.SIGKILL)

    def run(self) -> Outcome:
        subprocess.run([LH, "deploy", PROGRAM], cwd=ROOT, env=self._environment, check=True, capture_output=True)
        for _ in range(WORKERS):
            self._start_worker()
        self._customers = [self._threads.submit(self._buy, customer) for customer in range(CUSTOMERS)]
        names: list[str] = []
        for number in range(1, self._plan.faults + 1):
            names = names or self._rng.sample(list(self._faults), len(self._faults))  # each once in a round
            self._let_work(self._rng.randint(3, 12))
            if self._outcome.violations or time.monotonic() >= self._end:
                break
            name = names.pop()
            with (self._folder / "faults.log").open("a") as log:
                print(f"{datetime.now(UTC):%H:%M:%S} fault {number} after {len(self._orders)} orders: {name}", file=log)
            self._outcome.faults[name] += 1
            self._faults[name]()
        self._is_closing.set()
        for customer in self._customers:
            customer.result()
        for worker in self._stopped_workers:
            assert worker.wait(STUCK_SECONDS) in (0, -signal.SIGKILL), f"a worker has ended with {worker.returncode}"
        return self._check()

    def close(self) -> None:
        self._is_closing.set()
        for worker in self._workers + self._stopped_workers:
            worker.kill()
            worker.wait()
        self._threads.shutdown(wait=False)

    def _check(self) -> Outcome:
        outcome = self._outcome
        lines = (self._folder / "ledger").read_text().splitlines()
        outcome.violations += ledger.violations(lines, self._orders, ignores_repeated_keys=self._plan.kills_workers)
        outcome.orders = len(self._orders)
        outcome.continued = len(self._failed_orders)
        outcome.effects = len(set(lines))
        outcome.repeated = len(lines) - outcome.effects
        return outcome

    # ---- load

    def _buy(self, customer: int) -> None:
        """Places one order after another."""
        config = LHConfig()
        config.load(_settings_for(self._servers.addresses))
        with config, Client(config) as client:
            for number in itertools.count():
                if self._is_closing.is_set():
                    return
                order = f"order-{customer}-{number}"
                self._open_orders.add(order)
                try:
                    steps = eventually(partial(self._attempt_order, client, order), f"{order} ends", STUCK_SECONDS)
                except ClientError as error:
                    steps = [str(error)]
                if steps != ledger.STEPS:
                    self._outcome.violations.append(f"{order} has ended with {steps}")
                self._orders.append(order)
                self._open_orders.remove(order)

    def _attempt_order(self, client: Client, order: str) -> list[str] | None:
        """Returns the result of an order; None if there is none yet. Its keys make it safe to repeat."""
        try:
            if order not in self._failed_orders:
                start = client.workflow("purchase", key=order).prepare(order=order)
                start.start_with_event("tip", "tip", event_id="tip")
            return client.run(order).result(list[str], timeout=10)
        except (Unreachable, TimedOut):
            return None
        except RunFailed:
            if not self._is_cut_off:
                raise
            self._failed_orders.add(order)  # another start would replace the run
            time.sleep(1)
            return None

    def _finish_open_orders(self) -> None:
        """Keeps the next fault from adding to the time for which a worker is out of contact."""
        orders = self._open_orders.copy()
        eventually(lambda: not orders & self._open_orders, f"{orders} have ended", STUCK_SECONDS, pause=0.1)

    def _let_work(self, orders: int) -> None:
        goal = len(self._orders) + orders

        def is_reached() -> bool:
            for customer in filter(Future.done, self._customers):
                customer.result()
            assert all(worker.poll() is None for worker in self._workers), "a worker has ended by itself"
            return len(self._orders) >= goal

        eventually(is_reached, f"{orders} more orders have ended", STUCK_SECONDS, pause=0.05)

    def _start_worker(self) -> None:
        log = self._folder / f"worker-{next(self._worker_numbers)}.log"
        with log.open("w") as output:
            command = [LH, "work", PROGRAM, *([] if self._plan.reboots else ["--drain=1"])]
            self._workers.append(
                subprocess.Popen(command, stdout=output, stderr=output, cwd=ROOT, env=self._environment)
            )
        eventually(lambda: "Working on" in log.read_text(), f"{log} says that it is ready", STUCK_SECONDS, pause=0.1)

    # ---- faults

    def _some_shard(self) -> str:
        return str(self._rng.randrange(self._servers.run_shards))

    def _reset_workers(self) -> None:
        assert sum(relay.reset() for relay in self._relays) > 0, "the workers do not use the relays"

    def _reset_servers(self) -> None:
        for one, other in itertools.combinations(map(self._servers.number, range(3)), 2):
            self._links.reset(one, other)

    def _kill_servers(self, *positions: int) -> None:
        for position in positions:
            self._servers.servers[position].kill()
        if len(positions) == 1:
            self._let_work(self._rng.randint(0, 3))
        self._restore_servers()

    def _stop_server(self) -> None:
        assert self._rng.choice(self._servers.servers).terminate() == 0
        self._restore_servers()

    def _kill_servers_for_long(self) -> None:
        for server in self._servers.servers:
            server.kill()
        time.sleep(BEYOND_TIMEOUTS_SECONDS)
        self._restore_servers()

    def _stop_everything(self) -> None:
        """Stops servers and workers at the same moment. Nothing kills the workers."""
        for worker in self._workers:
            worker.terminate()
        with ThreadPoolExecutor() as threads:
            assert set(threads.map(lambda server: server.terminate(), self._servers.servers)) == {0}
        self._stopped_workers += self._workers
        self._workers = []
        time.sleep(self._rng.choice([BEYOND_HEARTBEATS_SECONDS, BEYOND_TIMEOUTS_SECONDS]))
        self._restore_servers()
        for _ in range(WORKERS):
            self._start_worker()

    def _reboot(self) -> None:
        """Sends SIGTERM to the server and the workers in any order. No old worker sees the server again."""
        [server] = self._servers.servers
        (request := self._folder / ledger.SLOW_CALL).touch()
        eventually(lambda: not request.exists(), "a slow call has begun", STUCK_SECONDS)
        for process in self._rng.sample([server.process, *self._workers], 1 + WORKERS):
            process.terminate()
            time.sleep(self._rng.choice([0, 0, 0.1]))
        assert server.process.wait(STUCK_SECONDS) == 0
        server.kill()
        while self._workers:
            worker = self._workers.pop()
            worker.kill()
            worker.wait()
        self._restore_servers()
        for _ in range(WORKERS):
            self._start_worker()

    def _pause_worker(self) -> None:
        worker = self._rng.choice(self._workers)
        signal_with_children(worker.pid, signal.SIGSTOP)
        time.sleep(BEYOND_HEARTBEATS_SECONDS)
        signal_with_children(worker.pid, signal.SIGCONT)
        self._finish_open_orders()

    def _drop_connections(self) -> None:
        for relay in self._relays:
            relay.forget()
        self._finish_open_orders()

    def _cut_off_workers(self) -> None:
        self._is_cut_off = True
        for relay in self._relays:
            relay.refuses = True
            relay.reset()
        time.sleep(BEYOND_HEARTBEATS_SECONDS)
        for relay in self._relays:
            relay.refuses = False
        self._finish_open_orders()
        self._is_cut_off = False

    def _restore_servers(self) -> None:
        self._servers.start_all()
        self._servers.wait_for_voters()

    def _move(self) -> None:
        """Moves half of the runs of a shard to a new one, or later only its leader."""
        servers, shard = self._servers, self._some_shard()
        if servers.run_shards < SHARDS_MAX:
            eventually(lambda: self._try_split(shard), "the previous split has ended", STUCK_SECONDS, pause=0.5)
            servers.request_shards(servers.run_shards + 1)
            servers.wait_for_voters()
            return
        leader = servers.leader(shard)
        with contextlib.suppress(grpc.RpcError):  # the cluster balances its leaders itself, and may have been first
            servers.call_admin(
                servers.servers[leader], "TransferShard", shard=shard, to=servers.number((leader + 1) % 3)
            )

    def _try_split(self, shard: str) -> bool:
        """Returns False if the runs of the previous split are still moving."""
        try:
            self._servers.command(self._servers.servers[0], "split", shard)
        except AssertionError as refusal:
            if "Runs are moving to another shard" not in str(refusal):
                raise
            return False
        return True

    def _replace_worker(self, number: signal.Signals) -> None:
        worker = self._workers.pop(self._rng.randrange(WORKERS))
        self._stopped_workers.append(worker)
        worker.send_signal(number)
        self._start_worker()
