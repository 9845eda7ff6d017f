"""An uploaded file arrives wherever a value can go, and only the code that reads it downloads it."""

import asyncio
import copy
import hashlib
import io
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple, TypedDict

import attrs
import pytest
from pydantic import BaseModel, ConfigDict, field_validator

from littlehorse._values.files.content import blob_of
from littlehorse._values.files.name import BlobName
from littlehorse._values.files.server import ServerBlobs
from littlehorse._values.files.stores import _sources
from littlehorse.client import AsyncClient, Client, ClientError, InvalidRequest, RunFailed
from littlehorse.durable import File, ask, ask_signed, emit, on_request, receive, task, workflow
from littlehorse.testing import Server, World
from tests.conformance.files.support import SIZE, connected, content, working
from tests.durable.signed_forms.forms import exported, open_form
from tests.support.driver import DEADLINE_SECONDS, eventually


@dataclass
class Claim:
    scans: list[File]
    letter: File | None = None


class Dossier(BaseModel):
    scans: list[File]
    letter: File | None = None


class Checked(BaseModel):
    model_config = ConfigDict(strict=True, ser_json_bytes="base64", val_json_bytes="base64")
    scans: list[File]

    @field_validator("scans")
    @classmethod
    def require_content(cls, scans: list[File]) -> list[File]:
        assert scans[0].size
        return scans


@attrs.define
class Parcel:
    scans: list[File]


class Entry(TypedDict):
    scans: list[File]


class Pair(NamedTuple):
    number: int
    scans: list[File]


@dataclass
class Everything:
    claim: Claim
    dossier: Dossier
    checked: Checked
    parcel: Parcel
    entry: Entry
    pair: Pair
    by_name: dict[str, File]
    anything: Any


def everything(files: list[File]) -> Everything:
    first = files[0]
    models = Claim(files, first), Dossier(scans=files, letter=first), Checked(scans=files)
    return Everything(*models, Parcel(files), Entry(scans=files), Pair(1, files), {"a": first}, [first])


@task
def echo(value: Everything) -> Everything:
    return value


@task
def echo_each(dossier: Dossier, files: list[File], file: File, untyped: Any) -> tuple[Dossier, list[File], File, Any]:
    return dossier, files, file, untyped


@workflow
async def inner(value: Everything) -> Everything:
    return await echo(value)


@workflow
async def outer(value: Everything, dossier: Dossier, file: File) -> list[Any]:
    sent = await receive("more", Everything)
    await emit("seen", file)
    parts = await echo_each(dossier, dossier.scans, file, file)
    return [await inner(value), sent, parts, (file.name, file.size, file.sha256)]


@task
def digest(file: File) -> str:
    with file.open() as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


@task
def pack(file: File) -> File:
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as writer:
        writer.writestr("first", file.content)
        writer.writestr("second", b"at the end")
    archive.seek(0)
    return File.upload(archive, "packed.zip")


@task
def unpack(file: File) -> File:
    with zipfile.ZipFile(file.open()) as reader:
        return File.upload(reader.open("first"), reader.read("second").decode())


@workflow
async def round_trip(file: File) -> tuple[File, str, int]:
    unpacked = await unpack(await pack(file))
    return unpacked, await digest(unpacked), len(unpacked.content)


@workflow
async def uploading() -> File:
    return File.upload(b"x" * 100_000, "made.bin")


@workflow
async def asking(contract: File, dossier: Dossier) -> tuple[Claim, Dossier]:
    signed = await ask_signed(Claim, group="legal", shows=["contract", "dossier"])
    await digest(contract)
    return signed.answer, await ask(Dossier, group="archive")


@workflow
async def collecting(file: File) -> Dossier:
    await receive("last", File)
    return Dossier(scans=[file], letter=copy.replace(file, name="letter.pdf"))


@workflow
async def collecting_twice() -> None:
    await receive("last", File)
    await receive("last", File)


@workflow
async def lending() -> None:
    shelf = [await pack(File("a.txt", b"lent"))]

    @on_request("borrow")
    def borrow() -> File:
        return shelf[0]

    await receive("last", File)


class Lookalike(BaseModel):
    name: str
    content: bytes


@workflow
async def taking_bytes(attachment: Lookalike) -> int:
    return len(attachment.content)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    workflows = outer, round_trip, uploading, asking, collecting, collecting_twice, lending, taking_bytes
    with connected(lh_server_of_session.address) as client, working(*workflows, in_processes=["unpack"]):
        yield client


@pytest.fixture
def downloads(monkeypatch: pytest.MonkeyPatch) -> list[BlobName]:
    """The blobs that this process has begun to download, in its workers too."""
    found: list[BlobName] = []
    read = ServerBlobs.read

    def counted(store: ServerBlobs, name: BlobName, first: int) -> Iterator[bytes]:
        found.append(name)
        return read(store, name, first)

    monkeypatch.setattr(ServerBlobs, "read", counted)
    return found


def test_a_file_passes_through_every_kind_of_value_unread(client: Client, downloads: list[BlobName]) -> None:
    """03/E-9401. Files that are empty or were not uploaded travel inline beside the others."""
    files = [client.upload(content(number, size), f"{number}.pdf") for number, size in enumerate([SIZE, 1, 0])]
    files += [File("text.txt", b"not base64"), File("binary.bin", content("inline", 100))]
    value, dossier, first = everything(files), Dossier(scans=files), files[0]
    run = client.start(outer, value, dossier, first)
    run.send_event("more", event := replace(value, anything=None))  # the classes in an event come from its annotation
    described = ("0.pdf", SIZE, hashlib.sha256(content(0)).hexdigest())
    assert run.result(timeout=DEADLINE_SECONDS) == [value, event, (dossier, files, first, first), described]
    assert [it.content for it in run.events("seen", File)] == [first]
    assert downloads == []


def test_tasks_stream_files_in_threads_and_processes(client: Client, tmp_path: Path) -> None:
    """03/E-9402, E-9405."""
    (source := tmp_path / "Bericht März.pdf").write_bytes(content("trip", 5_000_000))
    progress: list[int] = []
    file = client.upload(source, on_progress=progress.append)
    assert (file.name, progress[0], progress[-1]) == (source.name, 256 << 10, 5_000_000)
    unpacked, *described = client.start(round_trip, file).result(timeout=DEADLINE_SECONDS)
    assert described == [hashlib.sha256(source.read_bytes()).hexdigest(), 5_000_000]
    unpacked.save(tmp_path / "copy")
    assert (unpacked.name, (tmp_path / "copy").read_bytes()) == ("at the end", source.read_bytes())


def test_the_asynchronous_client_uploads(client: Client) -> None:
    async def upload() -> File:
        async with AsyncClient() as own:
            return await own.upload(content("async"), "a.bin")

    assert asyncio.run(upload()).content == content("async")


def test_a_model_in_a_result_has_the_names_also_for_a_reader_without_its_class(
    client: Client, downloads: list[BlobName]
) -> None:
    """03/E-6303 converts other files of a model to base64."""
    run = client.start(collecting, file := client.upload(content("collected"), "a.pdf"))
    run.send_event("last", file)
    run.result(timeout=DEADLINE_SECONDS)
    named = {"name": "a.pdf", "content": str(blob_of(file))}
    assert client.run_by_id(run.id).result() == {"scans": [named], "letter": named | {"name": "letter.pdf"}}
    assert downloads == []


def test_a_repeated_event_may_upload_its_file_again(client: Client) -> None:
    run = client.start(collecting_twice)
    for _ in range(2):
        run.send_event("last", client.upload(content("same"), "a.bin"), event_id="once")
    with pytest.raises(ClientError, match="other content"):
        run.send_event("last", client.upload(content("other"), "a.bin"), event_id="once")


@pytest.mark.parametrize("is_reply", [True, False])
def test_a_client_reads_the_file_in_a_reply_or_a_local_variable(client: Client, is_reply: bool) -> None:
    run = client.start(lending)
    eventually(lambda: run.waits_for("last"), "it waits")
    _sources.clear()  # the worker of this process has uploaded the file
    file = run.request("borrow", reply=File) if is_reply else run.variable("shelf", list[File])[0]
    assert zipfile.ZipFile(file.open()).read("first") == b"lent"


def test_a_workflow_cannot_upload(client: Client) -> None:
    with pytest.raises(RunFailed, match=r"call File\.upload in a task"):
        client.start(uploading).result(timeout=DEADLINE_SECONDS)


def test_a_repeated_start_may_upload_its_file_again(client: Client) -> None:
    """03/E-9401: inputs are compared by their content."""
    start = client.workflow(round_trip, key="again")
    start(client.upload(content("same"), "a.bin")).result(timeout=DEADLINE_SECONDS)
    assert not start(client.upload(content("same"), "a.bin")).is_new
    with pytest.raises(InvalidRequest, match="other inputs: file"):
        start(client.upload(content("other"), "a.bin"))


def test_forms_take_several_files_and_signatures_have_their_digests(client: Client, downloads: list[BlobName]) -> None:
    contract, *scans = (client.upload(content(number, 3_000_000), f"{number}.pdf") for number in range(3))
    run = client.start(asking, contract, Dossier(scans=[scans[0]]))
    open_form(run, "legal").complete("ann", Claim(scans))
    open_form(run, "archive").complete("bob", Dossier(scans=scans, letter=contract))
    assert run.result(timeout=DEADLINE_SECONDS) == (Claim(scans), Dossier(scans=scans, letter=contract))
    [signature] = eventually(lambda: exported(run.id), "it is exported")
    described = [{"name": it.name, "content": {"size": it.size, "sha256": it.sha256}} for it in (contract, *scans)]
    assert signature["values"] == {"contract": described[0], "dossier": {"scans": [described[1]], "letter": None}}
    assert signature["answer"] == {"scans": described[1:], "letter": None}
    assert downloads == [blob_of(contract)]  # by `digest`


def test_plain_bytes_never_get_the_name_of_a_blob(client: Client) -> None:
    """03/E-9401. Pydantic would read the name as UTF-8."""
    file = client.upload(content("lookalike"), "a.bin")
    with pytest.raises(InvalidRequest, match=r"attachment\.content: it is an uploaded file"):
        client.start("taking-bytes", inputs={"attachment": file})


@workflow
async def in_memory(file: File) -> str:
    return await digest(await pack(file))


def test_a_world_passes_large_files(world: World) -> None:
    file = File.upload(content("world", 5_000_000), "large.bin")
    world.allow(pack, digest)
    assert len(world.run(in_memory, file).result()) == 64
    assert blob_of(file) is not None
