"""Runs the cases `dormant` and `stored`: what many sleeping runs, and many finished ones, cost at rest.

They measure memory and disk space, the start-up time of a server with these runs, and the delay of others that wake up.

* `starts_per_s`: responses to RunWf, with 256 in flight.
* `memory_bytes_per_run`: growth of resident memory, which with few runs reflects only the server itself; `restarted_`:
  after the restart.
* `disk_bytes_per_run`: the store's files after a clean stop, without the log.
* `start_up_s`: from starting the process until `ready`.
* `wake_late_p50_ms`, `wake_late_max_ms`: from when a SLEEP node is due until the next one starts, by the server's
  clock.
"""

import time

from bench.cases.throughput import IN_FLIGHT, progress
from bench.contract import Contract, sleep
from bench.driver import drive
from bench.process import disk_bytes, resident_bytes, resident_peak_bytes, wait_until_idle
from bench.server import Server, running_server
from bench.setting import LENGTH, Setting
from bench.summary import Summary, problems, single_server
from littlehorse.model import LHStatus

MONTH_S = 30 * 86400
SLEEPING = "bench-sleeper"
WAKING = "bench-waker"
WAKING_RUNS = 500
WAKING_IN_FLIGHT = 8
"""Small, so that the wake-ups are spread over some time."""
SLEEP_S = 2
SLEEP_POSITION = 1
DURATION_MAX_S = 3_600


def dormant(setting: Setting) -> Summary:
    """Starts the sleeping runs, restarts the server, and lets other runs wake up."""
    runs = setting.sizes.dormant_runs
    data, log = setting.out / "dormant-data", setting.out / "dormant-server.log"
    with (
        running_server(data, setting.shards, log, setting.lh, is_kept=True) as server,
        Contract(server.address) as contract,
    ):
        contract.put_wf_spec(SLEEPING, [sleep(MONTH_S)])
        contract.put_wf_spec(WAKING, [sleep(SLEEP_S)])
        _start(SLEEPING, min(runs, 100), 8, server, setting)
        wait_until_idle(server.process_id)
        memory_before = resident_bytes(server.process_id)
        started = _start(SLEEPING, runs, 256, server, setting)
        progress(f"dormant: {runs:,} runs sleep after {started['seconds']:.1f} s")
        is_idle = wait_until_idle(server.process_id)
        memory, memory_peak = resident_bytes(server.process_id), resident_peak_bytes(server.process_id)
    stored = disk_bytes(data / "shards")
    with (
        running_server(data, setting.shards, log, setting.lh, is_fresh=False) as server,
        Contract(server.address) as contract,
    ):
        wait_until_idle(server.process_id)
        memory_restarted = resident_bytes(server.process_id)
        _start(WAKING, min(WAKING_RUNS, runs), WAKING_IN_FLIGHT, server, setting)
        time.sleep(SLEEP_S)
        ids = contract.wait_for_ids(WAKING, LHStatus.COMPLETED, min(WAKING_RUNS, runs))
        delays_ms = sorted(_delay_ms(contract, id) for id in ids)
        start_up = server.ready_s
    median_ms = delays_ms[len(delays_ms) // 2]
    early = sum(delay < 0 for delay in delays_ms)
    found = [] if started["sound"] else [f"only {started['started']} of {runs} runs could be started"]
    found += [f"{early} runs woke up before their time"] if early else []
    found += [] if is_idle else ["the server was still busy when its memory was looked at"]
    return single_server(setting.shards).as_keys() | {
        "runs": runs,
        "starts_per_s": round(started["starts_per_s"], 1),
        "memory_bytes_per_run": round((memory - memory_before) / runs, 1),
        "restarted_memory_bytes_per_run": round((memory_restarted - memory_before) / runs, 1),
        "memory_bytes_before": memory_before,
        "memory_bytes": memory,
        "memory_bytes_peak": memory_peak,
        "disk_bytes_per_run": round(stored / runs, 1),
        "start_up_s": round(start_up, 3),
        "wake_late_p50_ms": median_ms,
        "wake_late_max_ms": delays_ms[-1],
        "wakers": len(delays_ms),
        "errors": sum(started["errors"].values()),
        "problems": found,
    }


def _start(wf_spec: str, count: int, in_flight: int, server: Server, setting: Setting) -> Summary:
    options: dict[str, object] = {"server": server.address, "wf-spec": wf_spec, "count": count, "in-flight": in_flight}
    return drive("start", options, setting.driver)


def _delay_ms(contract: Contract, id: object) -> int:
    """Returns the time from the end of a SLEEP node to the start of the next node, by the server's clock, in whole ms.

    The end time of a SLEEP node is the time at which it was due, even if the server was late.
    """
    due = contract.node_run(id, SLEEP_POSITION).sleep.maturation_time
    began = contract.node_run(id, SLEEP_POSITION + 1).arrival_time
    return began.ToMilliseconds() - due.ToMilliseconds()


def stored(setting: Setting) -> Summary:
    """Finishes runs, stops the server, measures its store and restarts it."""
    data, log = setting.out / "stored-data", setting.out / "stored-server.log"
    with running_server(data, setting.shards, log, setting.lh, is_kept=True) as server:
        options: dict[str, object] = {
            "server": server.address, "length": LENGTH, "in-flight": IN_FLIGHT["chain10"], "warmup": 0,
            "seconds": DURATION_MAX_S, "tasks": setting.sizes.finished_runs * LENGTH,
        }  # fmt: skip
        done = drive("chain", options, setting.driver)
        wait_until_idle(server.process_id)
    runs = done["total"]["runs_finished"]
    per_run = round(disk_bytes(data / "shards") / runs, 1) if runs else None
    progress(f"stored: {runs:,} finished runs take {per_run} bytes each")
    with running_server(data, setting.shards, log, setting.lh, is_fresh=False) as server:
        start_up = server.ready_s
    return single_server(setting.shards).as_keys() | {
        "runs": runs,
        "disk_bytes_per_run": per_run,
        "start_up_s": round(start_up, 3),
        "errors": sum(done["errors"].values()),
        "problems": problems(done),
    }
