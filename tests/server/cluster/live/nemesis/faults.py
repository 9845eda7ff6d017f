"""Makes one server sick for the duration of a block. The block gets a test of whether a status names the cause."""

from __future__ import annotations

import contextlib
import random
import re
import shutil
import signal
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from functools import partial

import grpc

from littlehorse._server.storage.damage import SET_ASIDE, recorded
from tests.faults.data_dirs import flip, segments
from tests.server.cluster.live.growth.servers import status_at
from tests.server.cluster.live.nemesis.scene import STATUS_PAUSE, Scene
from tests.server.cluster.live.servers import EXIT_CONFIG, JOIN_SECONDS, is_running
from tests.server.cluster.live.sick.disks import delay
from tests.support.driver import ServerProcess, eventually

IsNamed = Callable[[str], object]
Fault = Callable[[Scene, int, random.Random], AbstractContextManager[IsNamed]]
"""Its second argument is the index of the server."""

HOUR_S = 3600
FIRST_RECORDS = range(100, 300)
"""Positions in a log segment that later writes follow: damage in the last write looks like a torn one."""


@contextmanager
def freeze(scene: Scene, at: int, _rng: random.Random) -> Iterator[IsNamed]:
    """Suspends the process of a server with SIGSTOP."""
    with _stopped(scene.servers.servers[at]):
        yield re.compile(f"Server {scene.numbers[at]} does not answer").search


@contextmanager
def _stopped(server: ServerProcess) -> Iterator[None]:
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


@contextmanager
def delay_syncs(seconds: tuple[float, ...], scene: Scene, at: int, rng: random.Random) -> Iterator[IsNamed]:
    """Delays the syncs of a server's disk by one of the given times."""
    delay(scene.servers, at, rng.choice(seconds))
    try:
        yield re.compile(rf"Servers? [^:.]*\b{scene.numbers[at]}\b[^:.]*: the disk (is slow|has been busy)").search
    finally:
        delay(scene.servers, at, 0)


@contextmanager
def cut_links(scene: Scene, at: int, rng: random.Random, *, is_one_way: bool) -> Iterator[IsNamed]:
    """Cuts one direction to all other servers, or both directions to one or all of them."""
    assert scene.links is not None
    this, choice = scene.numbers[at], rng.random()
    others = [number for number in scene.numbers if number != this]
    if not is_one_way and choice < 2 / 3:
        others = [rng.choice(others)]
    outgoing, incoming = [(this, other) for other in others], [(other, this) for other in others]
    scene.links.cut(*(outgoing + incoming if not is_one_way else outgoing if choice < 1 / 2 else incoming))
    try:
        yield re.compile(rf"Server {this} runs, but has no connection|no connection to [^:]*\b{this}\b").search
    finally:
        scene.links.heal()


@contextmanager
def jump_clock(scene: Scene, at: int, rng: random.Random) -> Iterator[IsNamed]:
    """Sets the clock of a server ahead or back."""
    scene.clocks[at].set_ahead(rng.choice((-1, 1)) * rng.choice((5, 90, HOUR_S, 400 * 24 * HOUR_S)))
    try:
        yield re.compile(f"The clock of server {scene.numbers[at]} is").search
    finally:
        scene.clocks[at].set_ahead(0)


def flip_in_log(scene: Scene, at: int, rng: random.Random) -> AbstractContextManager[IsNamed]:
    """Stops a server, and damages one of the first records of its log."""
    server = scene.servers.servers[at]
    assert server.terminate() == 0, server.log()[-2000:]
    flip(segments(server.data_dir)[0], rng.choice(FIRST_RECORDS))
    return _healing(server, lambda: False)


def flip_in_table(scene: Scene, at: int, rng: random.Random) -> AbstractContextManager[IsNamed]:
    """Damages the largest table. A replica may move to another server before its damage is found."""
    server = scene.servers.servers[at]
    assert server.terminate() == 0, server.log()[-2000:]
    tables = [*server.data_dir.glob("shards/*/*.sst"), *server.data_dir.glob("meta/*.sst")]
    table = max(tables, key=lambda file: file.stat().st_size)
    flip(table, int(rng.uniform(0, 0.5) * table.stat().st_size))
    return _healing(server, lambda: not table.exists())


def roll_back(scene: Scene, at: int, _rng: random.Random) -> AbstractContextManager[IsNamed]:
    """The server returns to a snapshot of its machine. Leaders that it has confirmed nothing to just send it
    the missing entries."""
    server, snapshot = scene.servers.servers[at], scene.folder / "snapshot"
    with _stopped(server):
        shutil.copytree(server.data_dir, snapshot)
    before = _applied(server)
    confirmed = eventually(
        lambda: now if sum((now := _applied(server)).values()) > sum(before.values()) + 20 else None,
        "the server confirms more entries",
        pause=STATUS_PAUSE,
    )
    server.kill()
    shutil.rmtree(server.data_dir)
    snapshot.rename(server.data_dir)

    def has_caught_up() -> bool:
        with contextlib.suppress(grpc.RpcError):  # it is stopping
            return all(index > confirmed.get(shard, 0) for shard, index in _applied(server).items())
        return False

    return _healing(server, has_caught_up)


def _applied(server: ServerProcess) -> dict[str, int]:
    return {shard.shard: shard.applied for shard in status_at(server.address).shards if shard.voters}


@contextmanager
def _healing(server: ServerProcess, is_harmless: Callable[[], bool]) -> Iterator[IsNamed]:
    """Starts a damaged server, and once more after the exit that an older directory causes. After the block, waits
    until the server has replaced itself or the damage is gone, and deletes what was set aside."""
    aside = server.data_dir / SET_ASIDE

    def is_over() -> bool:
        if aside.exists() or not is_running(server):
            return True
        return is_harmless() and not (recorded(server.data_dir) or any(server.data_dir.glob(f"{SET_ASIDE}*")))

    def supervise() -> bool:
        with contextlib.suppress(AssertionError):  # it may end before it is ready
            server.start()
        eventually(is_over, f"{server.data_dir.name} notices its damage", JOIN_SECONDS, STATUS_PAUSE)
        if not is_running(server):
            assert server.process.returncode == EXIT_CONFIG, server.log()[-2000:]
            server.kill()
            server.start()
        return aside.exists()

    with ThreadPoolExecutor(1) as thread:
        is_replaced = thread.submit(supervise)
        yield (
            lambda status: (
                "damaged" in status or "older copy" in status or (is_replaced.done() and not is_replaced.result())
            )
        )
        if is_replaced.result():
            shutil.rmtree(aside)


DISKS = {"hanging-disk", "slow-disk"}
DAMAGES: dict[str, Fault] = {"flip-log": flip_in_log, "flip-table": flip_in_table, "old-disk": roll_back}
FAULTS: dict[str, Fault] = DAMAGES | {
    "freeze": freeze,
    "hanging-disk": partial(delay_syncs, (HOUR_S,)),
    "slow-disk": partial(delay_syncs, (0.8, 1.5)),
    "partition": partial(cut_links, is_one_way=False),
    "one-way": partial(cut_links, is_one_way=True),
    "clock": jump_clock,
}


def can_coincide(one: str, other: str) -> bool:
    """Returns whether three copies survive these faults of two servers. They do not survive two damaged copies, two
    wrong clocks, or a server that has forgotten its promises while another one misses writes."""
    both = {one, other}
    return len(both) == 2 and not both <= DAMAGES.keys() and ("old-disk" not in both or "clock" in both)
