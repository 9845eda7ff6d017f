"""A company whose staff and workers sign in at a real OpenID provider, in Chromium and in `lh`."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from littlehorse._cli.access.stored_login import LoginStore
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, LH, ServerProcess, eventually
from tests.support.openid_provider import RealProvider
from tests.web.published import account


@dataclass(frozen=True)
class Company:
    """A server with TLS, because `lh` and workers send tokens over nothing else. `url` is that of its dashboard."""

    folder: Path
    url: str
    settings: Mapping[str, str]
    provider: RealProvider

    def environment(self, user: str) -> dict[str, str]:
        """Returns the environment in which `lh` has the login of a user."""
        return {**os.environ, **self.settings, "LHC_OAUTH_CREDENTIALS_LOCATION": str(self.folder / f"{user}.json")}

    def attempt(self, user: str, command: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of `lh`, which may fail."""
        words = [LH, *shlex.split(command)]
        return subprocess.run(
            words, env=self.environment(user), capture_output=True, text=True, timeout=2 * DEADLINE_SECONDS
        )

    def lh(self, user: str, command: str) -> str:
        """Returns the output of a command that succeeds."""
        done = self.attempt(user, command)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def refusal(self, user: str, command: str) -> str:
        """Returns the output of a command that fails."""
        done = self.attempt(user, command)
        assert done.returncode == 1, done.stdout + done.stderr
        return done.stdout + done.stderr

    def sign_in(self, browser: Any, user: str, address: str, **window: Any) -> Any:
        """Opens a page of the dashboard in a new window."""
        page = browser.new_context(**window).new_page()
        page.goto(f"{self.url}#/{address}")
        page.get_by_role("button", name=re.compile("^Log in at")).click()
        page.get_by_label("Account").fill(user)
        page.get_by_role("button", name="Sign in").click()
        page.wait_for_url(f"{self.url}#/**")
        return page

    @contextmanager
    def working(self, program: Path) -> Iterator[None]:
        """Deploys a program, and runs its workers with the login of `admin`."""
        self.lh("admin", f"deploy {shlex.quote(str(program))}")
        with (self.folder / "worker.log").open("w") as log:
            worker = subprocess.Popen([LH, "work", program], env=self.environment("admin"), stdout=log, stderr=log)
        try:
            yield
        finally:
            worker.terminate()
            worker.wait(DEADLINE_SECONDS)


@contextmanager
def company(folder: Path, groups: Mapping[str, list[str]], rights: Mapping[str, str]) -> Iterator[Company]:
    """`groups` has those of each user, and `rights` those of each group. The user `admin` has all rights."""
    accounts = {user: account(user, *own) for user, own in groups.items()} | {"admin": account("admin", "admins")}
    accounts = {user: claims | {"email": f"{user}@example.com"} for user, claims in accounts.items()}
    authority = Authority(folder / "tls")
    certificate, key = authority.issue("server", "server")
    with RealProvider(folder, accounts) as provider:
        flags = ["--shards", "1", "--health", "off", "--tls-cert", str(certificate), "--tls-key", str(key)]
        flags += [
            "--oauth-issuer",
            provider.issuer,
            "--oauth-audience",
            provider.PUBLIC_CLIENT,
            "--admin",
            "group:admins",
        ]
        server = ServerProcess(folder / "data", *flags, "--dashboard-client-id", provider.PUBLIC_CLIENT)
        try:
            host, _, port = server.start().rpartition(":")
            url = eventually(lambda: re.search(r"The dashboard is at (\S+)", server.log()), "the log names it")[1]
            provider.allow(url)
            for user in accounts:
                login = LoginStore(provider.issuer, provider.PUBLIC_CLIENT, folder / f"{user}.json")
                login.save(provider.tokens(user), uses_id_token=True)
            settings = {
                "LHC_API_HOST": host,
                "LHC_API_PORT": port,
                "LHC_API_PROTOCOL": "TLS",
                "LHC_CA_CERT": str(authority.certificate),
                "LHC_OAUTH_SERVER_URL": provider.issuer,
                "LHC_OAUTH_CLIENT_ID": provider.PUBLIC_CLIENT,
            }
            found = Company(folder, url, settings, provider)
            for group, acl in rights.items():
                found.lh("admin", f"principals put group:{group} --acl {acl}")
            yield found
        finally:
            server.kill()
