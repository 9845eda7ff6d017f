"""Settings that would let other machines in without a login, or without encryption, are refused."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from littlehorse._server.settings.config import resolve_settings
from littlehorse._server.settings.listeners import listeners_of
from littlehorse._server.settings.web_process import check_web_settings, link_url, web_settings_of
from littlehorse._web.settings.process import parse_public_url
from tests.support.driver import DEADLINE_SECONDS, LH

TOKENS = "--oauth-introspect-url https://login.example/introspect --oauth-client-id a --oauth-client-secret b"
TOKENS += " --oauth-audience lh"
ISSUER = "--oauth-issuer https://login.example --oauth-audience lh"
URL = "--dashboard-url https://flows.example/"


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--dashboard 0.0.0.0:8080", "other machines could use the dashboard at 0.0.0.0:8080 without authentication"),
        (URL, "other machines could use the dashboard at https://flows.example/ without authentication"),
        (f"{URL} --tls-cert a --tls-key b --client-ca c", "on a listener that needs no certificate"),
        (
            f"{URL} {TOKENS} --listeners A:1 --listeners-protocol-map A:PLAIN --trusted-network",
            "without authentication",
        ),
        (
            f"--dashboard [::]:8080 {TOKENS}",
            "can be reached from other machines, so the dashboard needs --dashboard-url",
        ),
        (f"--dashboard-url http://flows.example/ {TOKENS}", "must begin with https://"),
        (f"--dashboard 0.0.0.0:8080 --dashboard-url http://localhost/ {TOKENS}", "must begin with https://"),
        (f"--dashboard-client-id lh {TOKENS}", "needs both --oauth-issuer and --dashboard-client-id"),
        (f"--dashboard-client-secret s {ISSUER}", "needs both --oauth-issuer and --dashboard-client-id"),
        (f"--dashboard-client-id lh {ISSUER} --listeners A:1 --trusted-network", "needs a listener with tokens"),
        ("--dashboard-tls-key key.pem", "must be given together"),
        ("--dashboard-tls-cert missing.pem --dashboard-tls-key missing.key", "cannot be read: No such file"),
        (f"--dashboard-tls-cert {__file__} --dashboard-tls-key {__file__}", "are not a certificate and its key"),
    ],
)
def test_unsafe_and_incomplete_settings_are_refused(flags: str, message: str) -> None:
    """The message names what to change."""
    config = resolve_settings(flags.split(), "lh", {}).config
    with pytest.raises(ValueError, match=message):
        check_web_settings(config, listeners_of(config))


def test_a_server_does_not_start_with_an_open_dashboard(tmp_path: Path) -> None:
    """The exit code tells a supervisor that a restart does not help."""
    flags = ["--data-dir", str(tmp_path / "data"), "--listen", "127.0.0.1:0", *URL.split()]
    done = subprocess.run([LH, "server", "start", *flags], capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    assert (done.returncode, done.stdout) == (78, "")
    assert "without authentication" in done.stderr


@pytest.mark.parametrize(("flags", "port"), [("", "1"), (URL, "2")])
def test_a_published_dashboard_calls_the_listener_with_tokens(flags: str, port: str) -> None:
    """On the other listener, every visitor would have the rights of `anonymous`."""
    listeners = "--listeners INSIDE:1,PEOPLE:2 --listeners-authentication-map PEOPLE:OAUTH --trusted-network"
    config = resolve_settings(f"{flags} {TOKENS} {listeners}".split(), "lh", {}).config
    settings = web_settings_of(config, listeners_of(config))
    assert settings is not None
    assert settings.server.address == f"0.0.0.0:{port}"
    assert link_url(config, "http://127.0.0.1:8080/") == (
        "https://flows.example/" if flags else "http://127.0.0.1:8080/"
    )


def test_links_do_not_have_port_0() -> None:
    """A notification channel would be refused for such a link."""
    assert link_url(resolve_settings(["--dashboard", "127.0.0.1:0"], "lh", {}).config, "http://127.0.0.1:40120/") == ""


@pytest.mark.parametrize(
    ("text", "url"),
    [
        ("https://Flows.Example", "https://flows.example/"),
        ("https://flows.example:443/Team/a.b", "https://flows.example/Team/a.b/"),
        ("http://[::1]:8080/", "http://[::1]:8080/"),
    ],
)
def test_a_url_is_written_as_browsers_write_it(text: str, url: str) -> None:
    """Otherwise it would differ from the origin that they report."""
    assert parse_public_url(text) == url


@pytest.mark.parametrize(
    "text",
    ["flows.example", "ftp://a/", "https://", "https://a:99999/", "https://u@a/", "https://a/?x", "https://a/#/inbox",
     "https://a//", "https://a/../", "https://a/b c/", "https://a/api/", "https://a/v1/flows/"],
)  # fmt: skip
def test_other_urls_are_refused(text: str) -> None:
    """They are no folder of a site, or one that the dashboard has itself."""
    with pytest.raises(ValueError, match=r"is not a URL|cannot begin with"):
        parse_public_url(text)


@pytest.mark.parametrize(
    ("flags", "served_at", "link"),
    [
        ([], "http://127.0.0.1:8080/", "http://127.0.0.1:8080/"),
        ([], "http://127.0.0.1:40123/", ""),
        ([], "", ""),
        (["--dashboard=off"], "", ""),
        (["--dashboard=off", "--dashboard-url=https://lh.example/"], "", "https://lh.example/"),
    ],
)
def test_messages_link_only_to_a_dashboard_that_exists(flags: list[str], served_at: str, link: str) -> None:
    assert link_url(resolve_settings(flags, "lh", {}).config, served_at) == link
