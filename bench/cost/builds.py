"""Runs the probes on a build. Each build makes its own recordings, so two builds may differ in their protocol."""

import contextlib
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.clusters.workers import address_settings
from bench.peers.servers import run
from bench.server import running_server

SERVER_FLAGS = ("--threads=1", "--memory-limit=2GiB", "--scrub=off", "--dashboard=off", "--health=off")
"""These flags keep the size of the machine and the server's background work out of the counts."""
RUN_FROM_CHECKOUT = (
    "import runpy, sys; sys.path[0] = {checkout!r}; runpy.run_module({module!r}, None, '__main__', True)"
)


@dataclass(frozen=True)
class Build:
    """The engine, as it is installed in the `.venv` of a checkout."""

    lh: Path
    folder: Path
    """The folder for its recordings, logs and profiles, which is empty at first."""
    driver: Path
    """The load driver, which is the same for all builds."""

    def probe(self, name: str, *arguments: str | Path) -> list[str]:
        """Returns the command that runs a module of `probes` from the checkout of this build, on its Python."""
        checkout = self.lh.parents[2]
        program = RUN_FROM_CHECKOUT.format(checkout=str(checkout), module=f"bench.cost.probes.{name}")
        return [str(self.lh.with_name("python")), "-c", program, *map(str, arguments)]

    def recording(self, workload: str) -> Path:
        """Returns the file with the recording of a workload, which the first call creates."""
        path = self.folder / f"{workload}.recording"
        if not path.exists():
            with self._serving(path.with_suffix(".data"), is_kept=True) as variables:
                run(self.probe("record", workload, path), variables)
        return path

    def recorded_data(self, workload: str) -> Path:
        """Returns the data directory that the server has left after the recording of a workload."""
        return self.recording(workload).with_suffix(".data")

    def serving_definitions(self, workload: str) -> contextlib.AbstractContextManager[dict[str, str]]:
        """Runs a server on a copy of the recorded data, and yields the variables with which a probe reaches it.

        A worker or a client reads its definitions there before the measurement begins.
        """
        copy = self.folder / f"{workload}.copy"
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(self.recorded_data(workload), copy)
        return self._serving(copy, is_kept=False)

    @contextlib.contextmanager
    def _serving(self, data: Path, *, is_kept: bool) -> Iterator[dict[str, str]]:
        log = self.folder / "server.log"
        with running_server(data, 1, log, self.lh, is_fresh=False, is_kept=is_kept, flags=SERVER_FLAGS) as server:
            # XDG_CONFIG_HOME hides the user's stored settings.
            yield address_settings([server.address]) | {"PYTHONHASHSEED": "0", "XDG_CONFIG_HOME": str(self.folder)}
