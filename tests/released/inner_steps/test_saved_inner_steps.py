"""Agents that a release has left at a form inside or after a tool continue, and repeat no step and no verdict."""

from pathlib import Path

import pytest

from littlehorse.client import Client
from tests.released import copies
from tests.released.inner_steps import make
from tests.released.journals.make import form_of, local_provider
from tests.released.journals.program import EFFECTS
from tests.released.noted.scenes import serving
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS

EDITED_APPROVAL = {"approved": True, "arguments": '{"euros": 40}'}
ANSWERS = {"guarded": EDITED_APPROVAL, "asking": {"answer": "40"}, "supervisor": EDITED_APPROVAL}

pytestmark = pytest.mark.locked


@pytest.fixture(scope="module", params=make.ARCHIVES.names())
def archive(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make.ARCHIVES.provide(request.param, tmp_path_factory.mktemp("archive"))


@pytest.mark.parametrize("key", ANSWERS)
def test_an_agent_continues_after_its_form(archive: Path, key: str, tmp_path: Path) -> None:
    """11/E-6605, 11/E-6604: the model gets only its last request."""
    EFFECTS.clear()
    with local_provider() as provider, running_server(copies.unpack(archive, tmp_path)), Client() as client:
        run = client.run(key)
        form_of(run).complete("ada", ANSWERS[key])
        with serving(make.AGENTS[key]().tasks):
            assert run.result(timeout=DEADLINE_SECONDS).endswith("refunded 40")
    assert EFFECTS == ["refunded 40"]
    assert [request.turn for request in provider.requests] == [2]
