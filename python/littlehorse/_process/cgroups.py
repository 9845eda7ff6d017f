"""Determines the processors and the memory that this process may use. A container limits both by control groups."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

MEMBERSHIP = Path("/proc/self/cgroup")
CGROUPS = Path("/sys/fs/cgroup")


def available_processors(membership: Path = MEMBERSHIP, cgroups: Path = CGROUPS) -> int:
    """Returns how many processors this process can keep busy, by its affinity and its quotas; at least one."""
    if sys.platform == "linux":
        counts = [len(os.sched_getaffinity(0))]
    else:
        counts = [os.cpu_count() or 1]
    for group in _groups("cpu", membership, cgroups):
        words = _words(group / "cpu.max") or _words(group / "cpu.cfs_quota_us") + _words(group / "cpu.cfs_period_us")
        # No quota is `max` in version 2, and -1 in version 1.
        if len(words) == 2 and words[0].isdigit():
            counts.append(int(words[0]) // int(words[1]))
    return max(min(counts), 1)


def memory_limits(membership: Path = MEMBERSHIP, cgroups: Path = CGROUPS) -> Iterator[int]:
    """Yields the limits that apply to the memory of this process, in bytes."""
    for group in _groups("memory", membership, cgroups):
        # No limit is `max` in version 2, and a number larger than any memory in version 1.
        words = _words(group / "memory.max") or _words(group / "memory.limit_in_bytes")
        # The kernel throttles a group above this one, which systemd's `MemoryHigh=` sets.
        words += _words(group / "memory.high")
        yield from (int(word) for word in words if word.isdigit())


def _groups(controller: str, membership: Path, cgroups: Path) -> Iterator[Path]:
    """Yields the folders of the process's groups, of version 1 and 2, and of their ancestors, whose limits apply too.

    In a container its own group may be mounted as the root, so that the other folders do not exist.
    """
    for line in membership.read_text("utf-8", "replace").splitlines() if os.access(membership, os.R_OK) else ():
        _, controllers, path = line.split(":", 2)
        if not controllers or controller in controllers.split(","):
            root, group = cgroups / controller if controllers else cgroups, PurePosixPath(path.lstrip("/"))
            yield from (root / ancestor for ancestor in (group, *group.parents))


def _words(file: Path) -> list[str]:
    """Returns the content of a file; nothing if it is missing, or hidden from this process by a sandbox."""
    return file.read_text("utf-8", "replace").split() if os.access(file, os.R_OK) else []
