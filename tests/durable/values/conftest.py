"""Provides an empty server for each test, or one for a whole module."""

import pytest

from littlehorse.testing.plugin import lh_server, lh_server_of_session

__all__ = ["lh_server", "lh_server_of_session"]


@pytest.fixture
def anyio_backend() -> str:
    """Runs the coroutines of tests with asyncio."""
    return "asyncio"
