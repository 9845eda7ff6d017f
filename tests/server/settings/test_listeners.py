"""Tests listeners from flags and variables, and the errors for invalid combinations (08 section 5.1)."""

from __future__ import annotations

from pathlib import Path

import pytest

from littlehorse._server.monitoring import access_notice
from littlehorse._server.rpc.identity import store_first_objects
from littlehorse._server.settings.config import resolve_settings
from littlehorse._server.settings.listeners import Listener, is_loopback, listeners_of, unused_settings
from tests.server.fakes import FakeServer

OAUTH = {
    "LHS_OAUTH_INTROSPECT_URL": "http://127.0.0.1:1/introspect",
    "LHS_OAUTH_CLIENT_ID": "lh",
    "LHS_OAUTH_CLIENT_SECRET": "secret",
    "LHS_OAUTH_AUDIENCE": "lh",
}


def listeners(arguments: str = "", **variables: str) -> list[Listener]:
    """Returns the listeners of a server with these flags and variables."""
    return list(
        listeners_of(
            resolve_settings(arguments.split(), "lh server start", {"LHS_TRUSTED_NETWORK": "on"} | variables).config
        )
    )


def test_flags_describe_one_listener() -> None:
    """Callers are authenticated by token if introspection is configured, else by client certificates."""
    assert listeners() == [Listener("127.0.0.1:2023")]
    tls = "--listen 0.0.0.0:1 --tls-cert c --tls-key k"
    (encrypted,) = listeners(tls)
    assert encrypted == Listener("0.0.0.0:1", None, Path("c"), Path("k"))
    assert encrypted.is_open
    (mutual,) = listeners(f"{tls} --client-ca ca")
    assert (mutual.client_ca, mutual.authentication, mutual.is_open) == (Path("ca"), "certificate", False)
    (by_token,) = listeners(tls, **OAUTH)
    assert (by_token.authentication, by_token.is_open) == ("token", False)


def test_precedence_of_listen_and_listeners(tmp_path: Path) -> None:
    """The server's own variable takes precedence over that of existing deployments, unless its source has a lower
    one."""
    assert listeners(LHS_LISTENERS="PLAIN:1", LHS_LISTEN="127.0.0.1:2023") == [Listener("127.0.0.1:2023")]
    assert listeners("--listen [::1]:3", LHS_LISTENERS="PLAIN:1") == [Listener("[::1]:3")]
    assert listeners("--listeners PLAIN:1", LHS_LISTEN="[::1]:3") == [Listener("0.0.0.0:1")]
    file = tmp_path / "server.properties"
    file.write_text("LHS_LISTEN=[::1]:3")
    assert listeners(f"--config {file}", LHS_LISTENERS="PLAIN:1") == [Listener("0.0.0.0:1")]
    with pytest.raises(ValueError, match="LHS_LISTENER_PLAIN_CERT is missing"):
        listeners(LHS_LISTEN="127.0.0.1:2023", LHS_LISTENERS_PROTOCOL_MAP="PLAIN:TLS")


def test_variables_describe_several_listeners() -> None:
    """08/L-1 to L-4, W-1: protocol, authentication, files and advertised address by name."""
    found = listeners(
        LHS_LISTENERS="IN:1, TLS:2,MUTUAL:3",
        LHS_LISTENERS_PROTOCOL_MAP="TLS:TLS,MUTUAL:MTLS",
        LHS_LISTENERS_AUTHENTICATION_MAP="TLS:OAUTH,MUTUAL:MTLS",
        LHS_ADVERTISED_LISTENERS="TLS://lh.example.com:443,OTHER://x:1",
        LHS_LISTENER_TLS_CERT="t.pem",
        LHS_LISTENER_TLS_KEY="t.key",
        LHS_LISTENER_MUTUAL_CERT="m.pem",
        LHS_LISTENER_MUTUAL_KEY="m.key",
        LHS_CA_CERT="ca.pem",
        **OAUTH,
    )
    assert found == [
        Listener("0.0.0.0:1"),
        Listener("0.0.0.0:2", "lh.example.com:443", Path("t.pem"), Path("t.key"), None, "token"),
        Listener("0.0.0.0:3", None, Path("m.pem"), Path("m.key"), Path("ca.pem"), "certificate"),
    ]


@pytest.mark.parametrize(
    ("arguments", "variables", "message"),
    [
        ("--tls-cert c", {}, "--tls-cert .* needs --tls-key"),
        ("--client-ca c", {}, "--client-ca .* needs --tls-cert"),
        ("--oauth-introspect-url http://u", {}, "--oauth-client-id .LHS_OAUTH_CLIENT_ID. is missing"),
        ("--oauth-client-id lh", {}, "--oauth-introspect-url .LHS_OAUTH_INTROSPECT_URL. is missing"),
        ("--tls-cert c --tls-key k", {"LHS_LISTENERS": "A:1"}, "--tls-cert .* is for the listener of --listen"),
        ("", {"LHS_LISTENERS_PROTOCOL_MAP": "PLIAN:TLS"}, "has no PLIAN, which PLIAN:TLS is for"),
        ("", {"LHS_LISTENERS_AUTHENTICATION_MAP": "A:OAUTH", "LHS_LISTENERS_PROTOCOL_MAP": "A:PLAIN"}, "has no A"),
        ("", {"LHS_LISTENERS": "PLAIN"}, "'PLAIN' is not NAME:VALUE"),
        ("", {"LHS_LISTENERS": "A:1,B:1"}, "port 1 appears twice"),
        ("", {"LHS_LISTENERS": "A:99999"}, "'99999' is not a port"),
        ("", {"LHS_LISTENERS_PROTOCOL_MAP": "PLAIN:SSL"}, "PLAIN can be PLAIN, TLS, MTLS, but not 'SSL'"),
        ("", {"LHS_LISTENERS_PROTOCOL_MAP": "PLAIN:TLS"}, "LHS_LISTENER_PLAIN_CERT is missing"),
        ("", {"LHS_LISTENERS_PROTOCOL_MAP": "PLAIN:MTLS"}, "LHS_CLIENT_CA. is missing"),
        ("", {"LHS_LISTENERS_AUTHENTICATION_MAP": "PLAIN:MTLS"}, "needs PLAIN:MTLS as protocol"),
        ("", {"LHS_LISTENERS_AUTHENTICATION_MAP": "PLAIN:OAUTH"}, "oauth-introspect-url .* is missing"),
        ("--advertised-listeners x:1", {}, "'x:1' is not NAME://HOST:PORT"),
        ("--listen 0.0.0.0:1", {"LHS_TRUSTED_NETWORK": "off"}, "anyone who can reach 0.0.0.0:1 could call"),
        ("--listen [::]:1 --tls-cert c --tls-key k", {"LHS_TRUSTED_NETWORK": "off"}, "--trusted-network"),
        ("", {"LHS_LISTENERS": "PLAIN:1", "LHS_TRUSTED_NETWORK": "off"}, "LHS_TRUSTED_NETWORK"),
        ("", OAUTH | {"LHS_OAUTH_AUDIENCE": ""}, "--oauth-introspect-url .* needs --oauth-audience"),
    ],
)
def test_security_settings_are_never_ignored(arguments: str, variables: dict[str, str], message: str) -> None:
    """08/L-5, E-7162: the server applies settings of encryption and authentication, or says which is invalid."""
    with pytest.raises(ValueError, match=message):
        listeners(arguments, **variables)


def test_unused_security_settings_are_reported() -> None:
    """Files of existing deployments may have such settings; the server starts with a warning."""
    files = {"LHS_CA_CERT": "ca", "LHS_LISTENER_B_CERT": "c", "LHS_LISTENER_B_KEY": "k"}

    def unused(**variables: str) -> list[str]:
        config = resolve_settings(
            [],
            "lh server start",
            {"LHS_LISTENERS": "A:1,B:2", "LHS_TRUSTED_NETWORK": "on", **files, **OAUTH, **variables},
        ).config
        return [text.partition(" ")[0] for text in unused_settings(config, listeners_of(config))]

    idle = ["--client-ca", "--oauth-introspect-url", "LHS_LISTENER_B_CERT", "LHS_LISTENER_B_KEY"]
    assert unused() == idle
    maps = {"LHS_LISTENERS_PROTOCOL_MAP": "B:MTLS", "LHS_LISTENERS_AUTHENTICATION_MAP": "A:OAUTH"}
    assert unused(**maps) == []


def test_local_callers_need_no_authentication() -> None:
    """Users of this machine could start a server of their own anyway."""
    assert listeners(LHS_TRUSTED_NETWORK="off") == [Listener("127.0.0.1:2023")]
    assert all(map(is_loopback, ("127.0.0.1:1", "127.1.2.3:1", "[::1]:1", "localhost:1")))
    assert not any(map(is_loopback, ("0.0.0.0:1", "[::]:1", "10.0.0.1:1", "example.com:1")))


@pytest.mark.parametrize(
    ("listener", "expected"),
    [
        (Listener("127.0.0.1:1"), None),
        (Listener("0.0.0.0:1"), "Anyone who can reach 0.0.0.0:1 has full access"),
        (
            Listener("0.0.0.0:1", name="A"),
            "A:MTLS or A:OAUTH in --listeners-authentication-map to authenticate callers",
        ),
        (Listener("127.0.0.1:1", authentication="certificate"), None),
    ],
)
def test_open_listeners_are_logged(
    listener: Listener, expected: str | None, server: FakeServer, caplog: pytest.LogCaptureFixture
) -> None:
    """The warning depends on `anonymous` being an admin (08/P-2, P-11)."""
    store_first_objects(server.services)
    access_notice.log_access([listener], server.services)
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert [expected in warning for warning in warnings] == ([] if expected is None else [True])
