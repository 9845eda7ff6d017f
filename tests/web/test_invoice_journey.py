"""An invoice with a PDF passes two departments, in Chromium and with a real OpenID provider.

Between the signatures, two operators try every way of changing its amount. Only Sam may override signatures.
"""

from __future__ import annotations

import base64
import csv
import hashlib
import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.support.driver import eventually
from tests.web.company import Company, company
from tests.web.dashboard.chromium import chromium

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

PDF = b"%PDF-1.4\n% Acme, 900 euros \xe2\xe3\xcf\xd3\n%%EOF\n"
PHONE = {"viewport": {"width": 390, "height": 800}, "is_mobile": True, "has_touch": True}
GROUPS = {
    "rita": ["staff", "buyers", "finance"],
    "ann": ["staff", "finance", "legal"],
    "bob": ["staff", "legal"],
    "olga": ["operators"],
    "sam": ["operators", "supervisors"],
    "audrey": ["auditors"],
    "tom": ["task-readers"],
}
RIGHTS = {
    "staff": "inbox",
    "buyers": "requester:invoice",
    "operators": "all:read,workflow:run",
    "supervisors": "override-signatures",
    "auditors": "auditor",
    "task-readers": "user-task:read",
}
OVERRIDE = "Override the signatures"
SIGNED = "signed form"
"""Every refusal mentions it."""


def form_address(office: Company, run: str, owner: str) -> str:
    """Waits until a run has an open form for a user or a group, and returns the address of its page."""

    def open_forms() -> list[str]:
        tasks = json.loads(office.lh("admin", f"user-tasks list {run} -o json"))["results"]
        owned = (task for task in tasks if owner in (task.get("userId"), task.get("userGroup")))
        return [task["id"]["userTaskGuid"] for task in owned if task["status"] != "DONE"]

    return f"inbox?run={run}&task={eventually(open_forms, 'the form opens')[0]}"


def await_failure(office: Company, run: str) -> None:
    eventually(lambda: json.loads(office.lh("admin", f"runs get {run} -o json"))["status"] == "ERROR", "booking fails")


def downloaded(page: Any, link: str | re.Pattern[str], file_name: str = "") -> Path:
    with page.expect_download() as download:
        page.get_by_role("link", name=link, exact=True).first.click()
    assert download.value.suggested_filename.endswith(file_name)
    return Path(download.value.path())


def finish(page: Any, button: str = "Done") -> None:
    page.locator("article").get_by_role("button", name=button).click()
    page.locator(".saved").wait_for()


def sign(page: Any) -> None:
    """Reads the invoice, and approves it."""
    page.get_by_text("rita asks for a signature").wait_for()
    assert downloaded(page, re.compile(r"^acme\.pdf"), "acme.pdf").read_bytes() == PDF
    finish(page, "Approve and sign")


def fits_the_screen(page: Any) -> bool:
    return bool(page.evaluate("document.documentElement.scrollWidth") <= page.viewport_size["width"])


def override(dialog: Any, button: str) -> None:
    """Submits a change, reads its refusal, and submits it again with force."""
    assert dialog.get_by_label(OVERRIDE).count() == 0
    dialog.get_by_role("button", name=button).click()
    dialog.get_by_role("alert").get_by_text(SIGNED).wait_for()
    dialog.get_by_label(OVERRIDE).check()
    dialog.get_by_role("button", name=button).click()


def correct(page: Any, euros: int) -> Any:
    """Returns the dialog."""
    page.get_by_role("combobox", name=re.compile("^Correct")).select_option("euros")
    dialog = page.locator(".inline-form", has_text="Correct it")
    dialog.get_by_role("textbox", name="euros").fill(str(euros))
    override(dialog, "Correct it")
    return dialog


def rerun(page: Any, euros: int) -> Any:
    """Returns the dialog."""
    page.get_by_role("button", name="Rerun from here").click()
    dialog = page.get_by_role("group", name="Rerun from here")
    dialog.get_by_label("Change").select_option("euros")
    dialog.get_by_role("textbox", name="euros").fill(str(euros))
    override(dialog, "Start the rerun")
    return dialog


def repair(page: Any, office: Company, run: str, euros: int, *, is_forced: bool) -> None:
    """Reruns all failed runs with the present amount of this one."""
    present = json.loads(office.lh("admin", f"variables get {run} euros -o json"))["value"]["int"]
    page.goto(f"{office.url}#/repair?workflow=invoice&status=ERROR&does=rerun&step=book&var.euros={present}")
    page.get_by_label("Change").select_option("euros")
    page.get_by_role("textbox", name="euros").fill(str(euros))
    page.get_by_label("Force it").set_checked(is_forced)
    page.get_by_role("button", name="Rerun it").click()


def latest_rerun(office: Company, run: str) -> str:
    rerun = eventually(lambda: re.search(r"It was rerun as (\S+)", office.lh("admin", f"runs describe {run}")), "rerun")
    await_failure(office, rerun[1])
    return rerun[1]


def submit_and_sign_for_finance(office: Company, browser: Any) -> None:
    office.lh("rita", "runs start invoice --id march --var supplier=Acme --var euros=900")
    rita = office.sign_in(browser, "rita", form_address(office, "march", "rita"), **PHONE)
    rita.get_by_label("Invoice").set_input_files({"name": "acme.pdf", "mimeType": "application/pdf", "buffer": PDF})
    rita.get_by_text("acme.pdf").wait_for()
    assert fits_the_screen(rita)
    finish(rita)
    finance = form_address(office, "march", "finance")
    rita.goto(f"{office.url}#/{finance}")
    rita.get_by_text("rita is excluded").wait_for()
    rita.context.close()

    ann = office.sign_in(browser, "ann", finance)
    sign(ann)
    ann.context.close()
    await_failure(office, "march")


def fail_to_change_the_amount(office: Company, browser: Any) -> None:
    """Olga is refused without force, and lacks the right to force."""
    olga = office.sign_in(browser, "olga", "run?id=march")
    for change in (correct, rerun):
        dialog = change(olga, 90_000)
        dialog.get_by_role("alert").get_by_text("override-signatures").wait_for()
        dialog.get_by_role("button", name="Cancel").click()
    assert SIGNED in office.refusal("olga", "runs rescue march --result 90000")
    assert "override-signatures" in office.refusal("olga", "runs rescue march --result 90000 --force")
    repair(olga, office, "march", 90_000, is_forced=False)
    olga.get_by_text(SIGNED).first.wait_for()
    repair(olga, office, "march", 90_000, is_forced=True)
    olga.get_by_text("override-signatures").first.wait_for()
    olga.context.close()

    assert office.lh("admin", "runs count invoice").split()[0] == "1"
    [signature] = json.loads(office.lh("audrey", "signatures export -o json"))["signatures"]
    assert (signature["values"]["euros"], signature["changes"]) == (900, [])


def force_changes(office: Company, browser: Any) -> str:
    """Sam raises the amount in four steps. Returns the run that goes on."""
    sam = office.sign_in(browser, "sam", "run?id=march")
    correct(sam, 910)
    sam.get_by_role("alert").get_by_text("sam changed euros from 900 to 910").wait_for()
    rerun(sam, 920)
    second = latest_rerun(office, "march")
    repair(sam, office, second, 930, is_forced=True)
    third = latest_rerun(office, second)
    sam.context.close()
    assert SIGNED in office.refusal("sam", f"runs rescue {third} --result 940")
    office.lh("sam", f"runs rescue {third} --result 940 --override-signatures")
    return third


def sign_for_legal(office: Company, browser: Any, run: str) -> None:
    """Bob sees every change on a phone. Nobody can answer for Ann, who has signed already."""
    legal = form_address(office, run, "legal")
    for_ann = f"user-tasks complete {run}/{legal.rpartition('=')[2]} --user ann --result approved=true"
    assert "ann has answered" in office.refusal("admin", for_ann)
    bob = office.sign_in(browser, "bob", legal, **PHONE)
    bob.locator("section.signatures").get_by_text("Signed by ann").wait_for()
    warning = bob.locator(".changed-values").inner_text()
    assert [word for word in ("sam", "900", "910", "920", "930", "Book") if word not in warning] == []
    assert fits_the_screen(bob)
    sign(bob)
    bob.context.close()


def audit(office: Company, browser: Any, run: str) -> None:
    audrey = office.sign_in(browser, "audrey", f"run?id={run}", **PHONE)
    audrey.get_by_text("Signed by bob").wait_for()
    audrey.get_by_role("alert").get_by_text("Values were changed after a signature").wait_for()
    assert fits_the_screen(audrey)
    ann, bob = signatures = json.loads(downloaded(audrey, "JSON").read_text())["signatures"]
    with downloaded(audrey, "CSV").open(encoding="utf-8-sig", newline="") as table:
        rows = [(row["signer"], row["is_changed_after_signature"]) for row in csv.DictReader(table)]
    assert rows == [("ann", "yes"), ("bob", "no")]

    assert (ann["values"]["euros"], bob["values"]["euros"]) == (900, 930)
    assert [(change["kind"], change["by"], change["value"]) for change in ann["changes"]] == [
        ("correction", "sam", 910),
        ("rerun", "sam", 920),
        ("rerun", "sam", 930),
        ("supplied_result", "sam", 940),
    ]
    for signature in signatures:
        assert (signature["subject"], signature["started_by"]) == (signature["signer"], "rita")
        file = {"name": "acme.pdf", "content": {"size": len(PDF), "sha256": hashlib.sha256(PDF).hexdigest()}}
        assert (signature["values"]["supplier"], signature["values"]["upload.invoice"]) == ("Acme", file)
    assert json.loads(office.lh("audrey", f"signatures export {run} -o json"))["signatures"] == signatures
    for user in ("bob", "tom"):
        assert "permission" in office.refusal(user, "signatures export").lower()

    day = ann["time"][:10]
    audrey.goto(f"{office.url}#/signatures?from={day}&to={bob['time'][:10]}")
    audrey.get_by_role("list", name="Signatures of the period").get_by_text("Signed by bob").wait_for()
    assert "An operator had changed euros" in audrey.get_by_role("listitem").filter(has_text="by bob").inner_text()
    assert fits_the_screen(audrey)
    period = json.loads(downloaded(audrey, "Download JSON").read_text())["signatures"]
    assert [signature for signature in period if signature["run"] == run] == signatures


def name_the_actor(office: Company, browser: Any, pdf: Path) -> None:
    """An administrator answers the forms of another invoice on behalf of staff."""
    office.lh("rita", "runs start invoice --id april --var supplier=Acme --var euros=5")
    for owner, user, results in (
        ("rita", "rita", f"--file invoice={pdf}"),
        ("finance", "ann", "--result approved=true"),
    ):
        task = form_address(office, "april", owner).rpartition("=")[2]
        office.lh("admin", f"user-tasks complete april/{task} --user {user} {results}")
    assert "admin on behalf of ann" in office.lh("audrey", "runs describe april")
    office.sign_in(browser, "audrey", "run?id=april").get_by_text("Signed by admin on behalf of ann").wait_for()
    [signature] = json.loads(office.lh("audrey", "signatures export april -o json"))["signatures"]
    assert (signature["signer"], signature["actor"], signature["subject"]) == ("ann", "admin", "admin")
    assert signature["values"]["upload.invoice"]["name"] == "april.pdf"


def test_no_change_of_a_signed_amount_goes_unnoticed(tmp_path: Path) -> None:
    """06/E-5770, E-5771, E-5773, E-5775, E-6502, E-6524."""
    program = Path(__file__).with_name("invoices.py")
    with company(tmp_path, GROUPS, RIGHTS) as office, office.working(program), chromium() as browser:
        submit_and_sign_for_finance(office, browser)
        fail_to_change_the_amount(office, browser)
        run = force_changes(office, browser)
        sign_for_legal(office, browser, run)
        assert json.loads(office.lh("admin", f"runs result {run}")) == "940 euros to Acme, signed by ann and bob"
        audit(office, browser, run)
        (tmp_path / "april.pdf").write_bytes(PDF)
        name_the_actor(office, browser, tmp_path / "april.pdf")


def test_the_page_of_a_run_offers_its_files(tmp_path: Path) -> None:
    """06/E-6502. Rolf may read runs, but not export signatures."""
    report, scan = PDF + bytes(range(256)), PDF + bytes(200)
    file = {"name": "März.pdf", "content": base64.b64encode(report).decode()}
    inputs = tmp_path / "inputs.json"
    inputs.write_text(json.dumps({"report": file, "scan": base64.b64encode(scan).decode(), "euros": 5}))
    groups, rights = GROUPS | {"rolf": ["readers"]}, RIGHTS | {"readers": "workflow:read"}
    program = Path(__file__).with_name("invoices.py")
    with company(tmp_path, groups, rights) as office, office.working(program), chromium() as browser:
        office.lh("admin", f"runs start filing --id may --input {inputs}")
        form_address(office, "may", "legal")
        office.lh("admin", "variables set may euros 6 --override-signatures")
        rolf = office.sign_in(browser, "rolf", "run?id=may", **PHONE)
        assert downloaded(rolf, "Download März.pdf", "März.pdf").read_bytes() == report
        assert downloaded(rolf, re.compile("Download PDF"), ".pdf").read_bytes() == scan
        assert fits_the_screen(rolf)
        assert file["content"][:40] not in rolf.get_by_text("Started").first.inner_text()
        rolf.get_by_role("alert").get_by_text("changed euros from 5 to 6").wait_for()
        assert rolf.get_by_text("Export as").count() == 0
