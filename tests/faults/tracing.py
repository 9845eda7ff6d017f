"""Injects disk faults by `strace`: at the N-th call of a kind on some files, the server is killed or gets an error."""

import contextlib
import functools
import os
import shutil
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.driver import DEADLINE_SECONDS, ServerProcess

# Small segments, so that a script of a few seconds fills many and the log is compacted.
SEGMENT_BYTES = 64 << 10
SMALL_SEGMENTS = {"LH_TEST_LOG_SEGMENT_BYTES": str(SEGMENT_BYTES)}
ALONE = ("--shards", "1", "--memory-limit", "64MiB", "--drain-seconds", "1")
# Files are numbered; a script creates fewer than this.
SEGMENTS = 60
STORE_FILES = 100
STORE_NAMES = ("{:06}.sst", "{:06}.log", "{:06}.dbtmp", "MANIFEST-{:06}", "OPTIONS-{:06}", "OPTIONS-{:06}.dbtmp")


@dataclass(frozen=True)
class Surface:
    """A part of the data directory with the calls that change it."""

    name: str
    calls: tuple[str, ...]

    def paths(self, data_dir: Path) -> list[Path]:
        """Returns all files of this part, also those that do not exist yet."""
        log = data_dir / "log"
        old = [int(path.stem.removeprefix("log-")) for path in log.glob("log-*.seg")]
        first = min(old, default=1)
        segments = [log / f"log-{number:016}.seg" for number in range(first, first + SEGMENTS)]
        if self.name == "identity":
            return [data_dir, data_dir / "IDENTITY", data_dir / "IDENTITY.unfinished"]
        if self.name == "log":
            return segments
        unfinished = [path.with_name(f"{path.name}.unfinished") for path in segments]
        if self.name == "new segments":
            return unfinished
        if self.name == "segments":
            return [log, *unfinished]
        store = data_dir / ("meta" if self.name == "meta" else "shards/0")
        names = [name.format(number) for name in STORE_NAMES for number in range(STORE_FILES)]
        return [store, store / "CURRENT", store / "IDENTITY", *(store / name for name in names)]


SURFACES = (
    Surface("identity", ("write", "fsync", "rename")),
    Surface("log", ("pwrite64", "fdatasync", "rename", "unlink")),
    Surface("segments", ("write", "fdatasync", "fsync", "rename")),
    Surface("new segments", ("openat",)),
    Surface("store", ("write", "fdatasync", "fsync", "rename", "unlink", "ftruncate")),
    Surface("meta", ("write", "fdatasync", "fsync", "rename", "unlink", "ftruncate")),
)


@dataclass(frozen=True)
class Fault:
    """A fault at the `number`-th such call on these files; KILL = the server is killed instead of the call."""

    surface: Surface
    call: str
    kind: str
    number: int

    def __str__(self) -> str:
        return f"{self.kind} at {self.call} {self.number} of {self.surface.name}"

    @property
    def injection(self) -> str:
        """The fault in the syntax of strace."""
        what = "signal=KILL" if self.kind == "KILL" else f"error={self.kind}"
        return f"inject={self.call}:{what}:when={self.number}"


class TracedServer(ServerProcess):
    """A server under strace; `happened` tells whether the fault occurred."""

    def __init__(self, data_dir: Path, fault: Fault | None, *arguments: str) -> None:
        """`fault` may be set later, for the next start; without one, strace is not used."""
        super().__init__(data_dir, *(arguments or ALONE))
        self.environment = SMALL_SEGMENTS
        self.fault = fault
        self._trace = data_dir.with_name(data_dir.name + ".trace")

    def command(self) -> list[str]:
        """The server's command line, preceded by that of strace."""
        if self.fault is None:
            return super().command()
        paths = [f"-P{path}" for path in self.fault.surface.paths(self.data_dir)]
        injection = ["-e", f"trace={self.fault.call}", "-e", self.fault.injection]
        # With --seccomp-bpf other calls have no overhead, but signals are not delivered.
        fast = [] if self.fault.kind == "KILL" else ["--seccomp-bpf"]
        return ["strace", "-f", *fast, "-qq", "-o", str(self._trace), *paths, *injection, *super().command()]

    @property
    def happened(self) -> bool:
        """Whether the fault occurred; valid after the server has exited."""
        return "(INJECTED)" in self._trace.read_text() or self.returncode == -signal.SIGKILL

    @property
    def returncode(self) -> int | None:
        """Exit code of the server, which strace returns; None while it runs."""
        return self.process.poll()

    def terminate(self) -> int:
        """Sends SIGTERM to the server itself; strace ends with it."""
        self._signal(signal.SIGTERM)
        code = self.process.wait(timeout=DEADLINE_SECONDS)
        self._close()
        return code

    def _kill_process(self) -> None:
        """Sends SIGKILL to the server itself if it runs; strace ends with it."""
        if self.process.poll() is None and not self._signal(signal.SIGKILL):
            self.process.kill()

    def _signal(self, number: int) -> bool:
        """Sends a signal to the server itself; returns False if it does not run."""
        if self.fault is None:
            self.process.send_signal(number)
            return True
        tracer = self.process.pid
        children = Path(f"/proc/{tracer}/task/{tracer}/children").read_text().split()
        for child in children:
            # The server may have exited meanwhile.
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(child), number)
        return bool(children)


@functools.cache
def missing() -> str:
    """Returns why faults cannot be injected on this machine; empty if they can."""
    if shutil.which("strace") is None:
        return "strace is not installed (Debian and Ubuntu: apt-get install strace)"
    probe = ["strace", "-f", "--seccomp-bpf", "-qq", "-o", os.devnull, "-e", "inject=fsync:error=EIO", "true"]
    tried = subprocess.run(probe, capture_output=True, text=True)
    return "" if tried.returncode == 0 else f"strace cannot trace here: {tried.stderr.strip()}"


needs_strace = pytest.mark.skipif(bool(missing()), reason=missing() or "strace works")
