"""The company of `lh dev --demo`.

`company.py` is the program that the user reads and edits, in a copy. `surroundings.py` is a process of its own, which
plays the customers, the staff and the bank.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory


@contextmanager
def temporary_source() -> Iterator[Path]:
    """Yields a copy of the company's program, in a folder that is deleted afterwards."""
    with TemporaryDirectory(prefix="lh-demo-", ignore_cleanup_errors=True) as folder:
        yield Path(shutil.copyfile(Path(__file__).with_name("company.py"), Path(folder, "company.py")))


@contextmanager
def running_surroundings(source: Path, dashboard: str, environment: Mapping[str, str]) -> Iterator[None]:
    """Keeps the company busy. `environment` leads to its server."""
    command = [sys.executable, "-P", "-m", f"{__name__}.surroundings", str(source), dashboard]
    # It ends with its standard input, even if this process is killed. In its own session, it gets no Ctrl-C.
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=environment, start_new_session=True) as process:
        try:
            yield
        finally:
            process.terminate()
