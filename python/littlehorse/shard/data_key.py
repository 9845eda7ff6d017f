"""Keeps the key with which a store encrypts its values, in a file of that store and wrapped by the operator's key.

Every copy of a store therefore brings its key along, and a rotation rewrites only this file.
"""

from __future__ import annotations

import base64
import secrets
import threading
import zlib
from pathlib import Path

from littlehorse.shard import keyring
from littlehorse.shard.durable import write_file
from littlehorse.shard.store_errors import StoreDamaged

FILE = "DATA_KEY"
_PLACE = b"data key"


class DataKey:
    """The data key of one store. Methods raise OSError."""

    def __init__(self, secret: bytes, wrapped: bytes, *, is_complete: bool) -> None:
        self._secret = secret
        self._wrapped = wrapped
        self._lock = threading.Lock()
        self.cipher = keyring.ValueCipher(secret)
        self.is_complete = is_complete
        """Whether the store's files have nothing left that was written without this key."""

    @classmethod
    def read(cls, folder: Path, store: Path) -> DataKey | None:
        """Returns the key in a folder with the files of `store`, if it has one. Raises MissingKey and StoreDamaged."""
        try:
            text, _, checksum = (folder / FILE).read_bytes().strip().partition(b" ")
        except FileNotFoundError:
            return None
        try:
            # Without the checksum, a changed byte in the key's id would look like a missing key.
            if checksum != b"%08x" % zlib.crc32(text):
                raise ValueError("wrong checksum")
            wrapped = base64.b64decode(text)
            content = keyring.decrypt(_PLACE, wrapped, store)
        except ValueError as error:
            raise StoreDamaged.at(store, f"its file {FILE} has changed") from error
        return cls(content[1:], wrapped, is_complete=bool(content[0]))

    @classmethod
    def create(cls, store: Path) -> DataKey:
        """Gives a store its key."""
        key = cls(secrets.token_bytes(keyring.KEY_BYTES), b"", is_complete=False)
        key.wrap(store)
        return key

    @property
    def needs_previous_key(self) -> bool:
        """Whether it is wrapped by another key than the one that encrypts now."""
        return keyring.id_in(self._wrapped) != keyring.current_id()

    def wrap(self, store: Path, *, completes: bool = False) -> None:
        """Writes the file again, for the key that encrypts now."""
        with self._lock:
            is_complete = self.is_complete or completes
            wrapped = keyring.encrypt(_PLACE, bytes([is_complete]) + self._secret)
            text = base64.b64encode(wrapped)
            write_file(store / FILE, f"{text.decode()} {zlib.crc32(text):08x}\n")
            self._wrapped, self.is_complete = wrapped, is_complete

    def snapshot(self) -> DataKey:
        """Returns the key in its present state, for a checkpoint that is about to be made."""
        return DataKey(self._secret, self._wrapped, is_complete=self.is_complete)
