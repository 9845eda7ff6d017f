"""Creates files for the tests, and looks at their blobs as the server has them."""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._values.files.content import blob_of
from littlehorse._values.files.server import ConfiguredBlobs
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import File, deploy
from littlehorse.worker import Workers

SIZE = 600_000
"""Three chunks, of which the last is short."""


def content(seed: object, size: int = SIZE) -> bytes:
    """Returns bytes that no compression shortens."""
    return random.Random(str(seed)).randbytes(size)


def is_stored(file: File) -> bool:
    """Returns whether the server of the environment has the last chunk of a file."""
    blob = blob_of(file)
    assert blob is not None
    with LHConfig() as config:
        try:
            return bool(next(ConfiguredBlobs(config).read(blob, (blob.size - 1) >> 18)))
        except FileNotFoundError:
            return False


@contextmanager
def connected(address: str) -> Iterator[Client]:
    """Makes a server that of the environment."""
    host, _, port = address.rpartition(":")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LHC_API_HOST", host)
        patch.setenv("LHC_API_PORT", port)
        with Client() as client:
            yield client


@contextmanager
def working(*definitions: Any, **options: Any) -> Iterator[None]:
    """Deploys workflows, and serves them."""
    deploy(*definitions)
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(portal.call(partial(Workers, list(definitions), **options))),
    ):
        yield
