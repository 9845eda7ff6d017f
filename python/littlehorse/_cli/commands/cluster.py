"""`lh cluster`: shows the servers of a cluster and their shards, removes and drains servers, transfers leadership."""

from __future__ import annotations

import argparse
import contextlib
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.data_files import recovery, shard_recovery
from littlehorse._cli.display.output import Block, CommandResult, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._cli.parser import whole_number
from littlehorse._connection.admin.admin_pb2 import (
    ClusterStatusRequest,
    ClusterStatusResponse,
    DrainServerRequest,
    RemoveServerRequest,
    ServerState,
    SetCopiesRequest,
    SplitShardRequest,
    TransferShardRequest,
    TransferShardResponse,
)
from littlehorse._connection.admin.cluster_advice import advice, reported_problems, size_text, summary
from littlehorse._connection.admin.cluster_view import SLOTS, ClusterView, ReplicaMove
from littlehorse._connection.admin.struct_form import to_struct
from littlehorse._connection.reads import ignoring
from littlehorse._connection.rpc_table import RPC

# A server that takes longer to report state from its memory counts as unavailable.
CALL_TIMEOUT = 3.0
# A server that collects the status asks the others, and waits up to four seconds for them.
COLLECT_TIMEOUT = 8.0
# Statuses after which another server may do better.
UNANSWERED = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED)
# Maximum time that a command waits until the requested change is complete.
CHANGE_TIMEOUT = 60.0
POLL_SECONDS = 0.2


def add_remove_arguments(remove_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster remove`."""
    remove_parser.add_argument(
        "server", metavar="SERVER", type=whole_number, help="number of the server, as `lh cluster status` shows it"
    )


def add_drain_arguments(drain_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster drain`."""
    drain_parser.add_argument("server", metavar="SERVER", type=whole_number, help="number of the server")
    drain_parser.add_argument("--end", action="store_true", help="let the server lead again; a restart does the same")


def add_transfer_arguments(transfer_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster transfer`."""
    transfer_parser.add_argument("shard", metavar="SHARD", help="name of the shard, as `lh cluster status` shows it")
    transfer_parser.add_argument(
        "--to", metavar="SERVER", type=whole_number, help="number of the new leader (default: the most suitable server)"
    )


def add_split_arguments(split_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster split`."""
    split_parser.add_argument("shard", metavar="SHARD", help="name of the shard, as `lh cluster status` shows it")


def add_set_copies_arguments(set_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster set`."""
    set_parser.add_argument("name", choices=["copies"], help="what to change")
    set_parser.add_argument("value", metavar="N", type=whole_number, help="3 or 5")


def add_recover_arguments(recover_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster recover`."""
    recover_parser.set_defaults(carry_out=recovery.recover)
    recovery.add_arguments(recover_parser)


def add_recover_shards_arguments(shards_parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cluster recover-shards`."""
    shards_parser.set_defaults(carry_out=shard_recovery.recover)
    shard_recovery.add_arguments(shards_parser)


def _connect(connection: Connection, address: str) -> Connection:
    """Returns another connection, to this server only."""
    return Connection(replace(connection.settings, address=address, listed=()))


def _collected_status(connection: Connection) -> ClusterStatusResponse:
    """Returns the status that a server has collected from all servers.

    The connected server's response is preferred. But it may answer probes and still be unable to collect the status, so
    the other listed servers are asked at the same time. If none responds, the connected server's error is raised.
    """
    request, settings = ClusterStatusRequest(with_others=True), connection.settings
    others = [_connect(connection, address) for address in settings.listed if address != settings.address]
    # The connections are closed first, which ends the calls that are no longer needed.
    with ThreadPoolExecutor(len(others) or 1) as executor, contextlib.ExitStack() as stack:
        for other in others:
            stack.callback(other.clients.channel.close)
        calls = [executor.submit(other.call_admin, RPC.ClusterStatus, request, COLLECT_TIMEOUT) for other in others]
        try:
            return connection.call_admin(RPC.ClusterStatus, request, COLLECT_TIMEOUT)
        except grpc.RpcError as error:
            for call in calls if error.code() in UNANSWERED else ():
                with ignoring(*UNANSWERED):
                    return call.result()
            raise


def fetch_cluster(connection: Connection) -> ClusterView:
    """Requests the status of every server. Raises grpc.RpcError if none of the listed ones responds."""
    first = _collected_status(connection)
    cluster = ClusterView(first, first.others)
    # A server may be unable to reach others that this command can reach.
    missing = [entry for number in cluster.servers_without_details if (entry := cluster.servers[number]).addresses]
    if not missing:
        return cluster

    def fetch_status(address: str) -> ClusterStatusResponse | None:
        try:
            with _connect(connection, address) as other:
                return other.call_admin(RPC.ClusterStatus, ClusterStatusRequest(), CALL_TIMEOUT)
        except grpc.RpcError:
            return None

    with ThreadPoolExecutor(max_workers=len(missing)) as executor:
        statuses = list(executor.map(fetch_status, [entry.addresses[0] for entry in missing]))
    # Another server may listen at the address of a lost one.
    found = [
        status
        for entry, status in zip(missing, statuses, strict=True)
        if status is not None and status.server == entry.number
    ]
    return ClusterView(first, [*first.others, *found])


def status(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Shows the servers and the shards."""
    try:
        return _result(fetch_cluster(connection))
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED or len(connection.settings.listed) < 2:
            raise
        listed = ", ".join(connection.settings.listed)
        raise CliError(f"None of the servers at {listed} answered in time: check them and the network.") from error


def remove(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Removes a server, and waits until it has no replica of any shard."""
    server, cluster = arguments.server, fetch_cluster(connection)
    staying = cluster.servers.keys() - {server}
    responding = staying & cluster.reports.keys()
    if server in cluster.servers and 2 * len(responding) <= len(staying):
        silent = " and ".join(str(other) for other in sorted(staying - responding))
        raise CliError(
            f"Without server {server} the cluster would stop working, because {silent} does not answer: repair that "
            "first."
        )
    connection.call_admin(RPC.RemoveServer, RemoveServerRequest(server=server))
    cluster = _wait_until(
        connection,
        lambda now: not now.stored(server),
        f"server {server} is still a member of some shards; the cluster continues to remove it",
    )
    return _result(cluster, f"Server {server} has left the cluster and is stopping. You can delete its data directory.")


def drain(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Moves leadership away from a server, and waits until it leads no shard."""
    server = arguments.server
    connection.call_admin(RPC.DrainServer, DrainServerRequest(server=server, ends=arguments.end))
    if arguments.end:
        return _result(fetch_cluster(connection), f"Server {server} may lead again.")
    cluster = _wait_until(
        connection,
        lambda now: not now.led(server),
        f"server {server} still leads a shard: check that another server is up to date",
    )
    return _result(cluster, f"Server {server} leads no shard until its next start. You can stop it now.")


def transfer(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Transfers the leadership of a shard to another server."""
    cluster, shard = fetch_cluster(connection), arguments.shard
    if shard not in cluster.shards:
        raise CliError(f"There is no shard {shard!r}. The shards are: {', '.join(cluster.shards)}.")
    leader = cluster.leaders[shard]
    if leader not in cluster.servers:
        raise CliError(
            f"Shard {shard} has no leader at the moment."
            if cluster.servers
            else "This server is not part of a cluster."
        )
    with _connect(connection, cluster.servers[leader].addresses[0]) as at_leader:
        reply: TransferShardResponse = at_leader.call_admin(
            RPC.TransferShard, TransferShardRequest(shard=shard, to=arguments.to)
        )
        new_leader = reply.server
    timeout_message = f"server {new_leader} does not lead shard {shard} yet: try again"
    return _result(
        _wait_until(connection, lambda now: now.leaders[shard] == new_leader, timeout_message),
        f"Server {new_leader} leads shard {shard}.",
    )


def split(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Requests a shard that gets half of the runs of another one."""
    cluster = fetch_cluster(connection)
    connection.call_admin(RPC.SplitShard, SplitShardRequest(shard=arguments.shard))
    note = f"A new shard gets half of the runs of shard {arguments.shard}. `lh cluster status` shows the progress."
    return _result(cluster, note)


def set_copies(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Changes how many servers store each shard."""
    connection.call_admin(RPC.SetCopies, SetCopiesRequest(copies=arguments.value))
    return _result(fetch_cluster(connection), "Shards will move as needed: `lh cluster status` shows the progress.")


def _wait_until(connection: Connection, is_done: Callable[[ClusterView], bool], timeout_message: str) -> ClusterView:
    """Polls until the cluster satisfies `is_done`, and returns it. Raises CliError after `CHANGE_TIMEOUT`."""
    deadline = time.monotonic() + CHANGE_TIMEOUT
    while not is_done(cluster := fetch_cluster(connection)):
        if time.monotonic() > deadline:
            raise CliError(f"After {CHANGE_TIMEOUT:.0f} s {timeout_message}.")
        time.sleep(POLL_SECONDS)
    return cluster


def _result(cluster: ClusterView, note: str = "") -> CommandResult:
    servers = Table(["SERVER", "STATUS", "ADDRESS", "ZONE", "SHARDS", "LEADS", "DATA", "FREE", "LOAD", "LAG"])
    reply: dict[str, Any] = {"servers": [], "shards": []}
    for number, entry in sorted(cluster.servers.items()):
        report, stored, leads = cluster.reports.get(number), len(cluster.stored(number)), cluster.led(number)
        state = ServerState.Name(entry.state).removeprefix("SERVER_")
        lag = None if number in cluster.servers_without_details else cluster.lag(number)
        shown = "SILENT" if cluster.is_silent(number) and state != "JOINING" else state
        sizes = [report.data_bytes, report.free_bytes] if report is not None and report.free_bytes else [None, None]
        data, free = ("" if size is None else size_text(size) for size in sizes)
        address, load = next(iter(entry.addresses), ""), cluster.load(number)
        servers.rows.append(
            [
                str(number), shown, address, entry.zone, str(stored), ", ".join(leads), data, free,
                "" if load is None else f"{load:.0%}", "" if lag is None else str(lag),
            ]
        )  # fmt: skip
        reply["servers"].append(
            {
                "server": number, "state": state, "answers": report is not None, "addresses": list(entry.addresses),
                "peerAddress": entry.peer_address, "zone": entry.zone, "leads": leads, "lag": lag,
                "clockAheadSeconds": None if report is None else report.clock_ahead_seconds, "shards": stored,
                "dataBytes": sizes[0], "freeBytes": sizes[1], "load": load,
                "brokenLinks": cluster.broken_links.get(number, []),
            }
        )  # fmt: skip
    shards = Table(["SHARD", "LEADER", "VOTERS", "LEARNERS", "RUNS", "LAST ENTRY", "MOVES"])
    moves = {move.shard: move for move in cluster.moves}
    for shard in cluster.shards:
        group, leader = cluster.groups[shard], cluster.leaders[shard]
        voters, learners = (", ".join(map(str, servers)) for servers in (group.voters, group.learners))
        move = _describe_move(moves[shard]) if shard in moves else ""
        share = f"{group.slots / SLOTS:.0%}" if group.slots else ""
        shards.rows.append([shard, str(leader or "none"), voters, learners, share, str(group.last), move])
        reply["shards"].append(MessageToDict(to_struct(group)) | {"leader": leader})
    copies = cluster.copies
    reply["copies"] = copies or None
    reply["isPartial"] = bool(cluster.servers_without_health)
    reply["problems"] = [
        {"server": it, "text": text}
        for it in sorted({*cluster.servers, *cluster.reports})
        for text in cluster.problems(it)
    ]
    blocks: list[Block] = [servers, shards] if cluster.servers else [shards]
    sentences = [summary(cluster), *advice(cluster)]
    texts = [note, *(sentence.text for sentence in sentences), f"Copies of each shard: {copies}." if copies else ""]
    releases = _servers_by_release(cluster)
    reply["releases"] = releases
    for release, numbers in () if note else releases.items():
        where = f" on server {', '.join(map(str, numbers))}" if len(releases) > 1 else ""
        texts.append(f"Version{where}: {release}.")
    lines = [" ".join(filter(None, texts)), *(problem.text for problem in reported_problems(cluster))]
    return CommandResult(struct_of(reply), blocks, "\n".join(lines))


def _servers_by_release(cluster: ClusterView) -> dict[str, list[int]]:
    """Returns the numbers of the servers that have described themselves, by their versions and commits."""
    servers: dict[str, list[int]] = {}
    for number, report in sorted(cluster.reports.items()):
        if number not in cluster.servers_without_details:
            servers.setdefault(report.release, []).append(number)
    return servers


def _describe_move(move: ReplicaMove) -> str:
    """Describes how the servers of a shard are about to change, and how far that is."""
    coming, going = (", ".join(map(str, servers)) for servers in (move.coming, move.going))
    servers = " ".join(filter(None, [going and f"from {going}", coming and f"to {coming}"]))
    return f"{servers}: {move.state if move.progress is None else f'{move.progress:.0%} copied'}"
