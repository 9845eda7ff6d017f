"""Provides the project of a shop, with a database in a file."""

from pathlib import Path

import pytest

from tests.applications.projects import SHOP, Project


@pytest.fixture
def shop(tmp_path: Path) -> Project:
    """The project, whose tables do not exist yet. It can import further apps from the test's folder."""
    return Project(SHOP, tmp_path, {"SHOP_DATABASE": str(tmp_path / "shop.db"), "PYTHONPATH": str(tmp_path)})
