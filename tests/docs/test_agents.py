"""docs/write/agents.md is correct: its programs and commands work as described, from an empty directory."""

from pathlib import Path

import pytest

from tests.docs.pages import Reader, blocks
from tests.support.driver import eventually


@pytest.mark.slow
def test_the_example_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """The refund happens after its approval."""
    page = (repository / "docs/write/agents.md").read_text(encoding="utf-8")
    example = page.partition("## Pydantic AI")[2].partition("A program starts the agent")[0]
    reader = Reader(tmp_path)
    try:
        for block in blocks(example):
            if "user-tasks complete" in block.text:
                with reader.client() as client:
                    eventually(lambda client=client: list(client.user_tasks(group="office")), "the refund waits")
            reader.follow(block)
        with reader.client() as client:
            assert "refunded 0.0 with key" in client.run("first").result(str, timeout=30)
        assert reader.redeployments.missing() == set()
    finally:
        reader.leave()
