"""Runs a PostgreSQL server that listens only on a socket in its own folder."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.driver import eventually


def _programs() -> Path:
    """Returns the folder of the server's programs, which Debian keeps off the PATH."""
    found = [*sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), reverse=True), shutil.which("initdb")]
    for initdb in filter(None, found):
        return Path(initdb).resolve().parent
    pytest.skip("PostgreSQL is not installed")


@contextmanager
def running_postgres() -> Iterator[dict[str, str]]:
    """Yields the environment for its clients."""
    programs = _programs()
    user = "postgres" if os.geteuid() == 0 else None  # it refuses to run as root
    with tempfile.TemporaryDirectory(prefix="lh-postgres-") as folder:
        if user is not None:
            shutil.chown(folder, user)
        data = f"--pgdata={folder}/data"
        initdb = [
            programs / "initdb",
            data,
            "--username=test",
            "--auth=trust",
            "--no-sync",
            "-E",
            "UTF8",
            "--no-locale",
        ]
        subprocess.run(initdb, user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        command = [programs / "postgres", "-D", "data", "-k", folder, "-p", "5432", "-c", "listen_addresses=", "-F"]
        environment = {"PGHOST": folder, "PGPORT": "5432", "PGUSER": "test", "PGDATABASE": "postgres"}
        with subprocess.Popen(command, user=user, cwd=folder, stderr=subprocess.DEVNULL) as server:
            try:
                probe = [programs / "pg_isready", "--quiet", f"--host={folder}", "--port=5432"]
                eventually(lambda: subprocess.run(probe).returncode == 0, "PostgreSQL starts", pause=0.1)
                yield environment
            finally:
                server.send_signal(signal.SIGQUIT)
