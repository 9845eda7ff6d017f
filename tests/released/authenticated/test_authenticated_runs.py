"""What a release has stored about people, their forms and deployments still applies."""

import base64
import json
import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from unittest import mock

import grpc
import pytest

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest, SearchInboxRequest
from littlehorse._values.notes.messages import data_of_message
from littlehorse.client import Conflict, NotAllowed
from littlehorse.client.catalog.signature_export import UNCHECKED
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.staff import ISSUER, Staff
from tests.released import copies
from tests.released.authenticated import make, program
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.locked


@pytest.fixture(scope="module", params=make.ARCHIVES.names())
def archive(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make.ARCHIVES.provide(request.param, tmp_path_factory.mktemp("archive"))


@pytest.fixture
def folder(archive: Path, tmp_path: Path) -> Path:
    return copies.unpack(archive, tmp_path)


@pytest.fixture
def staff(folder: Path) -> Iterator[Staff]:
    """The callers of a server with the saved runs."""
    with make.with_staff(partial(running_server, folder)) as (_, staff):
        yield staff


def test_the_starter_and_the_first_signer_are_barred_under_new_names(staff: Staff) -> None:
    """06/E-5700, E-5701, E-5720."""
    run = staff.client("ops").run("purchase")
    form = open_form(run, "legal")
    assert base64.b64decode(staff.shown("bob", form).task.results["invoice"].str) == program.INVOICE
    for name, reason in (("rita", "is excluded"), ("ann", "has answered a related form")):
        staff.register(f"{name}-married", f"subject-of-{name}")
        with pytest.raises(NotAllowed, match=reason):
            staff.answer(f"{name}-married", form, program.Approval(True))
    staff.answer("bob", form, program.Approval(True))
    with make.workers(staff):
        assert run.result(timeout=DEADLINE_SECONDS) == ["rita", "ann", "bob", "90000 EUR to Acme, 4711, roof, A-17"]


def test_a_signature_keeps_its_account_its_values_and_their_changes(staff: Staff, folder: Path) -> None:
    """06/E-5705, E-5710, E-5712, E-5770. A later export may have more fields."""
    [released] = json.loads((folder / make.EXPORT).read_text())["signatures"]
    [signature] = json.loads(make.exported(staff))["signatures"]
    released["unchecked"] = UNCHECKED  # it describes the export, and is not stored
    assert {field: signature[field] for field in released} == released
    assert (signature["issuer"], signature["subject"]) == (ISSUER, "subject-of-ann")
    assert signature["values"]["euros"] == 900
    run = staff.client("ops").run("purchase")
    waiting = staff.shown("bob", open_form(run, "legal"))
    assert {shown.name: data_of_message(shown.value) for shown in waiting.changed_values} == {"euros": 90_000}
    [forced] = waiting.forced_changes
    assert (forced.principal, forced.name, forced.before.int, forced.value.int) == ("boss", "euros", 900, 90_000)
    with pytest.raises(Conflict, match="A signed form covers"):
        run.set_variable("vendor", "Bolt")


def test_forms_stay_with_their_people_and_keep_their_files(staff: Staff) -> None:
    """06/E-5740, E-5750, E-5752, E-5755."""
    client = staff.client("ops")
    [handed_over] = staff.call("ann", "SearchInbox", SearchInboxRequest(list="HANDED_OVER")).tasks
    assert (handed_over.hand_over.sender, handed_over.hand_over.recipient) == ("ann", "bob")
    returned = staff.shown("cem", open_form(client.run("refused"), "clerks"))
    assert (returned.task.user_id, returned.refused_answer.user) == ("cem", "cem")
    for key, name in (("handed-over", "bob"), ("refused", "cem")):
        form = open_form(client.run(key), "clerks")
        answer = ChangeInboxTaskRequest(action="COMPLETE", results=staff.shown(name, form).task.results)
        answer.results["euros"].int = 40
        make.change(staff, name, form, answer)
        with make.workers(staff):
            assert client.run(key).result(timeout=DEADLINE_SECONDS) == program.INVOICE


def test_only_a_higher_release_replaces_the_hotfix(staff: Staff) -> None:
    """02/E-5400, E-5401, E-5404."""
    for release, price in ((make.RELEASE - 1, "hotfix"), (make.RELEASE, "hotfix"), (make.RELEASE + 1, "released")):
        make.deploy_with(program.released_price, release)
        assert staff.client("ops").start("price").result(timeout=DEADLINE_SECONDS) == price


@pytest.mark.usefixtures("staff")
def test_the_application_stays_closed_to_another_key() -> None:
    """08/E-5410."""
    with (
        mock.patch.dict(os.environ, LHC_CODE_KEY="key-of-another-application"),
        pytest.raises(grpc.RpcError, match="purchasing is closed"),
    ):
        make.deploy_with(program.released_price, make.RELEASE + 1)
