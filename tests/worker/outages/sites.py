"""A server behind a relay."""

from __future__ import annotations

import time
from pathlib import Path

from littlehorse.client import Client
from littlehorse.config import LHConfig
from tests.support.driver import ServerProcess
from tests.support.relay import Relay


class Site:
    """Each start of the server gets a new port, to which the relay then leads. `client` avoids the relay."""

    def __init__(self, folder: Path) -> None:
        self.relay = Relay()
        self._folder = folder
        self.start()

    def start(self, *options: str) -> None:
        """Starts the server."""
        self.server = ServerProcess(self._folder, "--shards", "1", "--advertise", self.relay.address, *options)
        self.relay.target = self.server.start()
        self.relay.refuses = False
        self.config = LHConfig()
        host, _, port = self.relay.target.rpartition(":")
        self.config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        self.client = Client(self.config)

    def crash(self) -> None:
        """Kills the server."""
        self.relay.refuses = True
        self.config.close()
        self.server.kill()

    def close(self) -> None:
        """Ends the server and the relay."""
        self.crash()
        self.relay.close()


def outlast(seconds: float) -> None:
    """Lets a fault last for longer than a timeout of this length. A slow machine only makes it longer."""
    time.sleep(seconds + 0.5)
