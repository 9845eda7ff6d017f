"""Runs the case `cluster`: `chain10` on three servers that hold the same data, and on a single server.

`three_to_one` is the tasks per second of three servers ÷ `one_tasks_per_s`. The processor time is the leader's only.
"""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import grpc
from google.protobuf.message import Message

from bench.cases.throughput import alternate, drive_case
from bench.contract import TIMEOUT_S
from bench.server import BenchError, Server, running_server
from bench.setting import Setting
from bench.summary import Durability, Summary, ratio, summarize
from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, TransferShardRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.config import LHConfig

SERVERS = 3
SHARDS = 1
"""The driver connects to one server, which leads the shard, so that no call is forwarded."""
CHECK_INTERVAL_S = 0.1


def cluster(setting: Setting) -> Summary:
    """Drives both alternately; each side starts every other round."""
    data, log = setting.out / "cluster-alone-data", setting.out / "cluster-alone.log"
    with running_server(data, SHARDS, log, setting.lh) as alone, three_servers(setting) as three:
        servers = {"one": alone, "three": three[0]}
        drives = alternate({side: partial(drive_case, "chain10", setting, it) for side, it in servers.items()}, setting)
    summary = summarize(drives["three"], Durability(fsync=True, shards=SHARDS, replication_factor=SERVERS))
    one = summarize(drives["one"], Durability(fsync=True, shards=SHARDS, replication_factor=1))
    summary["problems"] += one["problems"]
    return summary | {
        "three_to_one": ratio(drives["three"], drives["one"]),
        "one_tasks_per_s": one["tasks_per_s"],
    }


@contextlib.contextmanager
def three_servers(
    setting: Setting, flags: Sequence[str] = (), client_settings: Mapping[str, str] = {}
) -> Iterator[list[Server]]:
    """Starts three servers of one cluster. The first one leads the shard."""
    config = LHConfig()
    config.load(dict(client_settings))
    with contextlib.ExitStack() as running:
        servers: list[Server] = []
        for number in range(1, SERVERS + 1):
            data, log = setting.out / f"cluster-{number}-data", setting.out / f"cluster-{number}.log"
            options = [*flags, "--join", servers[0].address] if servers else flags
            server = running_server(data, SHARDS, log, setting.lh, flags=options, environment=client_settings)
            servers.append(running.enter_context(server))
        with config.establish_channel(servers[0].address) as channel:
            wait_until(lambda: _is_replicated(channel), f"{SERVERS} servers vote")
            # Otherwise the servers would transfer one of the two groups during a drive.
            _call_admin(channel, "TransferShard", TransferShardRequest(shard="metadata"))
            wait_until(
                lambda: _leaders(channel)["metadata"] != _leaders(channel)["0"], "another server leads the metadata"
            )
        yield servers


def _is_replicated(channel: grpc.Channel) -> bool:
    """Returns whether all servers vote for every shard and have all entries."""
    return all(
        len(shard.voters) == SERVERS
        and not shard.is_changing
        and all(other.is_heard and other.matched == shard.last for other in shard.others)
        for shard in _call_admin(channel, "ClusterStatus", ClusterStatusRequest()).shards
    )


def _leaders(channel: grpc.Channel) -> dict[str, int]:
    return {shard.shard: shard.leader for shard in _call_admin(channel, "ClusterStatus", ClusterStatusRequest()).shards}


def _call_admin(channel: grpc.Channel, rpc: str, request: Message) -> Any:
    try:
        return AdminClient(channel).call(rpc, request, TIMEOUT_S)
    except grpc.RpcError as error:
        raise BenchError(f"{rpc}: {error}") from error


def wait_until(condition: Callable[[], bool], description: str, timeout_s: float = TIMEOUT_S) -> None:
    """Checks a condition repeatedly until it is true. Raises BenchError after the timeout."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise BenchError(f"after {timeout_s:.0f} s this is still not true: {description}")
        time.sleep(CHECK_INTERVAL_S)
