"""Runs that a release has left with settings, services, argument bindings and recorded values continue."""

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.client import Client
from littlehorse.durable import deploy, workflow
from tests.released import copies
from tests.released.configured import program, scenes
from tests.released.noted.scenes import serving
from tests.released.saving import running_server

SECONDS = 60

pytestmark = [
    pytest.mark.locked,
    pytest.mark.parametrize("commit", copies.PINNED_RELEASES.values()),
]


@pytest.fixture
def client(commit: str, has_key: bool, tmp_path: Path) -> Iterator[Client]:
    """A client of a server with the saved runs."""
    folder = copies.unpack(scenes.archive_of(commit, has_key), tmp_path)
    program.BOOKINGS[:] = json.loads((folder / "bookings.json").read_text())
    with running_server(folder, has_key=has_key), Client() as client:
        yield client


async def successor() -> str:
    """Stands for a later version of any workflow."""
    return await program.book("the stored code was not used")


@pytest.mark.parametrize("has_key", [pytest.param(False, id="no key"), pytest.param(True, id="key")])
def test_open_runs_finish_without_a_deployment(client: Client, has_key: bool) -> None:
    """With a key, the worker has other source; 03/E-2481, E-3314."""
    functions = scenes.functions_of(*scenes.WORKFLOWS)
    if has_key:
        for flow in scenes.WORKFLOWS:
            functions |= workflow(name=flow.name)(successor).compile().steps
    expected = {scenes.key_of(moment, flow): text for moment in scenes.MOMENTS for flow, text in scenes.RESULTS.items()}
    with serving(functions):
        for key in expected:
            client.run(key).send_event("go")
        (form,) = client.run("answer").user_tasks()
        form.complete("ada", {"pin": "1234"})
        assert {key: client.run(key).result(timeout=SECONDS) for key in expected} == expected
        assert client.run("answer").wait(SECONDS) == "COMPLETED"
    bookings = Counter(text for text in program.BOOKINGS if "token" not in text)
    assert bookings == dict.fromkeys(expected, 2) | {"pin 1234": 1}


@pytest.mark.parametrize("has_key", [pytest.param(True, id="key")])
def test_a_rescue_with_a_fix_replays_the_recorded_values(client: Client) -> None:
    """The fix changes a statement that the run has passed, and gets the same random values and the same time."""
    (token,) = (text for text in program.BOOKINGS if text.startswith("token"))
    deploy(program.with_tape_corrected)
    with serving(scenes.functions_of(program.with_tape_corrected)):
        client.run("tape").rescue(migrate=True)
        assert client.run("tape").result(timeout=SECONDS) == f"{token} 3"
    assert [text for text in program.BOOKINGS if "token" in text] == [token, "after the token"]
