"""Whoever may sign a form sees its values, and nobody else sees the masked ones."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from littlehorse._values.notes.messages import data_of_message
from littlehorse.client import UserTask
from littlehorse.client.catalog.signature_export import Selection, read_page
from littlehorse.durable import ask_signed, started_by, workflow
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.programs import Consent
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.support.driver import DEADLINE_SECONDS, eventually

RIGHTS = {
    "clerk": "inbox:a",
    "supervisor": "user-task:all",
    "auditor": "all:read",
}


@dataclass
class Applicant:
    name: str
    national_id: str


@workflow(masked=["applicant.national_id", "salary"])
async def credit(applicant: Applicant, salary: int, euros: int) -> bool:
    signed = await ask_signed(Consent, group="a", shows=["applicant", "salary", "euros"], exclude=started_by())
    return signed.answer.given


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("staff")


@pytest.fixture(scope="module")
def staff(folder: Path) -> Iterator[Staff]:
    with staff_of(folder, credit) as staff:
        for name, rights in RIGHTS.items():
            assert staff.lh("admin", "principals", "put", name, "--acl", rights) == 0
        yield staff


def values_for(staff: Staff, name: str, form: UserTask) -> dict[str, Any]:
    return {it.name: data_of_message(it.value) for it in staff.shown(name, form).title_values}


def test_only_signers_see_masked_values_and_the_audit_log_records_that(staff: Staff, folder: Path) -> None:
    """06/E-7163, E-8105. Rita has all rights, but is excluded."""
    run = staff.client("rita").start(credit, Applicant("Zelda", "ID-17"), 5_000, 900)
    form = open_form(run, "a")
    whole = {"applicant": {"name": "Zelda", "national_id": "ID-17"}, "salary": 5_000, "euros": 900}
    masked = {"applicant": {"name": "Zelda", "national_id": "*****"}, "salary": "*****", "euros": 900}
    assert values_for(staff, "auditor", form) == values_for(staff, "rita", form) == masked
    assert values_for(staff, "clerk", form) == values_for(staff, "supervisor", form) == whole

    def disclosures() -> list[Any]:
        lines = map(json.loads, (folder / "audit.log").read_text().splitlines())
        return [(it["identity"], it["names"]) for it in lines if it["event"] == "disclosure"]

    eventually(lambda: len(disclosures()) == 2, "the audit log has both")
    assert disclosures() == [(name, ["applicant", "salary"]) for name in ("clerk", "supervisor")]

    staff.answer("supervisor", form, Consent(True))
    assert run.result(timeout=DEADLINE_SECONDS) is True
    assert values_for(staff, "clerk", form) == masked
    [entry] = read_page(lambda rpc, request: staff.call("auditor", rpc, request), Selection(run.wf_run_id)).signatures
    assert entry["values"] == masked
    assert entry["remark"] == "The form showed its signer these masked values in full: applicant, salary."
