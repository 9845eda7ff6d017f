"""Serves the workflows of a whole test module from a thread, because starting workers costs more than a run."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse.client import Client
from littlehorse.testing import Server
from littlehorse.testing.plugin import set_environment


@contextlib.contextmanager
def served(server: Server, *definitions: Any, prepare: Callable[[], object] = lambda: None) -> Iterator[Client]:
    """Deploys workflows on an empty server after `prepare`, and yields a client while their workers run."""
    with pytest.MonkeyPatch.context() as monkeypatch, start_blocking_portal() as portal:
        set_environment(server, monkeypatch)
        server.forget_everything()
        prepare()
        with portal.wrap_async_context_manager(portal.call(server.workers, *definitions)), Client() as client:
            yield client
