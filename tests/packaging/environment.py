"""Runs programs in a virtual environment outside the checkout, and a workflow with them."""

from __future__ import annotations

import re
import subprocess
import sys
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

CAFE = """
import asyncio

import littlehorse
from littlehorse.config import LHConfig
from littlehorse.worker import LHTaskWorker
from littlehorse.workflow import Workflow, WorkflowThread


def brew(drink: str) -> str:
    return f"a cup of {drink}"


TASKS = {"brew": brew}


def order(thread: WorkflowThread) -> None:
    cup = thread.declare_str("cup")
    cup.assign(thread.execute("brew", thread.declare_str("drink").required()))


def workflow() -> Workflow:
    return Workflow("order", order)


if __name__ == "__main__":
    asyncio.run(littlehorse.start(LHTaskWorker(brew, "brew", LHConfig())))
"""


@dataclass(frozen=True)
class Environment:
    """A virtual environment without access to the checkout. Its folder is the working directory, and has `cafe.py`."""

    folder: Path
    variables: dict[str, str]

    @classmethod
    def create(cls, folder: Path, variables: dict[str, str], package: str) -> Self:
        """Creates an environment with a package and its dependencies. Its programs find neither Rust nor a compiler."""
        venv.create(folder, with_pip=False, symlinks=True)
        (folder / "cafe.py").write_text(CAFE, "utf-8")
        environment = cls(folder, variables | {"PATH": str(folder / "bin")})
        environment.pip("install", "--no-compile", package)
        return environment

    def with_variables(self, **variables: str) -> Self:
        """Returns the same environment with more variables."""
        return replace(self, variables=self.variables | variables)

    def command(self, program: str, *arguments: str) -> list[str]:
        """Returns the command line of a program that is installed here."""
        return [str(self.folder / "bin" / program), *arguments]

    def run(self, program: str, *arguments: str, exit_code: int = 0) -> str:
        """Runs a program that is installed here; returns its output, errors included."""
        return checked(self.command(program, *arguments), self.folder, self.variables, exit_code)

    @contextmanager
    def running(self, program: str, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Runs a program in the background, in a process group of its own, and ends it by SIGTERM."""
        command, pipe = self.command(program, *arguments), subprocess.PIPE
        with subprocess.Popen(
            command, cwd=self.folder, env=self.variables, stdout=pipe, text=True, process_group=0
        ) as process:
            try:
                yield process
            finally:
                process.terminate()

    def pip(self, *arguments: str) -> None:
        """Runs the pip of the test environment for this one, which has none."""
        command = [sys.executable, "-m", "pip", "--python", str(self.folder / "bin" / "python"), *arguments]
        checked(command, self.folder, self.variables)

    def order(self, run_id: str) -> str:
        """Runs the workflow of `cafe.py`, which needs a worker; returns what `lh runs describe` prints afterwards."""
        self.run("lh", "run", "order", "--id", run_id, "--var", "drink=tea", "--wait")
        return self.run("lh", "runs", "describe", run_id)


def checked(command: list[str], folder: Path, variables: dict[str, str], exit_code: int = 0) -> str:
    """Runs a command and checks its exit code; returns its output, errors included."""
    done = subprocess.run(
        command, cwd=folder, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    assert done.returncode == exit_code, f"{' '.join(command)}\n{done.stdout}"
    return done.stdout


def read_line(process: subprocess.Popen[str], pattern: str) -> re.Match[str]:
    """Reads the output of a process up to the first line that matches."""
    assert process.stdout is not None
    for line in process.stdout:
        if found := re.search(pattern, line):
            return found
    raise AssertionError(f"{process.args!r} has ended without printing {pattern!r}")
