"""How the server evaluates tokens, and how both sides authenticate at the provider (08/N-4, N-5)."""

from __future__ import annotations

import base64
import time
from pathlib import Path
from typing import Any
from urllib.parse import unquote_plus

import pytest

from littlehorse._server.errors import RpcError
from littlehorse._server.settings.config import resolve_settings
from littlehorse._server.tokens.introspection import Introspection, principal_of
from littlehorse._server.tokens.provider import provider_of
from littlehorse.client_interceptors import OAuthCredentialsProvider
from tests.server.security.callers import Callers
from tests.server.security.provider import HOUR, SERVER_ID, SERVER_SECRET, Provider
from tests.support.driver import ServerProcess
from tests.support.openid_provider import RealProvider

CLAIMS = {"active": True, "scope": "lh", "client_id": "web", "exp": 60}


@pytest.mark.parametrize("audience", ["lh", ["shop", "lh"]])
def test_tokens_for_the_expected_audience(audience: str | list[str]) -> None:
    """A provider sends one name or a list."""
    assert principal_of(CLAIMS | {"aud": audience}, 0, "lh") == ("web", 60)


@pytest.mark.parametrize("claims", [{}, {"aud": "shop"}, {"aud": ["shop", "lh-2"]}, {"aud": None}])
def test_tokens_for_other_applications_are_refused(claims: dict[str, Any]) -> None:
    """Only if an audience is configured, because providers need not send one."""
    assert principal_of(CLAIMS | claims, 0) == ("web", 60)
    with pytest.raises(RpcError, match="its audience does not include lh"):
        principal_of(CLAIMS | claims, 0, "lh")


@pytest.mark.parametrize(
    "claims",
    [
        {"token_type": "refresh_token"},
        {"token_type": "Bearer", "token_use": "refresh_token"},  # Ory Hydra
        {"typ": "Refresh"},  # Keycloak, like the next two
        {"typ": "Offline"},
        {"typ": "ID"},
        {"token_type": "DPoP"},
        {"exp": float("nan")},
    ],
)
def test_active_tokens_that_give_no_access(claims: dict[str, Any]) -> None:
    """08/N-5: the provider also describes tokens that the hint does not ask for."""
    with pytest.raises(RpcError, match=r"neither an access token|is an ID token|bound to a key|not active"):
        principal_of(CLAIMS | claims, 0)


@pytest.mark.parametrize(
    "claims",
    [{"sub": "web"}, {"sub": "1", "token_type": "bearer"}, {"sub": "1", "typ": "Bearer"}, {"sub": "1", "aud": "lh"}],
)
def test_access_tokens_need_no_type(claims: dict[str, Any]) -> None:
    """08/N-5: RFC 7662 makes it optional."""
    assert principal_of(CLAIMS | claims, 0) == ("web", 60)


def test_the_lifetime_tells_a_program_with_a_subject_from_a_refresh_token() -> None:
    """08/N-5: without a type and an audience, nothing else does."""
    claims = CLAIMS | {"sub": "1", "iat": 0}
    assert principal_of(claims | {"exp": 23 * HOUR}, 0)[0] == "web"
    assert principal_of(claims | {"exp": 48 * HOUR, "aud": "lh"}, 0)[0] == "web"
    with pytest.raises(RpcError, match="a day or more"):
        principal_of(claims | {"exp": 24 * HOUR - 1}, 23 * HOUR)


ANN = {"sub": "1", "username": "ann", "token_type": "Bearer"}
SERVICE_ACCOUNT = ANN | {"username": "service-account-web"}


@pytest.mark.parametrize("user_claim", ["username", "preferred_username", "email"])
@pytest.mark.parametrize(
    ("claims", "name"),
    [
        ({"scope": None}, "web"),
        ({"scope": None, "sub": "web"}, "web"),
        ({"scope": "openid", "sub": "web"}, "web"),
        (ANN | {"username": "web"}, "web"),
        (SERVICE_ACCOUNT, "web"),
        (SERVICE_ACCOUNT | {"scope": "openid"}, "service-account-web"),
        (ANN | {"username": "service-account-former-name"}, "web"),
        ({"sub": "1", "preferred_username": "ak-Web shop-client_credentials", "aud": "web"}, "web"),
        (ANN | {"aut": "APPLICATION"}, "web"),
        (ANN | {"grant_type": "client_credentials"}, "web"),
    ],
)
def test_the_names_of_programs(claims: dict[str, Any], name: str, user_claim: str) -> None:
    """08/N-5: they depend neither on the user claim nor on a type."""
    assert principal_of(CLAIMS | claims, 0, None, user_claim, expects_type=True) == (name, 60)


def test_a_person_never_acts_as_the_application() -> None:
    """08/N-5: whoever logs in can leave out the scope `openid`."""
    assert principal_of(CLAIMS | ANN, 0) == ("ann", 60)
    assert principal_of(CLAIMS | ANN | {"token_type": None}, 0) == ("ann", 60)
    assert principal_of(CLAIMS | ANN | {"username": "service-account-x", "sid": "1"}, 0) == ("service-account-x", 60)
    for sign in ({"sid": "1"}, {"preferred_username": "ann"}):
        with pytest.raises(RpcError, match="lacks username"):
            principal_of(CLAIMS | ANN | {"username": None} | sign, 0)


def test_the_user_claim_applies_to_introspection(provider: Provider) -> None:
    """08/N-5: a person has the same name as in a JWT. Without an issuer, the default is that of the contract."""
    plain = CLAIMS | ANN | {"scope": "openid", "aud": "lh", "exp": time.time() + HOUR, "email": "ann@example.com"}
    provider.token_info = {"plain": plain, "full": plain | {"preferred_username": "annie", "email_verified": True}}

    def name(token: str, *flags: str) -> str:
        return provider_of(resolve_settings([*provider.flags, *flags], "lh", {}).config)(token).name

    issuer = "--oauth-issuer", provider.url, "--oauth-audience", "lh"
    assert [name("full"), name("full", *issuer), name("plain", *issuer)] == ["ann", "annie", "ann"]
    assert name("full", "--oauth-user-claim", "email") == "ann@example.com"
    for claim, reason in (("email", "has not verified"), ("upn", "lacks upn")):
        with pytest.raises(RpcError, match=reason):
            name("plain", "--oauth-user-claim", claim)


def test_refresh_tokens_with_a_username_are_refused(provider: Provider) -> None:
    """08/N-5: by their lifetime, or once the provider has named a type. Providers that never do so keep working."""
    now, provider.audience = int(time.time()), {}
    short = CLAIMS | {"sub": "1", "username": "ann", "scope": "openid offline_access", "exp": now + HOUR}
    provider.token_info = {
        "short": short,
        "lasting": short | {"exp": now + 48 * HOUR},
        "old": short | {"iat": now - 48 * HOUR},
        "lasting-access": short | {"exp": now + 48 * HOUR, "scope": "openid"},
        "typed": short | ANN,
    }
    introspect = Introspection(f"{provider.url}/introspect", SERVER_ID, SERVER_SECRET)
    for token in ("lasting", "old"):
        with pytest.raises(RpcError, match="more than a day"):
            introspect(token)
    assert [introspect(token).name for token in ("short", "lasting-access", "typed", "web")] == ["ann"] * 3 + ["web"]
    with pytest.raises(RpcError, match="although it does for access tokens"):
        introspect("short")


def test_refresh_tokens_of_a_real_provider_are_refused(tmp_path: Path) -> None:
    """08/N-5: it calls them active, and omits their type. Without `openid`, one would act as its client."""
    with RealProvider(tmp_path, {"id-1": {"username": "ann"}}) as provider:
        introspect = Introspection(f"{provider.issuer}/token/introspection", provider.SECRET_CLIENT, provider.SECRET)
        of_login, of_api = provider.tokens("id-1"), provider.tokens("id-1", provider.RESOURCE, scope="email")
        for tokens, reason in ((of_login, "does not name its user"), (of_api, "may be a refresh token")):
            with pytest.raises(RpcError, match=reason):
                introspect(tokens["refresh_token"])
        assert introspect(of_login["access_token"]).name == "ann"
        for tokens in (of_login, of_api):
            with pytest.raises(RpcError, match="may be a refresh token"):
                introspect(tokens["refresh_token"])


def test_introspection_on_this_machine_uses_no_proxy(
    provider: Provider, unused_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A proxy would see the token and the server's secret. That of this test does not answer."""
    monkeypatch.setenv("http_proxy", f"http://{unused_address}")
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.delenv("NO_PROXY", raising=False)
    assert Introspection(f"{provider.url}/introspect", SERVER_ID, SERVER_SECRET)("web").name == "web"


def test_a_server_checks_the_audience(tmp_path: Path, provider: Provider) -> None:
    """The setting reaches the check."""
    claims = CLAIMS | {"exp": int(time.time()) + HOUR}
    provider.token_info = {"ours": claims | {"aud": "lh"}, "theirs": claims | {"aud": "shop"}}
    server = ServerProcess(tmp_path / "data", *provider.flags)
    try:
        with Callers(server.start()) as callers:
            assert [callers.code(token, "Whoami") for token in ("ours", "theirs")] == ["OK", "UNAUTHENTICATED"]
    finally:
        server.kill()


def test_secrets_are_form_encoded(provider: Provider, monkeypatch: pytest.MonkeyPatch) -> None:
    """RFC 6749, 2.3.1: the provider decodes client id and secret after Basic authentication."""
    received = []

    def answer(_path: str, _form: dict[str, list[str]], authorization: str) -> tuple[int, dict[str, Any]]:
        user, _, password = base64.b64decode(authorization.removeprefix("Basic ")).decode().partition(":")
        received.append((unquote_plus(user), unquote_plus(password)))
        claims = CLAIMS | {"exp": time.time() + 60}
        return 200, {"access_token": "token", "token_type": "Bearer", "expires_in": 60, **claims}

    monkeypatch.setattr(provider, "handle_post", answer)
    id, secret = "lh server:1", "50%+a b:ü"
    Introspection(f"{provider.url}/introspect", id, secret)("token")
    OAuthCredentialsProvider(id, secret, f"{provider.url}/token").access_token()
    assert received == [(id, secret)] * 2
