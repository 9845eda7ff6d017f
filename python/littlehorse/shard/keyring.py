"""Holds the operator's keys for this process. The first key encrypts, and all of them decrypt (decision 226).

The extension has the same keys for the log, so every function that reads or writes a server's files finds them.
"""

from __future__ import annotations

from collections.abc import Sequence

from littlehorse import _core
from littlehorse.shard.store_errors import MissingKey

KEY_BYTES = 32
# What `encrypt` adds: a mark, the id of the key, a nonce and a tag.
ENVELOPE_BYTES = 40
_ID = slice(4, 12)

ValueCipher = _core.ValueCipher
encrypt = _core.encrypt
digest = _core.keyed_digest

_keys: dict[str, bytes] = {}


def use(keys: Sequence[bytes]) -> None:
    """Encrypts with the first of these keys from now on. The keys in use so far still decrypt."""
    global _keys
    given = {id_of(key): key for key in keys}
    merged = given | {id: key for id, key in _keys.items() if id not in given}
    # Each call starts new sequences of nonces, and fewer sequences are less likely to overlap.
    if list(merged) != list(_keys):
        _core.set_encryption_keys(list(merged.values()))
        _keys = merged


def keys() -> list[bytes]:
    """Returns all keys, for a child process."""
    return list(_keys.values())


def id_of(key: bytes) -> str:
    """Returns the id of a key, which does not reveal it."""
    return _core.encryption_key_id(key)


def current_id() -> str | None:
    """Returns the id of the key that encrypts; None if this process encrypts nothing."""
    return next(iter(_keys), None)


def id_in(envelope: bytes) -> str:
    """Returns the id of the key that a result of `encrypt` needs."""
    return envelope[_ID].hex()


def decrypt(place: bytes, envelope: bytes, what: object) -> bytes:
    """Reverses `encrypt`. Raises MissingKey, whose message names `what`, and ValueError if the bytes have changed."""
    try:
        return _core.decrypt(place, envelope)
    except KeyError as error:
        raise MissingKey.of(what, id_in(envelope), list(_keys)) from error
