"""Makes the disks of servers slow."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from tests.server.cluster.live.servers import Cluster


def control_disks(servers: Cluster, folder: Path) -> None:
    """Lets `delay` control the disks of servers that have not started yet."""
    compiler, library = shutil.which("cc"), folder / "slow_disk.so"
    assert compiler, "Rust links with it, too"
    source = Path(__file__).with_name("slow_disk.c")
    subprocess.run([compiler, "-shared", "-fPIC", "-o", str(library), str(source), "-ldl"], check=True)
    for server in servers.servers:
        server.environment = {"LD_PRELOAD": str(library), "SLOW_DISK": f"{server.data_dir}.delay"}


def delay(servers: Cluster, at: int, seconds: float) -> None:
    """Makes each sync of a server take this long."""
    Path(f"{servers.servers[at].data_dir}.delay").write_bytes(b"." * round(seconds * 10))


def hang_from_checkpoint(servers: Cluster, at: int) -> None:
    """Makes all syncs of a server hang from its next checkpoint on, until `delay` is called."""
    Path(f"{servers.servers[at].data_dir}.delay.next").write_bytes(b"." * 36_000)
