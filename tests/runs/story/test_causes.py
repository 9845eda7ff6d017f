"""Errors are grouped by what people would call the same cause."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from littlehorse import model
from littlehorse._runs.fallback.messages import cause_of, has_cause, has_pasted_cause, pasted_cause
from littlehorse._runs.fallback.tracebacks import reason_of
from littlehorse._server.search.acknowledgements import Acknowledgement, acknowledgement_of
from littlehorse._server.search.failure_counts import Cause


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("HTTP 503", "HTTP 503"),
        ("request 4711 failed: HTTP 401", "request … failed: HTTP 401"),
        (
            "HTTPError: 503 Server Error for url: https://bank/4711",
            "HTTPError: 503 Server Error for url: https://bank/…",
        ),
        ("Client error '401 Unauthorized' for url 'https://bank/4711'", "Client error '401 Unauthorized' for url …"),
        ("Request failed with status code 404", "Request failed with status code 404"),
        ("[Errno 111] Connection refused", "[Errno 111] Connection refused"),
        ("card of order-4713: error 51, 3 attempts", "card of order-…: error 51, … attempts"),
        ("order 503 is missing", "order … is missing"),
        ("no mailbox ann.lee+7@mail.example.com.", "no mailbox …."),
        ("12345678x@example.com is blocked: HTTP 403", "… is blocked: HTTP 403"),
        ("postgres://shop@db.example.com is down", "postgres://shop@db.example.com is down"),
        ("KeyError: 'tea'", "KeyError: …"),
    ],
)
def test_codes_belong_to_the_cause(text: str, cause: str) -> None:
    """Ids, e-mail addresses, numbers and quoted values do not."""
    assert cause_of(text) == cause
    assert cause_of(cause) == cause


def test_repairs_of_earlier_releases_match() -> None:
    """Their causes have no codes; a cause without the class of the error matches, too."""
    for cause in ("Failed: HTTP 503", "Failed: HTTP …", "HTTP 503"):
        assert has_cause("Failed: HTTP 503", cause)
    assert not has_cause("Failed: HTTP 503", "Failed: HTTP 401")


ERROR = f'ConnectionError: the bank "a" does not answer, {"really " * 12}(HTTP 503)'
TRACEBACK = f'Traceback (most recent call last):\n  File "bank.py", line 3, in pay\n    call()\n{ERROR}'


@pytest.mark.parametrize(
    "pasted",
    [
        ERROR,
        f"pay: {ERROR}",
        f"Reason   it failed at pay, line 24: {ERROR}".replace(" not ", " not\n         "),
        f"it failed at wait: Child thread 1 failed with TASK_FAILURE: Task execution failed: {ERROR}",
        f"Child thread 1 failed with CHILD_FAILURE: Child thread 2 failed with TASK_FAILURE: {ERROR}",
        json.dumps(f"pay: {ERROR}"),
        json.dumps(TRACEBACK)[1:-1],
    ],
)
def test_a_pasted_error_has_the_cause_of_its_run(pasted: str) -> None:
    """The words before the error do not make the comparison end earlier."""
    assert has_pasted_cause(ERROR, ["pay"], pasted_cause(pasted))
    assert not has_pasted_cause(ERROR.replace("503", "401"), ["pay"], pasted_cause(pasted))


@pytest.mark.parametrize("pasted", ["the bank", f"ship: {ERROR}", f"it failed at ship: {ERROR}", f"OSError: {ERROR}"])
def test_a_part_or_another_step_is_another_cause(pasted: str) -> None:
    """Only the steps of the run may precede its error."""
    assert not has_pasted_cause(ERROR, ["pay"], pasted_cause(pasted))


PARENTS = "Child WfRun failed: Child thread 1 failed with CHILD_FAILURE: Child WfRun failed: Task execution failed: "
LONG = f"ConnectionError: order 7 {'is late and ' * 20}got HTTP 503."


@pytest.mark.parametrize("error", [PARENTS + ERROR, PARENTS * 3 + ERROR, LONG, PARENTS + LONG * 4])
@pytest.mark.parametrize("form", ["{}", "pay: {}", "it failed at pay, line 3: {}"])
def test_a_repair_compares_the_whole_error(error: str, form: str) -> None:
    """Neither the words about parent runs nor a long text hide a code at the end."""
    cause = pasted_cause(form.format(error))
    assert has_pasted_cause(error.replace("order 7", "order 4711"), ["pay"], cause)
    assert not has_pasted_cause("402".join(error.rsplit("503", 1)), ["pay"], cause)


@pytest.mark.parametrize("error", [LONG * 3, f"{LONG} in '{'a body ' * 90}'", LONG * 20, f"{LONG} {'遅' * 400}"])
@pytest.mark.parametrize("length", [300, 500, 3000])
def test_a_shortened_error_is_compared_as_far_as_it_is_shown(error: str, length: int) -> None:
    """The end of the text depends on the length of its ids."""
    cause = pasted_cause(f"pay: {error[:length]}…" if len(error) > length else error)
    assert has_pasted_cause(error.replace("order 7", "order 4711"), ["pay"], cause)
    assert not has_pasted_cause(error.replace("503", "402"), ["pay"], cause)


@pytest.mark.parametrize("error", [PARENTS + ERROR, LONG])
def test_cut_causes_still_match(error: str) -> None:
    """Stored repairs have them, and the dashboard repairs the runs that it has counted under one."""
    general = error.replace("thread 1", "thread …").replace('"a"', "…").replace("order 7", "order …")
    for cause in (general[:160], f"pay: {general}"[:160], pasted_cause(cause_of(error))):
        assert has_pasted_cause(error, ["pay"], cause)


@pytest.mark.parametrize("error", ["ValueError: bad card\nsecond line", "ValueError: zu spät\t7", r"OSError: C:\new"])
def test_escapes_of_json_are_decoded(error: str) -> None:
    """An error with backslashes of its own matches as well."""
    for pasted in (error, json.dumps(error), json.dumps(error)[1:-1]):
        assert has_pasted_cause(reason_of(error), [], pasted_cause(pasted))


def test_the_words_about_parents_do_not_shorten_a_cause() -> None:
    """An acknowledgement of an earlier release, which counted them, still covers both errors."""
    causes = [
        Cause("top", model.ERROR, "mid", "", cause_of(PARENTS + ERROR.replace("503", code))) for code in ("503", "402")
    ]
    assert causes[0] != causes[1]
    known = {replace(causes[0], cause=causes[0].cause[:160]): Acknowledgement(1, "ann")}
    assert all(acknowledgement_of(cause, known, first_ms=0, last_ms=0) for cause in causes)


@pytest.mark.parametrize(("hours", "is_covered"), [(0, True), (23, True), (25, False)])
def test_an_acknowledgement_covers_the_failures_of_one_day(hours: int, is_covered: bool) -> None:
    """07/E-7902"""
    cause = Cause("order", model.ERROR, "charge", "", "ConnectionError")
    found = acknowledgement_of(cause, {cause: Acknowledgement(0, "ann")}, first_ms=0, last_ms=hours * 3_600_000)
    assert (found is not None) == is_covered
