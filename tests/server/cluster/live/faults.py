"""Faults of a cluster under load. Each function causes one and returns when all servers have recovered.

Each function checks that its fault has really happened and raises AssertionError otherwise: a trial without the fault
proves nothing.
"""

from __future__ import annotations

import contextlib
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path

from tests.faults.disks import MIB, fill, mount, unmount
from tests.faults.tracing import SURFACES, Fault
from tests.server.cluster.live.fault_context import FaultContext
from tests.server.cluster.live.planned import drain, restart, transfer
from tests.server.cluster.live.servers import JOIN_SECONDS, STATUS_PAUSE, is_running
from tests.support.driver import ServerProcess, eventually

# More than a server writes until the test fills its disk.
ROOM_BYTES = 512 * MIB
# The failing sync is one of these, so that the server has started before.
SYNCS = range(10, 60)
# Runs move to a new shard for some seconds.
MOVE_SECONDS = 10.0
SURFACE = {surface.name: surface for surface in SURFACES}


def kill_leader(context: FaultContext) -> None:
    """Kills the leader, and starts it again."""
    leader = context.servers.leader()
    moment = time.monotonic()
    context.kill(leader)
    context.measure("killed leader", moment)
    context.restore()


def kill_follower(context: FaultContext) -> None:
    """Kills a follower. Clients notice nothing."""
    follower = context.follower()
    moment = time.monotonic()
    context.kill(follower)
    context.measure("killed follower", moment)
    context.restore()


def kill_all(context: FaultContext) -> None:
    """Kills all servers, and starts them again."""
    for at in range(len(context.servers.servers)):
        context.kill(at)
    context.restore()
    context.report("all servers were killed")


def lose_disk(context: FaultContext) -> None:
    """A server is lost for good, and a new one replaces it."""
    at = context.follower()
    lost = context.servers.number(at)
    context.kill(at)
    inside = next(server for server in context.servers.servers if is_running(server))
    context.servers.call_admin(inside, "RemoveServer", server=lost)
    new = context.servers.replace(at)
    assert new > lost, "a number is never used twice"
    context.servers.wait_for_voters()
    context.report("a server was replaced")


def lose_first_disk(context: FaultContext) -> None:
    """The first server is started again by the same command, without its data. Perhaps no other one runs at
    that moment. It must not begin a second cluster (decision 030)."""
    servers = context.servers
    before = servers.number(0)
    for at in range(len(servers.servers)) if context.rng.random() < 0.5 else [0]:
        context.kill(at)
    servers.lose_disk(0)
    context.restore()
    assert servers.number(0) > before, "it has joined the others"
    context.report("the first server came back without its data")


def add_shard(context: FaultContext) -> None:
    """All servers restart with one more shard. Some are killed while runs move there (decision 036)."""
    servers = context.servers
    servers.request_shards(servers.run_shards + 1)
    for at in range(len(servers.servers)):
        context.kill(at)
        servers.start_all()
    until = time.monotonic() + context.rng.uniform(0, MOVE_SECONDS)
    while time.monotonic() < until:
        at = context.rng.randrange(len(servers.servers))
        context.kill(at)
        servers.start_all()
    servers.wait_for_voters()
    eventually(lambda: min(servers.slots()) > 0, "the new shard has runs", JOIN_SECONDS, STATUS_PAUSE)
    context.report(f"there are {servers.run_shards} shards: {servers.slots()}")


def change_addresses(context: FaultContext) -> None:
    """All servers restart with new addresses, as pods do."""
    for at in range(len(context.servers.servers)):
        context.kill(at)
    for at in range(len(context.servers.servers)):
        context.servers.move(at)
    context.restore()
    context.report("all servers have new addresses")


def cut_pair(context: FaultContext) -> None:
    """The leader and one follower do not reach each other, and the third server reaches both."""
    leader, others = _numbers(context)
    other = context.rng.choice(others)
    moment = time.monotonic()
    context.network.cut((leader, other), (other, leader))
    try:
        context.measure("pair cut", moment)
        context.sustain()
    finally:
        disturbed = context.network.heal()
    assert disturbed, "something had to wait"
    context.servers.wait_for_voters()


def change_members(context: FaultContext) -> None:
    """A fourth server joins, the leader is replaced by a new server, and the fourth is removed."""
    servers = context.servers
    fourth = servers.add()
    servers.wait_for_voters()
    leader = servers.leader()
    if leader != fourth:
        servers.remove(leader)
        context.recorder.record("ended", how="removed")
        servers.replace(leader)
        servers.wait_for_voters()
    servers.remove(fourth)
    context.recorder.record("ended", how="removed")
    del servers.servers[fourth]
    servers.wait_for_voters()
    context.report("a server came and went, and so did a leader")


def pause_leader(context: FaultContext) -> None:
    """When the paused leader resumes, it does not know yet that time has passed and that another server leads."""
    _pause(context, context.servers.leader(), "paused leader")


def pause_follower(context: FaultContext) -> None:
    """No request waits for the paused follower."""
    _pause(context, context.follower(), "paused follower")


def _pause(context: FaultContext, at: int, what: str) -> None:
    process = context.servers.servers[at].process
    moment = time.monotonic()
    process.send_signal(signal.SIGSTOP)
    try:
        eventually(lambda: _state(process.pid) == "T", "the server is stopped")
        context.measure(what, moment)
        context.sustain()
        assert _state(process.pid) == "T", "it was stopped all the time"
    finally:
        process.send_signal(signal.SIGCONT)
    context.servers.wait_for_voters()


def _state(process_id: int) -> str:
    return Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()[0]


def isolate_leader(context: FaultContext) -> None:
    """No message passes in either direction."""
    _cut(context, "leader cut off", receives=False, sends=False)


def block_messages_to_leader(context: FaultContext) -> None:
    """The leader can send to the other servers, but receives nothing."""
    _cut(context, "deaf leader", receives=False, sends=True)


def block_messages_from_leader(context: FaultContext) -> None:
    """The leader receives messages, but its own do not arrive."""
    _cut(context, "mute leader", receives=True, sends=False)


def _cut(context: FaultContext, what: str, *, receives: bool, sends: bool) -> None:
    leader, others = _numbers(context)
    moment = time.monotonic()
    if not receives:
        context.network.cut(*((other, leader) for other in others))
    if not sends:
        context.network.cut(*((leader, other) for other in others))
    try:
        context.measure(what, moment)
        context.sustain()
    finally:
        disturbed = context.network.heal()
    assert disturbed, "something had to wait"
    context.servers.wait_for_voters()


def _numbers(context: FaultContext) -> tuple[int, list[int]]:
    """Returns the number of the server that leads shard 0, and those of the other servers."""
    leader = context.servers.leader()
    numbers = [context.servers.number(at) for at in range(len(context.servers.servers))]
    return numbers.pop(leader), numbers


def hang_connections(context: FaultContext) -> None:
    """The network drops the state of open connections without closing them; new connections work."""
    leader, others = _numbers(context)
    moment = time.monotonic()
    assert all(context.network.hang(leader, other) for other in others), "there were connections"
    context.measure("hanging connections", moment)
    context.servers.wait_for_voters()
    assert context.network.heal(), "something had to wait"


def slow_network(context: FaultContext) -> None:
    """Messages are delayed by up to 0.2 s, and connections break."""
    leader, others = _numbers(context)
    servers = [leader, *others]
    pairs = [(one, other) for one in servers for other in servers if one != other]
    moment = time.monotonic()
    context.network.slow(0.2, *pairs)
    try:
        context.measure("slow network", moment)
        context.sustain()
        assert context.network.reset(leader, others[0]), "there were connections"
        context.sustain()
    finally:
        disturbed = context.network.heal()
    assert disturbed, "something had to wait"
    context.servers.wait_for_voters()


def fail_sync(context: FaultContext) -> None:
    """A sync of the leader's log fails. The server exits, and uses only what it reads after the restart."""
    at = context.servers.leader()
    server = context.servers.servers[at]
    context.kill(at)
    server.fault = Fault(SURFACE["log"], "fdatasync", "EIO", context.rng.choice(SYNCS))
    context.restore()
    eventually(lambda: not is_running(server), "the server ends at the failing sync")
    context.kill(at)
    assert server.happened, "the sync failed"
    assert server.returncode != 0
    server.fault = None
    context.restore()
    context.report("a sync failed")


def fill_disk(context: FaultContext) -> None:
    """The disk of the leader is full, those of the other servers are not. Later there is space again."""
    at = context.servers.leader()
    server = context.servers.servers[at]
    assert server.terminate() == 0, server.log()[-2000:]
    with small_disk(server) as disk:
        context.restore()
        context.lead(at)
        moment = time.monotonic()
        filler = fill(disk, 0)
        eventually(lambda: context.servers.leader() != at, "another server leads")
        context.probe.next_after(time.monotonic())
        context.times["full disk"].append(context.probe.longest_pause(moment))
        context.sustain()
        assert is_running(server), server.log()[-2000:]
        filler.unlink()
        context.servers.wait_for_voters()
        assert server.terminate() == 0, server.log()[-2000:]
    context.restore()
    context.report("a disk was full")


@contextlib.contextmanager
def small_disk(server: ServerProcess) -> Iterator[Path]:
    """Moves the data of a stopped server to a small disk, and back when the server has stopped again."""
    mount_point, original = server.data_dir, server.data_dir.with_name(server.data_dir.name + ".original")
    mount_point.rename(original)
    mount_point.mkdir()
    used_bytes = sum(path.stat().st_size for path in original.rglob("*") if path.is_file())
    mounted = mount(mount_point, f"size={used_bytes + ROOM_BYTES}")
    assert mounted.returncode == 0, mounted.stderr
    try:
        shutil.copytree(original, mount_point, dirs_exist_ok=True)
        shutil.rmtree(original)
        yield mount_point
        shutil.copytree(mount_point, original)
    finally:
        unmount(mount_point)
    mount_point.rmdir()
    original.rename(mount_point)


OF_SERVERS = {
    "kill-leader": kill_leader,
    "kill-follower": kill_follower,
    "kill-all": kill_all,
    "lose-disk": lose_disk,
    "lose-first": lose_first_disk,
    "new-addresses": change_addresses,
    "add-shard": add_shard,
    "members": change_members,
    "pause-leader": pause_leader,
    "pause-follower": pause_follower,
}
PLANNED = {"transfer": transfer, "drain": drain, "restart": restart}
"""Planned operations, which the same load must survive."""
OF_DISKS = {"fail-sync": fail_sync, "full-disk": fill_disk}
"""`fail-sync` needs strace, `full-disk` needs the right to mount."""
OF_NETWORK = {
    "cut": isolate_leader,
    "cut-pair": cut_pair,
    "deafen": block_messages_to_leader,
    "mute": block_messages_from_leader,
    "hang": hang_connections,
    "slow": slow_network,
}
"""These need a proxy between the servers."""
FAULTS = OF_SERVERS | PLANNED | OF_DISKS | OF_NETWORK
