"""A run receives each event of a key once and in order, as a DirectRun does (05/E-86, E-87, E-88)."""

import asyncio
import json
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from littlehorse._cli.commands import erase
from littlehorse._cli.main import main
from littlehorse.client import ClientError, InvalidRequest
from littlehorse.durable import DirectRun, emit, receive, workflow
from littlehorse.testing import until as eventually
from tests.durable.waiting_server import Site, site_with

Lh = Callable[..., str]


@workflow
async def instalments(number: str, count: int) -> list[int]:
    amounts: list[int] = []
    while len(amounts) < count:
        amount = await receive("instalment", int, key=number, broadcast=True)
        amounts.append(amount)
    return amounts


@workflow
async def deposits(number: str, count: int) -> list[int]:
    return [await receive("deposit", int, key=number) for _ in range(count)]


@workflow
async def impatient(number: str) -> list[int]:
    try:
        await asyncio.wait_for(receive("instalment", int, key=number), 0.01)
    except TimeoutError:
        await emit("late")
    first, second = await asyncio.gather(receive("instalment", int, key=number), receive("instalment", int, key=number))
    return [first, second, await receive("instalment", int, key=number)]


@workflow
async def sales(customer: str, till: str, count: int) -> list[int]:
    amounts: list[int] = []
    while len(amounts) < count:
        sale = await receive("sale", dict[str, Any], key=till, broadcast=True)
        amounts.append(sale["cents"])
    return amounts


@workflow
async def paused_sales(customer: str, till: str) -> list[int]:
    first = await receive("sale", dict[str, Any], key=till, broadcast=True)
    await receive("resume")
    second = await receive("sale", dict[str, Any], key=till, broadcast=True)
    return [first["cents"], second["cents"]]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with([instalments, deposits, impatient, sales, paused_sales], tmp_path_factory.mktemp("keyed")) as found:
        yield found


@pytest.fixture
def lh(site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Lh:
    """Runs a command of `lh`, checks its exit code, and returns its output, or else its errors."""
    host, _, port = site.server.address.rpartition(":")
    for name, value in {"HOME": str(tmp_path), "LHC_API_HOST": host, "LHC_API_PORT": port}.items():
        monkeypatch.setenv(name, value)

    def lh(command: str, exit_code: int = 0) -> str:
        assert main(command.split()) == exit_code
        output = capsys.readouterr()
        return output.out or output.err

    return lh


def test_an_event_that_a_run_has_used_reaches_no_other(site: Site) -> None:
    """05/E-7050, also after a crash."""
    for amount in (1, 2, 3):
        site.client.send_event("deposit", "a", amount)
    assert site.client.start(deposits, "a", 2).result(timeout=60) == [1, 2]
    site.server.kill()
    site.server.start()
    site.client.send_event("deposit", "a", 4)
    assert site.client.start(deposits, "a", 2).result(timeout=60) == [3, 4]


def test_each_event_counts_once_for_each_run(site: Site) -> None:
    """If they ask for a broadcast."""
    send = site.client.send_event
    assert send("instalment", "a", 10)
    assert send("instalment", "a", 10, event_id="transfer/2")
    run = site.client.start(instalments, "a", 4)
    eventually(lambda: run.variable("amounts") == [10, 10])
    repeated = send("instalment", "a", 10, event_id="transfer/2")
    assert (bool(repeated), repeated.runs) == (False, (run.id,))
    with pytest.raises(InvalidRequest, match="other content"):
        send("instalment", "a", 11, event_id="transfer/2")
    assert send("instalment", "a", 10)
    assert send("instalment", "a", 70)
    assert run.result(timeout=60) == [10, 10, 10, 70]
    assert site.client.start(instalments, "a", 4).result(timeout=60) == [10, 10, 10, 70]


def test_a_rerun_continues_after_the_events_of_its_history(site: Site) -> None:
    for amount in (1, 2, 3, 4):
        site.client.send_event("instalment", "b", amount)
    run = site.client.start(instalments, "b", 2)
    assert run.result(timeout=60) == [1, 2]
    assert run.rerun("instalment", variables={"count": 4}).result(timeout=60) == [1, 2, 3, 4]


def test_branches_share_the_events_that_a_cancelled_wait_has_left(site: Site) -> None:
    async def directly() -> list[int]:
        direct = DirectRun(impatient("c"))
        await asyncio.to_thread(eventually, lambda: direct.events)
        for amount in (1, 2, 3):
            direct.send_event("instalment", amount, correlation_key="c")
        return await direct.result()

    run = site.client.start(impatient, "c")
    run.event("late", timeout=60)
    for amount in (1, 2, 3):
        site.client.send_event("instalment", "c", amount)
    assert run.result(timeout=60) == asyncio.run(directly()) == [1, 2, 3]


def test_a_repeated_event_is_compared_by_value(site: Site) -> None:
    send = partial(site.client.send_event, "sale", "repeated")
    assert send({"customer": "ada", "lines": [{"a": 1, "b": 2}]}, event_id="1")
    assert not send({"lines": [{"b": 2.0, "a": 1}], "customer": "ada"}, event_id="1")
    with pytest.raises(InvalidRequest, match="other content"):
        send({"customer": "ada", "lines": [{"a": True, "b": 2}]}, event_id="1")
    with pytest.raises(ValueError, match="event_id is empty"):
        send({}, event_id="")


def test_lh_sends_further_events(site: Site, lh: Lh) -> None:
    site.client.send_event("instalment", "d", 6, event_id="transfer/1")
    assert "sent before" in lh("correlated-events send d instalment 6 --event-id transfer/1")
    assert "other content" in lh("correlated-events send d instalment 5 --event-id transfer/1", exit_code=1)
    lh("correlated-events send d instalment 6")
    site.client.send_event("instalment", "d", 7)
    assert site.client.start(instalments, "d", 3).result(timeout=60) == [6, 6, 7]


def test_a_full_key_names_the_command_that_empties_it(site: Site, lh: Lh) -> None:
    send = partial(site.client.send_event, "sale", "full/1", {"text": "x" * 2_900_000})
    assert send()
    assert send()
    with pytest.raises(ClientError, match="lh correlated-events delete KEY/EVENT"):
        send()
    assert "Deleted all" in lh("correlated-events delete full/1/sale")
    assert "There were no" in lh("correlated-events delete full/1/sale")
    assert send()


def test_erasing_keeps_the_events_of_others(site: Site, lh: Lh) -> None:
    """07/T-11: whether the person's event is the oldest, the newest, or only in the change feed."""
    dave, erin, bare = {"customer": "dave", "cents": 1}, {"customer": "erin", "cents": 2}, {"cents": 3}
    lh("tenants put default --changes")
    shared: dict[str, Any] = {
        "till_1/a": [dave, erin],
        "unnamed": [dave, bare],
        "newest": [erin, dave],
        "reused": [dave],
    }
    for key, contents in (shared | {"own": [dave, dave], "order": [bare, bare], "open": [bare, bare]}).items():
        for content in contents:
            site.client.send_event("sale", key, content)
    for key, count in (("till_1/a", 1), ("order", 2), ("open", 1)):
        site.client.start(sales, "dave", key, count).result(timeout=60)
    lh("correlated-events delete reused/sale")
    site.client.send_event("sale", "reused", erin)

    assert "would be partial" in lh("erase --where customer=dave --dry-run")
    report = json.loads(lh("erase --where customer=dave --output json"))
    assert report["correlated_events"] == ["sale/order", "sale/own"]
    kept = sorted(f"sale/{key}" for key in (*shared, "open"))
    assert report["shared_keys"] == sorted(it["id"] for it in report["mentions"]) == kept
    assert "lh correlated-events delete till_1/a/sale" in lh("erase --where customer=dave")
    assert site.client.start(sales, "erin", "reused", 1).result(timeout=60) == [2]
    assert site.client.start(sales, "erin", "till_1/a", 2).result(timeout=60) == [1, 2]

    assert "partial" not in lh("erase --where customer=dave --mentions")
    assert "dave" not in lh("changes")
    lh("correlated-events get till_1/a/sale", exit_code=1)


def test_erasing_keeps_a_key_that_another_run_reads(site: Site, lh: Lh) -> None:
    """07/T-11: unless its events name the person. Further runs of the person do not keep a key."""
    contents = {"stock": {}, "named": {"customer": "gina"}, "twice": {}}
    for key, content in contents.items():
        for cents in (1, 2):
            site.client.send_event("sale", key, content | {"cents": cents})
    reader, loser = (site.client.start(paused_sales, "hugo", key) for key in ("stock", "named"))
    eventually(lambda: reader.variable("first") and loser.variable("first"))
    assert "any earlier ones may have" in lh("correlated-events get stock/sale")
    for key in (*contents, "twice"):
        site.client.start(sales, "gina", key, 2).result(timeout=60)
    site.client.start(sales, "ida", "named", 1).result(timeout=60)

    assert f"not received:\n  {loser.id}, of the key named/sale" in lh("erase --where customer=gina --dry-run")
    report = json.loads(lh("erase --where customer=gina --output json"))
    assert (report["correlated_events"], report["shared_keys"]) == (["sale/named", "sale/twice"], ["sale/stock"])
    assert report["missed_events"] == [{"key": "sale/named", "wf_run": loser.id}]
    reader.send_event("resume")
    assert reader.result(timeout=60) == [1, 2]


def test_erasing_keeps_an_event_that_follows_the_search(site: Site, lh: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    send, search = partial(site.client.send_event, "sale", "busy"), erase._find

    def search_and_send(*arguments: Any) -> Any:
        found = search(*arguments)
        send({"customer": "erin", "cents": 2}, event_id="late")
        return found

    send({"customer": "fred", "cents": 1})
    monkeypatch.setattr(erase, "_find", search_and_send)
    report = json.loads(lh("erase --where customer=fred --output json"))
    assert (report["correlated_events"], report["shared_keys"]) == ([], ["sale/busy"])
    assert site.client.start(sales, "erin", "busy", 2).result(timeout=60) == [1, 2]


def test_a_series_survives_a_crash(site: Site) -> None:
    """With its order, its ids, and the place of a run that waits."""
    for amount in (1, 2):
        site.client.send_event("instalment", "e", amount, event_id=amount)
    run = site.client.start(instalments, "e", 3)
    eventually(lambda: run.variable("amounts") == [1, 2])
    site.server.kill()
    site.server.start()
    assert not site.client.send_event("instalment", "e", 1, event_id=1)
    assert site.client.send_event("instalment", "e", 3, event_id=3)
    assert run.result(timeout=60) == site.client.start(instalments, "e", 3).result(timeout=60) == [1, 2, 3]
