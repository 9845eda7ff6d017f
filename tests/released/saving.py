"""Runs the server whose data directory a release saves, and the server that a test starts on a copy of it."""

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from traceback import StackSummary
from unittest import mock

from tests.released import copies
from tests.released.operated import settings
from tests.released.resumable.archives import CODE_KEY
from tests.released.trust import sign_with_key_file
from tests.released.workflows.make import relative_frame
from tests.support.driver import ServerProcess

_ENDS = ("stopped", "crashed")
_UNRELEASED = "unreleased"


@contextmanager
def running_server(folder: Path, *flags: str, has_key: bool = False) -> Iterator[ServerProcess]:
    """Starts a server on `folder / "server"`, directs clients to it, and kills it afterwards."""
    server = ServerProcess(folder / "server", *flags)
    try:
        environment = settings(server.start()) | {"XDG_CONFIG_HOME": str(folder.with_name("configuration"))}
        if has_key:
            environment["LHC_CODE_KEY"] = CODE_KEY
        with mock.patch.dict(os.environ, environment):
            if not has_key:
                sign_with_key_file()
            yield server
    finally:
        server.kill()


@contextmanager
def saved_server(archive: Path, *flags: str, has_key: bool = False) -> Iterator[ServerProcess]:
    """Starts a new server, and finally packs the folder around its data directory.

    If the block terminates the server, the stores have all data. Otherwise, the server is killed, and its log has them.
    """
    with tempfile.TemporaryDirectory(prefix="lh-released-") as name:
        folder = Path(name) / "data"
        folder.mkdir()
        with (
            running_server(folder, "--shards", "2", *flags, has_key=has_key) as server,
            mock.patch.object(StackSummary, "format_frame_summary", relative_frame),
        ):
            yield server
        (folder / "server.log").unlink()
        copies.pack(folder, archive)


@dataclass(frozen=True)
class Archives:
    """The archives of one folder. Each release has one after a clean stop, and one after `kill -9`."""

    folder: Path
    first_release: str
    write: Callable[[Path, bool], None]
    """Writes an archive to a path. The second argument says whether the server stops cleanly."""

    def save(self, commit: str) -> None:
        """Writes the archives of a release."""
        for end in _ENDS:
            self.write(self.folder / f"{end}-{commit}.tar.xz", end == "stopped")

    def names(self) -> list[str]:
        """Returns the archives to test: those of the releases, and of any other commit that has changed the format.

        Until there is any, this build stands in for it.
        """
        names = [f"{end}-{commit}" for commit in copies.releases_since(self.first_release) for end in _ENDS]
        saved = {path.name.removesuffix(".tar.xz") for end in _ENDS for path in self.folder.glob(f"{end}-*.tar.xz")}
        return names + sorted(saved.difference(names)) or [f"{end}-{_UNRELEASED}" for end in _ENDS]

    def provide(self, name: str, scratch: Path) -> Path:
        """Returns the path of an archive. An archive of this build is first written to the folder `scratch`."""
        end, _, commit = name.partition("-")
        if commit != _UNRELEASED:
            return self.folder / f"{name}.tar.xz"
        archive = scratch / f"{name}.tar.xz"
        self.write(archive, end == "stopped")
        return archive
