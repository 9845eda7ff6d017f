"""Planned operations on a cluster under load: no call may fail, and interruptions must be short."""

from __future__ import annotations

import time

from tests.server.cluster.live.fault_context import FaultContext
from tests.support.driver import eventually

TRANSFERS = 10


def transfer(context: FaultContext) -> None:
    """`lh cluster transfer`, several times in a row."""
    for _ in range(TRANSFERS):
        target, moment = context.follower(), time.monotonic()
        context.lead(target)
        context.measure_planned("transferred leader", moment)


def drain(context: FaultContext) -> None:
    """`lh cluster drain`: each server in turn leads nothing for a while."""
    servers = context.servers
    for at, server in enumerate(servers.servers):
        leads, number = servers.leader() == at, servers.number(at)
        moment = time.monotonic()
        servers.call_admin(server, "DrainServer", server=number, ends=False)

        def is_free(number: int = number) -> bool:
            shards = servers.shards().values()
            return len(shards) == servers.groups and all(shard["leader"] != number for shard in shards)

        eventually(is_free, f"server {number} leads nothing")
        if leads:
            context.measure_planned("drained leader", moment)
        servers.call_admin(server, "DrainServer", server=number, ends=True)


def restart(context: FaultContext) -> None:
    """Each server in turn is stopped by SIGTERM, and transfers its leadership first."""
    for at, server in enumerate(context.servers.servers):
        leads = context.servers.leader() == at
        moment = time.monotonic()
        assert server.terminate() == 0, server.log()[-2000:]
        if leads:
            context.measure_planned("stopped leader", moment, stopped=server.address)
        context.restore()
    context.report("every server was restarted")
