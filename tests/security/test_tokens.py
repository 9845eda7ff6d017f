"""How the server evaluates tokens, and how both sides authenticate at the provider (08/N-4, N-5)."""

from __future__ import annotations

import base64
import time
from pathlib import Path
from typing import Any
from urllib.parse import unquote_plus

import pytest

from littlehorse.client_interceptors import OAuthCredentialsProvider
from littlehorse.server.errors import RpcError
from littlehorse.server.tokens.introspection import Introspection, principal_of
from tests.security.callers import Callers
from tests.security.provider import HOUR, Provider
from tests.support.driver import ServerProcess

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


def test_a_server_checks_the_audience(tmp_path: Path, provider: Provider) -> None:
    """The setting reaches the check."""
    claims = CLAIMS | {"exp": int(time.time()) + HOUR}
    provider.token_info = {"ours": claims | {"aud": "lh"}, "theirs": claims | {"aud": "shop"}}
    server = ServerProcess(tmp_path / "data", *provider.flags)
    server.environment = {"LHS_OAUTH_AUDIENCE": "lh"}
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
