"""Provides a server with workflows for each test."""

import pytest

from littlehorse.testing import Server
from tests.client.workflows import deploy


@pytest.fixture
def workflows(lh_server: Server) -> None:
    """Registers the workflows of `workflows.py`."""
    deploy()
