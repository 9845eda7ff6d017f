"""docs/compatibility/builder.md is correct: its programs and commands work as described, from an empty directory."""

from pathlib import Path

import pytest

from tests.docs.pages import Reader, blocks


# Each command starts a Python process.
@pytest.mark.slow
@pytest.mark.timeout(400)
def test_the_page_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """Every block, in order."""
    reader = Reader(tmp_path)
    try:
        for block in blocks((repository / "docs/compatibility/builder.md").read_text(encoding="utf-8")):
            reader.follow(block)
        assert reader.redeployments.missing() == set()
    finally:
        reader.leave()
