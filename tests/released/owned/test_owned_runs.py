"""The owners and the signatures that a release has stored still apply."""

import json
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Conflict, NotAllowed
from littlehorse.config import LHConfig
from littlehorse.workflow import Workflow
from tests.released import copies
from tests.released.noted.scenes import serving
from tests.released.owned import make, program
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS

# 0.2.0 had neither applications nor signed forms.
COMMITS = copies.releases_since("0.3.0")

pytestmark = [pytest.mark.locked, pytest.mark.parametrize("commit", COMMITS), pytest.mark.parametrize("end", make.ENDS)]


@pytest.fixture
def client(commit: str, end: str, tmp_path: Path) -> Iterator[Client]:
    """A client of a server with the saved run."""
    with running_server(copies.unpack(make.archive_of(commit, end), tmp_path)), Client() as client:
        yield client


def test_the_second_signature_needs_another_person(client: Client) -> None:
    form = make.form_of(client, "legal")
    for barred in ("requester", "controller"):
        with pytest.raises(NotAllowed, match=barred):
            form.complete(barred, program.SignOff(True))
    form.complete("counsel", program.SignOff(True))
    with serving(program.payout.task_functions()):
        assert client.run("payout").result(timeout=DEADLINE_SECONDS) == "controller and counsel"


@pytest.mark.usefixtures("client")
def test_the_export_has_a_stored_signature(commit: str, capsys: pytest.CaptureFixture[str]) -> None:
    """06/E-5770. For 0.3.0, which recorded no values, it does not claim that the signer saw the present values."""
    values = {"requester": "requester"} if commit in copies.releases_since("0.4.0") else None
    for selection in (["payout"], ["--earliest", "2020-01-01"]):
        with pytest.raises(SystemExit, match="0"):
            main(["signatures", "export", *selection, "--output", "json"])
        [signature] = json.loads(capsys.readouterr().out)["signatures"]
        assert (signature["signer"], signature["answer"]) == ("controller", {"approved": True})
        assert (signature["values"], signature["subject"], signature["changes"]) == (values, None, [])


def test_a_stored_signature_protects_the_values_of_its_run(client: Client) -> None:
    """06/E-5710."""
    run = client.run("payout")
    with pytest.raises(Conflict, match="A signed form covers"):
        run.set_variable("requester", "somebody")
    with pytest.raises(Conflict, match="A signed form covers"):
        run.rerun(make.form_of(client, "legal").form, variables={"requester": "somebody"})
    run.set_variable("requester", "somebody", force=True)
    assert run.variable("requester") == "somebody"


@pytest.mark.usefixtures("client")
def test_a_definition_keeps_its_owner() -> None:
    with LHConfig() as config, pytest.raises(grpc.RpcError, match="belongs to the application treasury"):
        config.stub().PutWfSpec(Workflow("payout", lambda thread: None).compile())
