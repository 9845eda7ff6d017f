"""An uploaded file reads as `io.BytesIO` does, whatever its source (03/E-9401, E-9402)."""

import base64
import copy
import dataclasses
import io
import os
import pickle
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from littlehorse._values.files import upload
from littlehorse._values.files.content import blob_of
from littlehorse._values.files.stores import CHUNK_BYTES
from littlehorse.agents.recorded_values import decode, encode, encode_state
from littlehorse.durable import File
from littlehorse.testing import World

SIZES = [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES]


@pytest.fixture(autouse=True)
def _store() -> Iterator[None]:
    with World():
        yield


class Trickling(io.BytesIO):
    """A stream that returns fewer bytes than it is asked for, as a socket does."""

    def read(self, size: int | None = -1, /) -> bytes:
        return super().read(min(size or 0, 70_001))


@pytest.mark.parametrize("size", SIZES)
def test_reads_and_seeks_agree_with_a_stream_in_memory(size: int) -> None:
    choices = random.Random(size)
    data = choices.randbytes(size)
    own, oracle = File.upload(Trickling(data), "a.bin").open(), io.BytesIO(data)
    for _ in range(200):
        offset, whence = choices.choice([(choices.randint(0, size + 9), 0), (-choices.randint(0, size), 2), (0, 1)])
        assert own.seek(offset, whence) == oracle.seek(offset, whence)
        length = choices.choice([-1, 0, 1, 9000, CHUNK_BYTES + 7])
        assert (own.read(length), own.readline(), own.tell()) == (oracle.read(length), oracle.readline(), oracle.tell())


def test_an_uploaded_file_behaves_like_one_in_memory() -> None:
    data = b"%PDF" * 100_000
    uploaded, plain = File.upload(data, "a.pdf"), File("a.pdf", data)
    assert blob_of(uploaded) is not None
    for file in (uploaded, copy.deepcopy(uploaded), pickle.loads(pickle.dumps(uploaded))):
        assert (file, hash(file), repr(file)) == (plain, hash(plain), repr(plain))
        assert (file.size, file.sha256, dataclasses.asdict(file)) == (400_000, plain.sha256, dataclasses.asdict(plain))
    assert uploaded != File("a.pdf", data[::-1])
    assert uploaded != File("b.pdf", data)


def test_no_decoder_takes_a_name_for_base64() -> None:
    for decoder in (base64.b64decode, base64.urlsafe_b64decode):
        with pytest.raises(ValueError, match="cannot be 1 more than a multiple of 4"):
            decoder(str(blob_of(File.upload(b"abc", "a.bin"))))


def test_bad_sources_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (path := tmp_path / "huge.bin").touch()
    os.truncate(path, (1 << 30) + 1)
    with pytest.raises(ValueError, match=r"at most 1 GiB, and .*huge\.bin has 1,073,741,825 bytes"):
        File.upload(path)
    with pytest.raises(TypeError, match='the mode "rb"'):
        File.upload(io.StringIO("text"), "a.txt")  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="needs a name"):
        File.upload(b"abc")
    with pytest.raises(FileNotFoundError):
        File.upload(tmp_path / "missing")
    monkeypatch.setattr(upload, "FILE_BYTES_MAX", CHUNK_BYTES)
    with pytest.raises(ValueError, match="at most"):
        File.upload(io.BytesIO(bytes(CHUNK_BYTES + 1)), "endless.bin")


class Envelope(BaseModel):
    anything: Any


def test_pydantic_writes_the_name_without_an_annotation() -> None:
    """Agents record the results of tools in this way. Reading `content` would copy the whole file into the record."""
    file = File.upload(b"scanned", "a.pdf")
    written = {"name": "a.pdf", "content": str(blob_of(file))}
    assert to_jsonable_python([file, File("b.txt", b"b")]) == [written, {"name": "b.txt", "content": "b"}]
    assert Envelope(anything={"scan": file}).model_dump(mode="json") == {"anything": {"scan": written}}
    assert [blob_of(decode(encoder(file))) for encoder in (encode, encode_state)] == [blob_of(file)] * 2


class Letter(BaseModel):
    scan: File


@pytest.mark.parametrize("is_annotated", [True, False])
def test_a_dump_can_leave_out_the_name_of_the_blob(is_annotated: bool) -> None:
    file = File.upload(b"scanned", "a.pdf")
    model, field = (Letter(scan=file), "scan") if is_annotated else (Envelope(anything=file), "anything")
    dumps = model.model_dump(exclude={field: {"content"}}), model.model_dump(include={field: {"name": True}})
    assert dumps == ({field: {"name": "a.pdf"}},) * 2
