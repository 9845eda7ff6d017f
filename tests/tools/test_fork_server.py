"""A forked program cannot tell that it is no new process, and neither can its test."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.driver import DEADLINE_SECONDS
from tests.support.fork_server import ForkedProcess, ForkServer

pytestmark = [pytest.mark.extension, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]

PROGRAM = """
import json, os, signal, sys, time
descriptors = sorted(os.listdir("/proc/self/fd"))
print("to the log", file=sys.stderr, flush=True)
print(json.dumps([sys.argv, dict(os.environ), os.getcwd(), time.tzname, descriptors, sys.stdin.read()]), flush=True)
if sys.argv[1] == "wait":
    signal.pause()
sys.exit(3)
"""


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A script that describes its process, with a Python beside it."""
    folder = tmp_path_factory.mktemp("programs")
    (folder / "python").write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    (folder / "python").chmod(0o700)
    (folder / "program").write_text(PROGRAM)
    return folder / "program"


@pytest.fixture(scope="module")
def forks(program: Path) -> Iterator[ForkServer]:
    with closing(ForkServer(str(program))) as fork_server:
        yield fork_server


def start_waiting(forks: ForkServer, program: Path) -> ForkedProcess:
    with Path(os.devnull).open("w") as log:
        process = forks.start([str(program), "wait"], os.environ, log)
    with process.stdout:
        assert process.stdout.readline()
    return process


def test_a_fork_is_like_a_new_process(
    forks: ForkServer, program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It has no descriptor of an earlier fork either, and the end of that fork is reported separately."""
    earlier = start_waiting(forks, program)
    monkeypatch.chdir(tmp_path)
    command = [str(program), "end", "a b", "ü"]
    environment = {"TZ": "Asia/Tokyo", "LC_CTYPE": "C.UTF-8"}
    new = subprocess.run([sys.executable, *command], env=environment, input="", capture_output=True, text=True)
    with (tmp_path / "log").open("w") as log:
        fork = forks.start(command, environment, log)
    with fork.stdout:
        assert json.loads(fork.stdout.read()) == json.loads(new.stdout)
    assert (fork.wait(DEADLINE_SECONDS), (tmp_path / "log").read_text()) == (new.returncode, new.stderr)
    with pytest.raises(subprocess.TimeoutExpired):
        earlier.wait(0)
    earlier.terminate()
    assert earlier.wait(DEADLINE_SECONDS) == -signal.SIGTERM


def test_what_acts_before_the_fork_needs_a_new_process(forks: ForkServer, program: Path) -> None:
    assert forks.can_start([str(program)], os.environ | {"LHS_SHARDS": "2"})
    assert not forks.can_start([str(program)], os.environ | {"LD_PRELOAD": "clock.so"})
    assert not forks.can_start(["strace", str(program)], os.environ)


def test_no_fork_outlives_the_tests(program: Path) -> None:
    with closing(ForkServer(str(program))) as forks:
        process = start_waiting(forks, program)
    assert process.wait(DEADLINE_SECONDS) == -signal.SIGKILL
    assert not Path(f"/proc/{process.pid}").exists()
