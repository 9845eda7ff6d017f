"""The tutorial and the pages in docs/how-to are correct: their programs and commands work as described."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.docs.pages import Block, Reader, all_blocks, blocks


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


# The pages have dozens of commands, and each starts a Python process.
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_task_pages_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """They share a server, so `lh work --deploy` stands for their `lh dev`."""
    reader = Reader(tmp_path)
    try:
        reader.follow(Block("", "sh", "lh server start"))
        for page in sorted((repository / "docs/how-to").glob("*.md")):
            for block in all_blocks(page):
                reader.follow(replace(block, text=block.text.replace("lh dev", "lh work --deploy")))
        with reader.client() as client:
            results = [client.run(key).result(timeout=60) for key in ("march", "summer")]
            assert results == [9.5, True]
            assert client.run("monday").wait(timeout=60) == "COMPLETED"
    finally:
        reader.leave()


@pytest.mark.slow
def test_the_example_of_a_test_passes(repository: Path, tmp_path: Path) -> None:
    """The first blocks of docs/testing.md; the others are for other languages."""
    reader = Reader(tmp_path)
    for block in all_blocks(repository / "docs/testing.md")[:2]:
        reader.follow(block)
    assert "1 passed" in reader.printed


def test_a_wrong_page_is_noticed(tmp_path: Path) -> None:
    """A command that fails, and missing output."""
    reader = Reader(tmp_path)
    right, failing, wrong = blocks("See:\n\n```sh\necho a; echo b\n```\n\n```sh\nfalse\n```\n\n```text\nb\na\n```\n")
    reader.follow(right)
    with pytest.raises(AssertionError, match="was not printed"):
        reader.follow(wrong)
    with pytest.raises(AssertionError):
        reader.follow(failing)
