"""Which JWTs are valid, and how the keys are kept (08/N-10, N-11)."""

from __future__ import annotations

import hmac
import re
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.tokens import signing_keys
from littlehorse._server.tokens.signed_tokens import SignedTokens
from littlehorse._server.tokens.signing_keys import KEEP_SECONDS, PAUSE_SECONDS, REFRESH_SECONDS, SigningKeys
from tests.server.security.sign_in.issuer import AUDIENCE, Issuer, encode, private_key, public_jwk, sign
from tests.support.driver import DEADLINE_SECONDS, eventually


class Verifier:
    """Verifies the tokens of an issuer. Its keys age by `now`."""

    def __init__(self, issuer: Issuer) -> None:
        self.now = 0.0
        keys = SigningKeys(issuer.url, lambda: self.now)
        self._tokens = SignedTokens(issuer.url, keys, ["other", AUDIENCE], "preferred_username", ["groups"])

    def __call__(self, token: str) -> str:
        """Returns the owner, or status and message of the refusal."""
        try:
            return self._tokens(token).name
        except RpcError as error:
            return f"{Code(error.code).name}: {error.message}"


@pytest.fixture
def verify(issuer: Issuer, monkeypatch: pytest.MonkeyPatch) -> Verifier:
    """A verifier that waits for the issuer however busy the machine is."""
    monkeypatch.setattr(signing_keys, "WAIT_SECONDS", DEADLINE_SECONDS)
    monkeypatch.setattr(signing_keys, "WAIT_WITH_KEY_SECONDS", DEADLINE_SECONDS)
    return Verifier(issuer)


def altered(claims: dict[str, Any]) -> str:
    """Returns a valid token whose claims were replaced afterwards."""
    header, _, signature = sign(claims).split(".")
    return f"{header}.{encode(claims | {'groups': ['admins']})}.{signature}"


def with_public_key_as_secret(claims: dict[str, Any]) -> str:
    """Returns a token with an HMAC, which a verifier accepts if it lets the token choose the algorithm."""
    secret = private_key("first").public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    signed = f"{encode({'alg': 'HS256', 'kid': 'first'})}.{encode(claims)}"
    return f"{signed}.{encode(hmac.digest(secret, signed.encode(), 'sha256'))}"


INVALID: dict[str, tuple[Callable[[dict[str, Any]], str], str]] = {
    "altered": (altered, "no valid signature"),
    "of another key": (lambda claims: sign(claims, "second", kid="first"), "no valid signature"),
    "with its own key": (lambda it: sign(it, "second", kid=None, jwk=public_jwk("second")), "no valid signature"),
    "of an unknown key": (lambda claims: sign(claims, "second"), "does not publish"),
    "with a list as key id": (lambda claims: sign(claims, kid=["first"]), "does not publish"),
    "of another type of key": (lambda claims: sign(claims, "ec", kid="first"), "no valid signature"),
    "without signature": (lambda claims: sign(claims).rpartition(".")[0] + ".", "no valid signature"),
    "unsigned": (lambda claims: f"{encode({'alg': 'none'})}.{encode(claims)}.", 'its algorithm is "none"'),
    "with an HMAC": (with_public_key_as_secret, 'its algorithm is "HS256"'),
    "with an extension": (lambda claims: sign(claims, crit=["b64"], b64=False), "no valid signature"),
    "expired": (lambda claims: sign(claims | {"exp": int(time.time()) - 1}), "it has expired"),
    "without expiry": (lambda claims: sign(claims | {"exp": None}), "no valid expiry"),
    "with an infinite expiry": (lambda claims: sign(claims | {"exp": float("inf")}), "no valid expiry"),
    "with a text as expiry": (lambda claims: sign(claims | {"exp": str(claims["exp"])}), "no valid expiry"),
    "early": (lambda claims: sign(claims | {"nbf": claims["exp"] - 1}), "not active yet"),
    "of another issuer": (lambda claims: sign(claims | {"iss": claims["iss"] + "/2"}), "from another provider"),
    "without issuer": (lambda claims: sign(claims | {"iss": None}), "from another provider"),
    "for another audience": (lambda claims: sign(claims | {"aud": ["l", "lh-2"]}), "for another application"),
    "without audience": (lambda claims: sign(claims | {"aud": None}), "for another application"),
    "of a logout": (lambda claims: sign(claims, typ="logout+jwt"), "neither an access token nor"),
    "of an event": (lambda claims: sign(claims | {"events": {}}), "neither an access token nor"),
    "for renewal": (lambda claims: sign(claims | {"typ": "Offline"}), "neither an access token nor"),
    "bound to a key": (lambda claims: sign(claims | {"cnf": {"jkt": "0ZcO"}}), "bound to a key"),
    "of half a character": (lambda claims: sign(claims | {"preferred_username": "\ud83d"}), "not valid Unicode"),
    "without user": (lambda claims: sign(claims | {"preferred_username": None}), "lacks preferred_username"),
    "of a group": (lambda claims: sign(claims | {"preferred_username": "group:admins"}), "reserved for groups"),
    "opaque": (lambda _: "ya29.made-up", "not a signed JWT"),
    "malformed": (lambda _: "ä.b.c", "not a signed JWT"),
    "of lists": (lambda _: f"{encode(b'[]')}.{encode(b'[' * 5000)}.", "not a signed JWT"),
}


def test_invalid_tokens_are_refused(issuer: Issuer, verify: Verifier) -> None:
    """08/N-10: each with its reason."""
    assert verify(sign(issuer.claims())) == "ann"
    for name, (make, reason) in INVALID.items():
        outcome = verify(make(issuer.claims()))
        assert re.match(f"UNAUTHENTICATED: .*{reason}", outcome), (name, outcome)


def test_valid_variants(issuer: Issuer, verify: Verifier) -> None:
    """08/N-10: keys that the server cannot use do not spoil the others, and are not used."""
    secret = {"kty": "oct", "kid": "secret", "k": encode(b"x" * 32)}
    for_encryption = public_jwk("second") | {"use": "enc", "alg": "RSA-OAEP"}
    issuer.keys = [{"kty": "AKP"}, {"kty": "RSA"}, secret, for_encryption, public_jwk("ec"), *issuer.keys]
    claims = issuer.claims(aud=["account", AUDIENCE], nbf=int(time.time()) + 30)
    valid = [sign(claims, "ec"), sign(claims, kid=None), sign(claims, typ="at+jwt"), sign(claims, own="x" * 600)]
    assert list(map(verify, valid)) == ["ann"] * 4
    assert "does not publish" in verify(sign(claims, "second"))


def test_key_ids_are_hints(issuer: Issuer, verify: Verifier) -> None:
    """08/N-10: a key may have no id, or that of another. Its operations must include `verify`."""
    nameless = {name: value for name, value in public_jwk("ec-nameless").items() if name != "kid"}
    issuer.keys += [public_jwk("ec") | {"kid": "first"}, nameless, public_jwk("ec-other") | {"key_ops": ["deriveKey"]}]
    claims = issuer.claims()
    valid = [sign(claims, typ="application/JWT"), sign(claims, "ec", kid="first"), sign(claims, "ec-nameless")]
    assert list(map(verify, valid)) == ["ann"] * 3
    assert verify(sign(claims, "ec-other")).startswith("UNAUTHENTICATED")


@pytest.mark.parametrize("key_id", ["first", None])
def test_a_new_key_without_a_new_id(issuer: Issuer, verify: Verifier, key_id: str | None) -> None:
    """08/N-11: a wrong signature causes a fetch, with the same pause as an unknown id."""
    old, new = (sign(issuer.claims(), key, kid=key_id) for key in ("first", "second"))
    assert verify(old) == "ann"
    issuer.keys = [public_jwk("second") | {"kid": "first"}]
    assert ("no valid signature" in verify(new), issuer.key_requests) == (True, 1)
    verify.now += PAUSE_SECONDS
    assert verify(new) == "ann"
    assert ("no valid signature" in verify(old), issuer.key_requests) == (True, 2)


def test_redirects_never_lead_to_plain_http(issuer: Issuer, verify: Verifier) -> None:
    """08/N-11: a provider on this machine may redirect to itself."""
    token = sign(issuer.claims())
    issuer.about["jwks_uri"] = f"{issuer.url}/moved"
    with Issuer() as other:
        for target, outcome in ((f"{other.url}/keys", "without https"), ("/moved", "5 times"), ("/keys", "ann")):
            issuer.redirects["/moved"] = target
            verify.now += PAUSE_SECONDS
            assert verify(token).partition(", so the server")[0].endswith(outcome)
        assert other.key_requests == 0


def test_keys_rotate(issuer: Issuer, verify: Verifier) -> None:
    """08/N-11: a new key works with its first token, and a withdrawn one stops working."""
    old, new = sign(issuer.claims()), sign(issuer.claims(), "second")
    assert verify(old) == "ann"
    issuer.keys.append(public_jwk("second"))
    verify.now += PAUSE_SECONDS
    assert (verify(new), verify(old), issuer.key_requests) == ("ann", "ann", 2)
    del issuer.keys[0]
    verify.now += REFRESH_SECONDS + 1
    assert "does not publish" in verify(old)
    assert (verify(new), issuer.key_requests) == ("ann", 3)


def test_unknown_keys_do_not_flood_the_provider(issuer: Issuer, verify: Verifier) -> None:
    """08/N-11: concurrent and repeated tokens share one request."""
    tokens = [sign(issuer.claims(), "ec", kid=str(number)) for number in range(100)]
    with ThreadPoolExecutor(8) as pool:
        assert all("does not publish" in outcome for outcome in pool.map(verify, tokens))
    assert issuer.key_requests == 1


def test_a_provider_that_is_down(issuer: Issuer, verify: Verifier) -> None:
    """08/N-11: known keys work for a day. Other tokens may be valid, so their status is UNAVAILABLE."""
    known, unknown = sign(issuer.claims()), sign(issuer.claims(), "second")
    issuer.is_broken = True
    assert verify(known).startswith("UNAVAILABLE: The identity provider answers the request for its discovery")
    issuer.is_broken, verify.now = False, PAUSE_SECONDS
    assert verify(known) == "ann"
    issuer.is_broken, verify.now = True, KEEP_SECONDS
    assert verify(known) == "ann"
    assert verify(unknown).startswith("UNAVAILABLE")
    verify.now += REFRESH_SECONDS
    assert verify(known).startswith("UNAVAILABLE")
    issuer.is_broken, verify.now = False, verify.now + PAUSE_SECONDS
    eventually(lambda: verify(known) == "ann", "the keys are fetched again")


@pytest.mark.parametrize(
    ("about", "keys", "reason"),
    [
        ({"issuer": "https://login.example/{tenantid}/v2.0"}, None, "differs from --oauth-issuer"),
        ({"jwks_uri": None}, None, "names no address with https"),
        ({}, [], "publishes no key"),
        ({}, ["x" * (1 << 20)], "sends more than"),
    ],
)
def test_unusable_documents(issuer: Issuer, verify: Verifier, about: dict[str, Any], keys: Any, reason: str) -> None:
    """08/N-11: the error names the cause."""
    issuer.about |= about
    issuer.keys = issuer.keys if keys is None else keys
    assert re.match(f"UNAVAILABLE: .*{reason}", verify(sign(issuer.claims())))
