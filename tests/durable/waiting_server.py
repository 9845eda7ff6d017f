"""Provides one server for the tests of waits, with workers in a thread of this process."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.worker import Workers
from tests.support.driver import ServerProcess


@dataclass
class Site:
    """A server with deployed workflows and their workers."""

    server: ServerProcess
    config: LHConfig
    client: Client


def _config(address: str) -> LHConfig:
    config, (host, _, port) = LHConfig(), address.rpartition(":")
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
    return config


@contextmanager
def site_with(workflows: list[Any], folder: Path, *flags: str) -> Iterator[Site]:
    """Runs a server and the workers of some workflows."""
    server = ServerProcess(folder, "--shards", "2", *flags)
    try:
        server.start()
        with site_at(server, workflows) as site:
            yield site
    finally:
        server.kill()


@contextmanager
def site_at(server: ServerProcess, workflows: list[Any]) -> Iterator[Site]:
    """Runs the workers of some workflows for a server that has started."""
    deployment, has_ended = Deployment(workflows), threading.Event()
    config = _config(server.address)
    functions = deployment.task_functions()

    async def work() -> None:
        own = _config(server.address)
        async with Workers(functions, own, drain_seconds=0):
            await asyncio.to_thread(has_ended.wait)
        await own.aclose()

    thread = threading.Thread(target=lambda: asyncio.run(work()))
    thread.start()
    try:
        deployment.register(config)
        yield Site(server, config, Client(config))
    finally:
        has_ended.set()
        thread.join()
        config.close()
