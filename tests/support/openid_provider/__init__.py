"""Runs `oidc-provider` from npm, a certified OpenID provider. Tests are skipped if it is not installed.

Its login page has the field `Account` and the button `Sign in`; its logout page has the button `Sign out`.
"""

from __future__ import annotations

import json
import secrets
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self
from urllib.parse import urljoin

import pytest
import requests
from authlib.integrations.requests_client import OAuth2Session

from tests.support.driver import DEADLINE_SECONDS

FOLDER = Path(__file__).parent
# The page of the logins of `tokens`. No request is sent there.
_PAGE = "https://application.example/"


class RealProvider:
    """The provider as a child process on a free port, while the `with` block runs. Its log is in `folder`.

    `accounts` has the claims of each account, whose name is its `sub`: `email`, `email_verified`, `name`,
    `preferred_username`, `groups` and `roles`. `tls` is its certificate, its key and the certificate of their
    authority. Tokens expire after `seconds`, and a refresh token works once.
    """

    PUBLIC_CLIENT = "dashboard"
    SECRET_CLIENT = "dashboard-with-secret"
    # With characters that HTTP Basic authentication must escape (RFC 6749, 2.3.1).
    SECRET = "made-up+secret%~"
    # The audience of access tokens that are JWTs.
    RESOURCE = "https://engine.example/"

    def __init__(
        self,
        folder: Path,
        accounts: Mapping[str, Mapping[str, Any]],
        tls: tuple[Path, Path, Path] | None = None,
        seconds: int = 3600,
    ) -> None:
        self._log = folder / "provider.log"
        self._verify: str | bool = str(tls[2]) if tls else True
        self._options = {
            "accounts": accounts, "tls": tls and [str(path) for path in tls], "seconds": seconds, "page": _PAGE,
            "publicClient": self.PUBLIC_CLIENT, "secretClient": self.SECRET_CLIENT, "secret": self.SECRET,
            "resource": self.RESOURCE,
        }  # fmt: skip
        self.issuer = ""

    def __enter__(self) -> Self:
        node = shutil.which("node")
        if node is None or not (FOLDER / "node_modules").exists():
            pytest.skip("needs Node.js, and `npm ci` in tests/support/openid_provider")
        command = [node, str(FOLDER / "provider.js"), json.dumps(self._options)]
        with self._log.open("a") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
            )
        self.issuer = self._reply()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Ends the provider, as in an outage."""
        if self._process.returncode is None:
            self._process.kill()
            self._process.communicate()

    def allow(self, page_url: str) -> None:
        """Registers a dashboard for both clients: `page_url` + `login` after a login, `page_url` after a logout."""
        self._execute(page=page_url)

    def set_account(self, name: str, claims: Mapping[str, Any] | None) -> None:
        """Creates or changes an account; None deletes it."""
        self._execute(account=name, claims=claims)

    def sign_in(self, address: str, account: str) -> str:
        """Follows an authorization URL like a new browser; returns the URL to which the provider sends it back."""
        with requests.Session() as browser:
            browser.trust_env = False
            while address.startswith(f"{self.issuer}/"):
                form = {"account": account} if "/interaction/" in address else None
                reply = browser.request(
                    "POST" if form else "GET", address, data=form, allow_redirects=False, timeout=DEADLINE_SECONDS,
                    verify=self._verify,
                )  # fmt: skip
                assert reply.is_redirect, reply.text
                address = urljoin(address, reply.headers["Location"])
        return address

    def tokens(self, account: str, resource: str | None = None, scope: str = "openid profile email") -> dict[str, Any]:
        """Logs in with the public client; returns `id_token`, `access_token` and `refresh_token`.

        With `RESOURCE`, the access token is a JWT for that audience, with the claims of the account.
        """
        scope += " engine" if resource else ""
        verifier = secrets.token_urlsafe(48)
        with OAuth2Session(
            self.PUBLIC_CLIENT, scope=scope, redirect_uri=f"{_PAGE}login", code_challenge_method="S256"
        ) as client:
            client.trust_env = False
            target = {"resource": resource} if resource else {}
            address, _ = client.create_authorization_url(f"{self.issuer}/auth", code_verifier=verifier, **target)
            found = client.fetch_token(
                f"{self.issuer}/token", authorization_response=self.sign_in(address, account), code_verifier=verifier,
                timeout=DEADLINE_SECONDS, verify=self._verify,
            )  # fmt: skip
        return dict(found)

    def _execute(self, **command: Any) -> None:
        assert self._process.stdin is not None
        print(json.dumps(command), file=self._process.stdin, flush=True)
        self._reply()

    def _reply(self) -> str:
        """Returns the next reply of the process, which also prints notices of the library."""
        assert self._process.stdout is not None
        line = next((line for line in self._process.stdout if line.startswith("ok ")), None)
        assert line is not None, self._log.read_text()
        return line.split()[1]
