"""Shows which tests use the processor time of a command, including the servers, workers and browsers that they start.

    python tools/processor_time.py make test
    python tools/processor_time.py --tests pytest tests/web

It prints a row for each Python test file and each Rust test binary. Linux only.

This file has three roles, which share a folder of records. As a program, it runs the command and prints the report.
As cargo's runner, it runs and records one test binary. `tests/support/processor_time.py` records each Python test.
"""

import argparse
import contextlib
import ctypes
import os
import resource
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

RECORDS_VARIABLE = "LH_TEST_TIMES"
"""Names the folder of records. Each line has seconds of the test's process, seconds of its children, and a name."""

_AS_RUNNER = "--as-cargo-runner"
_PR_SET_CHILD_SUBREAPER = 36


def main() -> int:
    """Runs the command, prints the report, and returns the command's exit code."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--tests", action="store_true", help="show single Python tests instead of files")
    parser.add_argument("--rows", type=int, default=40, help="number of rows in each table (default: 40)")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="keep the records in this new folder")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    if not options.command:
        parser.error("name a command, such as: make test")
    with tempfile.TemporaryDirectory(prefix="lh-test-times-") as temporary:
        folder = Path(temporary)
        if options.keep:
            folder = options.keep.resolve()
            folder.mkdir()
        code = _run_with_orphans(options.command, os.environ | _recording_environment(folder))
        _report(folder, by_test=options.tests, rows=options.rows)
    return code


def _recording_environment(folder: Path) -> dict[str, str]:
    """Returns the variables that make pytest and cargo record their tests in `folder`."""
    target = f"{os.uname().machine}_unknown_linux_gnu".upper()
    runner = f"{sys.executable} {Path(__file__).resolve()} {_AS_RUNNER}"
    return {RECORDS_VARIABLE: str(folder), f"CARGO_TARGET_{target}_RUNNER": runner}


def _run_with_orphans(command: list[str], environment: dict[str, str]) -> int:
    """Runs the command and adopts the processes that outlive their parents, whose time would otherwise be lost."""
    if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot adopt orphaned processes")
    command_pid = os.posix_spawnp(command[0], command, environment)
    while True:
        with contextlib.suppress(KeyboardInterrupt):  # the command gets the signal too, and a report follows its end
            pid, status = os.wait()
            if pid == command_pid:
                return os.waitstatus_to_exitcode(status)


def _seconds_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _run_rust_test(command: list[str]) -> int:
    """Runs a test binary for cargo, and records its time under the names of its crate and its target."""
    code = subprocess.call(command)
    target = Path(command[0]).name.rpartition("-")[0] or "doctests"
    with (Path(os.environ[RECORDS_VARIABLE]) / str(os.getpid())).open("a") as records:
        records.write(f"{_seconds_of_children():.3f}\t0\trust/{Path.cwd().name}/{target}\n")
    return code


def read_records(folder: Path) -> Iterator[tuple[float, float, str]]:
    """Yields the seconds of a test's process, the seconds of its children, and its name."""
    for records in folder.iterdir():
        for line in records.read_text("utf-8").splitlines():
            own, children, test = line.split("\t")
            yield float(own), float(children), test


def _report(folder: Path, *, by_test: bool, rows: int) -> None:
    """Prints the most expensive files and folders, and the total."""
    by_name: defaultdict[str, float] = defaultdict(float)
    by_folder: defaultdict[str, float] = defaultdict(float)
    in_children: defaultdict[str, float] = defaultdict(float)
    for own, children, test in read_records(folder):
        file = test.partition("::")[0]
        name = test if by_test else file
        top_folder = "/".join(file.split("/")[:2])
        by_name[name] += own + children
        by_folder[top_folder] += own + children
        for key in {name, top_folder}:
            in_children[key] += children
    for seconds_by_name in (by_name, by_folder):
        print("\n seconds  in child processes")
        for name, seconds in sorted(seconds_by_name.items(), key=lambda row: -row[1])[:rows]:
            print(f"{seconds:8.1f} {in_children[name]:8.1f}  {name}")
    total = _seconds_of_children()
    outside = total - sum(by_folder.values())
    print(f"\n{outside:8.1f} seconds outside tests: builds, and processes that outlived a parent")
    print(f"{total:8.1f} processor seconds in all")


if __name__ == "__main__":
    sys.exit(_run_rust_test(sys.argv[2:]) if sys.argv[1:2] == [_AS_RUNNER] else main())
