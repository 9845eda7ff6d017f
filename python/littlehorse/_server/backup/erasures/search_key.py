"""Encrypts the search of an erasure, so that only the backups from before it can repeat that search (10/E-9302).

The metadata has one key. An erasure uses it, and replaces it by its HMAC, like a symmetric ratchet. An earlier backup
can derive that key, and has the person's data anyway. Once these backups have expired, nobody can read the search.
"""

from __future__ import annotations

import base64
import hmac
import json
import secrets
from dataclasses import asdict, dataclass

from littlehorse._server.backup.erasures.record import ErasureRecord
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind, MetadataChange
from littlehorse.shard.keyring import ValueCipher

MACHINE_VERSION = 23
"""The first one whose servers know the records of erasures."""
_NAME = "key"
_NUMBER_BYTES = 8
_SECRET_BYTES = 32
_PLACE = b"search of an erasure"


@dataclass(frozen=True, slots=True)
class ErasureSearch:
    """What an erasure has searched for, and what it has found but kept."""

    variable: str
    value: str
    kept_roots: list[str]


@dataclass(frozen=True, slots=True)
class SearchKey:
    """The key for the erasure with a number."""

    number: int
    secret: bytes

    def at(self, number: int) -> SearchKey:
        """Returns the key for a later erasure, or this one."""
        secret = self.secret
        for _ in range(self.number, number):
            secret = hmac.digest(secret, b"next", "sha256")
        return SearchKey(max(number, self.number), secret)

    def encrypt(self, search: ErasureSearch) -> str:
        """Returns the `search` of a record."""
        return base64.b64encode(self._cipher().encrypt(_PLACE, json.dumps(asdict(search)).encode())).decode()

    def decrypt(self, record: ErasureRecord) -> ErasureSearch | None:
        """Returns None if the erasure came before this key, or if the data had no key yet when it was copied."""
        if not record.search or record.key_number < self.number:
            return None
        try:
            content = self.at(record.key_number)._cipher().decrypt(_PLACE, base64.b64decode(record.search))
        except ValueError:
            return None
        return ErasureSearch(**json.loads(content))

    def _cipher(self) -> ValueCipher:
        return ValueCipher(hmac.digest(self.secret, b"search", "sha256"))


def stored_key(definitions: Definitions) -> SearchKey | None:
    """Returns the present key. Raises RpcError."""
    stored = definitions.get(Kind.ERASURE, CLUSTER_SCOPE, _NAME)
    return None if stored is None else _parse(stored.value)


def advance(definitions: Definitions, change: MetadataChange[None], *, to_number: int | None = None) -> SearchKey:
    """Makes a change replace the key by the next one, or by one with at least a number. Returns the former key."""
    stored = definitions.get(Kind.ERASURE, CLUSTER_SCOPE, _NAME)
    key = SearchKey(0, secrets.token_bytes(_SECRET_BYTES)) if stored is None else _parse(stored.value)
    later = key.at(key.number + 1 if to_number is None else to_number)
    if stored is None or later != key:
        value = later.number.to_bytes(_NUMBER_BYTES) + later.secret
        change.put(definitions.key(Kind.ERASURE, CLUSTER_SCOPE, _NAME), value, stored)
    return key


def require_key(definitions: Definitions, number: int = 0) -> None:
    """Makes sure that the metadata has a key with at least a number. Raises RpcError."""

    def evaluate() -> MetadataChange[None]:
        change: MetadataChange[None] = MetadataChange(None)
        advance(definitions, change, to_number=number)
        return change

    definitions.change_unread(evaluate)


def _parse(value: bytes) -> SearchKey:
    return SearchKey(int.from_bytes(value[:_NUMBER_BYTES]), value[_NUMBER_BYTES:])
