"""The files of Pydantic models in the dependencies and the output of an agent (11/E-6609)."""

import base64
import json

import pytest
from pydantic import BaseModel

from littlehorse._values.notes.senders import typed_by_person
from littlehorse.agents import DurableLoop, Loop
from littlehorse.client import Client, InvalidRequest
from littlehorse.durable import deploy, workflow
from littlehorse.model import VariableValue
from littlehorse.testing import Server

BINARY = bytes(range(200, 256))


class Scans(BaseModel):
    """Pydantic reads its bytes as text."""

    pages: list[bytes]
    seen: list[str] = []


async def inspect(loop: Loop, prompt: str) -> Scans:
    """Returns the pages, and what the agent has seen of them."""
    return Scans(pages=loop.deps.pages, seen=[page.hex() for page in loop.deps.pages])


inspector = DurableLoop(inspect, deps_type=Scans)


@workflow
async def archive(scans: Scans) -> Scans:
    """Passes the files through the agent."""
    return await inspector("Look", deps=scans)


def test_files_arrive_as_they_were_sent(lh_server: Server) -> None:
    """From a typed client and a parent, also beside texts that look like base64, and from a sender of JSON."""
    texts = [b"test", 4 * b"9f86d081", "Grüße".encode()]
    with lh_server.workers(archive), Client() as client:
        for pages in ([BINARY, b"\xff\x00a", *texts], texts):
            expected = Scans(pages=pages, seen=[page.hex() for page in pages])
            assert client.start(inspector, "Look", Scans(pages=pages)).result() == expected
            assert client.start(archive, Scans(pages=pages)).result() == expected

        def as_json(*pages: str) -> VariableValue:
            return typed_by_person(VariableValue(json_obj=json.dumps({"pages": pages})))

        for sent in (as_json(base64.b64encode(BINARY).decode(), "dGVzdA=="), {"pages": [BINARY, "test"]}):
            pages = client.start("inspect", inputs={"prompt": "Look", "deps": sent}).result(Scans).pages
            assert pages == [BINARY, b"test"]
        with pytest.raises(InvalidRequest, match="must be base64"):
            client.start("inspect", inputs={"prompt": "Look", "deps": as_json("no file")})


def test_a_deployment_names_the_bytes_that_become_base64(lh_server: Server, caplog: pytest.LogCaptureFixture) -> None:
    """11/E-6611: once. The first version has no schema, like one of 0.4.0."""
    deploy(DurableLoop(inspect))
    for _ in range(2):
        deploy(inspector)
    assert caplog.text.count("the bytes of Scans.pages become base64") == 1
