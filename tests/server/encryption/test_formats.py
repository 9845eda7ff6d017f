"""Stores and files are encrypted as the specification says, which another library confirms (10/E-9312, E-9313)."""

from __future__ import annotations

import base64
import random
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from rocksdict import Options, Rdict

from littlehorse._server.storage.key_source import KeySource, UnusableKey
from littlehorse._server.storage.stored_state import write_changes
from littlehorse.shard import encrypted_files
from littlehorse.shard import store as store_module
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import MissingKey, StoreDamaged
from tests.faults.disks import contains
from tests.server.encryption.keys import Key

OwnKeys = Callable[..., None]
SECRET = b"\x019f3c1e7a5b2d48c6a0e1f7b3d5c92e84"


def opened(path: Path) -> closing[Store]:
    return closing(Store(path, StoreMemory.share(0, 1)))


def stored(path: Path, entries: dict[bytes, bytes | None]) -> Path:
    with opened(path) as store:
        write_changes(store, entries)
        store.persist()
    return path


def open_envelope(key: Key, place: bytes, envelope: bytes) -> bytes:
    def derive(purpose: bytes) -> bytes:
        return HKDF(SHA256(), 32, b"littlehorse encryption 1", purpose).derive(key.secret)

    assert envelope[:12] == b"\0LH\x01" + derive(b"id")[:8]
    return AESGCM(derive(b"envelopes")).decrypt(envelope[12:24], envelope[24:], place)


def test_another_library_decrypts_a_value(tmp_path: Path, own_keys: OwnKeys) -> None:
    own_keys(key := Key())
    stored(tmp_path, {b"run": SECRET})
    data_key = open_envelope(key, b"data key", base64.b64decode((tmp_path / "DATA_KEY").read_text().split()[0]))[1:]
    with closing(Rdict(str(tmp_path), Options(raw_mode=True))) as rocks:
        value = rocks[b"run"]
    assert AESGCM(data_key).decrypt(value[1:13], value[13:], b"\xe0run") == SECRET


def test_a_value_under_another_key_is_damage(tmp_path: Path, own_keys: OwnKeys) -> None:
    """RocksDB's checksums are right here, so only the cipher can notice."""
    own_keys(Key())
    stored(tmp_path, {b"ann": SECRET})
    with closing(Rdict(str(tmp_path), Options(raw_mode=True))) as rocks:
        rocks[b"bob"] = rocks[b"ann"]
    with opened(tmp_path) as store, store.view() as view:
        for read in (lambda: store.get_many([b"bob"]), lambda: store.scan(b"a", b"c", 9), lambda: view.get(b"bob")):
            with pytest.raises(StoreDamaged, match="an encrypted part has changed"):
                read()
        assert store.damage


def test_a_changed_data_key_is_damage_and_not_a_missing_key(tmp_path: Path, own_keys: OwnKeys) -> None:
    own_keys(Key())
    file = stored(tmp_path, {b"run": SECRET}) / "DATA_KEY"
    content = file.read_bytes()
    for position in range(len(content) - 1):
        file.write_bytes(content[:position] + bytes([content[position] ^ 1]) + content[position + 1 :])
        with pytest.raises(StoreDamaged, match="DATA_KEY has changed"):
            opened(tmp_path)
    file.write_bytes(content)
    own_keys(Key())
    with pytest.raises(MissingKey):
        opened(tmp_path)


@pytest.mark.parametrize("seed", range(3))
def test_a_conversion_undoes_no_write(
    tmp_path: Path, own_keys: OwnKeys, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """10/E-9314. A dict is the oracle, while a thread overwrites and deletes what is being converted."""
    rng = random.Random(seed)
    monkeypatch.setattr(store_module, "ENCRYPTED_PART_BYTES", 50_000)
    expected: dict[bytes, bytes | None] = {b"%05d" % it: SECRET + rng.randbytes(it % 400) for it in range(8000)}
    stored(tmp_path, expected)
    assert contains(tmp_path, [SECRET.decode()])
    own_keys(Key())
    with opened(tmp_path) as store:
        position: bytes | None = b""

        def change() -> None:
            while (near := position) is not None:
                key = b"%05d" % (int(near or 0) + rng.randrange(200))
                expected[key] = rng.choice([None, b"", b"\x01" + rng.randbytes(9)])
                write_changes(store, {key: expected[key]})

        (writer := threading.Thread(target=change)).start()
        while position is not None:
            position = store.encrypt_values(position)
        writer.join()
        store.persist()
        position = b""
        while position is not None:
            position = store.remove_deleted(position)
        assert dict(store.entries(b"", b"\xff")) == {key: it for key, it in expected.items() if it is not None}
    assert not contains(tmp_path, [SECRET.decode()])


@pytest.mark.parametrize("size", [0, 99, 100, 101, 300])
def test_no_part_of_a_file_can_be_changed_or_left_out(
    tmp_path: Path, own_keys: OwnKeys, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    own_keys(Key())
    monkeypatch.setattr(encrypted_files, "CHUNK_BYTES", 100)
    (file := tmp_path / "000012.sst").write_bytes(content := random.Random(size).randbytes(size))
    header, *chunks = encrypted_files.encrypted_chunks(file)
    whole = b"".join([header, *chunks])
    file.write_bytes(whole)
    assert b"".join(encrypted_files.plain_chunks(file)) == content
    changed = [whole[:-1], whole[:-1] + bytes([whole[-1] ^ 1]), whole + b"x", b"".join([header, *chunks[:-1]])]
    for wrong in changed + [b"".join([header, *chunks[::-1]])] * (len(chunks) > 1):
        file.write_bytes(wrong)
        with pytest.raises(StoreDamaged):
            list(encrypted_files.plain_chunks(file))


@pytest.mark.parametrize("form", ["{}", "{}\n", "\ufeff{}\r\n", "# since May\n\n  {}  \n"])
def test_a_key_is_read_as_people_save_it(tmp_path: Path, form: str) -> None:
    """10/E-9311."""
    key, file = Key(), tmp_path / "key"
    for line in (key.line, key.secret.hex(), key.secret.hex().upper()):
        file.write_text(form.format(line), newline="")
        assert KeySource(file, None).read() == KeySource(None, f"cat '{file}'").read() == [key.secret]


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("true", "has no key"),
        ("echo correct horse battery staple", "line 1 of .* is not 32 bytes"),
        ("head -c 16 /dev/urandom | base64", "is not 32 bytes"),
        ("head -c 32 /dev/urandom | base64", "prints another key each time"),
        ("echo sealed. >&2; exit 2", "exit code 2: sealed$"),
        ("head -c 100000 /dev/zero", "more than 64 KiB"),
    ],
)
def test_an_unusable_key_is_refused(own_keys: OwnKeys, command: str, message: str) -> None:
    with pytest.raises(UnusableKey, match=message) as raised:
        KeySource(None, command).use()
    assert "horse" not in str(raised.value)
