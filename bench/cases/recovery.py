"""Runs the case `recovery`: the time that a killed server needs to replay its log.

`s_per_gb` and `s_per_million_commands` are the start-up time minus that of an empty directory, ÷ the replayed
`log_bytes` or `commands` (starts, claims and reports).
"""

from pathlib import Path

from bench.cases.throughput import progress
from bench.driver import drive
from bench.server import running_server
from bench.setting import LENGTH, Setting
from bench.summary import Summary, problems, single_server

GIGABYTE = 1e9
MILLION = 1e6
COMMANDS_PER_TASK = 2
"""The report of a task, and the claim of the next one."""
READ_BYTES = 1 << 16


def recovery(setting: Setting) -> Summary:
    """Loads a server, kills it and restarts it. The start-up time with an almost empty directory is subtracted."""
    data, log = setting.out / "recovery-data", setting.out / "recovery-server.log"
    with running_server(data, setting.shards, log, setting.lh, is_kept=True):
        pass
    with running_server(data, setting.shards, log, setting.lh, is_fresh=False) as server:
        empty_s = server.ready_s
    with running_server(data, setting.shards, log, setting.lh, is_kept=True, ends_by_kill=True) as server:
        options: dict[str, object] = {
            "server": server.address, "server-pid": server.process_id, "length": LENGTH, "warmup": 0,
            "seconds": 600, "tasks": setting.sizes.recovery_tasks,
        }  # fmt: skip
        done = drive("chain", options, setting.driver)
    log_size = log_bytes(data / "log")
    progress(f"recovery: killed with a log of {log_size / MILLION:.1f} MB")
    with running_server(data, setting.shards, log, setting.lh, is_fresh=False) as server:
        start_up = server.ready_s
    total = done["total"]
    commands = total["runs_started"] + COMMANDS_PER_TASK * total["tasks_reported"]
    replay_s = max(start_up - empty_s, 0.0)
    return single_server(setting.shards).as_keys() | {
        "start_up_s": round(start_up, 3),
        "empty_start_up_s": round(empty_s, 3),
        "log_bytes": log_size,
        "commands": commands,
        "log_bytes_per_command": round(log_size / commands, 1) if commands else None,
        "s_per_gb": round(replay_s / log_size * GIGABYTE, 2) if log_size else None,
        "s_per_million_commands": round(replay_s / commands * MILLION, 2) if commands else None,
        "tasks": total["tasks_reported"],
        "errors": sum(done["errors"].values()),
        "problems": problems(done),
    }


def log_bytes(folder: Path) -> int:
    """Returns the size of the log: each segment up to its last byte that is not zero, since segments are preallocated.

    A reused segment ends with its old content. The case stays below the log size at which segments are reused.
    """
    return sum(_used_bytes(path) for path in folder.glob("*.seg"))


def _used_bytes(path: Path) -> int:
    with path.open("rb") as file:
        end = path.stat().st_size
        while end > 0:
            start = max(end - READ_BYTES, 0)
            file.seek(start)
            filled = len(file.read(end - start).rstrip(b"\0"))
            if filled:
                return start + filled
            end = start
    return 0
