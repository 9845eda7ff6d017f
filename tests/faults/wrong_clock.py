"""Runs a server whose wall clock a test can set."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from tests.support.driver import ServerProcess


class WrongClock:
    """The clock of a server that is started after this; `compiler` builds the preloaded library that sets it."""

    def __init__(self, server: ServerProcess, folder: Path, compiler: str) -> None:
        library, self._ahead = folder / "wrong_clock.so", folder / f"{server.data_dir.name}.ahead"
        source = Path(__file__).with_name("wrong_clock.c")
        subprocess.run([compiler, "-shared", "-fPIC", "-o", str(library), str(source), "-ldl"], check=True)
        libraries = f"{server.environment.get('LD_PRELOAD', '')} {library}".strip()
        server.environment = server.environment | {"LD_PRELOAD": libraries, "WRONG_CLOCK": str(self._ahead)}

    @staticmethod
    def compiler() -> str | None:
        """Returns the C compiler of this machine."""
        return shutil.which("cc")

    def set_ahead(self, seconds: int) -> None:
        """Sets the clock ahead of the real time."""
        unfinished = self._ahead.with_suffix(".unfinished")
        unfinished.write_text(str(seconds))
        unfinished.rename(self._ahead)
