"""Reads the CPU time, memory and disk space of processes (Linux only)."""

import contextlib
import os
import time
from collections.abc import Iterable
from pathlib import Path

IDLE_SHARE = 0.05
"""Share of one core below which a process counts as idle."""
PARENT, OWN_TIMES, ENDED_CHILDREN_TIMES = 1, slice(11, 13), slice(13, 15)
"""Places among the fields of `_stat`."""
LISTENING = "0A"
"""State of a listening socket in /proc."""


def cpu_seconds(process_id: int) -> float | None:
    """Returns the user and system time of a process so far; `None` without /proc."""
    fields = _stat(process_id)
    return _seconds(fields[OWN_TIMES]) if fields else None


def family_cpu_seconds(process_ids: Iterable[int]) -> float:
    """Returns the time of processes and their children so far, ended ones included; 0 without /proc."""
    parents = set(process_ids)
    stats = {int(path.name): _stat(int(path.name)) for path in Path("/proc").glob("[0-9]*")}
    family = [fields for it, fields in stats.items() if fields and parents & {it, int(fields[PARENT])}]
    return sum(_seconds(fields[OWN_TIMES] + fields[ENDED_CHILDREN_TIMES]) for fields in family)


def _stat(process_id: int) -> list[str]:
    """Returns the fields after the command name, which may contain blanks; none if the process has ended."""
    try:
        stat = Path(f"/proc/{process_id}/stat").read_text(encoding="ascii", errors="replace")
    except OSError:
        return []
    return stat.rpartition(")")[2].split()


def _seconds(ticks: list[str]) -> float:
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def wait_until_idle(
    process_id: int, timeout_s: float = 10.0, interval_s: float = 0.5, share: float = IDLE_SHARE
) -> bool:
    """Waits until a process has used less than a share of one core for an interval.

    Otherwise the next case would pay for work that a server still does for an earlier one, such as compactions.

    Returns:
        False if the process was still busy after the timeout.
    """
    deadline = time.monotonic() + timeout_s
    before = cpu_seconds(process_id)
    while before is not None and time.monotonic() < deadline:
        time.sleep(interval_s)
        after = cpu_seconds(process_id)
        if after is None or after - before < share * interval_s:
            return True
        before = after
    return before is None


def resident_bytes(process_id: int) -> int:
    """Returns the current resident memory of a process (VmRSS). Raises OSError without /proc."""
    return _status_bytes(process_id, "VmRSS")


def resident_peak_bytes(process_id: int) -> int:
    """Returns the peak resident memory of a process (VmHWM). Raises OSError without /proc."""
    return _status_bytes(process_id, "VmHWM")


def _status_bytes(process_id: int, name: str) -> int:
    lines = Path(f"/proc/{process_id}/status").read_text(encoding="ascii", errors="replace").splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith(f"{name}:"))


def written_bytes(process_id: int) -> int:
    """Returns the bytes that a process has written to files and connections. Raises OSError without /proc.

    The kernel's count for disks is no measure: it counts whole pages of up to a megabyte.
    """
    lines = Path(f"/proc/{process_id}/io").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("wchar:"))


def listening_ports(process_id: int) -> set[int]:
    """Returns the IPv4 ports at which a process listens. Raises OSError without /proc."""
    files = set()
    for descriptor in Path(f"/proc/{process_id}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # the process has closed it
            files.add(os.readlink(descriptor))
    ports = set()
    for line in Path(f"/proc/{process_id}/net/tcp").read_text(encoding="ascii").splitlines()[1:]:
        _, address, _, state, *_, inode = line.split()[:10]
        if state == LISTENING and f"socket:[{inode}]" in files:
            ports.add(int(address.partition(":")[2], 16))
    return ports


def disk_bytes(folder: Path) -> int:
    """Returns the disk space of all files below `folder`. Files that a server removes in the meantime count as 0."""
    total = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += path.lstat().st_blocks * 512 if path.is_file() else 0
    return total
