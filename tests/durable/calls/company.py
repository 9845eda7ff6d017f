"""Runs a program as a company does: one environment deploys it and starts runs, and another has its workers."""

import os
import subprocess
import sys
import zlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.reads import all_results, find
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.model import SearchWfSpecRequest
from tests.released.operated import settings
from tests.support.driver import ServerProcess

LH = Path(sys.executable).with_name("lh")


def lh(*arguments: str) -> str:
    """Returns the output of a command for the server of the environment."""
    done = subprocess.run([LH, *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Company:
    """A server, and the package `shop`: in a checkout for deployments, and installed for workers."""

    def __init__(self, folder: Path, address: str) -> None:
        self._folder = folder
        self.settings = settings(address) | {"LHC_CODE_KEY": "key-of-the-whole-company"}
        self.checkout = folder / "checkout"
        self.installed = folder / "lib" / "site-packages"
        self.config = LHConfig()
        self.config.load(self.settings)

    def write(self, modules: Mapping[str, str]) -> None:
        """Releases the package with these sources."""
        for root in (self.checkout, self.installed):
            (root / "shop").mkdir(parents=True, exist_ok=True)
            for name, source in {"__init__": "", **modules}.items():
                (root / "shop" / f"{name}.py").write_text(source)
        record = self.installed / "shop-1.0.dist-info" / "RECORD"
        record.parent.mkdir(exist_ok=True)
        record.write_text("".join(f"shop/{name}.py,,\n" for name in ("__init__", *modules)))

    def _environment(self, root: Path, variables: Mapping[str, str]) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
        return {**inherited, **self.settings, "PYTHONPATH": str(root), "XDG_CONFIG_HOME": str(root), **variables}

    def run(self, *command: str | Path, variables: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
        """Runs a command with the checkout."""
        environment = self._environment(self.checkout, variables)
        done = subprocess.run(command, env=environment, cwd=self._folder, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    def deploy(self, **variables: str) -> str:
        """Deploys `shop.app`, and returns the warnings."""
        return self.run(LH, "deploy", "shop.app", variables=variables).stderr

    @contextmanager
    def working(self, root: Path | None = None, lh: Path = LH, /, **variables: str) -> Iterator[None]:
        """Runs a worker of `shop.app`, by default from the installed package."""
        environment = self._environment(root or self.installed, variables)
        with (self._folder / "worker.log").open("a") as log:
            worker = subprocess.Popen(
                [lh, "work", "shop.app"], env=environment, cwd=self._folder, stdout=log, stderr=log
            )
        try:
            yield
        finally:
            worker.terminate()
            worker.wait()

    def worker_log(self) -> str:
        return (self._folder / "worker.log").read_text()

    def client(self) -> Client:
        return Client(self.config)

    def has_stored(self, text: str) -> bool:
        """Returns whether the server's files, or the compressed code in them, contain a text."""
        call = calls_on(self.config.channel(), 60)
        codes = (find(call, "GetWfSpecCode", id) for id in all_results(call, "SearchWfSpec", SearchWfSpecRequest()))
        in_code = any(text.encode() in zlib.decompress(code.bundle) for code in codes if code is not None)
        files = (path for path in (self._folder / "server").rglob("*") if path.is_file())
        return in_code or any(text.encode() in path.read_bytes() for path in files)


@contextmanager
def company_in(folder: Path) -> Iterator[Company]:
    server = ServerProcess(folder / "server", "--shards", "1")
    try:
        company = Company(folder, server.start())
        with company.config:
            yield company
    finally:
        server.kill()
