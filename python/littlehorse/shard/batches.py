"""Defines the kinds of batches that a store writes, beside RocksDB's own."""

from __future__ import annotations

from pathlib import Path
from typing import NoReturn

from rocksdict import Options, SstFileWriter, WriteBatch

from littlehorse.shard.durable import sync_file
from littlehorse.shard.keyring import ValueCipher
from littlehorse.shard.store_errors import raise_store_error

# File of a large batch before it is ingested by RocksDB.
NEXT_TABLE = "next-table"


class TableBatch:
    """A batch that is written to the disk while it is filled, with ascending keys, so that it needs hardly any memory.

    Errors as for Store.
    """

    def __init__(self, store: Path, options: Options) -> None:
        self.path = store / NEXT_TABLE
        self._store = store
        # After a crash during an ingestion, the file may be a hard link to a table in use, which must not be
        # overwritten.
        self.path.unlink(missing_ok=True)
        self._writer = SstFileWriter(options)
        try:
            self._writer.open(str(self.path))
        except Exception as error:
            self._raise(error)

    def put(self, key: bytes, value: bytes) -> None:
        """Sets the value of a key."""
        try:
            self._writer[key] = value
        except Exception as error:
            self._raise(error)

    def delete(self, key: bytes) -> None:
        """Deletes a key."""
        try:
            del self._writer[key]
        except Exception as error:
            self._raise(error)

    def finish(self) -> None:
        """Makes the table durable."""
        # This fsync releases the GIL; that of rocksdict would hold it.
        try:
            with self.path.open("rb") as file:
                sync_file(file.fileno())
            self._writer.finish()
        except Exception as error:
            self._raise(error)

    def _raise(self, error: Exception) -> NoReturn:
        self.path.unlink(missing_ok=True)
        raise_store_error(self._store, error)


class EncryptingBatch:
    """A batch that encrypts the values for another one."""

    def __init__(self, stored: WriteBatch | TableBatch, cipher: ValueCipher) -> None:
        self.stored = stored
        self.delete = stored.delete
        self._put, self._encrypt = stored.put, cipher.encrypt

    def put(self, key: bytes, value: bytes) -> None:
        """Sets the value of a key."""
        self._put(key, self._encrypt(key, value))


type Batch = WriteBatch | TableBatch | EncryptingBatch
