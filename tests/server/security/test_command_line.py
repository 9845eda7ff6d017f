"""`lh` without a valid certificate or permission: the error is one sentence that names the cause."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, ClientError
from littlehorse.worker.problem_log import describe
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess, eventually


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An empty home directory, without the developer's settings."""
    monkeypatch.setenv("HOME", str(tmp_path))


class Listener:
    """A server without services, with or without TLS."""

    def __init__(self, certificate: tuple[Path, Path] | None) -> None:
        self._server = grpc.server(ThreadPoolExecutor(1))
        if certificate is None:
            port = self._server.add_insecure_port("127.0.0.1:0")
        else:
            chain, key = (path.read_bytes() for path in certificate)
            port = self._server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(key, chain)]))
        self.settings = {"LHC_API_HOST": "127.0.0.1", "LHC_API_PORT": str(port), "LHC_API_PROTOCOL": "TLS"}

    def __enter__(self) -> dict[str, str]:
        self._server.start()
        return self.settings

    def __exit__(self, *_error: object) -> None:
        self._server.stop(None).wait()


def run_whoami(settings: dict[str, str], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> str:
    """Runs `lh whoami` with these settings; returns its error, one line, which client programs get as well."""
    with monkeypatch.context() as patch:
        for name, value in settings.items():
            patch.setenv(name, value)
        assert main(["whoami"]) == 1
        with pytest.raises((ClientError, ValueError)) as raised, Client() as client:
            client.start("order")
    line = capsys.readouterr().err
    assert line.count("\n") == 1
    assert str(raised.value).rstrip(".") in line
    if isinstance(cause := raised.value.__cause__, grpc.RpcError):
        assert describe(cause).partition(": ")[2].rpartition("was reached, but ")[2] in line
    return line


@pytest.mark.usefixtures("home")
def test_a_wrong_certificate_of_the_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """08/L-7: expired, of another authority, for another host; TLS with a server without it, and the reverse."""
    ours, other_authority = Authority(tmp_path / "ours"), Authority(tmp_path / "other_authority")
    good = ours.issue("good", "server")
    for certificate, authority, protocol, meaning in (
        (ours.issue("old", "server", days=-1), ours, "TLS", "its certificate has expired"),
        (good, other_authority, "TLS", "its certificate is not signed by an authority in LHC_CA_CERT"),
        (
            ours.issue("other", "server", host="other.test"),
            ours,
            "TLS",
            "is for a different name than the one in LHC_API_HOST",
        ),
        (None, ours, "TLS", "it does not speak TLS there: set LHC_API_PROTOCOL to PLAINTEXT"),
        (good, ours, "PLAINTEXT", "It may have stopped, or it may need TLS: set LHC_API_PROTOCOL to TLS"),
    ):
        with Listener(certificate) as settings:
            files = {"LHC_CA_CERT": str(authority.certificate), "LHC_API_PROTOCOL": protocol}
            assert meaning in run_whoami(settings | files, capsys, monkeypatch)


@pytest.mark.usefixtures("home")
def test_wrong_certificate_files_of_the_client(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """They are checked before the connection: gRPC would abort the process if the key is missing."""
    authority = Authority(tmp_path / "ours")
    certificate, key = map(str, authority.issue("ann", "ann"))
    _, other = map(str, authority.issue("bob", "bob"))
    _, locked = map(str, authority.issue("locked", "ann", password=b"secret"))
    for files, meaning in (
        ({"CLIENT_CERT": certificate}, "LHC_CLIENT_CERT is set without LHC_CLIENT_KEY"),
        ({"CLIENT_KEY": key}, "LHC_CLIENT_KEY is set without LHC_CLIENT_CERT"),
        ({"CLIENT_CERT": certificate, "CLIENT_KEY": other}, "is not the key of the certificate"),
        ({"CLIENT_CERT": certificate, "CLIENT_KEY": locked}, "names a key with a password"),
        ({"CLIENT_CERT": certificate, "CLIENT_KEY": certificate}, "LHC_CLIENT_KEY names a file without a key"),
        ({"CLIENT_CERT": key, "CLIENT_KEY": certificate}, "LHC_CLIENT_CERT names a file without a certificate"),
        ({"CA_CERT": key}, "LHC_CA_CERT names a file without a certificate"),
    ):
        settings = {"LHC_API_PROTOCOL": "TLS"} | {f"LHC_{name}": path for name, path in files.items()}
        assert meaning in run_whoami(settings, capsys, monkeypatch)


@pytest.mark.usefixtures("home")
def test_a_token_that_cannot_be_obtained(
    provider: Provider,
    tmp_path: Path,
    unused_address: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """08/C-4: the provider is down, refuses, or is no provider; or a setting is missing."""
    authority = Authority(tmp_path / "ours")
    with Listener(authority.issue("good", "server")) as settings:
        settings |= {"LHC_CA_CERT": str(authority.certificate), "LHC_OAUTH_CLIENT_ID": "shop"}
        settings |= {"LHC_OAUTH_CLIENT_SECRET": "s3cret", "LHC_OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/token"}
        for change, meaning in (
            ({"LHC_OAUTH_CLIENT_SECRET": ""}, "LHC_OAUTH_CLIENT_SECRET required"),
            ({"LHC_OAUTH_ACCESS_TOKEN_URL": f"http://{unused_address}"}, "cannot be reached for an access token"),
            ({"LHC_OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/other"}, "answered without an access token"),
        ):
            assert meaning in run_whoami(settings | change, capsys, monkeypatch)
        provider.token_error = {"error": "invalid_client", "error_description": "wrong secret"}
        line = run_whoami(settings, capsys, monkeypatch)
        assert "gave 'shop' no access token: wrong secret" in line
        provider.is_broken = True
        assert "did not give a usable answer" in run_whoami(settings, capsys, monkeypatch)


@pytest.mark.usefixtures("home")
def test_a_wrong_certificate_is_explained(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """08/L-6, L-7: certificates of both sides, and a client without TLS."""
    authority, other_authority = Authority(tmp_path / "ours"), Authority(tmp_path / "other_authority")
    certificate, key = authority.issue("server", "server")
    tls = [
        "--tls-cert",
        str(certificate),
        "--tls-key",
        str(key),
        "--client-ca",
        str(authority.certificate),
        "--admin",
        "ann",
    ]
    server = ServerProcess(tmp_path / "data", *tls)
    host, _, port = server.start().rpartition(":")

    def whoami(ca: Authority, client_files: tuple[Path, Path] | None, protocol: str = "TLS") -> str:
        files = (
            {}
            if client_files is None
            else {"LHC_CLIENT_CERT": str(client_files[0]), "LHC_CLIENT_KEY": str(client_files[1])}
        )
        settings = {"LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_API_PROTOCOL": protocol, **files}
        with monkeypatch.context() as patch:
            for name, value in {**settings, "LHC_CA_CERT": str(ca.certificate)}.items():
                patch.setenv(name, value)
            main(["whoami"])
        output = capsys.readouterr()
        return output.out + output.err

    output = whoami(authority, authority.issue("ann", "ann"))
    assert "encrypted" in output
    assert "Principal   ann" in output
    assert "no common name" in whoami(authority, authority.issue("nameless"))
    assert "is not signed by an authority in LHC_CA_CERT" in whoami(other_authority, None)
    for client_files in (None, other_authority.issue("ann", "ann"), authority.issue("old", "ann", days=-1)):
        assert "it does not accept your certificate" in whoami(authority, client_files)
    assert "set LHC_API_PROTOCOL to TLS" in whoami(authority, None, "PLAINTEXT")
    eventually(lambda: "a client's TLS handshake failed: " in server.log(), "a refusal is logged")
    server.kill()


@pytest.mark.usefixtures("home")
@pytest.mark.parametrize("wanted", [{}, {"scope": "api://lh/.default read", "audience": "https://lh.example.com"}])
def test_programs_request_a_scope_and_an_audience(
    tmp_path: Path, provider: Provider, monkeypatch: pytest.MonkeyPatch, wanted: dict[str, str]
) -> None:
    """09/PY-13: Entra ID and Okta require a scope, and Auth0 an audience. Neither is sent unless it is set."""
    monkeypatch.setenv("AUTHLIB_INSECURE_TRANSPORT", "1")
    authority = Authority(tmp_path / "authority")
    provider.token_requests.clear()
    with Listener(authority.issue("good", "server")) as settings:
        settings |= {"LHC_CA_CERT": str(authority.certificate), "LHC_OAUTH_CLIENT_ID": "shop"}
        settings |= {"LHC_OAUTH_CLIENT_SECRET": "s3cret", "LHC_OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/token"}
        settings |= {f"LHC_OAUTH_{name.upper()}": value for name, value in wanted.items()}
        for name, value in settings.items():
            monkeypatch.setenv(name, value)
        assert main(["whoami"]) == 1
        with pytest.raises(ClientError, match="upgrade the servers first"), Client() as client:
            client.start("order")
    form = {"grant_type": ["client_credentials"]} | {name: [value] for name, value in wanted.items()}
    assert provider.token_requests == [form, form]
