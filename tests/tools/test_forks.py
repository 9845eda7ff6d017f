"""A forked program cannot tell that it is no new process, and neither can its test."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess
from tests.support.forks import Forks

pytestmark = [pytest.mark.locked, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]

PROGRAM = """
import json, os, signal, sys, time
import littlehorse._cli
if sys.argv[1] == "wait":
    print("waiting", flush=True)
    signal.pause()
descriptors = sorted(os.listdir("/proc/self/fd"))
streams = [descriptors, sys.stdin.read()]
process = [sys.argv, sys.path, dict(os.environ), os.getcwd(), time.tzname, os.getppid(), os.getpgrp(), os.umask(0)]
print("to the log", file=sys.stderr)
print(json.dumps({"is_forked": "littlehorse._cli.main" in sys.modules, "streams": streams, "process": process}))
sys.exit(3)
"""


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A script that describes its process, with a Python beside it."""
    folder = tmp_path_factory.mktemp("programs")
    (folder / "python").write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    (folder / "program").write_text(f"#!{sys.executable}{PROGRAM}")
    for file in folder.iterdir():
        file.chmod(0o700)
    return folder / "program"


@pytest.fixture(scope="module")
def forked(program: Path) -> Iterator[Path]:
    """The script, while its starts are intercepted."""
    with Forks(program).installed():
        yield program


def described(*command: str | Path, **options: Any) -> dict[str, object]:
    done = subprocess.run(command, input="typed", capture_output=True, text=True, **options)
    assert (done.returncode, done.stderr) == (3, "to the log\n")
    return dict(json.loads(done.stdout))


def start_waiting(program: Path) -> subprocess.Popen[bytes]:
    process = subprocess.Popen([program, "wait"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    assert process.stdout is not None
    with process.stdout:
        assert process.stdout.readline()
    return process


@pytest.mark.parametrize("umask", [0o022, 0o027])
def test_a_fork_is_like_a_new_process(forked: Path, tmp_path: Path, umask: int) -> None:
    """It has no descriptor of an earlier fork either, and the end of that fork is reported separately."""
    earlier = start_waiting(forked)
    environment = os.environ | {"TZ": "Asia/Tokyo", "LHS_SHARDS": "a=b"}
    previous_umask = os.umask(umask)
    try:
        new = described(sys.executable, forked, "a b", "ü", env=environment, cwd=tmp_path)
        fork = described(forked, "a b", "ü", env=environment, cwd=tmp_path)
    finally:
        os.umask(previous_umask)
    assert (new.pop("is_forked"), fork.pop("is_forked")) == (False, True)
    assert fork == new
    assert earlier.poll() is None
    earlier.terminate()
    assert earlier.wait(DEADLINE_SECONDS) == -signal.SIGTERM


def test_what_a_fork_cannot_imitate_gets_a_new_process(forked: Path) -> None:
    assert not described(forked, "end", env=os.environ | {"PYTHONHASHSEED": "7"})["is_forked"]
    assert not described(forked, "end", start_new_session=True)["is_forked"]
    assert not described(forked, "end", process_group=0)["is_forked"]
    assert not described(forked, "work")["is_forked"]
    with forked.open() as file:
        assert not described(forked, "end", pass_fds=[file.fileno()])["is_forked"]


def test_no_fork_outlives_the_tests(program: Path) -> None:
    with Forks(program).installed():
        process = start_waiting(program)
    assert process.wait(DEADLINE_SECONDS) == -signal.SIGKILL


@pytest.mark.parametrize(
    "program_of_server", ["fork_server.py", pytest.param(LH, marks=pytest.mark.new_processes, id="lh")]
)
def test_servers_are_forked_unless_the_test_is_marked(program_of_server: str, tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data")
    try:
        server.start()
        assert program_of_server in Path(f"/proc/{server.process.pid}/cmdline").read_text()
    finally:
        server.kill()
