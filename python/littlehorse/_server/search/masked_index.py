"""Finds masked values and titles in the indexes of an encrypted server, which have only their digests (10/E-9310)."""

from __future__ import annotations

import hmac
from collections.abc import Iterable

from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.engine_port import KeyLayout
from littlehorse.shard.scan import FORMAT, View

DIGEST = "digest"
"""Stands in place of the type in the text of an entry. See `digest_text` in `index.rs`."""
_DEFINITIONS = b"D"
_DIGEST_BYTES = 16


def index_key(keys: KeyLayout, view: View) -> bytes | None:
    """Returns the key of a shard's digests; None if it has none."""
    stored = view.get(_DEFINITIONS + keys.meta_key(Kind.INDEX_KEY, CLUSTER_SCOPE, "", []))
    return None if stored is None else stored.removeprefix(FORMAT)


def has_digests(view: View, variable_prefix: bytes) -> bool:
    """Returns whether the index of a variable has a digest."""
    return _has_prefix(view, variable_prefix + f"{DIGEST}:".encode())


def digest_of(key: bytes, text: str) -> str:
    """Returns what an index has in place of a text."""
    return f"{DIGEST}:{hmac.digest(key, text.encode(), 'sha256')[:_DIGEST_BYTES].hex()}"


def digests_in(view: View, variable_prefix: bytes, key: bytes, texts: Iterable[str]) -> list[str]:
    """Returns the digests of these texts that occur in the index of a variable."""
    if not has_digests(view, variable_prefix):
        return []
    digests = (digest_of(key, text) for text in texts)
    return [digest for digest in digests if _has_prefix(view, variable_prefix + digest.encode())]


def _has_prefix(view: View, prefix: bytes) -> bool:
    return next(view.scan(prefix, prefix + b"\xff"), None) is not None
