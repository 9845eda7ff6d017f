"""docs/agents.md is correct: its programs and commands work as described, from an empty directory."""

from pathlib import Path

from littlehorse.client import Client
from littlehorse.config import LHConfig
from tests.docs.pages import Reader, blocks
from tests.support.driver import eventually


def client_of(reader: Reader) -> Client:
    """Returns a client of the reader's server."""
    host, _, port = reader.server.address.rpartition(":")
    config = LHConfig()
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
    return Client(config)


def test_the_example_can_be_followed(repository: Path, tmp_path: Path) -> None:
    """The refund happens after its approval."""
    page = (repository / "docs/agents.md").read_text(encoding="utf-8")
    example = page.partition("## Example")[2].partition("A program starts the agent")[0]
    reader = Reader(tmp_path)
    try:
        for block in blocks(example):
            if "user-tasks complete" in block.text:
                with client_of(reader) as client:
                    eventually(lambda client=client: list(client.user_tasks(group="office")), "the refund waits")
            reader.follow(block)
        with client_of(reader) as client:
            assert "refunded 0.0 with key" in client.run("first").result(str, timeout=30)
    finally:
        reader.leave()
