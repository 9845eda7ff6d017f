"""Runs the case `archived`: the cost of archiving the log continuously."""

from __future__ import annotations

import time

import grpc

from bench.cases.throughput import drive_case, progress
from bench.contract import TIMEOUT_S
from bench.driver import Drive
from bench.server import BenchError, running_server
from bench.setting import Setting
from bench.summary import Summary, ratio, single_server, summarize
from littlehorse._connection.admin.admin_pb2 import ArchiveStatus, GetArchiveRequest, SetArchiveRequest
from littlehorse._connection.admin.client import AdminClient

POLL_S = 0.2


def archived(setting: Setting) -> Summary:
    """Measures `chain10` while the log is archived on the same disk, and without that, alternately."""
    drives: dict[str, list[Drive]] = {"plain": [], "archived": []}
    out = setting.out
    with (
        running_server(out / "archived-data", setting.shards, out / "archived.log", setting.lh) as server,
        grpc.insecure_channel(server.address) as channel,
    ):
        admin = AdminClient(channel)
        for number in range(1, setting.effort.rounds + 1):
            for side, found in drives.items():
                if side == "archived":
                    _begin(admin, str(out / "archive"))
                found.append(drive_case("chain10", setting, server, {}))
                admin.call("SetArchive", SetArchiveRequest(), TIMEOUT_S)
                speed = found[-1]["tasks_per_s"]
                progress(f"round {number}/{setting.effort.rounds}  {side:<12} {speed:>10,.0f} tasks/s")
    summary = summarize(drives["archived"], single_server(setting.shards))
    summary["problems"] += summarize(drives["plain"], single_server(setting.shards))["problems"]
    return summary | {"ratio_to_plain": ratio(drives["archived"], drives["plain"])}


def _begin(admin: AdminClient, directory: str) -> None:
    """Begins to archive, and waits until the stores are copied, which happens once a day."""
    status: ArchiveStatus = admin.call("SetArchive", SetArchiveRequest(directory=directory), TIMEOUT_S)
    deadline = time.monotonic() + TIMEOUT_S
    while not (status.servers and status.servers[0].first_ms):
        if time.monotonic() > deadline:
            raise BenchError(f"the server has not begun to archive: {status}")
        time.sleep(POLL_S)
        status = admin.call("GetArchive", GetArchiveRequest(), TIMEOUT_S)
