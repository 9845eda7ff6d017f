"""Provides the servers of the fault tests, and an event loop."""

import pytest

from tests.faults.conftest import set_clock as set_clock
from tests.wire.conftest import fresh_server as fresh_server


@pytest.fixture
def anyio_backend() -> str:
    """The event loop of asynchronous tests."""
    return "asyncio"
