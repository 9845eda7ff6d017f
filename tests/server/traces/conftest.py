"""Provides a server that exports its spans to a collector of the test."""

import os
from collections.abc import Iterator

import pytest

from littlehorse.testing import Server
from littlehorse.testing.plugin import set_environment
from tests.server.traces.collector import Collector, http_collector


@pytest.fixture(scope="module", autouse=True)
def _without_foreign_collector() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("OTEL_")]:
            patch.delenv(name)
        yield


@pytest.fixture(scope="module")
def collector() -> Iterator[Collector]:
    """The collector of `server`."""
    with http_collector() as running:
        yield running


@pytest.fixture(scope="module")
def server(collector: Collector) -> Iterator[Server]:
    """A server with a movable clock and the default sampler. Clients connect to it."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in collector.environment.items():
            patch.setenv(name, value)
        with Server() as running:
            set_environment(running, patch)
            yield running
