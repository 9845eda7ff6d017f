"""docs/write/agents.md is correct: its programs and commands work as described, from an empty directory."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.agents.conftest import provider as provider
from tests.agents.provider import Provider
from tests.docs.pages import Block, Reader, blocks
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


@pytest.mark.slow
@pytest.mark.parametrize("section", ["OpenAI Agents SDK", "LangGraph", "Any other library"])
def test_the_same_commands_run_the_other_programs(
    section: str, repository: Path, tmp_path: Path, provider: Provider
) -> None:
    """Each is also deployed while its refund waits, and the replay after that repeats no request to the model."""
    page = (repository / "docs/write/agents.md").read_text(encoding="utf-8")
    first, develop, start, approve = list(blocks(page))[:4]
    program = next(blocks(page.partition(f"## {section}\n")[2]))
    provider.script = [[("refund", {"number": "7", "amount": 9.5})]]
    reader = Reader(tmp_path)
    try:
        for block in (Block(first.above, "python", program.text), develop, start):
            reader.follow(block)
        assert reader.redeployments.missing() == set()
        with reader.client() as client:
            (form,) = eventually(lambda: list(client.user_tasks(group="office")), "the refund waits", 120)
            reader.redeployments.redeploy("support.py")
            reader.follow(replace(approve, text=approve.text.replace("first/1-1", form.id)))
            assert "refunded 9.5 with key" in client.run("first").result(str, timeout=120)
        assert [request.turn for request in provider.requests] == [0, 1]
    finally:
        reader.leave()
