"""Logins at a real OpenID provider, for a server that verifies its tokens."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from types import SimpleNamespace
from typing import Any
from urllib.parse import parse_qs, quote, urlsplit

import pytest
import requests

from littlehorse._connection.openid.client import IdentityProvider, ProviderError, Refused
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.logins import code_flow, sessions, user_token
from littlehorse._web.settings.process import ProviderSettings, WebSettings
from littlehorse.model import PutTenantRequest, ServerACLs
from tests.server.security.callers import Callers, acls
from tests.support.driver import DEADLINE_SECONDS, ServerProcess
from tests.support.openid_provider import RealProvider
from tests.web.published import Visitor, account, start_server

Visit = Callable[..., Visitor]
# Only admins can read it.
ACCESS = "api/view/access"


@pytest.fixture(scope="module")
def provider(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealProvider]:
    """A provider whose access tokens are opaque, as Google's are."""
    with RealProvider(tmp_path_factory.mktemp("provider"), {"admin": account("admin", "admins")}) as running:
        yield running


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory, provider: RealProvider) -> Iterator[tuple[ServerProcess, str]]:
    """A server whose own dashboard is the client with a secret."""
    flags = ("--dashboard-client-id", provider.SECRET_CLIENT)
    folder = tmp_path_factory.mktemp("server")
    server, url = start_server(folder, provider, *flags, LHS_DASHBOARD_CLIENT_SECRET=provider.SECRET)
    provider.allow(url)
    yield server, url
    server.kill()


@pytest.fixture
def visit(provider: RealProvider, started: tuple[ServerProcess, str]) -> Iterator[Visit]:
    """Serves a dashboard in this process, by default as the public client, and returns a visitor of it."""
    with ExitStack() as stack:

        def serve(client_id: str = provider.PUBLIC_CLIENT, secret: str | None = None) -> Visitor:
            login = ProviderSettings(provider.issuer, client_id, secret)
            dashboard = serve_with(WebSettings(ServerTarget(started[0].address), "127.0.0.1:0", provider=login))
            assert dashboard is not None
            provider.allow(stack.enter_context(closing(dashboard)).url)
            return Visitor(dashboard.url, provider)

        yield serve


def test_a_login_with_a_client_secret(provider: RealProvider, started: tuple[ServerProcess, str]) -> None:
    """The client id needs no entry among the audiences. The logout leads to the provider, without a token."""
    server, url = started
    visitor = Visitor(url, provider)
    assert visitor.log_in("admin", "#/run?id=order-4711") == f"{url}#/run?id=order-4711"
    assert visitor.get("api/login").json()["name"] == "admin"
    assert visitor.get(ACCESS).ok
    stolen = Visitor(url, provider)
    stolen.cookies.update(visitor.cookies)
    address = visitor.post("api/logout").json()["address"]
    assert parse_qs(urlsplit(address).query) == {
        "client_id": [provider.SECRET_CLIENT],
        "post_logout_redirect_uri": [url],
    }
    assert stolen.get(ACCESS).status_code == 401
    assert provider.SECRET not in server.log()


def test_a_logout_has_the_id_token_if_the_provider_demands_it(visit: Visit, monkeypatch: pytest.MonkeyPatch) -> None:
    """The provider verifies the token. Its endpoint stands in for Okta's, of which there are two kinds."""
    for path in ("/oauth2/v1/logout", "/oauth2/default/v1/logout"):
        assert code_flow.NEEDS_ID_TOKEN_PATH.fullmatch(path)
    monkeypatch.setattr(code_flow, "NEEDS_ID_TOKEN_PATH", re.compile("/session/end"))
    visitor = visit()
    visitor.log_in("admin")
    address = visitor.post("api/logout").json()["address"]
    assert parse_qs(urlsplit(address).query)["id_token_hint"]
    assert visitor.get(address).ok
    assert not visitor.get(address.replace("id_token_hint=", "id_token_hint=x")).ok
    assert "id_token_hint" not in visitor.post("api/logout").json()["address"]


def test_a_logout_at_cognito(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its endpoint takes `client_id` and `logout_uri`."""
    issuer, page = "https://cognito.example/pool", "https://lh.example/"
    cognito = IdentityProvider(issuer, "lh", {"end_session_endpoint": "https://login.example/logout"})
    flow = code_flow.CodeFlow(ProviderSettings(issuer, "lh"))
    monkeypatch.setattr(IdentityProvider, "discover", lambda *_: cognito)
    query = parse_qs(urlsplit(flow.logout_url(page, "token") or "").query)
    assert query == {"client_id": ["lh"], "logout_uri": [page], "post_logout_redirect_uri": [page]}


def test_a_page_is_served_for_its_own_login_only(visit: Visit, provider: RealProvider) -> None:
    """All tabs share the cookie, so each names the login with which it was loaded, or that it had none."""
    provider.set_account("zoe", account("Zoë 100%", "admins"))
    visitor = visit()
    visitor.log_in("zoe")

    def read_as(name: str) -> requests.Response:
        headers = {"X-Littlehorse-Login": f'"{quote(name)}"'}
        return requests.get(visitor.url + ACCESS, headers=headers, cookies=visitor.cookies, timeout=DEADLINE_SECONDS)

    assert read_as("Zoë 100%").ok
    for name in ("admin", ""):
        refusal = read_as(name)
        assert (refusal.status_code, refusal.json().get("error")) == (401, "other login")


def test_a_token_with_too_many_groups_is_refused_with_advice(visit: Visit, provider: RealProvider) -> None:
    """The server would answer with a bare status of HTTP/2."""
    groups = [f"CN=Department {number:04},OU=Groups,DC=example,DC=com" for number in range(300)]
    provider.set_account("veteran", account("veteran", "admins", *groups))
    visitor = visit()
    visitor.log_in("veteran")
    assert "fewer groups" in visitor.get("api/login").json()["problem"]
    pasted = visitor.post("api/login", token=provider.tokens("veteran")["id_token"])
    assert "fewer groups" in pasted.json()["message"]
    provider.set_account("veteran", account("veteran", "admins", *groups[:200]))
    visitor.log_in("veteran")
    assert visitor.get(ACCESS).ok


def test_each_tab_returns_to_its_page(visit: Visit) -> None:
    """Two links are opened before either login ends. A page cannot lead to another site or end a header."""
    visitor = visit()
    pages = ("#/inbox?run=a&task=1", "#/runs?var.name=Zoë\r\nX: y", "//evil.example/")
    callbacks = [visitor.begin_login("admin", page) for page in pages]
    ends = [visitor.get(callback).headers["Location"].removeprefix(visitor.url) for callback in callbacks]
    assert ends == [pages[0], "#/runs?var.name=Zo%C3%AB%0D%0AX:%20y", ""]
    assert visitor.get(ACCESS).ok


def test_failed_logins_say_why(visit: Visit, provider: RealProvider) -> None:
    """The browser returns to its page, where the login page shows the reason until a login succeeds."""
    visitor = visit()
    assert visitor.log_in("mallory", "#/inbox") == f"{visitor.url}#/inbox"
    assert "there is no such account" in visitor.get("api/login").json()["problem"]
    provider.set_account("nameless", {})
    visitor.log_in("nameless")
    assert "preferred_username" in visitor.get("api/login").json()["problem"]
    assert visitor.get(ACCESS).status_code == 401
    visitor.log_in("admin")
    visitor.post("api/logout")
    assert visitor.get("api/login").json()["problem"] == ""
    wrong = visit(provider.SECRET_CLIENT, "another")
    wrong.log_in("admin")
    assert "client authentication failed" in wrong.get("api/login").json()["problem"]


def test_a_secret_is_escaped_for_a_provider_that_takes_it_in_the_header_only(provider: RealProvider) -> None:
    """The provider gets as far as the token, which it does not have."""
    about = IdentityProvider.discover(provider.issuer, provider.SECRET_CLIENT).about
    basic = about | {"token_endpoint_auth_methods_supported": ["client_secret_basic"]}
    with pytest.raises(Refused) as refusal:
        IdentityProvider(provider.issuer, provider.SECRET_CLIENT, basic, provider.SECRET).token(
            grant_type="refresh_token", refresh_token="unknown"
        )
    assert refusal.value.reason == "invalid_grant"


def test_a_first_session_gets_later_rights(
    visit: Visit, provider: RealProvider, started: tuple[ServerProcess, str]
) -> None:
    """It has the user's name from the beginning. After a reload, it opens in the tenant of the new rights."""
    provider.set_account("mia", account("mia"))
    visitor = visit()
    visitor.log_in("mia")
    assert visitor.get("api/login").json()["name"] == "mia"
    assert visitor.get("api/view/workflows").status_code == 403
    admin = provider.tokens("admin")["id_token"]
    with Callers(started[0].address) as callers:
        callers.call(admin, "PutTenant", PutTenantRequest(id="team"))
        callers.put(admin, "mia", ServerACLs(), team=acls(("ACL_WORKFLOW", "READ")))
    assert visitor.get("api/login").json()["name"] == "mia"
    assert visitor.get("api/view/workflows").ok


def test_renewals_follow_the_provider(visit: Visit, provider: RealProvider, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each call renews the token here, and each refresh token works once. A deleted account ends the session."""
    provider.set_account("joe", account("joe"))
    visitor = visit()
    visitor.log_in("joe")
    assert visitor.get(f"{ACCESS}?look=1").status_code == 403
    monkeypatch.setattr(user_token, "MARGIN_SECONDS", 2 * 3600)
    provider.set_account("joe", account("joe", "admins"))
    with ThreadPoolExecutor(4) as tabs:
        assert set(tabs.map(lambda _: visitor.get("api/login").json()["name"], range(4))) == {"joe"}
    assert visitor.get(f"{ACCESS}?look=2").ok
    provider.set_account("joe", None)
    assert visitor.get(f"{ACCESS}?look=3").status_code == 401
    assert visitor.get("api/login").json()["name"] == ""


def test_an_outage_of_the_provider_ends_no_session(visit: Visit, monkeypatch: pytest.MonkeyPatch) -> None:
    """The token is used until it expires. After that, requests fail as in an outage, until a renewal succeeds."""

    def fail(*_: Any, **__: Any) -> None:
        raise ProviderError("No provider answers.")

    def move_clock(seconds: float) -> None:
        monkeypatch.setattr(user_token, "time", SimpleNamespace(time=lambda: now + seconds))

    now = time.time()
    move_clock(0)
    visitor = visit()
    visitor.log_in("admin")
    with monkeypatch.context() as outage:
        outage.setattr(IdentityProvider, "token", fail)
        move_clock(3590)
        assert visitor.get(f"{ACCESS}?look=1").ok
        move_clock(3610)
        assert visitor.get(f"{ACCESS}?look=2").status_code == 503
        assert visitor.get("api/login").json()["name"] == "admin"
    move_clock(3620)
    assert visitor.get(f"{ACCESS}?look=3").ok


def test_one_user_ends_only_their_own_sessions(
    visit: Visit, provider: RealProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The session that was unused longest ends."""
    monkeypatch.setattr(sessions, "SESSIONS_PER_USER_MAX", 1)
    provider.set_account("eve", account("eve"))
    admin = visit()
    visitors = [admin, Visitor(admin.url, provider), Visitor(admin.url, provider)]
    for visitor, name in zip(visitors, ("admin", "eve", "eve"), strict=True):
        visitor.log_in(name)
    assert [visitor.get("api/login").json()["name"] for visitor in visitors] == ["admin", "", "eve"]
