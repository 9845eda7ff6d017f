"""The application and the test of docs/connect/fastapi.md work as they are printed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.pages import all_blocks


@pytest.mark.locked
def test_the_page_can_be_followed(repository: Path, tmp_path: Path) -> None:
    application, test, _flask = (
        block.text for block in all_blocks(repository / "docs/connect/fastapi.md") if block.language == "python"
    )
    (tmp_path / "app.py").write_text(application)
    (tmp_path / "test_app.py").write_text(test)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "littlehorse.testing.plugin", "test_app.py"]
    environment = os.environ | {
        "DATABASE_URL": f"sqlite+aiosqlite:///{tmp_path}/test.db",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert "1 passed" in done.stdout, done.stdout + done.stderr
