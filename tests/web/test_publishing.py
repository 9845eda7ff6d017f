"""A dashboard for other machines: under the name and path of a proxy, and never without authentication."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from littlehorse._web import server_access
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from tests.server.security.openid import OpenIdProvider
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser

URL = "https://shop.example/team/flows/"
OWN = {"origin": "https://shop.example", "content_type": "application/json", "x_littlehorse_dashboard": "1"}


@pytest.fixture(scope="module")
def provider() -> Iterator[OpenIdProvider]:
    """A provider for which each token is the name of its user."""
    with OpenIdProvider() as running:
        yield running


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory, provider: OpenIdProvider) -> Iterator[Browser]:
    """A client at the place of the proxy."""
    flags = ("--shards", "1", "--dashboard-url", URL, *provider.flags, "--admin", "ann")
    server = ServerProcess(tmp_path_factory.mktemp("published") / "data", *flags)
    server.start()
    yield Browser(eventually(lambda: re.search(r"The dashboard is at (\S+)", server.log()), "the log names it")[1])
    server.kill()


@pytest.mark.parametrize("path", ["/team/flows/", "/"])
@pytest.mark.parametrize("host", ["shop.example", "127.0.0.1:8080"])
def test_a_proxy_may_keep_or_replace_host_and_path(browser: Browser, host: str, path: str) -> None:
    """The cookie is for the public path, and only for TLS."""
    assert browser.request("GET", path, host=host).status == 200
    assert browser.request("GET", f"{path}api/view/workflows", host=host).status == 401
    body = json.dumps({"place": URL, "token": "ann"}).encode()
    login = browser.request("POST", f"{path}api/login", body, host=host, **OWN)
    cookie, *attributes = login.headers["set-cookie"].split("; ")
    assert attributes == ["Path=/team/flows/", "HttpOnly", "SameSite=Strict", "Secure"]
    assert browser.request("GET", f"{path}api/view/workflows", host=host, cookie=cookie).status == 200


def test_other_names_and_origins_stay_out(browser: Browser) -> None:
    """The refusal of a name says which setting is missing. The folder without its slash is redirected."""
    refusal = browser.request("GET", "/", host="evil.example")
    assert (refusal.status, "--dashboard-url" in refusal.json["message"]) == (421, True)
    for origin in ("https://evil.example", "https://shop.example:8443", "https://shop.example/team", "null"):
        assert browser.request("POST", "/api/login", b"{}", **OWN | {"origin": origin}).status == 403
    assert browser.request("GET", "/team/flows").headers["location"] == "/team/flows/"
    assert browser.request("GET", "/team/flowsapi/login").status == 404


def test_a_server_without_authentication_is_not_published(
    tmp_path: Path, provider: OpenIdProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`lh dashboard` refuses to start. A running one stops serving when its server is restarted like that."""
    monkeypatch.setattr(server_access, "CHECK_INTERVAL_SECONDS", 0)
    server = ServerProcess(tmp_path / "data", "--shards", "1", *provider.flags, "--admin", "ann")
    try:
        dashboard = serve_with(WebSettings(ServerTarget(server.start()), "127.0.0.1:0", URL))
        assert dashboard is not None
        with closing(dashboard):
            browser = Browser(dashboard.url)
            login = browser.request("POST", "/api/login", json.dumps({"place": URL, "token": "ann"}).encode(), **OWN)
            cookie = login.headers["set-cookie"].partition(";")[0]
            assert browser.request("GET", "/api/view/workflows", cookie=cookie).status == 200
            server.terminate()
            assert browser.request("GET", "/api/view/workflows", cookie=cookie).json["error"] == "UNAVAILABLE"
            assert browser.request("GET", "/").status == 200
            server.arguments = ("--shards", "1")
            host, _, port = server.start().rpartition(":")
            eventually(lambda: browser.request("GET", "/api/login").json["error"] == "open server", "it is noticed")
            for path in ("/api/view/workflows", "/v1/runs"):
                assert browser.request("GET", path, cookie=cookie, authorization="Bearer any").status == 503
        environment = os.environ | {"HOME": str(tmp_path), "LHC_API_HOST": host, "LHC_API_PORT": port}
        command = [LH, "dashboard", "--listen", "127.0.0.1:0", "--url", URL]
        done = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=DEADLINE_SECONDS)
        assert (done.returncode, "accepts calls without a token" in done.stderr) == (1, True)
    finally:
        server.kill()
