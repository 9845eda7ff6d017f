"""Agents find what their steps changed under a release, and continue its conversations."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.client import Client
from tests.released import copies
from tests.released.agent_state import make, program
from tests.released.journals.make import form_of, local_provider
from tests.released.noted.scenes import serving
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.locked


@pytest.fixture(params=make.ARCHIVES.names())
def client(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Client]:
    """A client of a server on a copy of an archive."""
    with running_server(copies.unpack(make.ARCHIVES.provide(request.param, tmp_path), tmp_path)), Client() as client:
        yield client


def test_every_kind_of_change_is_restored(client: Client) -> None:
    """11/E-6616, E-6619."""
    program.EFFECTS.clear()
    run = client.run("changes")
    form_of(run).complete("ada", {"approved": True})
    with serving(program.with_changes().tasks):
        assert run.result(timeout=DEADLINE_SECONDS) == {
            "prepared": r"(1, b'\xff')",
            "cart": ["tea"],
            "is_same": True,
            "counts": {"tea": 2},
            "recent": [2, 3, 2],
            "drafts": {},
            "account": ["1.10", True],
            "report": "ordered",
            "ticket": 2,
            "http": ["north", "s-1"],
        }
    assert program.EFFECTS == []


def test_a_rescue_repeats_only_the_failed_tool(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    program.EFFECTS.clear()
    monkeypatch.setitem(program.BANK, "is_open", True)
    run = client.run("failure")
    run.rescue()
    with serving(program.with_failure().tasks):
        assert run.result(timeout=DEADLINE_SECONDS) == ["reserved", "paid"]
    assert program.EFFECTS == ["paid"]


@pytest.mark.parametrize(
    ("key", "result"),
    [
        ("openai", "Done: found [7]; found [7, 8]"),
        ("pydantic", "Done: found 7; found 8"),
        ("graph", {"parts": ["Where is my tea?", "answered", "And my cup?", "answered"]}),
    ],
    ids=list(make.CONVERSING),
)
def test_a_conversation_continues(client: Client, key: str, result: object) -> None:
    inputs = {"prompt": "And my cup?", "conversation": client.run(key).variable("conversation")}
    with local_provider() as provider, serving(make.CONVERSING[key]().tasks):
        provider.script = [make.FIRST_TURN, [("find_order", {"number": 8})]]
        assert client.start(key, inputs=inputs).result(timeout=DEADLINE_SECONDS) == result
