"""Gives faults and changes access to a cluster, and reads its status as `lh cluster status` does."""

from __future__ import annotations

import contextlib
from pathlib import Path

import grpc

from littlehorse._cli.access.connection import Connection, ConnectionSettings
from littlehorse._cli.commands.cluster import fetch_cluster
from littlehorse._connection.admin.cluster_advice import Advice, advice, reported_problems, summary
from littlehorse._connection.admin.cluster_view import ClusterView
from tests.faults.wrong_clock import WrongClock
from tests.server.cluster.live.links import Links
from tests.server.cluster.live.servers import JOIN_SECONDS, Cluster, is_running
from tests.server.cluster.live.sick.disks import control_disks
from tests.support.driver import eventually

SIZE = 3
"""Servers that have faults, and that clients know. A fourth one comes and goes."""
STATUS_PAUSE = 0.5


class Scene:
    """Servers whose disks, clocks and links can fail."""

    def __init__(self, servers: Cluster, links: Links | None, folder: Path) -> None:
        """The servers have not started yet."""
        self.servers, self.links, self.folder = servers, links, folder
        self.addresses = servers.addresses
        self.numbers: list[int] = []
        """The number that each server had when the cluster was last healthy."""
        control_disks(servers, folder)
        self.clocks = [WrongClock(server, folder, str(WrongClock.compiler())) for server in servers.servers]

    def view(self) -> ClusterView | None:
        """Returns the status; None if no server answers."""
        settings = ConnectionSettings.read({"LHC_API_HOST": self.addresses, "XDG_CONFIG_HOME": str(self.folder)})
        with contextlib.suppress(grpc.RpcError), Connection(settings) as connection:
            return fetch_cluster(connection)
        return None

    def status(self) -> str:
        """Returns the sentences of the status."""
        view = self.view()
        return "" if view is None else "\n".join(it.text for it in (summary(view), *_findings(view)))

    def await_health(self, *, may_remember_disks: bool = False) -> ClusterView:
        """Waits until all servers answer, nothing moves, and the status has no complaint. A disk is called slow for
        15 seconds after it has recovered, which `may_remember_disks` accepts."""

        def healthy_view() -> ClusterView | None:
            for server in self.servers.servers:
                assert is_running(server), f"{server.data_dir.name} has ended"
            if (view := self.view()) is None or len(view.reports) != len(self.servers.servers):
                return None
            self._remove_abandoned_joins(view)
            is_whole = summary(view).tone == "good" and view.servers.keys() == view.reports.keys()
            findings = [it for it in _findings(view) if not (may_remember_disks and "the disk is slow" in it.text)]
            return view if is_whole and not findings and not view.moves else None

        try:
            view = eventually(healthy_view, "the cluster is healthy", JOIN_SECONDS, STATUS_PAUSE)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.status()}") from error
        self.numbers = [self.servers.number(at) for at in range(len(self.servers.servers))]
        return view

    def _remove_abandoned_joins(self, view: ClusterView) -> None:
        """A sick server may accept a request to join after its sender has turned to another one."""
        for number, entry in view.servers.items():
            if number not in view.reports and not entry.peer_address:
                with contextlib.suppress(grpc.RpcError):  # it is removed already, or the next call does that
                    self.servers.call_admin(self.servers.servers[0], "RemoveServer", server=number)


def _findings(view: ClusterView) -> list[Advice]:
    return [*advice(view), *reported_problems(view)]
