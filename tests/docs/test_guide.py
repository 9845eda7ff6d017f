"""docs/guide.md is correct: its programs and commands work as described, from an empty directory."""

from pathlib import Path

import pytest

from littlehorse.config import LHConfig
from littlehorse.model import LHStatus, WfRunId
from tests.docs.pages import Reader, blocks
from tests.support.driver import eventually

# Final status of the runs that the page starts by name. `stuck` waits for an event that is never sent.
ENDS = {
    "first": LHStatus.COMPLETED,
    "by-curl": LHStatus.COMPLETED,
    "second": LHStatus.COMPLETED,
    "summer": LHStatus.COMPLETED,
    "monday": LHStatus.COMPLETED,
    "stuck": LHStatus.RUNNING,
}


# The page has dozens of commands, and each starts a Python process.
@pytest.mark.timeout(400)
def test_the_guide_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """Every block after the installation, in order."""
    page = (repository / "docs/guide.md").read_text(encoding="utf-8").partition("## Start a server")[2]
    reader = Reader(tmp_path)
    try:
        for block in blocks(page):
            reader.follow(block)
        host, _, port = reader.server.address.rpartition(":")
        config = LHConfig()
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        stub = config.stub()

        def ends() -> dict[str, int]:
            return {name: stub.GetWfRun(WfRunId(id=name)).status for name in ENDS}

        eventually(lambda: ends() == ENDS, "the runs have ended as the page says")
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
