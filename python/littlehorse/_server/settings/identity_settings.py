"""Settings of encryption, authentication and additional listeners; `config.SETTINGS` includes them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from littlehorse._connection.loopback import is_trusted_url
from littlehorse._server.settings.setting import Setting, content_of, parse_switch, parse_url

# Value of `LHS_LISTENERS` if a deployment sets only the maps that describe listeners (08/L-1).
DEFAULT_LISTENERS = "PLAIN:2023"
# Host of the listeners of `LHS_LISTENERS`.
ALL_ADDRESSES = "0.0.0.0"
LISTENER_FILE = re.compile(r"LHS_LISTENER_([A-Za-z0-9_-]+)_(CERT|KEY)")
"""Variables that name the certificate and key of a listener (08/L-4)."""
USER_CLAIM = "preferred_username"
# Where Entra ID, Okta and Keycloak put groups and roles.
GROUPS_CLAIMS = "groups,roles,realm_access.roles"


def _parse_issuer(text: str) -> str:
    if text and not is_trusted_url(text):
        raise ValueError(f"{text!r} is not a URL with https, such as https://login.example.com/realms/shop")
    if "/.well-known/" in text:
        raise ValueError(f"{text!r} is the address of a document; the issuer is the part before /.well-known")
    return text


def _parse_admins(text: str) -> str:
    for name in list_items(text):
        if name == "anonymous" or (not name.startswith("group:") and re.search(r"[/\\]", name)):
            raise ValueError(f"{name!r} cannot be the name of an authenticated caller")
    return text


IDENTITY_SETTINGS: tuple[Setting, ...] = (
    Setting(
        "tls_cert", "FILE", None, Path, "PEM file",
        "The server's certificate, followed by the intermediate certificates; with it, connections are encrypted. The "
        "server reads the file again when it changes.",
    ),
    Setting("tls_key", "FILE", None, Path, "PEM file", "The private key of that certificate, without a password."),
    Setting(
        "client_ca", "FILE", None, Path, "PEM file",
        "Clients must present a certificate that one of these authorities signed; its common name is their principal.",
        {"LHS_CA_CERT": str},
    ),
    Setting(
        "oauth_issuer", "URL", None, _parse_issuer, "URL",
        "Clients must send a token, and the server verifies it with the keys of this OpenID provider.",
    ),
    Setting(
        "oauth_user_claim", "CLAIM", USER_CLAIM, str, "text",
        "The claim that names a person, also in introspected tokens. Users must not be able to choose its value. "
        "Without an issuer, the default stands for `username`.",
    ),
    Setting(
        "oauth_groups_claims", "CLAIM,...", GROUPS_CLAIMS, str, "list",
        "The claims that list groups and roles; `a.b` is the field `b` of the claim `a`.",
    ),
    Setting(
        "oauth_introspect_url", "URL", None, parse_url, "URL",
        "Clients must send a token, and the server asks this address whose token it is (RFC 7662).",
    ),
    Setting(
        "oauth_client_id", "ID", None, str, "text", "The server's own client id at that address.",
        {"LHS_OAUTH_CLIENT_ID_FILE": content_of},
    ),
    Setting(
        "oauth_client_secret", "SECRET", None, str, "text",
        "The server's password there. Everyone on the machine can see command lines: use the variable or a file.",
        {"LHS_OAUTH_CLIENT_SECRET_FILE": content_of},
    ),
    Setting(
        "oauth_audience", "NAME,...", None, str, "list",
        "Tokens must be for one of these audiences (`aud`). Both `--oauth-issuer` and introspection need it.",
    ),
    Setting(
        "admin", "NAME,...", None, _parse_admins, "list",
        "Principals that each start makes admins, such as the common name of a certificate, or `group:NAME`. Callers "
        "without a principal have no rights on a server that authenticates.",
    ),
    Setting(
        "trusted_network", "on/off", "off", parse_switch, "switch; the flag alone means on",
        "Let other machines call without authentication. Everyone who can connect then has full access.",
    ),
    Setting(
        "listeners", "NAME:PORT,...", None, str, "list",
        "Several ports to listen on, on all addresses, instead of `--listen`; the next three settings describe them.",
    ),
    Setting(
        "listeners_protocol_map", "NAME:PROTOCOL,...", None, str, "list",
        "PLAIN, TLS or MTLS (with certificates of clients). Files: `LHS_LISTENER_<NAME>_CERT` and `_KEY`.",
    ),
    Setting(
        "listeners_authentication_map", "NAME:METHOD,...", None, str, "list",
        "NONE, MTLS (by the client's certificate) or OAUTH (by token).",
    ),
    Setting(
        "advertised_listeners", "NAME://HOST:PORT,...", None, str, "list",
        "The addresses that the server gives to task workers, by the listener that they called.",
    ),
)  # fmt: skip


def list_items(text: str | None) -> Iterator[str]:
    """Yields the items of a setting that is a list with commas."""
    return filter(None, (item.strip() for item in (text or "").split(",")))
