"""Errors are grouped by what people would call the same cause."""

from __future__ import annotations

import json

import pytest

from littlehorse.story.error_causes import cause_of, has_cause, has_pasted_cause, pasted_cause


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
