"""Runs the commands of a Django project. They need processes of their own, because Django's settings are global."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.driver import DEADLINE_SECONDS, eventually

SHOP = Path(__file__).with_name("django_project")


@dataclass
class Project:
    """A project's folder, a folder for logs, and further variables of the environment."""

    folder: Path
    scratch: Path
    environment: dict[str, str] = field(default_factory=dict)

    def manage(self, *words: str, exit_code: int = 0) -> str:
        """Runs a command of manage.py, and returns all that it has printed."""
        done = subprocess.run(
            [sys.executable, "manage.py", *words],
            cwd=self.folder,
            env=os.environ | self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert done.returncode == exit_code, done.stdout
        return done.stdout

    @contextmanager
    def running(self, name: str, *words: str, until: str = "Working on") -> Iterator[Path]:
        """Runs a script during the block, which begins when it has printed a text. Yields its log."""
        log = self.scratch / f"{name}.log"
        environment = os.environ | self.environment | {"PYTHONUNBUFFERED": "1"}
        with log.open("w") as output:
            command = [sys.executable, *words]
            process = subprocess.Popen(command, cwd=self.folder, env=environment, stdout=output, stderr=output)
        try:
            eventually(lambda: until in log.read_text() or process.poll() is not None, until, 2 * DEADLINE_SECONDS)
            assert until in log.read_text(), log.read_text()
            yield log
        finally:
            process.terminate()
            try:
                process.wait(DEADLINE_SECONDS)
            finally:
                process.kill()
