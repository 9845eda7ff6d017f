"""The events of a key go with the run that has used them, and everything else about the key stays true."""

import random
from collections.abc import Iterator
from datetime import timedelta

import pytest

from littlehorse.client import Client, InvalidRequest, Run
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, receive, workflow
from littlehorse.model import CorrelatedEventId, ExternalEventDefId, SearchCorrelatedEventRequest
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS, eventually

DAY = timedelta(days=1)


@workflow
async def take_one(key: str) -> int:
    return await receive("booked", int, key=key)


@workflow
async def take_or_give_up(key: str) -> int | None:
    try:
        return await receive("booked", int, key=key, timeout=0)
    except TimeoutError:
        return None


@workflow
async def read_on_request(key: str) -> list[int]:
    """Reads as many events of the key as each `read` says, until one says 0."""
    read: list[int] = []
    while count := await receive("read", int):
        for _ in range(count):
            read.append(await receive("booked", int, key=key, broadcast=True))
    return read


@workflow
async def archive(key: str) -> None:
    pass


@workflow(retention=DAY)
async def audit(key: str) -> None:
    await read_on_request(key)
    await archive.start(key)


WORKFLOWS = take_one, take_or_give_up, read_on_request


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, *WORKFLOWS) as client:
        yield client


def has_events(key: str) -> bool:
    id = CorrelatedEventId(key=key, external_event_def_id=ExternalEventDefId(name="booked"))
    request = SearchCorrelatedEventRequest(external_event_def_id=id.external_event_def_id)
    return id in LHConfig().stub().SearchCorrelatedEvent(request).results


@pytest.mark.parametrize("seed", range(4))
def test_a_key_is_a_list_from_which_used_events_are_removed(client: Client, seed: int) -> None:
    """05/E-8151. A plain list is the model, and a broadcast reader must neither miss nor repeat an event."""
    rng, key = random.Random(seed), f"key-{seed}"
    stored, sent, takers, read = list[int](), 0, dict[int, Run[int]](), list[int]()
    reader = client.start(read_on_request, key)
    for _ in range(40):
        unused = [it for it in stored if it not in takers]
        unread = [it for it in stored if it > max(read, default=0)]
        match rng.choice(["send", "send", "repeat", "take", "take", "delete", "delete", "read"]):
            case "send":
                stored.append(sent := sent + 1)
                client.send_event("booked", key, sent, event_id=f"id-{sent}")
            case "repeat" if sent:
                number = rng.randint(1, sent)
                assert not client.send_event("booked", key, number, event_id=f"id-{number}")
            case "take" if unused:
                takers[unused[0]] = client.start(take_one, key)
                assert takers[unused[0]].result(timeout=DEADLINE_SECONDS) == unused[0]
            case "delete" if takers:
                stored.remove(number := rng.choice(list(takers)))
                takers.pop(number).delete()
                assert has_events(key) == bool(stored)
            case "read" if unread:
                count = rng.randint(1, len(unread))
                read.extend(unread[:count])
                reader.send_event("read", count)
                eventually(lambda: reader.waits_for("read") and reader.variable("read") == read, "it has read them")
    reader.send_event("read", 0)
    assert reader.result(timeout=DEADLINE_SECONDS) == read


def test_a_removed_event_is_recognised_for_a_month(client: Client, lh_server_of_session: Server) -> None:
    """05/E-8151."""
    client.send_event("booked", "month", 1, event_id="first")
    run = client.start(take_one, "month")
    run.result(timeout=DEADLINE_SECONDS)
    run.delete()
    lh_server_of_session.skip(29 * DAY)
    client.send_event("booked", "month", 1, event_id="first")
    with pytest.raises(InvalidRequest, match="other content"):
        client.send_event("booked", "month", 2, event_id="first")
    assert client.start(take_or_give_up, "month").result(timeout=DEADLINE_SECONDS) is None
    lh_server_of_session.skip(2 * DAY)
    assert client.send_event("booked", "month", 2, event_id="first")


def test_an_emptied_server_remembers_neither_events_nor_holds() -> None:
    """05/E-8151. The next test of a user may send the same event."""
    with Server() as server:
        for _ in range(2):
            with served(server, take_one) as client:
                assert client.send_event("booked", "again", 1, event_id="first")
                run = client.workflow(take_one, key="same")("again")
                assert run.result(timeout=DEADLINE_SECONDS) == 1
                assert run.place_hold("a test").number == 1


def test_a_deployment_names_what_outlives_a_retention(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-8153."""
    deploy(audit)
    assert [note for note in caplog.messages if "outlive" in note] == [
        "The events booked outlive the retention of audit, because it receives them as a broadcast. Delete them with "
        "`lh correlated-events delete`.",
        "The runs of archive that audit starts outlive its retention, because archive has none.",
    ]
