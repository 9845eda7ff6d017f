"""The short guides and docs/write/testing.md are correct: their programs and commands work as described."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.docs.pages import Block, Reader, all_blocks

# The guides that need nothing but a server. They are followed in one directory, in the order of their names.
GUIDES = {
    "write": "events exceptions large-values long-runs parallel progress retries sagas secrets sign-off user-tasks",
    "run": "checkpoints client keys schedules",
    "versions": "new-versions",
    "repair": "find-a-run fix-a-bug stuck-runs",
}


# The pages have dozens of commands, and each starts a Python process.
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_task_pages_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """They share a server, so `lh work --deploy` stands for their `lh dev`."""
    pages = [repository / "docs" / folder / f"{name}.md" for folder, names in GUIDES.items() for name in names.split()]
    reader = Reader(tmp_path)
    try:
        reader.follow(Block("", "sh", "lh server start"))
        for page in sorted(pages, key=lambda page: page.name):
            for block in all_blocks(page):
                reader.follow(replace(block, text=block.text.replace("lh dev", "lh work --deploy")))
        # These two pages start no run.
        reader.type("lh schedules run mornings")
        reader.follow(Block("", "sh", "lh work --deploy sales.py"))
        reader.type("lh tasks start sell --var order=7 --wait")
        assert reader.redeployments.missing() == set()
        with reader.client() as client:
            results = [client.run(key).result(timeout=60) for key in ("march", "summer")]
            assert results == [9.5, True]
            assert client.run("monday").wait(timeout=60) == "COMPLETED"
    finally:
        reader.leave()


@pytest.mark.slow
def test_the_example_of_a_test_passes(repository: Path, tmp_path: Path) -> None:
    """The files of docs/write/testing.md. Its first command is repeated for the test on a server."""
    reader = Reader(tmp_path)
    page = all_blocks(repository / "docs/write/testing.md")
    for block in (*page, page[1]):
        reader.follow(block)
    assert "2 passed" in reader.printed
