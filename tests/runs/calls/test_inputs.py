"""A run keeps the input with which it was started (03/E-2600)."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from pydantic import SecretStr

from littlehorse.client import Client, Run
from tests.runs.calls import shapes
from tests.runs.calls.conftest import Lh, ended, waiting
from tests.web.dashboard.conftest import Browser


def input_of(browser: Browser, run: Run[Any]) -> Any:
    return browser.request("GET", f"/v1/runs/{run.id}/calls").json["input"]


def start_like(browser: Browser, run: Run[Any], workflow: str, id: str) -> int:
    """Submits the unchanged form for another run with the input of a run, and returns the status."""
    form = {"request": {"wfSpecName": workflow, "id": id}, "texts": {}, "like": run.id}
    headers = {"origin": f"http://{browser.host}", "content_type": "application/json", "x_littlehorse_dashboard": "1"}
    return browser.request("POST", "/api/form/RunWf", json.dumps(form).encode(), **headers).status


def test_another_run_gets_the_same_input(client: Client, browser: Browser) -> None:
    """Although the workflow has assigned to its parameters, and None is not the default."""
    first = ended(client.start(shapes.export, 48, None))
    assert input_of(browser, first) == {"hours": 48, "limit": None, "price": "1.50"}
    assert start_like(browser, first, "export", "same-export") == 200
    assert client.run("same-export").result() == first.result() == "49 49 1.50"


TOKYO = datetime(2027, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo"))


def test_the_input_keeps_its_type_notes(client: Client, browser: Browser) -> None:
    """03/E-2200"""
    first = ended(client.start(shapes.book, shapes.Booking(extras={"price": Decimal("1.10")}), TOKYO))
    assert start_like(browser, first, "book", "same-booking") == 200
    expected = "{'extras': {'price': Decimal('1.10')}} Asia/Tokyo None"
    assert client.run("same-booking").result() == first.result() == expected


def test_another_run_does_not_get_the_stars_of_a_secret(client: Client, browser: Browser) -> None:
    """03/E-2205: the form asks for the value again."""
    first = ended(client.start(shapes.book, shapes.Booking(), TOKYO, shapes.Login(password=SecretStr("sesame"))))
    assert "sesame" not in str(input_of(browser, first))
    assert start_like(browser, first, "book", "same-login") == 200
    assert client.run("same-login").result() == "{} Asia/Tokyo None"


def test_a_rerun_has_the_input_of_its_original(client: Client, browser: Browser) -> None:
    """It begins with the variables of a later step."""
    rerun = ended(ended(client.start(shapes.export, 1, 5)).rerun("work", force=True))
    assert input_of(browser, rerun) == {"hours": 1, "limit": 5, "price": "1.50"}


def test_a_run_that_has_continued_as_new_has_its_latest_input(client: Client, browser: Browser) -> None:
    """It has only the steps of that round."""
    assert input_of(browser, ended(client.start(shapes.countdown, 3))) == {"left": 1}


def test_a_masked_input_stays_masked(client: Client, browser: Browser, lh: Lh) -> None:
    """Also the copy that the run keeps after it has assigned to the parameter."""
    run = waiting(client.start(shapes.review, "visa-4111"))
    assert input_of(browser, run) == {"card": "*****", "lines": 0, "fails": False}
    assert "4111" not in lh(f"runs describe {run.id} --all").out + str(browser.view("inputs", id=run.id))


def test_another_run_needs_a_masked_input_again(client: Client, browser: Browser) -> None:
    """It does not get None in its place."""
    first = ended(client.start(shapes.sign_in, "s3cret", datetime(2026, 3, 1, 9, 30, tzinfo=UTC)))
    headers = {"origin": f"http://{browser.host}", "content_type": "application/json", "x_littlehorse_dashboard": "1"}

    def submit(texts: dict[str, str]) -> Any:
        form = {"request": {"wfSpecName": shapes.sign_in.name}, "texts": texts, "like": first.id}
        return browser.request("POST", "/api/form/RunWf", json.dumps(form).encode(), **headers)

    assert submit({}).json.get("fields") == {"token": "This is needed."}
    assert submit({"token": "s3cret"}).status == 200
