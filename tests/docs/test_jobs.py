"""docs/run/jobs.md is correct: its programs and commands work as described, from an empty directory."""

from pathlib import Path

from tests.docs.pages import Reader, blocks


def test_the_page_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """Every block, in order."""
    reader, printed = Reader(tmp_path), []
    try:
        for block in blocks((repository / "docs/run/jobs.md").read_text(encoding="utf-8")):
            reader.follow(block)
            printed.append(reader.printed)
        assert reader.redeployments.missing() == set()
    finally:
        reader.leave()
    assert "Status    completed" in "".join(printed)
