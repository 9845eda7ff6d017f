"""A provider that publishes keys and signs any claims. It uses `cryptography` only, not the server's JOSE library."""

from __future__ import annotations

import base64
import json
import time
from functools import cache
from typing import Any

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

from tests.server.security.provider import HOUR, Provider

AUDIENCE = "lh"


def encode(content: bytes | dict[str, Any]) -> str:
    """Returns a part of a token."""
    raw = content if isinstance(content, bytes) else json.dumps(content, separators=(",", ":")).encode()
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


@cache
def private_key(name: str) -> rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey:
    """Returns the key of this name; it is an elliptic one if the name begins with `ec`."""
    return ec.generate_private_key(ec.SECP256R1()) if name.startswith("ec") else rsa.generate_private_key(65537, 2048)


def public_jwk(name: str) -> dict[str, Any]:
    """Describes a public key, without `alg`, as Entra ID does."""
    numbers = private_key(name).public_key().public_numbers()
    if isinstance(numbers, rsa.RSAPublicNumbers):
        return {"kid": name, "use": "sig", "kty": "RSA", "n": encode(numbers.n.to_bytes(256)), "e": "AQAB"}
    x, y = encode(numbers.x.to_bytes(32)), encode(numbers.y.to_bytes(32))
    return {"kid": name, "kty": "EC", "crv": "P-256", "x": x, "y": y}


def sign(claims: dict[str, Any], key: str = "first", **header: Any) -> str:
    """Returns a token. Claims and headers that are None are left out."""
    private = private_key(key)
    header = {"alg": "RS256" if isinstance(private, rsa.RSAPrivateKey) else "ES256", "kid": key, "typ": "JWT"} | header
    parts = ({name: value for name, value in part.items() if value is not None} for part in (header, claims))
    signed = ".".join(map(encode, parts))
    if isinstance(private, rsa.RSAPrivateKey):
        return f"{signed}.{encode(private.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))}"
    r, s = decode_dss_signature(private.sign(signed.encode(), ec.ECDSA(hashes.SHA256())))
    return f"{signed}.{encode(r.to_bytes(32) + s.to_bytes(32))}"


class Issuer(Provider):
    """Serves a discovery document and `keys`. It also introspects tokens, like its base class."""

    def __init__(self) -> None:
        super().__init__()
        self.keys = [public_jwk("first")]
        self.about: dict[str, Any] = {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}
        self.key_requests = 0
        self.redirects: dict[str, str] = {}

    @property
    def issuer_flags(self) -> tuple[str, ...]:
        """Flags that make a server verify the tokens of this issuer."""
        return "--oauth-issuer", self.url, "--oauth-audience", AUDIENCE, "--admin", "group:admins"

    def claims(self, user: str = "ann", **others: Any) -> dict[str, Any]:
        """Returns the claims of a valid token."""
        times = {"iat": int(time.time()), "exp": int(time.time()) + HOUR}
        return {"iss": self.url, "aud": AUDIENCE, "sub": f"id-{user}", "preferred_username": user} | times | others

    def token(self, user: str, *groups: str) -> str:
        """Returns a valid token."""
        return sign(self.claims(user, groups=groups))

    def handle_get(self, path: str) -> tuple[int, dict[str, Any], dict[str, str]]:
        """Returns the discovery document or the keys."""
        if path in self.redirects:
            return 302, {}, {"Location": self.redirects[path]}
        self.key_requests += path == "/keys"
        documents = {"/.well-known/openid-configuration": self.about, "/keys": {"keys": self.keys}}
        return (503, {}, {}) if self.is_broken else (200, documents[path], {})
