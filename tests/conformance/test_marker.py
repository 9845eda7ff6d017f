"""A marker is planted in everything that a case receives. Its retention leaves no trace, and a hold leaves all."""

import io
import json
import secrets
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

import grpc
import pytest
from anyio.from_thread import start_blocking_portal
from pydantic_ai import Agent

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse._server.backup.restore.single import restore
from littlehorse.client import Client, Conflict, Run
from littlehorse.durable import File, ask_signed, deploy, emit, receive, task, workflow
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.worker import WorkerContext, Workers
from tests.conformance.sites import Site, open_site
from tests.durable.signed_forms.forms import open_form
from tests.faults.disks import contains
from tests.server.security.masks.crawler import crawl
from tests.support.driver import DEADLINE_SECONDS, eventually

YEAR = timedelta(days=366)
MOVED = "l9"
"""An id whose slot leaves shard 1 when that is split."""
PLACES = (
    "input", "file", "result", "log", "child", "agent", "keyed", "renewed", "direct", "unread", "answer", "scan",
    "comment", "correction",
)  # fmt: skip
adviser = DurableAgent(Agent("test", name="adviser"))


@dataclass
class Verdict:
    remark: str
    scan: File


@dataclass
class Markers:
    """A random text for each place, so that a test says which place has kept or lost its marker."""

    texts: dict[str, str]

    def __getitem__(self, place: str) -> str:
        return self.texts[place]

    def file(self, place: str) -> File:
        return File(name=f"{place}.txt", content=self[place].encode() * 10)

    def places_in(self, *contents: bytes) -> set[str]:
        return {place for place, text in self.texts.items() if any(text.encode() in it for it in contents)}


MARKERS: dict[str, Markers] = {}
"""By the number of the case. Tasks read them here, so that their results have markers of their own."""


@task
async def look_up(number: str, place: str, context: WorkerContext) -> str:
    context.log(MARKERS[number]["log"])
    return MARKERS[number][place]


@workflow
async def check(text: str) -> None:
    pass


@workflow
async def servicing(number: str, is_first: bool) -> None:
    if is_first:
        await receive("instalment", str, key=number)
        servicing.continue_as_new(number, False)


@workflow(retention=YEAR)
async def loan(number: str, applicant: str, contract: File, note: str = "") -> None:
    await receive("begun", str)
    await look_up(number, "result")
    await check(await look_up(number, "child"))
    await adviser(await look_up(number, "agent"))
    await emit("paid-out", await receive("paid", str, key=number))
    await servicing(number, True)
    await ask_signed(Verdict, group="credit", shows=["applicant", "contract", "note"])


@contextmanager
def connected(site: Site) -> Iterator[Client]:
    host, _, port = site.server.address.rpartition(":")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LHC_API_HOST", host)
        patch.setenv("LHC_API_PORT", port)
        with Client() as client:
            yield client


@contextmanager
def working() -> Iterator[None]:
    deploy(loan)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(portal.call(Workers, [loan])):
        yield


def begin(client: Client, number: str) -> Run[None]:
    markers = MARKERS[number] = Markers({place: secrets.token_hex(16) for place in PLACES})
    run = client.workflow(loan, key=number)(number, markers["input"], markers.file("file"))
    eventually(lambda: run.waits_for("begun"), "it waits")
    return run


def finish(client: Client, run: Run[None]) -> None:
    markers = MARKERS[run.id]
    run.set_variable("note", markers["correction"])
    run.send_event("begun", markers["direct"])
    run.send_event("begun", markers["unread"])
    client.send_event("paid", run.id, markers["keyed"], event_id="first")
    client.send_event("instalment", run.id, markers["renewed"])
    form = open_form(run, "credit")
    form.comment("ann", markers["comment"])
    form.complete("ann", Verdict(markers["answer"], markers.file("scan")))
    run.result(timeout=DEADLINE_SECONDS)


def places_in_reads(site: Site, markers: Markers) -> set[str]:
    """Calls every RPC that reads, with every id that any of them returns."""
    texts = {"wf_spec_name": ["loan", "check", "servicing", "adviser"], "task_def_name": ["look-up"]}
    with grpc.insecure_channel(site.server.address) as channel:
        return markers.places_in(*(data for _, data in crawl(channel, texts).values()))


def places_in_files(site: Site, markers: Markers) -> set[str]:
    return {place for place, text in markers.texts.items() if contains(site.server.data_dir, [text])}


def exported(run: Run[Any]) -> dict[str, bytes]:
    """Returns the files of the export, without the time of the export."""
    with zipfile.ZipFile(io.BytesIO(run.export())) as archive:
        files = {name: archive.read(name) for name in archive.namelist() if name not in ("index.html", "SHA256SUMS")}
    return files | {"case.json": json.dumps(json.loads(files["case.json"]) | {"exported_at": ""}).encode()}


def has_settled(site: Site) -> bool:
    with grpc.insecure_channel(site.server.address) as channel:
        status = calls_on(channel, DEADLINE_SECONDS)(RPC.ClusterStatus, ClusterStatusRequest())
    return [shard.slots for shard in status.shards][:3] == [512, 256, 256] and not status.HasField("run_move")


def assert_gone(site: Site, markers: Markers) -> None:
    assert places_in_reads(site, markers) == set()
    site.skip(timedelta(days=30))
    texts = list(markers.texts.values())
    eventually(lambda: not contains(site.server.data_dir, texts), "the markers leave the files", pause=0.5)


def test_nothing_of_a_case_outlives_its_retention(tmp_path: Path) -> None:
    """03/E-8150, 05/E-8151, 07/E-8152."""
    with open_site(tmp_path / "data") as site, connected(site) as client:
        with working():
            finish(client, begin(client, "l1"))
        markers = MARKERS["l1"]
        # JSON has files in base64, and `servicing` has dropped its first round.
        assert places_in_reads(site, markers) >= set(PLACES) - {"file", "scan", "renewed"}
        assert places_in_files(site, markers) >= set(PLACES) - {"file", "scan"}
        site.skip(YEAR + timedelta(days=2))
        assert_gone(site, markers)


@pytest.mark.slow
def test_a_held_case_stays_whole(tmp_path: Path) -> None:
    """07/E-8170 to E-8173, E-8180. The server is killed, its shard is split, and it is restored from a backup."""
    with open_site(tmp_path / "data") as site:
        with connected(site) as client:
            with working():
                run = begin(client, MOVED)
                run.place_hold("a lawsuit")
                finish(client, run)
            markers, whole = MARKERS[MOVED], exported(run)
            assert markers.places_in(*whole.values()) == set(PLACES)
            assert json.loads(whole["case.json"])["omissions"] == []
        site.server.kill()
        site.server.start()
        with connected(site) as client:
            site.skip(YEAR + timedelta(days=2))
            assert exported(client.run(MOVED)) == whole
            assert main(["cluster", "split", "1"]) == 0
            eventually(lambda: has_settled(site), "the move ends")
            assert exported(client.run(MOVED)) == whole
            assert main(["backups", "create", str(tmp_path / "backup")]) == 0
    assert contains(tmp_path / "backup/shards/2", [markers["renewed"]])
    restore(tmp_path / "backup", tmp_path / "restored")
    with open_site(tmp_path / "restored") as site, connected(site) as client:
        run = client.run(MOVED)
        site.skip(YEAR + timedelta(days=10))  # a backup has no offset of the clock
        assert (exported(run), [hold.reason for hold in client.holds()]) == (whole, ["a lawsuit"])
        with pytest.raises(Conflict, match="legal hold"):
            run.delete()
        run.lift_hold("settled")
        site.skip(timedelta(days=3))
        assert_gone(site, markers)
