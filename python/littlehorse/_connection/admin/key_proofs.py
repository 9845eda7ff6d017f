"""Shows the server that a program has the code keys of its application, without revealing them (08/E-5410)."""

from __future__ import annotations

import hmac
from collections.abc import Sequence
from typing import TypedDict

from littlehorse.config import LHConfig

_HEADER = "lh-key-proofs"


def key_proofs(code_keys: Sequence[str]) -> list[str]:
    """Returns a text for each key, with which no code can be signed."""
    return [hmac.digest(key.encode(), b"application key", "sha256").hex() for key in code_keys]


def proof_metadata(config: LHConfig) -> tuple[tuple[str, str], ...]:
    """Returns the metadata with which a worker registers and polls. A stand-in for a configuration has no keys."""
    keys = config.code_keys if isinstance(config, LHConfig) else ()
    return ((_HEADER, ",".join(key_proofs(keys))),) if keys else ()


class CallOptions(TypedDict, total=False):
    """Keyword arguments for a call of a stub."""

    metadata: tuple[tuple[str, str], ...]


def call_options(config: LHConfig) -> CallOptions:
    """Returns the same as keyword arguments; none without a key, because a user's stub may not take them."""
    metadata = proof_metadata(config)
    return CallOptions(metadata=metadata) if metadata else CallOptions()
