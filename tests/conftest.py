"""Configures all tests, in both virtual environments: imports only pytest and the standard library."""

from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent


@pytest.fixture(scope="session")
def repository() -> Path:
    """The root folder of this checkout."""
    return ROOT
