"""Tokens in the shapes that providers document, with the settings of docs/security/sign-in.md (08/N-10, N-12)."""

from __future__ import annotations

import time
from typing import Any

import pytest
from joserfc.jwk import JWKRegistry

from littlehorse._connection.loopback import is_trusted_url
from littlehorse._connection.openid.keys import KeySet
from littlehorse._server.errors import RpcError
from littlehorse._server.ports import TokenOwner
from littlehorse._server.settings.config import resolve_settings
from littlehorse._server.settings.listeners import listeners_of
from littlehorse._server.tokens.provider import provider_of
from littlehorse._server.tokens.signing_keys import SigningKeys
from tests.server.security.sign_in.issuer import public_jwk, sign

TENANT, CLIENT = "aaaabbbb-0000-cccc-1111-dddd2222eeee", "00001111-aaaa-2222-bbbb-3333cccc4444"
OBJECT, GROUP = "aaaaaaaa-0000-1111-2222-bbbbbbbbbbbb", "bbbbbbbb-1111-2222-3333-cccccccccccc"
ENTRA = {"iss": f"https://login.microsoftonline.com/{TENANT}/v2.0", "aud": CLIENT, "tid": TENANT, "ver": "2.0"}
ENTRA_USER = ENTRA | {"sub": "AAAAAAAAAAAAAAAAAAAAAIkz", "oid": OBJECT, "preferred_username": "ann@example.com"}
GOOGLE = {
    "iss": "https://accounts.google.com", "aud": "1.apps.googleusercontent.com", "azp": "1.apps.googleusercontent.com",
    "sub": "10769150350006150715113082367", "email": "ann@example.com", "email_verified": True, "hd": "example.com",
}  # fmt: skip
AUTH0 = {"iss": "https://shop.eu.auth0.com/", "aud": ["https://lh.example.com", "https://shop.eu.auth0.com/userinfo"]}
KEYCLOAK = {"iss": "https://login.example.com/realms/shop", "aud": ["lh", "account"], "sub": OBJECT, "typ": "Bearer"}


@pytest.fixture(autouse=True)
def _published_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replaces the requests to the issuers."""
    keys = KeySet([JWKRegistry.import_key(public_jwk("first"))])
    monkeypatch.setattr(SigningKeys, "verify", lambda _self, token: keys.verify(token))


def owner(base: dict[str, Any], claims: dict[str, Any], *flags: str) -> TokenOwner:
    """Verifies a token with the issuer and the audience of `base`, and checks its account (06/E-5700)."""
    audience = base["aud"][0] if isinstance(base["aud"], list) else base["aud"]
    config = resolve_settings(
        ["--oauth-issuer", base["iss"].rstrip("/"), "--oauth-audience", audience, *flags], "lh", {}
    ).config
    found = provider_of(config)(sign(base | {"exp": int(time.time()) + 600} | claims))
    assert (found.issuer, found.subject) == (base["iss"].rstrip("/"), (base | claims).get("sub") or "")
    return found._replace(expires_at=0, issuer="", subject="")


def test_entra_id() -> None:
    """Groups are object ids, and roles have names. The subject of a program is its object id."""
    claims = {"name": "Ann Ö.", "groups": [GROUP], "roles": ["warehouse"], "azp": CLIENT, "scp": "access"}
    assert owner(ENTRA_USER, claims) == TokenOwner("ann@example.com", 0, [GROUP, "warehouse"], "Ann Ö.", False)
    program = {"sub": OBJECT, "oid": OBJECT, "azp": GROUP, "azpacr": "1", "roles": ["worker"]}
    assert owner(ENTRA, program) == TokenOwner(GROUP, 0, ["worker"], "", False)
    assert owner(ENTRA_USER, claims | {"sub": OBJECT}).name == "ann@example.com"
    for other, reason in (
        ({"iss": f"https://sts.windows.net/{TENANT}/", "ver": "1.0"}, "its issuer is .https://sts.windows.net"),
        ({"iss": f"https://login.microsoftonline.com/{OBJECT}/v2.0"}, "from another provider"),
        ({"aud": "00000003-0000-0000-c000-000000000000"}, "for another application"),
    ):
        with pytest.raises(RpcError, match=reason):
            owner(ENTRA_USER, other)


@pytest.mark.parametrize(
    "overage",
    [
        {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": "https://graph.example/groups"}}},
        {"hasgroups": True},
    ],
)
def test_entra_id_with_too_many_groups(overage: dict[str, Any]) -> None:
    """The roles still count. Omitted groups matter only if the server uses groups."""
    claims = overage | {"roles": ["warehouse"]}
    assert owner(ENTRA_USER, claims) == TokenOwner("ann@example.com", 0, ["warehouse"], "", True)
    assert not owner(ENTRA_USER, claims, "--oauth-groups-claims", "roles").has_omitted_groups


def test_google() -> None:
    """The domain of a company is its one group; private accounts have none."""
    flags = "--oauth-user-claim", "email", "--oauth-groups-claims", "hd"
    assert owner(GOOGLE, {}, *flags) == TokenOwner(
        "ann@example.com", 0, ["example.com"], "", False, email="ann@example.com"
    )
    assert owner(GOOGLE, {"iss": "accounts.google.com", "email_verified": "true", "hd": None}, *flags).groups == []
    for verified in (False, "false", None):
        with pytest.raises(RpcError, match="has not verified its email"):
            owner(GOOGLE, {"email_verified": verified}, *flags)


def test_auth0() -> None:
    """The issuer ends with a slash, and the names of added claims are URLs with dots."""
    flags = "--oauth-user-claim", "email", "--oauth-groups-claims", "https://example.com/roles,permissions"
    user = {"sub": "auth0|123456", "azp": "web", "email": "ann@example.com", "email_verified": True}
    claims = user | {"https://example.com/roles": ["warehouse"], "permissions": ["read:runs"]}
    assert owner(AUTH0, claims, *flags) == TokenOwner(
        "ann@example.com", 0, ["read:runs", "warehouse"], "", False, email="ann@example.com"
    )
    for profile in ({"azp": "worker", "gty": "client-credentials"}, {"client_id": "worker"}):
        assert owner(AUTH0, {"sub": "worker@clients"} | profile, *flags).name == "worker"


def test_keycloak() -> None:
    """Groups are paths, and roles are nested. Roles at other clients do not count."""
    roles = {"lh": {"roles": ["operator"]}, "wiki": {"roles": ["admins"]}}
    user = {"azp": "lh", "preferred_username": "ann", "groups": ["/warehouse/north"], "resource_access": roles}
    user |= {"realm_access": {"roles": ["staff"]}}
    assert owner(KEYCLOAK, user) == TokenOwner("ann", 0, ["staff", "warehouse/north"], "", False)
    assert owner(KEYCLOAK, user, "--oauth-groups-claims", "resource_access.lh.roles").groups == ["operator"]
    account = {"azp": "Worker", "preferred_username": "service-account-worker"}
    assert owner(KEYCLOAK, account | {"client_id": "Worker"}).name == "Worker"
    assert owner(KEYCLOAK, account).name == "service-account-worker"
    older = account | {"clientId": "Worker"}
    assert owner(KEYCLOAK, older).name == "service-account-worker"
    assert owner(KEYCLOAK, older, "--oauth-user-claim", "email").name == "Worker"


def test_okta() -> None:
    """The subject is a client id or a login name, and a user may have a client's id as a name."""
    okta = {"iss": "https://shop.okta.com/oauth2/default", "aud": "api://default", "cid": "0oa1", "sub": "0oa1"}
    assert owner(okta, {"scp": ["workflows"]}).name == "0oa1"
    with pytest.raises(RpcError, match="lacks preferred_username"):
        owner(okta, {"uid": "00u1"})


def test_cognito() -> None:
    """The tokens of programs have no audience, so their client ids must be among the audiences."""
    cognito = {"iss": "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_a", "aud": "worker"}
    program = {"aud": None, "token_use": "access", "client_id": "worker", "sub": "worker"}
    assert owner(cognito, program).name == "worker"
    for other in ({"client_id": "wiki", "sub": "wiki"}, {"aud": "wiki"}, {"token_use": None}, {"sub": OBJECT}):
        with pytest.raises(RpcError, match="for another application"):
            owner(cognito, program | other)
    user = {"token_use": "id", "sub": OBJECT, "cognito:username": "ann", "cognito:groups": ["staff"]}
    flags = "--oauth-user-claim", "cognito:username", "--oauth-groups-claims", "cognito:groups"
    assert owner(cognito, user, *flags) == TokenOwner("ann", 0, ["staff"], "", False)


def test_names_that_are_cut_within_a_character() -> None:
    """The frontend cannot hold them, and would report an outage of the provider."""
    claims = {"name": "Ann \ud83d", "groups": ["staff", "\ud83d"]}
    assert owner(ENTRA_USER, claims) == TokenOwner("ann@example.com", 0, ["staff"], "", False)


def test_unsafe_settings_are_refused() -> None:
    """Keys need a protected connection, and an issuer needs an audience."""
    trusted = ["https://login.example", "http://127.0.0.1:1/keys", "http://[::1]:1", "http://localhost"]
    others = ["http://login.example", "http://127.0.0.1@login.example", "http://localhost.example", "ftp://localhost"]
    others += ["http://login.example\\@127.0.0.1/", "https:///keys"]
    assert list(filter(is_trusted_url, trusted + others)) == trusted
    with pytest.raises(ValueError, match="not a URL with https"):
        resolve_settings(["--oauth-issuer", "http://login.example", "--oauth-audience", "lh"], "lh", {})
    with pytest.raises(ValueError, match=r"--oauth-issuer.* needs --oauth-audience"):
        listeners_of(resolve_settings(["--oauth-issuer", "https://login.example"], "lh", {}).config)
