"""The dashboard of a server with authentication: users log in and have their own permissions."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import requests

from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.in_process import Dashboard, serve
from littlehorse._web.logins.cookies import cookie
from littlehorse._web.logins.routes import require_same_origin
from littlehorse.model import PutTenantRequest, ServerACLs
from tests.server.security.callers import ADMIN, ALL_PERMISSIONS, Callers, acls
from tests.server.security.certificates import Authority
from tests.server.security.openid import CLIENT, OpenIdProvider
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser, Response, wait_until_loaded

READ_WORKFLOWS = acls(("ACL_WORKFLOW", "READ"))

# Shells start background processes, and with them these tests, so that they ignore SIGINT.
ACCEPTS_CTRL_C = """
import signal, sys
signal.signal(signal.SIGINT, signal.default_int_handler)
from littlehorse._cli.main import main
sys.exit(main())
"""


@pytest.fixture(scope="module")
def provider() -> Iterator[OpenIdProvider]:
    """An identity provider with a login for Ann."""
    with OpenIdProvider() as provider:
        yield provider


@pytest.fixture(scope="module")
def locked(tmp_path_factory: pytest.TempPathFactory, provider: OpenIdProvider) -> Iterator[Dashboard]:
    """The dashboard of a server where `ann` has all permissions, `bob` may read workflows, and others have none."""
    server = ServerProcess(tmp_path_factory.mktemp("locked") / "data", "--shards", "1", *provider.flags)
    with Callers(server.start()) as callers, pytest.MonkeyPatch.context() as environment:
        callers.lock()
        callers.put(ADMIN, "ann", ALL_PERMISSIONS)
        callers.put(ADMIN, "bob", READ_WORKFLOWS)
        callers.call(ADMIN, "PutTenant", PutTenantRequest(id="team"))
        callers.put(ADMIN, "mia", ServerACLs(), team=READ_WORKFLOWS)
        environment.delenv("LHC_OAUTH_CLIENT_SECRET", raising=False)
        environment.setenv("LHC_OAUTH_SERVER_URL", provider.url)
        environment.setenv("LHC_OAUTH_CLIENT_ID", CLIENT)
        dashboard = serve("127.0.0.1:0", server.address)
        assert dashboard is not None
        yield dashboard
        dashboard.close()
    server.kill()


def post(browser: Browser, path: str, **content: Any) -> Response:
    """Sends a request as a page of the dashboard does, with the address of the page."""
    own = {"origin": f"http://{browser.host}", "content_type": "application/json", "x_littlehorse_dashboard": "1"}
    body = json.dumps({"place": f"http://{browser.host}/", **content}).encode()
    return browser.request("POST", path, body, **own)


def cookie_in(response: Response) -> str:
    """Returns the cookie that a browser would send from now on."""
    assert response.status in (200, 303), response.body
    return response.headers["set-cookie"].partition(";")[0]


def test_without_a_login_only_the_login_page_works(locked: Dashboard) -> None:
    """Cookies of other servers are not accepted either."""
    browser = Browser(locked.url)
    for header in ("", "littlehorse-1=x; {odd}; =", f"littlehorse-{urlsplit(locked.url).port}=guessed"):
        assert browser.request("GET", "/api/view/now", cookie=header).json["error"] == "UNAUTHENTICATED"
        assert browser.request("GET", "/api/login", cookie=header).json["name"] == ""
    assert browser.change("StopWfRun", {"wfRunId": {"id": "x"}}).status == 401
    assert browser.request("GET", "/").status == 200
    response = post(browser, "/api/login", token="nobody")
    assert browser.request("GET", "/api/view/now", cookie=cookie_in(response)).status == 403
    assert post(browser, "/api/login", token="two words").status == 400


def test_users_have_their_own_permissions(locked: Dashboard) -> None:
    """The login is by a pasted token, which is never sent back to the browser, and lasts until the logout."""
    browser = Browser(locked.url)
    response = post(browser, "/api/login", token="bob")
    attributes = response.headers["set-cookie"].split("; ")[1:]
    assert attributes == ["Path=/", "HttpOnly", "SameSite=Strict"]
    assert "bob" not in response.headers["set-cookie"]
    bob, ann = cookie_in(response), cookie_in(post(browser, "/api/login", token="ann"))
    assert browser.request("GET", "/api/login", cookie=bob).json["name"] == "bob"
    for person, status in ((bob, 403), (ann, 404)):
        assert browser.request("GET", "/api/view/workflows", cookie=person).status == 200
        assert browser.request("GET", "/api/view/now", cookie=person).status == 200
        assert browser.change("StopWfRun", {"wfRunId": {"id": "x"}}, cookie=person).status == status
        assert browser.request("GET", "/api/view/access", cookie=person).status == (403 if person == bob else 200)
    page = f"http://{browser.host}/"
    own = {"origin": page.rstrip("/"), "content_type": "application/json", "x_littlehorse_dashboard": "1"}
    left = browser.request("POST", "/api/logout", json.dumps({"place": page}).encode(), cookie=bob, **own)
    assert "Max-Age=0" in left.headers["set-cookie"]
    assert browser.request("GET", "/api/view/workflows", cookie=bob).status == 401


def test_members_of_one_tenant_need_no_tenant_in_the_address(locked: Dashboard) -> None:
    """Their pages open in the tenant where they have permissions, and the list of tenants names it."""
    browser = Browser(locked.url)
    member = cookie_in(post(browser, "/api/login", token="mia"))
    for view in ("now", "workflows", "runs", "numbers", "tenants"):
        response = browser.request("GET", f"/api/view/{view}", cookie=member)
        assert response.status == 200, (view, response.body)
    assert response.json == {"tenant": "team", "tenants": ["team"]}
    assert browser.request("GET", "/api/view/workflows?tenant=default", cookie=member).status == 403


def test_a_login_at_the_provider(locked: Dashboard, provider: OpenIdProvider) -> None:
    """Authorization code with PKCE; only the browser that began a login can complete it, once. Tokens are renewed."""
    browser = Browser(locked.url)
    assert browser.request("GET", "/api/login").json["provider"] == provider.url

    def authorize() -> tuple[str, str]:
        login = post(browser, "/api/login")
        assert "SameSite=Lax" in login.headers["set-cookie"]
        reply = requests.get(login.json["address"], allow_redirects=False, timeout=30)
        callback = urlsplit(reply.headers["Location"])
        assert (callback.netloc, callback.path) == (browser.host, "/login")
        return cookie_in(login), f"{callback.path}?{callback.query}"

    def problem_after(callback: str, own: str) -> str:
        login = browser.request("GET", "/api/login", cookie=cookie_in(browser.request("GET", callback, cookie=own)))
        assert login.json["name"] == ""
        return str(login.json["problem"])

    provider.expires_in = 5
    own, back = authorize()
    assert "another browser" in problem_after(back, "")
    own, back = authorize()
    assert browser.request("HEAD", back, cookie=own).status == 303  # it leaves the code for the next request
    response = browser.request("GET", back, cookie=own, sec_fetch_site="cross-site")
    assert (response.status, response.headers["location"]) == (303, locked.url)
    assert "Try again" in problem_after(back, own)
    ann = cookie_in(response)
    assert browser.request("GET", "/api/login", cookie=ann).json["name"] == "ann"
    assert browser.request("GET", "/api/view/access", cookie=ann).status == 200
    assert "refresh_token" in provider.grants
    provider.expires_in = 3600
    provider.login_error = {"error": "access_denied", "error_description": "not today"}
    own, back = authorize()
    assert "not today" in problem_after(back, own)
    provider.login_error = {}


@pytest.mark.parametrize(
    "address", ["http://evil.example/", "//evil.example/", "http://a.example", "http://a.example/\r\nX: y"]
)
def test_a_login_redirects_to_its_own_page_only(address: str) -> None:
    """Addresses of other origins are refused, and so are line breaks, which would end a header."""
    with pytest.raises(RequestError):
        require_same_origin(address, "http://a.example")
    assert "; Secure" in cookie("name", "value", require_same_origin("https://a.example/sub/", "https://a.example"))


def test_a_server_with_tls_has_a_dashboard(tmp_path: Path, provider: OpenIdProvider) -> None:
    """It trusts the certificate of its own server, whatever host name that is for."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("server", "server", host="engine.example")
    flags = ("--tls-cert", str(certificate), "--tls-key", str(key), "--shards", "1", *provider.flags, "--admin", "user")
    server = ServerProcess(tmp_path / "data", *flags)
    server.start()
    url = eventually(lambda: re.search(r"The dashboard is at (http://\S+)", server.log()), "the log names it")[1]
    browser = Browser(url)
    assert browser.request("GET", "/api/view/workflows").status == 401
    user = cookie_in(post(browser, "/api/login", token="user"))
    assert browser.request("GET", "/api/view/workflows", cookie=user).status == 200
    server.kill()


def test_a_personal_dashboard(tmp_path: Path) -> None:
    """`lh dashboard` uses the certificate of its user; other local users do not have its code."""
    authority = Authority(tmp_path / "certificates")
    (certificate, key), (own, own_key) = authority.issue("server", "server"), authority.issue("ann", "ann")
    flags = (
        "--tls-cert",
        str(certificate),
        "--tls-key",
        str(key),
        "--client-ca",
        str(authority.certificate),
        "--admin",
        "ann",
    )
    server = ServerProcess(tmp_path / "data", "--shards", "1", *flags)
    host, _, port = server.start().rpartition(":")
    settings = {
        "HOME": str(tmp_path), "LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_API_PROTOCOL": "TLS",
        "LHC_CA_CERT": str(authority.certificate), "LHC_CLIENT_CERT": str(own), "LHC_CLIENT_KEY": str(own_key),
    }  # fmt: skip
    command = [sys.executable, "-c", ACCEPTS_CTRL_C, "dashboard", "--listen", "127.0.0.1:0"]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=os.environ | settings)
    try:
        assert process.stdout is not None
        output = re.search(r"is at (\S+) and asks for the code (\w+)", process.stdout.readline())
        assert output is not None
        browser = Browser(output[1])
        assert browser.request("GET", "/api/view/workflows").json["error"] == "UNAUTHENTICATED"
        assert browser.change("StopWfRun", {"wfRunId": {"id": "x"}}).status == 401
        assert browser.request("GET", "/api/login").json["hasCode"]
        assert post(browser, "/api/login", token="AAAAAAAAAA").status == 403
        ann = cookie_in(post(browser, "/api/login", token=output[2].lower()))
        assert browser.request("GET", "/api/view/workflows", cookie=ann).status == 200
        process.send_signal(signal.SIGINT)
        assert process.communicate(timeout=DEADLINE_SECONDS)[0] == "The dashboard has stopped.\n"
        assert process.returncode == 0
    finally:
        process.kill()
        process.communicate()
    server.kill()


def test_the_login_form(running: Any, locked: Dashboard) -> None:
    """No secret is stored where a script could read it."""
    page = running.new_context().new_page()
    page.goto(f"{locked.url}#/runs")
    page.get_by_role("heading", name="Log in").wait_for()
    page.get_by_label("Or with a token").fill("ann")
    page.get_by_role("button", name="Log in with the token").click()
    page.get_by_text("There are no runs yet.").wait_for()
    assert page.evaluate("document.cookie + JSON.stringify(localStorage) + location.href").find("ann") < 0
    page.get_by_role("button", name="Log out").click()
    page.get_by_role("button", name=re.compile("^Log in at")).click()
    page.get_by_role("button", name="Log out").wait_for()
    wait_until_loaded(page)
