"""Another language cannot send the texts that only Python writes for a file or a decimal (03/E-6302, E-6309)."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal

import grpc
import pytest
from pydantic import BaseModel

from littlehorse._values.notes.senders import SenderKind, with_sender
from littlehorse.client import RunFailed
from littlehorse.durable import external_task, workflow
from littlehorse.model import RunWfRequest
from littlehorse.testing import Server
from tests.durable.values.entrances import Sender, sending, wire_value


class Scan(BaseModel):
    page: bytes = b""


@dataclass
class Claim:
    amounts: list[Decimal]
    scan: Scan
    remark: Decimal | str = ""


@external_task
async def fetch_claim() -> Claim: ...


@workflow
async def given(claim: Claim) -> str:
    return repr(claim)


@workflow
async def fetched() -> str:
    return repr(await fetch_claim())


VALID = {"amounts": ["1.10"], "scan": {"page": "dGVzdA=="}, "remark": "NaN"}
REFUSED = [
    *(({"amounts": ["1", text]}, r"amounts.1: it must be a finite") for text in ("NaN", "Infinity", "-Infinity")),
    ({"scan": {"page": "a test"}}, r"scan.page: it must be base64"),
]


@pytest.fixture(scope="module")
def sender(lh_server_of_session: Server) -> Iterator[Sender]:
    with sending(lh_server_of_session, [given, fetched], [fetch_claim]) as sender:
        yield sender


def start(sender: Sender, data: object) -> str:
    claim = with_sender(wire_value(json.dumps(data)), SenderKind.FOREIGN)
    return str(sender.stub.RunWf(RunWfRequest(wf_spec_name="given", variables={"claim": claim})).id.id)


def fetch(sender: Sender, data: object) -> str:
    run = sender.start("fetched")
    sender.execute("fetch-claim", json.dumps(data))
    return run


@pytest.mark.parametrize(("change", "reason"), REFUSED)
def test_a_start_and_a_result_are_refused(sender: Sender, change: dict[str, object], reason: str) -> None:
    with pytest.raises(grpc.RpcError, match=reason):
        start(sender, VALID | change)
    with pytest.raises(RunFailed, match=reason):
        sender.result(fetch(sender, VALID | change))


def test_other_texts_and_python_are_accepted(sender: Sender) -> None:
    for run in (start(sender, VALID), fetch(sender, VALID)):
        assert "[Decimal('1.10')], scan=Scan(page=b'test')" in sender.result(run)
    claim = Claim([Decimal("Infinity")], Scan(page=b"a test"))
    assert sender.client.start(given, claim).result() == repr(claim)
