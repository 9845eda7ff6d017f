"""Agents that a release has left at a form continue, and repeat none of their recorded steps."""

from pathlib import Path

import pytest

from littlehorse.client import Client
from tests.released import copies
from tests.released.journals import make, program
from tests.released.noted.scenes import serving
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS

EDITED_APPROVAL = {"approved": True, "arguments": '{"euros": 40}'}

pytestmark = pytest.mark.locked


@pytest.fixture(scope="module", params=make.ARCHIVES.names())
def archive(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make.ARCHIVES.provide(request.param, tmp_path_factory.mktemp("archive"))


@pytest.mark.parametrize(
    ("key", "answer", "result", "turns"),
    [
        pytest.param("loop", EDITED_APPROVAL, ["planned", "found 7", "refunded 40"], [], id="loop"),
        pytest.param("openai", EDITED_APPROVAL, "Done: found 7; refunded 40", [2], id="openai"),
        pytest.param(
            "graph",
            {"answer": "40"},
            {"parts": ["Where is my tea?", "planned", "found 7", "refunded 40"]},
            [],
            id="graph",
        ),
    ],
)
def test_an_agent_continues_after_its_form(
    archive: Path, key: str, answer: dict[str, object], result: object, turns: list[int], tmp_path: Path
) -> None:
    """11/E-5600, E-5612, E-5621. `turns` are the requests that the model still gets."""
    program.EFFECTS.clear()
    with make.local_provider() as provider, running_server(copies.unpack(archive, tmp_path)), Client() as client:
        run = client.run(key)
        make.form_of(run).complete("ada", answer)
        with serving(make.AGENTS[key]().tasks):
            assert run.result(timeout=DEADLINE_SECONDS) == result
    assert program.EFFECTS == ["refunded 40"]
    assert [request.turn for request in provider.requests] == turns
