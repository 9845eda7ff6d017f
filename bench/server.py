"""Starts a server for the bench, with an empty data directory and a free port, and stops it afterwards."""

import argparse
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

READY_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 60.0
LOG_TAIL_LINES = 20


class BenchError(Exception):
    """An error that ends the bench. Its message is for the user."""


@dataclass(frozen=True)
class Server:
    """A running server."""

    address: str
    """`HOST:PORT`."""
    process_id: int
    shards: int
    ready_s: float = 0.0
    """Time from starting the process until the server was ready."""
    metrics_url: str | None = None


def listed_addresses(text: str) -> list[str]:
    """Parses an option that names running servers."""
    addresses = [address.strip() for address in text.split(",")]
    if not all(re.fullmatch(r"\S+:\d+", address) for address in addresses):
        raise argparse.ArgumentTypeError("give each server as HOST:PORT, separated by commas")
    return addresses


@contextlib.contextmanager
def running_server(
    folder: Path,
    shards: int,
    log: Path,
    program: Path | None = None,
    *,
    is_fresh: bool = True,
    is_kept: bool = False,
    ends_by_kill: bool = False,
    launcher: Sequence[str] = (),
    flags: Sequence[str] = (),
    environment: Mapping[str, str] = {},
    ready_timeout_s: float = READY_TIMEOUT_S,
) -> Iterator[Server]:
    """Runs `lh server start` in `folder`. Stops it with SIGTERM and removes the folder at the end.

    Args:
        folder: data directory. With `is_fresh`, existing content is removed first.
        shards: number of shards of this server.
        log: file for the server's standard error.
        program: another `lh` than the one next to this Python.
        is_fresh: whether to start with an empty folder.
        is_kept: whether to keep the folder for another server.
        ends_by_kill: whether to stop it with SIGKILL, so that it cannot flush anything.
        launcher: a command that runs `lh`, such as a profiler.
        flags: additional options of the server.
        environment: additional variables of the server.
        ready_timeout_s: how long the start may take.

    Raises:
        BenchError: the server did not become ready, or did not stop cleanly.
    """
    if is_fresh:
        shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True, exist_ok=True)
    program = program or Path(sys.executable).with_name("lh")
    command = [*launcher, str(program), "server", "start", "--data-dir", str(folder), "--listen", "127.0.0.1:0"]
    command += ["--shards", str(shards), *flags]
    with log.open("w", encoding="utf-8") as errors:
        start = time.monotonic()
        try:
            process = subprocess.Popen(
                command, stdout=subprocess.PIPE, stderr=errors, text=True, env={**os.environ, **environment}
            )
        except FileNotFoundError:
            remedy = "install it" if launcher else "run `make build` first"
            raise BenchError(f"{command[0]} is missing: {remedy}") from None
        try:
            address = _address(process, log, ready_timeout_s)
            yield Server(address, process.pid, shards, time.monotonic() - start, _metrics_url(log))
        finally:
            code = _stop(process, signal.SIGKILL if ends_by_kill else signal.SIGTERM)
    # Ctrl-C also reaches the server, which may then have stopped in order before the kill.
    if code not in (0, -signal.SIGKILL if ends_by_kill else 0):
        raise BenchError(f"the server ended with {code}; it said:\n{_tail(log)}")
    if not is_kept:
        shutil.rmtree(folder)


def _address(process: subprocess.Popen[str], log: Path, timeout_s: float) -> str:
    """Returns the address after `ready`. A server that hangs is killed, which ends the blocking read."""
    assert process.stdout is not None
    watchdog = threading.Timer(timeout_s, process.kill)
    watchdog.start()
    try:
        line = process.stdout.readline()
    finally:
        watchdog.cancel()
    word, _, address = line.strip().partition(" ")
    if word != "ready" or not address:
        raise BenchError(f"the server said {line.strip()!r} instead of 'ready HOST:PORT':\n{_tail(log)}")
    return address


def _metrics_url(log: Path) -> str | None:
    found = re.search(
        r"probes and metrics are at (http://[\w.]+:\d+)", log.read_text(encoding="utf-8", errors="replace")
    )
    return f"{found[1]}/metrics" if found else None


def _stop(process: subprocess.Popen[str], ending: signal.Signals) -> int:
    """Stops the server and returns its exit code. A negative one is the signal that ended it."""
    process.send_signal(ending)
    try:
        process.communicate(timeout=STOP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
    return process.returncode


def _tail(log: Path) -> str:
    lines = log.read_text(encoding="utf-8", errors="replace").splitlines()
    return "\n".join(lines[-LOG_TAIL_LINES:])
