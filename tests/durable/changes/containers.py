"""Runs `lh` as CI, workers and operators do: in processes with fresh home folders and environments of their own."""

import contextlib
import itertools
import os
import re
import shlex
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.support.driver import LH, eventually

_SECONDS_MAX = 300


class Containers:
    """Starts commands in a checkout of `shop.py`. `settings` name the server, and `program` is the `lh` of a build."""

    def __init__(self, folder: Path, settings: Mapping[str, str], program: str | Path = LH) -> None:
        self._folder = folder
        self._program = program
        self._numbers = itertools.count()
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("LHC_", "CI"))}
        self.environment = inherited | dict(settings)
        """What all containers have."""

    def _new(self, source: str, variables: Mapping[str, str]) -> tuple[Path, dict[str, str]]:
        home = self._folder / f"container-{next(self._numbers)}"
        home.mkdir(parents=True)
        (home / "shop.py").write_text(source)
        return home, self.environment | {"HOME": str(home), "XDG_CONFIG_HOME": str(home)} | dict(variables)

    def run(self, command: str, source: str = "", exit_code: int = 0, **variables: str) -> str:
        """Executes a command that begins with `lh`, and returns all its output."""
        home, environment = self._new(source, variables)
        words = [self._program, *shlex.split(command)[1:]]
        done = subprocess.run(
            words,
            cwd=home,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=_SECONDS_MAX,
            check=False,
        )
        assert done.returncode == exit_code, f"{command}: {done.stdout}"
        return done.stdout

    @contextlib.contextmanager
    def worker(self, source: str, **variables: str) -> Iterator[Path]:
        """Runs `lh work` during the block, and yields its log."""
        home, environment = self._new(source, variables)
        log = home / "log"
        with log.open("w") as output:
            words = [self._program, "work", "shop.py"]
            process = subprocess.Popen(words, cwd=home, env=environment, stdout=output, stderr=output)
        try:
            eventually(lambda: "Working on" in log.read_text() or process.poll(), "the worker starts", _SECONDS_MAX)
            assert process.poll() is None, log.read_text()
            yield log
        finally:
            process.terminate()
            process.wait()


def advised(output: str, start: str) -> str:
    """Returns the last command in an output that begins with some words."""
    commands = re.findall(rf"{re.escape(start)}[^`\n]*", output)
    assert commands, f"nothing advises {start}: {output}"
    return str(commands[-1]).strip()
