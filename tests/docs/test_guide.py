"""The tutorial is correct: its programs and commands work as described."""

from pathlib import Path

import pytest

from tests.docs.pages import Reader, all_blocks, blocks


@pytest.mark.timeout(400)
def test_the_tutorial_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """Every block, in order, from an empty directory."""
    reader = Reader(tmp_path)
    try:
        for block in all_blocks(repository / "docs/guide.md"):
            reader.follow(block)
        with reader.client() as client:
            results = [client.run(key).result(timeout=60) for key in ("first", "by-curl", "second")]
        assert results == ["a cup of tea", "a cup of coffee", "a cup of cocoa at table 7"]
    finally:
        reader.leave()


def test_a_wrong_page_is_noticed(tmp_path: Path) -> None:
    """A command that fails, and missing output."""
    reader = Reader(tmp_path)
    right, failing, wrong = blocks("See:\n\n```sh\necho a; echo b\n```\n\n```sh\nfalse\n```\n\n```text\nb\na\n```\n")
    reader.follow(right)
    with pytest.raises(AssertionError, match="was not printed"):
        reader.follow(wrong)
    with pytest.raises(AssertionError):
        reader.follow(failing)
