"""A server whose dashboard is published with a real OpenID provider, and a browser without a window for it."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import requests

from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.support.openid_provider import RealProvider


def account(name: str, *groups: str) -> dict[str, Any]:
    """Returns the claims of an account."""
    return {"preferred_username": name, "groups": list(groups)}


def start_server(folder: Path, provider: RealProvider, *flags: str, **environment: str) -> tuple[ServerProcess, str]:
    """Starts a server on which only the group `admins` has rights; returns it and the address that it listens on."""
    identity = (
        "--oauth-issuer",
        provider.issuer,
        "--oauth-audience",
        provider.PUBLIC_CLIENT,
        "--admin",
        "group:admins",
    )
    server = ServerProcess(folder / "data", "--shards", "1", "--health", "off", *identity, *flags)
    server.environment = environment
    try:
        server.start()
        return server, eventually(lambda: re.search(r"The dashboard is at (\S+)", server.log()), "the log names it")[1]
    except BaseException:
        server.kill()
        raise


class Visitor:
    """Sends the requests of the page at `url`, and keeps its cookies."""

    def __init__(self, url: str, provider: RealProvider) -> None:
        self.url = url
        self._provider = provider
        self.cookies = requests.cookies.RequestsCookieJar()

    def get(self, address: str) -> requests.Response:
        """Reads an address, which may be relative to the page."""
        return self._send("GET", address if "://" in address else self.url + address)

    def post(self, path: str, **content: Any) -> requests.Response:
        """Sends a change."""
        headers = {"Origin": self.url.rstrip("/"), "X-Littlehorse-Dashboard": "1"}
        return self._send("POST", self.url + path, json={"place": self.url, **content}, headers=headers)

    def begin_login(self, name: str, page: str = "") -> str:
        """Logs in at the provider; returns the address to which that sends the browser."""
        response = self.post("api/login", page=page)
        assert response.ok, response.text
        return self._provider.sign_in(response.json()["address"], name)

    def log_in(self, name: str, page: str = "") -> str:
        """Logs in; returns the address at which the browser ends."""
        return self.get(self.begin_login(name, page)).headers["Location"]

    def _send(self, method: str, address: str, **options: Any) -> requests.Response:
        with requests.Session() as session:
            session.trust_env, session.cookies = False, self.cookies
            return session.request(method, address, allow_redirects=False, timeout=DEADLINE_SECONDS, **options)
