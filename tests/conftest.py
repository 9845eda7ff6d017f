"""Configures all tests, in both virtual environments: imports only pytest and the standard library."""

from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent


@pytest.fixture(scope="session")
def repository() -> Path:
    """The root folder of this checkout."""
    return ROOT


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Begins with the test of `--copies`: it waits for two minutes, which would delay the end if it came late."""
    items.sort(key=lambda item: item.path != ROOT / "tests" / "cluster" / "test_replicas.py")
