"""`lh login` by a browser and by a code; storage and renewal of the token (08/K-6)."""

from __future__ import annotations

import json
import shlex
import time
import webbrowser
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
import requests

from littlehorse._cli.access.stored_login import LoginStore
from littlehorse._cli.errors import CliError
from littlehorse._cli.main import main
from littlehorse._connection.openid.client import IdentityProvider, ProviderError, _require_encryption
from tests.server.security.certificates import Authority
from tests.server.security.openid import CLIENT, OpenIdProvider
from tests.server.security.sign_in.issuer import public_jwk
from tests.support.driver import ServerProcess
from tests.support.patches import patch_in_this_thread

Lh = Callable[[str], str]


@pytest.fixture
def openid() -> Iterator[OpenIdProvider]:
    """A running provider."""
    with OpenIdProvider() as provider:
        yield provider


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, openid: OpenIdProvider) -> Path:
    """A home directory; the settings are for this provider, and the browser needs no input."""
    settings = {
        "HOME": str(tmp_path),
        "BROWSER": "a-test",
        "LHC_API_PROTOCOL": "TLS",
        "LHC_OAUTH_SERVER_URL": openid.url,
        "LHC_OAUTH_CLIENT_ID": CLIENT,
        "LHC_OAUTH_CALLBACK_PORT": "0",
    }
    for name, value in settings.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(webbrowser, "open", lambda url: requests.get(url, timeout=20).ok)
    return tmp_path


@pytest.fixture
def lh(home: Path, capsys: pytest.CaptureFixture[str]) -> Lh:
    """Returns a function that runs a command line and returns its output."""

    def run(command: str) -> str:
        main(shlex.split(command))
        output = capsys.readouterr()
        return output.out + output.err

    return run


def credentials_file(home: Path) -> Path:
    """Returns the path of the stored login."""
    return home / ".config" / "littlehorse.credentials"


def test_the_lifecycle_of_a_login(
    tmp_path: Path, home: Path, openid: OpenIdProvider, lh: Lh, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/K-6, N-5: a server over TLS identifies the user; the token is renewed in time; other users cannot read it."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("server", "server")
    server = ServerProcess(
        tmp_path / "data", "--tls-cert", str(certificate), "--tls-key", str(key), *openid.flags, "--admin", "ann"
    )
    host, _, port = server.start().rpartition(":")
    for name, value in {"HOST": host, "PORT": port}.items():
        monkeypatch.setenv(f"LHC_API_{name}", value)
    monkeypatch.setenv("LHC_CA_CERT", str(authority.certificate))

    assert "log in with `lh login`" in lh("whoami")
    assert "only over TLS" in lh("whoami")
    openid.expires_in = 5  # so soon that the next command renews the token
    assert "You are logged in. Next: lh whoami" in lh("login")
    assert credentials_file(home).stat().st_mode & 0o777 == 0o600
    assert "Stored tenant acme" in lh("put tenant acme")
    openid.expires_in = 3600
    output = lh("whoami")
    assert "Principal   ann\n" in output
    assert "Login       renewed automatically\n" in output
    assert openid.grants == ["authorization_code", *["refresh_token"] * (len(openid.grants) - 1)]
    assert len(openid.grants) > 2
    assert "You are logged out." in lh("logout")
    assert openid.revoked == [f"renews-{len(openid.grants)}"]
    assert not list(home.glob(".config/*"))
    assert "You were not logged in." in lh("logout")
    assert "log in with `lh login`" in lh("whoami")
    server.kill()


def test_a_login_without_a_browser(openid: OpenIdProvider, home: Path, lh: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """RFC 8628: waits for the user as long as the provider says, and polls at its interval."""
    pauses: list[float] = []
    patch_in_this_thread(monkeypatch, time, "sleep", pauses.append)
    openid.device_errors = ["authorization_pending", "slow_down", "authorization_pending"]
    output = lh("login --device --scope offline_access")
    assert f"Open {openid.url}/device in a browser on any device, and type WDJB-MJHT" in output
    assert "You are logged in." in output
    assert (pauses, openid.scopes) == ([0, 0, 5, 5], ["openid offline_access"])
    openid.device_errors = ["access_denied"]
    assert "refused the request: access_denied" in lh("login --device")


@pytest.mark.parametrize(
    ("change", "output"),
    [
        ({"login_error": {"error": "access_denied", "error_description": "not today"}}, "refused the login: not today"),
        ({"claims": {"nonce": "of another login"}}, "cannot be trusted"),
        ({"claims": {"aud": "another program"}}, "cannot be trusted"),
        ({"claims": {"exp": 1}}, "cannot be trusted"),
        ({"claims": {"iat": 1 << 39}}, "cannot be trusted"),
        ({"claims": {"aud": [CLIENT, "wiki"], "azp": "wiki"}}, 'was issued to the client "wiki"'),
        ({"header": {"crit": ["own"], "own": 1}}, "cannot be trusted"),
        ({"keys": [public_jwk("ec-other") | {"kid": "ec"}]}, "cannot be trusted"),
    ],
)
def test_responses_of_the_provider_are_checked(
    openid: OpenIdProvider, home: Path, lh: Lh, change: dict[str, dict[str, str]], output: str
) -> None:
    """No login is stored."""
    vars(openid).update(change)
    assert output in lh("login")
    assert not credentials_file(home).exists()


def test_a_login_accepts_what_the_server_accepts(openid: OpenIdProvider, lh: Lh) -> None:
    """Unknown headers and keys are ignored, and ids may repeat. Only the issuer must be spelt exactly."""
    openid.header = {"client_id": CLIENT}
    unknown_curve = {"kty": "EC", "crv": "BP-256", "x": "AA", "y": "AA"}
    openid.keys = [unknown_curve, public_jwk("ec-other") | {"kid": "ec"}, *openid.keys]
    assert "You are logged in." in lh("login")
    openid.claims = {"iss": f"{openid.url}/"}
    assert "cannot be trusted" in lh("login")


def test_other_pages_cannot_end_a_login(openid: OpenIdProvider, lh: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """Another page of the browser calls the local callback server; only the provider's response counts."""
    statuses = []

    def browse(url: str) -> bool:
        statuses.append(requests.get(f"{url}callback?code=stolen&state=guessed", timeout=20).status_code)
        statuses.append(requests.get(url, headers={"Host": "rebound.example"}, timeout=20).status_code)
        statuses.append(requests.get(f"{url}favicon.ico", timeout=20).status_code)
        state = parse_qs(urlsplit(requests.head(url, timeout=20).headers["Location"]).query)["state"][0]
        statuses.append(requests.head(f"{url}callback", params={"code": "no", "state": state}, timeout=20).status_code)
        return requests.get(url, timeout=20).ok

    monkeypatch.setattr(webbrowser, "open", browse)
    assert "You are logged in." in lh("login")
    assert statuses == [400, 421, 404, 200]


def test_many_commands_renew_a_token_once(openid: OpenIdProvider, home: Path, lh: Lh) -> None:
    """Refresh tokens work once: a provider treats the second use as theft."""
    openid.expires_in = 5
    lh("login")
    openid.expires_in = 3600
    login = LoginStore(openid.url, CLIENT, credentials_file(home))
    with ThreadPoolExecutor(4) as threads:
        tokens = {str(token) for token in threads.map(lambda _: login.access_token(), range(4))}
    assert tokens == {"token-2"}
    found = json.loads(credentials_file(home).read_text())
    found["expiry"], found["refresh_token"] = "2020-01-01T00:00:00.123456789Z", "used"
    credentials_file(home).write_text(json.dumps(found))
    with pytest.raises(CliError, match="Your login has ended: log in again with `lh login`"):
        login.access_token()


def test_a_busy_provider_does_not_end_a_login(
    openid: OpenIdProvider, home: Path, lh: Lh, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Providers differ in the code that they send with status 429."""
    openid.expires_in = 5
    lh("login")
    login = LoginStore(openid.url, CLIENT, credentials_file(home))
    for status, reason in ((429, "too_many_requests"), (429, "rate_limited"), (400, "temporarily_unavailable")):
        with monkeypatch.context() as patch:
            patch.setattr(openid, "handle_post", lambda *_, answer=(status, {"error": reason}): answer)
            with pytest.raises(CliError, match=f"cannot be renewed now: try again.*{reason}"):
                login.access_token()
    assert str(login.access_token()) == "token-2"


@pytest.mark.parametrize(("issuer", "client"), [("https://other.example", CLIENT), ("https://id.example", "other")])
def test_a_login_is_only_used_with_its_provider_and_client(tmp_path: Path, issuer: str, client: str) -> None:
    """Otherwise its tokens would go to another party. The published command line stores neither of the two."""
    own = LoginStore("https://id.example", CLIENT, tmp_path / "login")
    other = LoginStore(issuer, client, own.file)
    own.save({"access_token": "mine"})
    assert (str(own.access_token()), other.exists()) == ("mine", False)
    with pytest.raises(CliError, match="You are not logged in"):
        other.access_token()
    own.file.write_text('{"access_token": "published"}')
    assert str(other.access_token()) == "published"


@pytest.mark.parametrize("content", ["", "[]", "{}", '{"access_token": "mine", "expiry": "soon"}'])
def test_a_damaged_login_asks_for_a_new_one(tmp_path: Path, content: str) -> None:
    login = LoginStore("https://id.example", CLIENT, tmp_path / "login")
    login.file.write_text(content)
    with pytest.raises(CliError, match="contains no login: log in again"):
        login.access_token()


@pytest.mark.parametrize(
    ("name", "value", "output"),
    [
        ("LHC_API_PROTOCOL", "PLAINTEXT", "set LHC_API_PROTOCOL to TLS first"),
        ("LHC_OAUTH_CLIENT_ID", "", "set LHC_OAUTH_SERVER_URL and LHC_OAUTH_CLIENT_ID"),
        ("LHC_OAUTH_CLIENT_SECRET", "secret", "No login is needed"),
        ("LHC_OAUTH_CALLBACK_PORT", "70000", "set it to a port number that the provider knows"),
        ("LHC_OAUTH_SERVER_URL", "{url}/realms/shop", "with status 404. LHC_OAUTH_SERVER_URL must be"),
        ("LHC_OAUTH_SERVER_URL", "{unused_address}", "cannot be reached (ConnectionError). LHC_OAUTH_SERVER_URL must"),
    ],
)
def test_settings_that_lead_to_no_login(
    openid: OpenIdProvider,
    lh: Lh,
    monkeypatch: pytest.MonkeyPatch,
    unused_address: str,
    name: str,
    value: str,
    output: str,
) -> None:
    """The error is one line that names the setting."""
    monkeypatch.setenv(name, value.format(url=openid.url, unused_address=f"http://{unused_address}"))
    found = lh("login")
    assert output in found
    assert found.count("\n") == 1


def test_a_login_is_encrypted() -> None:
    """RFC 8252: plain text is allowed for providers on this machine only."""
    with pytest.raises(ProviderError, match="it must begin with https://"):
        _require_encryption("http://login.example.com/realms/shop")
    _require_encryption("https://login.example.com/realms/shop")


def test_a_provider_on_this_machine_needs_no_proxy(
    openid: OpenIdProvider, unused_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The proxy of this test does not answer."""
    for name in ("http_proxy", "https_proxy", "all_proxy"):
        monkeypatch.setenv(name, f"http://{unused_address}")
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.delenv("NO_PROXY", raising=False)
    provider = IdentityProvider.discover(openid.url, CLIENT)
    with pytest.raises(ProviderError, match="refused the request"):
        provider.token(grant_type="refresh_token", refresh_token="unknown")
