"""Runs the case `sizing`: what the real order costs, in the figures that docs/operating/sizing.md is derived from.

* `worker_cpu_ms`, `server_cpu_ms`, `client_cpu_ms`: processor time per order, with 64 in flight on one server.
* `cluster_worker_cpu_ms`, `cluster_server_cpu_ms`: the same on three servers, whose times are added up.
* `finished_disk_bytes`: the store's files per finished order after a clean stop, without the log.
* `finished_written_bytes`: what the server has written to files and sockets per order.
* `finished_server_memory_bytes`, `finished_worker_memory_bytes`: their peaks of resident memory.
* `waiting_`: the same for an order that waits for an event after its first task.
"""

import shutil
import sys
from dataclasses import replace

from bench.cases.cluster import SHARDS, three_servers
from bench.peers.python import alone, application_on, compare
from bench.peers.servers import await_line, run, running
from bench.process import disk_bytes, resident_peak_bytes, wait_until_idle, written_bytes
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary


def sizing(setting: Setting) -> Summary:
    """Measures processor time and bytes, which depend less than rates on what else the machine does."""
    summary = alone("order", setting)
    with three_servers(replace(setting, shards=SHARDS)) as servers:
        in_cluster = compare("order", {"own": application_on(servers, setting)}, setting)
    for key in ("worker_cpu_ms", "server_cpu_ms"):
        summary[f"cluster_{key}"] = in_cluster[key]
    for state in ("finished", "waiting"):
        summary |= {f"{state}_{key}": value for key, value in _bytes_of_orders(state, setting).items()}
    return summary


def _bytes_of_orders(state: str, setting: Setting) -> dict[str, int]:
    count = setting.sizes.stored_orders
    data = setting.out / "sizing-data"
    worker_log = setting.out / "sizing-worker.log"
    python = str(setting.lh.with_name("python")) if setting.lh else sys.executable
    with running_server(data, setting.shards, setting.out / "sizing.log", setting.lh, is_kept=True) as server:
        program = [python, "-m", "bench.peers.programs.stored_app", f"--server={server.address}"]
        with running([*program, "work"], worker_log) as worker:
            await_line(worker, worker_log, "^ready$")
            run([*program, state, f"--count={count}"])
            wait_until_idle(server.process_id)
            figures = {
                "written_bytes": written_bytes(server.process_id) // count,
                "server_memory_bytes": resident_peak_bytes(server.process_id),
                "worker_memory_bytes": resident_peak_bytes(worker.pid),
            }
    figures["disk_bytes"] = disk_bytes(data / "shards") // count
    shutil.rmtree(data)
    return figures
