"""Measures the memory of a worker process, or of a process of its pool, for `lh work --max-memory`."""

import mmap
import sys
from pathlib import Path


def resident_megabytes() -> int:
    """Returns the resident memory of this process; on macOS, its highest value so far. Windows is not supported."""
    if sys.platform == "darwin":
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1_000_000
    return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE // 1_000_000
