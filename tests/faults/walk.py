"""Runs the script of script.py with a fault at every N-th disk call (kill walk): `python -m tests.faults.walk`.

After each fault `lh doctor` finds the files sound, the server starts on them, everything acknowledged is there, nothing
has happened twice, and after a clean stop the files are sound again.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.faults.script import Script, ServerGone
from tests.faults.tracing import SMALL_SEGMENTS, SURFACES, Fault, Surface, TracedServer, missing
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess

# Errors that a disk may return for a call; a kill has the same effect for all.
WRITES = ("write", "pwrite64", "ftruncate")
# The walk skips the rest of a row after so many failures, which probably have the same cause.
FAILURES_PER_ROW = 10


def kinds(call: str) -> tuple[str, ...]:
    """Returns the faults that can be injected at this call."""
    return ("KILL", "EIO", "ENOSPC") if call in (*WRITES, "rename", "openat") else ("KILL", "EIO")


def doctor(data_dir: Path) -> str:
    """Returns the output of `lh doctor` for a data directory, which must be sound."""
    command = [LH, "doctor", str(data_dir)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    assert result.returncode == 0, f"lh doctor: {result.stdout}{result.stderr}"
    return result.stdout


def run_with_fault(fault: Fault, folder: Path) -> int | None:
    """Runs the script with this fault, then the check; returns the acknowledged calls, None if it did not happen.

    Raises AssertionError if data is lost, repeated or damaged, or if the server does not report an error properly.
    """
    data_dir = folder / "data"
    server = TracedServer(data_dir, fault)
    script = Script()
    try:
        survived = run_script(server, script)
        if not server.happened:
            return None
        if not survived:
            check_exit(server, fault)
        elif fault.surface.name == "log" and fault.call == "fdatasync" and fault.kind == "EIO":
            raise AssertionError("a failed fsync of the log must end the server")
        if (data_dir / "IDENTITY").exists():
            doctor(data_dir)
        after = ServerProcess(data_dir, "--shards", "1")
        after.environment = SMALL_SEGMENTS
        try:
            script.connect(after.start())
            script.check()
            assert after.terminate() == 0
        finally:
            after.kill()
        doctor(data_dir)
    finally:
        server.kill()
        script.close()
    return script.acknowledged


def run_script(server: TracedServer, script: Script) -> bool:
    """Runs the script on the server and stops it; returns False if it exited by itself before."""
    try:
        script.connect(server.start())
    except AssertionError:
        return False  # the start failed; `check_exit` checks the error
    try:
        script.run(server.data_dir / "log")
    except ServerGone:
        server.process.wait(timeout=DEADLINE_SECONDS)
        return False
    return server.terminate() == 0


def check_exit(server: TracedServer, fault: Fault) -> None:
    """Checks that a server that exits because of an error reports it in one sentence, with exit code 1."""
    if fault.kind == "KILL":
        assert server.returncode != 0
        return
    log = server.log()
    assert server.returncode == 1, f"exit code {server.returncode}: {log}"
    assert "Traceback" not in log, log
    assert any("lh server start: " in line for line in log.splitlines()), log


def walk(surface: Surface, call: str, kind: str, step: int) -> Iterator[Fault]:
    """Yields the faults of this kind at every `step`-th call. The caller stops when a fault does not happen."""
    number = 1
    while True:
        yield Fault(surface, call, kind, number)
        number += step


def main() -> int:
    """Walks everything, or what the arguments select; prints a table; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.faults.walk", description=__doc__)
    parser.add_argument("--surface", choices=[surface.name for surface in SURFACES], help="only this part")
    parser.add_argument("--call", help="only this system call")
    parser.add_argument("--kind", choices=["KILL", "EIO", "ENOSPC"], help="only this fault")
    parser.add_argument("--step", type=int, default=1, help="every STEP-th call only")
    chosen = parser.parse_args()
    if missing():
        print(missing(), file=sys.stderr)
        return 1
    wanted = (chosen.surface, chosen.call, chosen.kind)
    failed, points, acknowledged = 0, 0, 0
    started = time.monotonic()
    for surface in SURFACES:
        for call in surface.calls:
            for kind in kinds(call):
                row = (surface.name, call, kind)
                if any(want not in (None, part) for want, part in zip(wanted, row, strict=True)):
                    continue
                passed, failed_count, calls = walk_row(surface, call, kind, chosen.step)
                print(f"{surface.name:12} {call:10} {kind:7} {passed:4} survived {failed_count:3} failed", flush=True)
                points, failed, acknowledged = (
                    points + passed + failed_count,
                    failed + failed_count,
                    acknowledged + calls,
                )
    seconds = time.monotonic() - started
    print(f"{points} faults, {failed} failed; {acknowledged} acknowledged calls checked; {seconds:.0f} s")
    return 1 if failed else 0


def walk_row(surface: Surface, call: str, kind: str, step: int) -> tuple[int, int, int]:
    """Walks one kind of fault to the end of the script; returns passed and failed points, and acknowledged calls."""
    passed, failed_count, calls = 0, 0, 0
    for fault in walk(surface, call, kind, step):
        with tempfile.TemporaryDirectory(prefix="lh-walk-") as folder:
            try:
                acknowledged_calls = run_with_fault(fault, Path(folder))
            except Exception as error:
                print(f"FAILED {fault}: {error!r}", file=sys.stderr, flush=True)
                failed_count += 1
                if failed_count == FAILURES_PER_ROW:
                    return passed, failed_count, calls
                continue
        if acknowledged_calls is None:
            return passed, failed_count, calls
        passed, calls = passed + 1, calls + acknowledged_calls
    raise AssertionError("unreachable: the walk has no end of its own")


if __name__ == "__main__":
    sys.exit(main())
