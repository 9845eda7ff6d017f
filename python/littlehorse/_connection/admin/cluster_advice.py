"""Says in sentences what an operator should know about a cluster, and do."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal

from littlehorse._connection.admin.admin_pb2 import SERVER_DRAINING, SERVER_JOINING, SERVER_LEAVING
from littlehorse._connection.admin.cluster_view import LAG_ENTRIES, ClusterView

# A larger difference between clocks causes a warning.
CLOCK_SECONDS = 1.0
# A sentence names so many shards or servers, and counts the others.
NAMES_MAX = 5
# Name of the metadata group among the shards.
METADATA = "metadata"
_LATE = "running, but no report in time: check its load, disk and network"

Tone = Literal["bad", "wait", "busy", "good"]
"""How urgent something is: `bad` and `wait` need an operator, `busy` passes by itself."""


@dataclass(frozen=True, slots=True)
class Advice:
    """A sentence with its urgency."""

    tone: Tone
    text: str


def summary(cluster: ClusterView) -> Advice:
    """Returns whether work continues, and how many servers may fail."""
    if not cluster.servers:
        return Advice("busy", "This server is not part of a cluster: start others with --join and its address.")
    leaderless = cluster.leaderless_shards
    if stopped := cluster.stopped_shards:
        silent = cluster.silent_voters(stopped)
        does = "does" if len(silent) == 1 else "do"
        reason = f", because {_name('server', silent)} {does} not answer" if silent else ""
        return Advice("bad", f"WORK HAS STOPPED in {_name('shard', stopped)}: there is no leader{reason}.")
    if leaderless:
        elect = f"{_name('shard', leaderless, is_first=True)} elect{'s' if len(leaderless) == 1 else ''}"
        has_links = not (cluster.broken_links or cluster.silent_voters(leaderless))
        suspect = "the disks and the load of the servers" if has_links else "the network and the disks of the servers"
        return Advice(
            "busy",
            f"{elect} a new leader, which takes a second or two with fast disks. If it takes longer, check {suspect}.",
        )
    if len(cluster.servers) == 2:
        return Advice("wait", "With two servers, neither may fail: start a third one with --join.")
    critical = [shard for shard, spare in cluster.spare_servers.items() if spare <= 0]
    if not critical:
        return _tolerance(cluster)
    where = "" if len(critical) == len(cluster.shards) else f" in {len(critical)} of {len(cluster.shards)} shards"
    return Advice(
        "wait",
        f"If one more voting server fails, work stops{where} until it is back or the others are up to date.",
    )


def _tolerance(cluster: ClusterView) -> Advice:
    """Returns how many servers may fail. Operators rely on it for the next restart, so doubtful voters do not count."""
    doubtful = cluster.doubtful_servers & cluster.all_voters
    spare = min(
        spare - sum(cluster.is_up_to_date(shard, server) for server in doubtful & cluster.voters[shard])
        for shard, spare in cluster.spare_servers.items()
    )
    if spare > 0:
        return Advice("good", f"{spare} of {len(cluster.all_voters)} servers may fail.")
    return Advice("wait", f"Stop no other server yet: wait for {_name('server', sorted(doubtful))} to be ready.")


def advice(cluster: ClusterView) -> list[Advice]:
    """Returns what else needs attention, most urgent first."""
    found = [
        *_about_failed_servers(cluster),
        *_about_silent_servers(cluster),
        *_about_links(cluster),
        *_about_stopped_shards(cluster),
        *_about_disks(cluster),
        *_about_zones(cluster),
        *_about_clocks(cluster),
        *_about_copies(cluster),
        *_about_capacity(cluster),
        *_about_replicas(cluster),
        *_about_moving_runs(cluster),
    ]
    return sorted(found, key=lambda one: ("bad", "wait", "busy", "good").index(one.tone))


def reported_problems(cluster: ClusterView) -> list[Advice]:
    """Returns what the servers report about themselves, equal problems once, and whose report is missing."""
    servers: dict[str, list[int]] = {}
    for server in sorted({*cluster.servers, *cluster.reports}):
        for problem in cluster.problems(server):
            servers.setdefault(problem, []).append(server)
    found = [
        Advice("wait", f"{_name('server', some, is_first=True)}{' each report' if len(some) > 1 else ''}: {text}.")
        for text, some in servers.items()
    ]
    reasons: dict[str, list[int]] = {}
    for server in cluster.servers_without_health:
        reasons.setdefault(_missing_reason(cluster, server), []).append(server)
    if reasons:
        missing = ", ".join(f"{_name('server', some)} ({reason})" for reason, some in reasons.items())
        tone: Tone = "wait" if _LATE in reasons else "busy"
        found.append(Advice(tone, f"This status is partial: it lacks the problems of {missing}."))
    return found


def _missing_reason(cluster: ClusterView, server: int) -> str:
    if cluster.servers[server].state == SERVER_JOINING:
        return "joining"
    return "no answer" if cluster.is_silent(server) else _LATE


def removal_obstacle(cluster: ClusterView, server: int) -> str | None:
    """Returns why a server must stay: a shard without a majority cannot change its members, and needs their data."""
    shards = [it for it in cluster.shards if server in cluster.voters[it] and not cluster.has_majority(it)]
    if not shards:
        return None
    return (
        f"Server {server} cannot be removed now, because most voters of {_name('shard', shards)} do not answer. "
        f"Nothing was changed. First start {_name('server', cluster.silent_voters(shards))} again, with the same data."
    )


def server_state(cluster: ClusterView, server: int) -> Advice:
    """Returns the state of a server in one or two words."""
    state = cluster.servers[server].state
    if state == SERVER_JOINING:
        return Advice("busy", "joining")
    if cluster.is_silent(server):
        return Advice("bad", "silent")
    if cluster.has_full_disk(server):
        return Advice("bad", "disk full")
    if state == SERVER_LEAVING:
        return Advice("busy", "leaving")
    if cluster.shard_needing_data_copy(server) or cluster.lag(server) > LAG_ENTRIES:
        return Advice("wait", "behind")
    if server in cluster.broken_links:
        return Advice("wait", "broken link")
    # Each server reports those that do not answer it, which says nothing about itself.
    about_silent = tuple(f"server {silent} " for silent in cluster.silent_servers)
    if any(not problem.startswith(about_silent) for problem in cluster.problems(server)):
        return Advice("wait", "has problems")
    return Advice("wait", "draining") if state == SERVER_DRAINING else Advice("good", "works")


def _about_moving_runs(cluster: ClusterView) -> Iterator[Advice]:
    for wanted in (report.wanted_shards for report in cluster.reports.values() if report.wanted_shards):
        yield Advice("busy", f"The cluster is growing to {wanted} shards. Work continues.")
    for move in (report.run_move for report in cluster.reports.values() if report.HasField("run_move")):
        size = size_text(move.moved_bytes)
        yield Advice("busy", f"Runs are moving from shard {move.source} to shard {move.target}: {size} have arrived.")


def _about_stopped_shards(cluster: ClusterView) -> Iterator[Advice]:
    """Says what continues, and what is left to do if the silent servers never return."""
    stopped = cluster.stopped_shards
    if not stopped or not cluster.servers:
        return
    # Without the metadata group, other shards serve only a part of the calls.
    working = [it for it in cluster.shards if it != METADATA and cluster.leaders[it]]
    if working and METADATA not in stopped:
        yield Advice("wait", f"Runs in {_name('shard', working)} continue.")
    yield Advice(
        "wait", f"If the data of the silent servers is permanently lost, and only then, {last_resort(cluster)}."
    )


def last_resort(cluster: ClusterView) -> str:
    """Returns what an operator can do if the stopped shards never get their majority back."""
    if METADATA not in cluster.stopped_shards:
        return "use `lh cluster recover-shards`, or restore a backup"
    for server, report in sorted(cluster.reports.items()):
        if len(cluster.stored(server)) == len(cluster.shards) and not report.is_damaged:
            return f"restore a backup, or stop all servers and use `lh cluster recover --unsafe` on server {server}"
    return "restore a backup"


def _about_failed_servers(cluster: ClusterView) -> Iterator[Advice]:
    for server in cluster.servers_without_details:
        if failure := cluster.servers[server].failure:
            yield Advice("bad", f"Server {server} has stopped, and reported: {failure}.")


def _about_silent_servers(cluster: ClusterView) -> Iterator[Advice]:
    seconds_left = {
        it.server: it.seconds for report in cluster.reports.values() for it in report.delays.silent
    }  # fmt: skip
    for server in cluster.silent_servers:
        state = cluster.servers[server].state
        # A server that has failed has given its own advice.
        if state == SERVER_JOINING or cluster.servers[server].failure:
            continue
        if needing := [shard for shard in cluster.stopped_shards if server in cluster.voters[shard]]:
            yield Advice(
                "bad",
                f"Server {server} does not answer: start it again with its data, which loses nothing. No other server "
                f"can take its place in {_name('shard', needing)} until work continues there.",
            )
        elif state == SERVER_LEAVING:
            yield Advice("busy", f"Server {server} does not answer, and is being removed: you need not start it again.")
        elif server not in seconds_left or not cluster.stored(server):
            yield Advice("bad", f"Server {server} does not answer: start it again, or replace it if it is lost.")
        elif seconds_left[server]:
            left = _minutes(seconds_left[server])
            yield Advice(
                "bad",
                f"Server {server} does not answer: start it again. If it is not back within {left}, other servers "
                "take over its shards.",
            )
        else:
            yield Advice(
                "bad",
                f"Server {server} has been silent for a long time: other servers are taking over replicas of its "
                f"shards. If it is lost, remove it with `lh cluster remove {server}`.",
            )


def _about_links(cluster: ClusterView) -> Iterator[Advice]:
    """Names each broken link once, with the end that has more of them: that is the probable cause."""
    named: set[int] = set()
    for server, others in sorted(cluster.broken_links.items(), key=lambda links: -len(links[1])):
        named.add(server)
        if rest := [other for other in others if other not in named]:
            yield Advice(
                "wait",
                f"Server {server} runs, but has no connection to {_name('server', rest)}: check the network between "
                "them, in both directions.",
            )


def _about_disks(cluster: ClusterView) -> Iterator[Advice]:
    for server, report in sorted(cluster.reports.items()):
        if cluster.has_full_disk(server):
            free = size_text(report.free_bytes)
            yield Advice(
                "bad", f"The disk of server {server} is full ({free} free), so it refuses new runs: free some space."
            )
    lacking = [shard for report in cluster.reports.values() for shard in report.delays.without_space]
    if lacking:
        verb = "lacks" if len(lacking) == 1 else "lack"
        yield Advice(
            "bad",
            f"{_name('shard', lacking, is_first=True)} {verb} a copy, because no other server has space: add a server, "
            "or free space on their disks.",
        )


def _about_zones(cluster: ClusterView) -> Iterator[Advice]:
    """Warns of zones that have most voters of a shard."""
    zones = {server: entry.zone for server, entry in cluster.servers.items()}
    shards_by_zone: dict[str, list[str]] = {}
    for shard in cluster.shards:
        voters = cluster.voters[shard]
        for zone in {zones.get(server, "") for server in voters} - {""}:
            if 2 * sum(zones.get(server) == zone for server in voters) > len(voters) > 1:
                shards_by_zone.setdefault(zone, []).append(shard)
    for zone, shards in sorted(shards_by_zone.items()):
        inside = [server for server in sorted(cluster.all_voters) if zones.get(server) == zone]
        if len(shards) == len(cluster.shards):
            yield Advice(
                "wait",
                f"Work stops if zone {zone} fails, because {_name('server', inside)} are the majority of the voting "
                "servers.",
            )
        elif not cluster.moves:
            yield Advice(
                "wait",
                f"Work in {_name('shard', shards)} stops if zone {zone} fails, because most copies are there: add "
                "servers or space in other zones.",
            )


def _about_clocks(cluster: ClusterView) -> Iterator[Advice]:
    for server, report in sorted(cluster.reports.items()):
        if abs(report.clock_ahead_seconds) > CLOCK_SECONDS:
            side = "ahead of" if report.clock_ahead_seconds > 0 else "behind"
            seconds = abs(report.clock_ahead_seconds)
            yield Advice(
                "bad",
                f"The clock of server {server} is {seconds:,.0f} s {side} those of the other servers: correct it.",
            )


def _about_copies(cluster: ClusterView) -> Iterator[Advice]:
    """Warns if there are fewer servers than copies. With one or two servers, the summary already asks for more."""
    servers = len(cluster.servers)
    if 2 < servers < cluster.copies:
        missing = cluster.copies - servers
        yield Advice(
            "wait",
            f"{servers} servers cannot store {cluster.copies} copies of each shard: start {missing} more with --join, "
            "or use `lh cluster set copies 3`.",
        )


def _about_capacity(cluster: ClusterView) -> Iterator[Advice]:
    """Says how servers beyond the third add capacity. Five full copies are a sound choice, so they get only a hint."""
    staying = [server for server, entry in cluster.servers.items() if entry.state != SERVER_LEAVING]
    full_copies = sum(len(cluster.stored(server)) == len(cluster.shards) for server in staying)
    if cluster.copies or full_copies <= 3:
        return
    safer = " With `copies 5`, two may fail." if full_copies > 5 else ""
    yield Advice(
        "good" if full_copies == 5 else "wait",
        f"{full_copies} servers each store every shard, so they have no more capacity than three. To divide the work, "
        f"use `lh cluster set copies 3`, after which one server may fail.{safer}",
    )


def _about_replicas(cluster: ClusterView) -> Iterator[Advice]:
    for server in sorted(cluster.servers):
        if shard := cluster.shard_needing_data_copy(server):
            yield Advice(
                "wait",
                f"Server {server} lacks entries of shard {shard} that the other servers no longer keep. It needs a "
                "new copy of the data; its log says whether it is getting one.",
            )
        shards = cluster.stored(server)
        is_stuck = not set(shards).isdisjoint(cluster.stopped_shards)
        if cluster.servers[server].state == SERVER_LEAVING and shards and not is_stuck:
            yield Advice(
                "busy",
                f"Server {server} is leaving: it stops when the others have copies of {_name('shard', shards)}.",
            )
    for _, report in sorted(cluster.reports.items()):
        for delay in report.delays.returned:
            yield Advice(
                "busy",
                f"Server {delay.server} is back after a long silence. It will be given shards again in "
                f"{_minutes(delay.seconds)} if it stays up.",
            )


def size_text(size: int) -> str:
    """Returns a number of bytes for people."""
    return f"{size / (1 << 30):,.1f} GiB" if size >= 1 << 30 else f"{size / (1 << 20):.0f} MiB"


def _minutes(seconds: float) -> str:
    minutes = max(1, math.ceil(seconds / 60))
    return f"{minutes} minute{'s' if minutes > 1 else ''}"


def _name(kind: str, names: Sequence[object] | Iterable[object], *, is_first: bool = False) -> str:
    """Returns e.g. `server 2`, `servers 2 and 3`, or `7 shards (1, 2, 3, …)`."""
    texts = [str(name) for name in names]
    kind = kind.capitalize() if is_first else kind
    if len(texts) > NAMES_MAX:
        return f"{len(texts)} {kind.lower()}s ({', '.join(texts[: NAMES_MAX - 1])}, …)"
    joined = " and ".join(filter(None, [", ".join(texts[:-1]), *texts[-1:]]))
    return f"{kind}{'s' if len(texts) > 1 else ''} {joined}"
