"""The tutorial is correct: its programs and commands work as described."""

import re
from pathlib import Path

import pytest

from tests.docs.pages import Reader, all_blocks, blocks


@pytest.mark.timeout(400)
def test_the_tutorial_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """Every block, in order, from an empty directory. The run survives `kill -9` and a bug, and repeats no step."""
    reader = Reader(tmp_path)
    try:
        for block in all_blocks(repository / "docs/start/tutorial.md"):
            reader.follow(block)
        assert reader.server.log().count(" is starting; ") == 2
        reader.type("lh runs describe second")
        calls = re.findall(r"^[├└]─ ([\w-]+)", reader.printed, re.MULTILINE)
        assert calls[:3] + calls[5:] == ["brew", "check", "raise", "charge"], reader.printed
        assert sorted(calls[3:5]) == ["migration", "rescue"], reader.printed
        assert reader.redeployments.missing() == set()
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
    expected, unexpected = blocks(
        "<!-- fails: false -->\n\n```sh\nfalse\n```\n\n<!-- fails: true -->\n\n```sh\ntrue\n:\n```\n"
    )
    reader.follow(expected)
    with pytest.raises(AssertionError):
        reader.follow(unexpected)
