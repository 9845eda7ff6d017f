"""A key is not the id of its first run: it stands for all of its runs, and an id for one."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Run
from littlehorse.durable import current_run, on_request, receive, send_event, task, workflow
from tests.durable.waiting_server import Site, site_with
from tests.web.api.conftest import serving


@task
async def echo(text: str) -> str:
    return text


@workflow
async def invoice() -> list[str]:
    stored = current_run()

    @on_request("identify")
    def identify(_: None) -> str:
        return current_run().id

    paid = await echo(await receive("paid", str))
    return [paid, stored.key, current_run().key]


@workflow
async def payer(key: str, id: str = "") -> str:
    latest = await invoice.with_options(key=key).start()
    try:
        await send_event("paid", "by a workflow", run_id=id or latest)
    except LookupError as error:
        return str(error)
    return latest


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with([invoice, payer], tmp_path_factory.mktemp("later")) as found:
        yield found


def next_run(site: Site, key: str) -> Run[list[str]]:
    return site.client.workflow(invoice, key=key, if_open="replace", if_ended="start")()


def test_each_run_knows_its_key(site: Site) -> None:
    """03/E-1807"""
    for _ in range(2):
        (run := next_run(site, "known")).send_event("paid", "x")
        assert run.result(timeout=60) == ["x", "known", "known"]


def test_a_start_in_a_workflow_returns_the_latest_run(site: Site) -> None:
    """03/E-1808"""
    _, latest = next_run(site, "started"), next_run(site, "started")
    assert site.client.start(payer, "started").result(timeout=60) == latest.id
    assert latest.result(timeout=60)[0] == "by a workflow"


def test_the_event_of_a_workflow_for_an_id_reaches_no_later_run(site: Site) -> None:
    """03/E-1809"""
    first, _ = next_run(site, "exact"), next_run(site, "exact")
    assert "run exact has ended" in site.client.start(payer, "exact", first.id).result(timeout=60)


def test_an_event_for_a_key_counts_once_for_all_runs(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1810: at each entrance, and also after the run that has taken it was deleted."""
    host, _, port = site.server.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    of_key, start = site.client.run("once"), site.client.workflow(invoice, key="once").prepare()
    first, _ = start.start_with_event("paid", "a", event_id="a")
    first.result(timeout=60)
    second = next_run(site, "once")
    assert of_key.send_event("paid", "b", event_id="b").is_new
    second.result(timeout=60)
    third = next_run(site, "once")
    for id, run in (("a", first), ("b", second)):
        sent = of_key.send_event("paid", id, event_id=id)
        assert (sent.is_new, sent.runs) == (False, (run.id,))
    assert not start.start_with_event("paid", "b", event_id="b")[1]
    with serving(site.server.address) as api:
        response = api.post("/runs/key:once/events/paid", json={"content": "b"}, headers={"Idempotency-Key": "b"})
        assert (response.status_code, response.json()["runs"]) == (200, [second.id])
    assert main(["post", "event", "key:once", "paid", "b", "--guid", "b"]) == 1
    second.delete()
    assert not of_key.send_event("paid", "b", event_id="b")
    assert third.send_event("paid", "for this run", event_id="b")
    assert third.result(timeout=60)[0] == "for this run"


def test_a_repeated_request_gets_the_reply_of_the_earlier_run(site: Site) -> None:
    """03/E-1810"""
    for _ in range(2):
        latest = next_run(site, "asked")
        assert site.client.run("asked").request("identify", key="a/1", timeout=60) == "asked"
    assert site.client.run("asked").request("identify", key="a/2", timeout=60) == latest.id


def test_an_option_among_the_inputs_of_a_job_is_named_as_one(site: Site) -> None:
    with pytest.raises(TypeError, match=r"has no input expires.*client\.task"):
        site.client.run_task(echo, "x", expires=5)  # type: ignore[call-arg]
