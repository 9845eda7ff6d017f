"""Imitates the network between machines, and a disk for each server (Linux only)."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from bench.server import BenchError


def paused_syncs(folder: Path, milliseconds: float) -> dict[str, str]:
    """Returns the variables with which a server pauses instead of syncing. Builds their library in `folder`."""
    source, library = Path(__file__).with_name("paused_sync.c"), folder.absolute() / "paused_sync.so"
    pause = f"-DPAUSE_MICROSECONDS={round(milliseconds * 1000)}"
    subprocess.run(["cc", "-shared", "-fPIC", pause, "-o", library, source], check=True)
    return {"LD_PRELOAD": str(library)}


class Relay:
    """A process that delays all connections to its `address`."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None
        self._input = process.stdin
        word, _, self.address = process.stdout.readline().strip().partition(" ")
        if word != "ready":
            raise BenchError("lh_load relay did not start")

    def forward_to(self, server: str) -> None:
        """Names the server. Connections wait until then."""
        print(server, file=self._input, flush=True)


@contextlib.contextmanager
def running_relay(driver: Path, round_trip_ms: float) -> Iterator[Relay]:
    """Runs `lh_load relay` during the block."""
    command = [str(driver), "relay", f"--round-trip={round_trip_ms / 1000}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Relay(process)
