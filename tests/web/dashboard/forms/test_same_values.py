"""A sample of the generated values arrives from a real browser as it does from the other interfaces."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import Client
from tests.durable.values.modules import module_of
from tests.interfaces.samples import Sample, program_of, sample_of
from tests.support import driver
from tests.web.dashboard.forms.conftest import open_task, serve

ANNOTATIONS = ("datetime", "Decimal", "Color", "Quote", "Sale", "list[datetime]", "Any")


def enter(page: Any, label: str, sample: Sample) -> None:
    """Chooses a member of an enum, and types any other value."""
    if sample.kind.annotation == "Color":
        page.get_by_role("radio", name=sample.text).first.check()
        return
    if not sample.kind.is_text and sample.kind.annotation != "Any":
        page.get_by_role("button", name="Use JSON").first.click()
    page.get_by_role("textbox", name=label).fill(sample.text)


@pytest.mark.slow
def test_starts_events_and_answers(
    open_page: Callable[..., Any], client: Client, shop: driver.Client, tmp_path: Path
) -> None:
    """03/E-5301, 06/E-5320."""
    drawn = [sample for sample in map(sample_of, range(100, 1000)) if sample.value.json and not sample.is_omitted]
    zoned = [sample for sample in drawn if not sample.is_naive_time]
    samples = [next(sample for sample in zoned if sample.kind.annotation == wanted) for wanted in ANNOTATIONS]
    samples.append(next(sample for sample in drawn if sample.is_naive_time and sample.kind.annotation == "datetime"))
    # The form has the containers as its prefill, and the user leaves them as they are.
    in_form = [sample._replace(is_omitted=not sample.kind.is_text) for sample in samples]
    (tmp_path / "form").mkdir()
    program = module_of(program_of(samples), tmp_path)
    serve(shop, [program.started, program.received, module_of(program_of(in_form), tmp_path / "form").asked])
    expected = {name: program.show(value) for name, value in program.VALUES.items()}

    page = open_page("workflow?name=started")
    page.get_by_text("More:").click()
    for sample in samples:
        enter(page, sample.name, sample)
    page.get_by_role("button", name="Start", exact=True).click()
    (run,) = driver.eventually(lambda: list(client.runs("started")), "the run")
    assert run.result(timeout=driver.DEADLINE_SECONDS) == expected

    run = client.start("received")
    for sample in samples:
        driver.eventually(lambda name=sample.name: run.waits_for(name), "the wait")
        page = open_page(f"run?id={run.id}")
        page.get_by_role("button", name="Send the event").click()
        enter(page, "Content", sample)
        page.get_by_role("button", name="Send it").click()
    assert run.result(timeout=driver.DEADLINE_SECONDS) == expected

    run = client.start("asked")
    page = open_page("inbox?run={}&task={}".format(*open_task(run).id.split("/")), user="eva")
    for sample in in_form:
        if not sample.is_omitted:
            enter(page.get_by_role("article"), sample.name, sample)
    page.get_by_role("button", name="Done", exact=True).last.click()
    assert run.result(timeout=driver.DEADLINE_SECONDS) == expected
