"""Builds the archive of a case. Uploaded files are read only while it is written."""

from __future__ import annotations

import io
import re
import time
import zipfile
from collections.abc import Buffer, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.signed_forms_pb2 import InboxTaskOptions
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.files import FoundFile, shown_content
from littlehorse._text.csv_table import BYTE_ORDER_MARK
from littlehorse._text.json_numbers import write_json
from littlehorse._text.run_ids import run_id_of
from littlehorse._values.files.descriptions import without_blob_names
from littlehorse._values.files.server import as_rpc_errors
from littlehorse._values.files.stores import BlobStore
from littlehorse.client.case_export.documents import Documents, SignedFile
from littlehorse.client.case_export.history import RunDescriber
from littlehorse.client.case_export.page import page_of
from littlehorse.client.case_export.reading import Case, read_case
from littlehorse.client.catalog.signature_export import ExportedSignature, csv_parts
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.holds import hold_json
from littlehorse.model import UserTaskRunId, WfRunId

MEDIA_TYPE = "application/zip"
_UNSAFE = re.compile(r"[^A-Za-z0-9-]+")
"""Other characters may have a meaning in a shell, a file system or a header."""
_NAME_LENGTH_MAX = 100
IN_MEMORY_BYTES_MAX = 256 << 20
"""Size of the files of an archive that is returned as bytes, which takes twice as much memory."""


@dataclass(frozen=True, slots=True)
class CaseArchive:
    """An exported case. `omissions` has a sentence for each part that the archive lacks, as its page has."""

    file_name: str
    omissions: list[str]
    files: Mapping[str, FoundFile]
    store: BlobStore

    @property
    def headers(self) -> dict[str, str]:
        """The headers of a download."""
        return {"Content-Disposition": f'attachment; filename="{self.file_name}"'}

    def chunks(self) -> Iterator[bytes]:
        """Yields the ZIP archive in parts. Raises OSError."""
        sums = "".join(f"{file.sha256}  {path}\n" for path, file in self.files.items())
        output = _Output()
        with zipfile.ZipFile(output, "w") as archive:
            for path, file in {**self.files, "SHA256SUMS": FoundFile("", sums.encode())}.items():
                member = zipfile.ZipInfo(path, time.localtime()[:6])
                member.compress_type = zipfile.ZIP_DEFLATED
                # Most large files are compressed already, and compressing them would limit the speed.
                member.compress_level = None if isinstance(file.content, bytes) else 0
                with archive.open(member, "w") as target:
                    for chunk in file.chunks(self.store):
                        target.write(chunk)
                        yield output.take()
        yield output.take()


class _Output(io.RawIOBase):
    """A stream that cannot seek, so that an archive never returns to what it has written."""

    def __init__(self) -> None:
        self._written = bytearray()

    def write(self, data: Buffer, /) -> int:
        self._written += data
        return memoryview(data).nbytes

    def take(self) -> bytes:
        """Returns what has been written since the last call."""
        taken, self._written = bytes(self._written), bytearray()
        return taken


def export_to_bytes(call: Call, id: WfRunId, store: BlobStore) -> bytes:
    """Returns the archive of a case. Raises grpc.RpcError, and InvalidRequest if it is too large."""
    archive = export_case(call, id, store)
    if sum(file.size for file in archive.files.values()) > IN_MEMORY_BYTES_MAX:
        raise InvalidRequest(
            f"The files of this case have more than {IN_MEMORY_BYTES_MAX >> 20} MiB. Export it with `lh runs export` "
            "or the HTTP API, which stream the archive"
        )
    with as_rpc_errors():
        return b"".join(archive.chunks())


@as_rpc_errors()
def export_case(call: Call, id: WfRunId, store: BlobStore) -> CaseArchive:
    """Exports the whole case of a run. Raises grpc.RpcError."""
    case = read_case(call, id)
    signatures = [signature for page in case.signatures for signature in page.signatures]
    documents = Documents((file for it in signatures for file in _files_in([it["values"], it["answer"]])), store)
    runs = [RunDescriber(call, documents, run).describe() for run in case.runs]
    for signature in signatures:
        _add_shown_files(call, case, signature, documents)
    omissions = list(dict.fromkeys([*case.omissions, *documents.omissions]))
    content = {
        "case": case.root.id,
        "exported_at": datetime.now(UTC).isoformat(timespec="seconds"),
        "exported_by": call(RPC.GetCallerProfile, Empty()).user_id or None,
        "omissions": omissions,
        "holds": list(map(hold_json, case.holds)),
        "signatures": signatures,
        "documents": list(documents.listed.values()),
        "runs": runs,
    }
    texts = {
        "index.html": page_of(content, documents),
        "case.json": f"{write_json(content)}\n",
        "signatures.csv": BYTE_ORDER_MARK + "".join(csv_parts(case.signatures)),
    }
    files = {
        path: FoundFile("", without_blob_names(it).encode(errors="backslashreplace")) for path, it in texts.items()
    }
    name = _UNSAFE.sub("-", case.root.id)[:_NAME_LENGTH_MAX]
    return CaseArchive(f"case-{name}.zip", omissions, files | documents.contents, store)


def _add_shown_files(call: Call, case: Case, signature: ExportedSignature, documents: Documents) -> None:
    """Adds the files that a form has shown or got, which its signature names only by their hashes."""
    run, _, guid = (signature["user_task"] or "").partition("/")
    form = UserTaskRunId(wf_run_id=run_id_of(run), user_task_guid=guid)
    for name, _, sha256 in _files_in([signature["values"], signature["answer"]]):
        if documents.find(sha256) is not None:
            continue
        data = case.held_files.get(sha256)
        if data is None and guid:
            options = InboxTaskOptions(shown_file=sha256).SerializeToString()
            request = UserTaskRunId.FromString(form.SerializeToString() + options)
            found = find(call, RPC.GetInboxTask, request, PERMISSION_DENIED)
            data = found.shown_file if found is not None and found.HasField("shown_file") else None
        if data is None:
            case.omissions.append(f"Only the hash is available of the file {name or sha256} in {run}/{guid}.")
        else:
            documents.add(shown_content(data, sha256), name)


def _files_in(data: object, name: str = "") -> Iterator[SignedFile]:
    match data:
        case {"size": int(size), "sha256": str(sha256), **others}:
            yield SignedFile(str(others.get("name", name)), size, sha256)
        case dict():
            own_name = data.get("name")
            for item in data.values():
                yield from _files_in(item, own_name if isinstance(own_name, str) and len(data) == 2 else "")
        case list():
            for item in data:
                yield from _files_in(item)
