"""The workflows for GitHub Actions are valid."""

import os
import shutil
from pathlib import Path

import pytest

from tests.packaging.environment import checked


def test_actionlint_accepts_them(repository: Path) -> None:
    """It checks their scripts too, if shellcheck is installed."""
    if shutil.which("actionlint") is None:
        pytest.skip("actionlint is not installed")
    workflows = [f".github/workflows/{name}.yml" for name in ("ci", "nightly", "release")]
    assert checked(["actionlint", *workflows], repository, dict(os.environ)) == ""
