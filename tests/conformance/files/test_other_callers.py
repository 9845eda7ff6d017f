"""Published clients get files inline, and nobody reads or changes a blob without its key (03/E-9405, E-9406)."""

import base64
import json
import queue
import re
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse import model
from littlehorse._connection.admin.blobs_pb2 import GetBlobChunkRequest, PutBlobRequest
from littlehorse._values.files.content import blob_of
from littlehorse._values.files.name import BlobName
from littlehorse.client import Client, RunFailed
from littlehorse.durable import File, external_task, workflow
from littlehorse.testing import Server
from tests.conformance.files.support import connected, content, working
from tests.server.security.callers import ADMIN, Callers
from tests.support.driver import DEADLINE_SECONDS


@external_task
async def archive(file: File) -> str: ...


@workflow
async def archiving(file: File, remark: str = "") -> str:
    return await archive(file)


@workflow(masked=["file"])
async def confidential(file: File) -> None:
    pass


@pytest.fixture(scope="module")
def stub(lh_server_of_session: Server) -> Iterator[model.LittleHorseStub]:
    """A client as the published ones create it."""
    with grpc.insecure_channel(lh_server_of_session.address) as channel:
        stub = model.LittleHorseStub(channel)
        parameter = model.VariableDef(name="file", type_def=model.TypeDefinition(primitive_type=model.JSON_OBJ))
        result = model.ReturnType(return_type=model.TypeDefinition(primitive_type=model.STR))
        stub.PutTaskDef(model.PutTaskDefRequest(name="archive", input_vars=[parameter], return_type=result))
        yield stub


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server, stub: model.LittleHorseStub) -> Iterator[Client]:
    with connected(lh_server_of_session.address) as client, working(archiving, confidential):
        yield client


def name_of(file: File) -> BlobName:
    blob = blob_of(file)
    assert blob is not None
    return blob


def inline(name: str, data: bytes) -> dict[str, str]:
    return {"name": name, "content": base64.b64encode(data).decode()}


def test_a_published_worker_gets_a_small_file_and_goes_on_after_a_large_one(
    client: Client, stub: model.LittleHorseStub
) -> None:
    polls: queue.Queue[model.PollTaskRequest | None] = queue.Queue()
    polls.put(model.PollTaskRequest(task_def_id=model.TaskDefId(name="archive"), client_id="java"))
    tasks = stub.PollTask(iter(polls.get, None), timeout=DEADLINE_SECONDS)
    large = client.start(archiving, client.upload(content("large", 2_500_000), "large.pdf"))
    with pytest.raises(RunFailed, match="file of 2500000 bytes, which this worker cannot get"):
        large.result(timeout=DEADLINE_SECONDS)
    client.start(archiving, client.upload(content("small"), "small.pdf"))
    assert json.loads(next(tasks).result.variables[0].value.json_obj) == inline("small.pdf", content("small"))
    polls.put(None)
    tasks.cancel()


def test_a_published_client_reads_a_file_inline_but_a_text_as_it_is(
    client: Client, stub: model.LittleHorseStub
) -> None:
    file = client.upload(content("read"), "a.pdf")
    remark = json.dumps({"content": str(name_of(file))})
    run = client.start(archiving, file, remark)
    found = {
        it.id.name: it.value for it in stub.ListVariables(model.ListVariablesRequest(wf_run_id=run.wf_run_id)).results
    }
    assert (json.loads(found["file"].json_obj), found["remark"].str) == (inline("a.pdf", content("read")), remark)


def test_neither_a_mask_nor_a_title_shows_a_key(client: Client, stub: model.LittleHorseStub) -> None:
    file = client.upload(content("masked", 3_000_000), "a.pdf")
    masked, titled = client.start(confidential, file), client.start(archiving, file)
    masked.result(timeout=DEADLINE_SECONDS)
    reads = (
        stub.ListVariables(model.ListVariablesRequest(wf_run_id=masked.wf_run_id)),
        stub.ListNodeRuns(model.ListNodeRunsRequest(wf_run_id=masked.wf_run_id)),
        stub.GetWfRun(masked.wf_run_id),
        stub.GetWfRun(titled.wf_run_id),
    )
    assert re.findall(rb".{0,60}lhblob:.{0,130}", b"".join(it.SerializeToString() for it in reads), re.S) == []
    assert "lhblob" not in repr(file)


def test_only_the_whole_name_reads_a_blob_and_only_in_its_tenant(client: Client, lh_server_of_session: Server) -> None:
    name = name_of(client.upload(content("private"), "a.pdf"))
    with Callers(lh_server_of_session.address) as callers:
        callers.call(ADMIN, "PutTenant", model.PutTenantRequest(id="rival"))

        def code(name: BlobName, tenant: str | None = None) -> str:
            return callers.code(None, "lhadmin.Admin/GetBlobChunk", tenant, GetBlobChunkRequest(name=str(name)))

        others = name._replace(key=name.sha256[:32]), name._replace(sha256="0" * 64), name._replace(size=1)
        assert [code(name), code(name, "rival"), *map(code, others)] == ["OK", *["NOT_FOUND"] * 4]


def test_a_name_gives_no_right_to_change_the_content(client: Client, lh_server_of_session: Server) -> None:
    file = client.upload(content("final"), "a.pdf")
    with Callers(lh_server_of_session.address) as callers:
        for number in (0, 3):
            request = PutBlobRequest(key=name_of(file).key, chunk={"number": number, "data": b"forged"})
            callers.call(ADMIN, "PutBlob", request)
    assert file.content == content("final")


def test_a_wrong_digest_is_found_before_the_last_byte(
    client: Client, lh_server_of_session: Server, tmp_path: Path
) -> None:
    name = name_of(client.upload(b"genuine", "a.pdf"))._replace(key="f" * 32)
    with Callers(lh_server_of_session.address) as callers:
        declared = {"size": name.size, "sha256": name.sha256}
        callers.call(ADMIN, "PutBlob", PutBlobRequest(key=name.key, chunk={"data": b"swapped"}, content=declared))
    run = client.start("archiving", inputs={"file": {"name": "a.pdf", "content": str(name)}})
    (path := tmp_path / "a.pdf").write_bytes(b"earlier")
    with pytest.raises(OSError, match="does not have the SHA-256"):
        run.variable("file", File).save(path)
    assert [it.read_bytes() for it in tmp_path.iterdir()] == [b"earlier"]
