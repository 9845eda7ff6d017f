"""Reads the key set of an OpenID provider (RFC 7517), and checks signatures with it (RFC 7515)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from joserfc import jws
from joserfc.errors import JoseError
from joserfc.jwk import JWKRegistry, Key

from littlehorse._connection.openid.discovery import FetchError, fetch_document, quoted
from littlehorse._connection.openid.tokens import InvalidToken, SignedToken

# Asymmetric algorithms only: with HMAC, a public key would serve as the secret.
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "Ed25519")
# Secret keys (`oct`) are excluded: every reader of the key set could sign with them.
KEY_TYPES = ("RSA", "EC", "OKP")


class KeyMismatch(InvalidToken):
    """No key of a set has signed a token. A newer set may have its key, also under a known id."""


@dataclass(frozen=True, slots=True)
class KeySet:
    """The keys with which a provider signs."""

    keys: Sequence[Key] = ()

    @classmethod
    def fetch(cls, about: Mapping[str, Any]) -> KeySet:
        """Fetches the keys that a discovery document names. Raises FetchError."""
        listed = fetch_document(about.get("jwks_uri"), "its keys").get("keys")
        keys = [key for key in map(_signing_key, listed if isinstance(listed, list) else []) if key is not None]
        if not keys:
            raise FetchError("publishes no key for signatures")
        return cls(keys)

    def verify(self, token: SignedToken) -> None:
        """Uses these keys only, never a key or an address in the token. Raises InvalidToken."""
        algorithm, key_id = token.header.get("alg"), token.header.get("kid")
        if algorithm not in ALGORITHMS:
            raise InvalidToken(f"is not signed with a public key: its algorithm is {quoted(algorithm)}")
        if "crit" in token.header:
            raise InvalidToken(f"has no valid signature: it needs the extensions {quoted(token.header['crit'])}")
        # Ids are optional on both sides, and need not be unique (RFC 7517, 4.5).
        candidates = [key for key in self.keys if key_id is None or key.kid in (None, key_id)]
        if not candidates:
            raise KeyMismatch("is signed with a key that the provider does not publish")
        if not any(_is_signed_by(token.text, key, algorithm) for key in candidates):
            raise KeyMismatch("has no valid signature")


def _signing_key(described: Any) -> Key | None:
    """Returns None for a key of another kind or purpose, which must not spoil the others (RFC 7517, 5)."""
    if not isinstance(described, dict) or described.get("kty") not in KEY_TYPES:
        return None
    try:
        is_for_signatures = described.get("use", "sig") == "sig" and "verify" in described.get("key_ops", ["verify"])
        return JWKRegistry.import_key(described) if is_for_signatures else None
    except JoseError, ValueError, KeyError, TypeError:
        return None


def _is_signed_by(text: str, key: Key, algorithm: str) -> bool:
    if key.get("alg", algorithm) != algorithm:
        return False
    # Providers add headers of their own, which must be ignored (RFC 7515, 4).
    registry = jws.JWSRegistry(algorithms=[algorithm], strict_check_header=False)
    registry.max_header_length = len(text)
    try:
        jws.deserialize_compact(text, key, registry=registry)
    except JoseError, ValueError, TypeError:
        return False
    return True
