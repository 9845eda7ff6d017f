"""Settings of the web process, which serves the dashboard and the HTTP API; `config.SETTINGS` includes them."""

from __future__ import annotations

from pathlib import Path

from littlehorse._server.settings.setting import Setting, content_of
from littlehorse._web.settings.address import parse_dashboard_address
from littlehorse._web.settings.process import parse_public_url

DASHBOARD = Setting(
    "dashboard", "HOST:PORT", None, parse_dashboard_address, "address",
    "Address that the dashboard listens on, or off. Unset = 127.0.0.1:8080, or any free port if that is taken or "
    "--listen has port 0. An address that other machines can reach needs --dashboard-url.",
)  # fmt: skip

DASHBOARD_SETTINGS: tuple[Setting, ...] = (
    Setting(
        "dashboard_url", "URL", None, parse_public_url, "URL",
        "Address of the dashboard in browsers and in links, with the name and path of a proxy. For other machines it "
        "needs https, and a server that checks tokens.",
    ),
    Setting(
        "dashboard_tls_cert", "FILE", None, Path, "PEM file",
        "The dashboard's certificate, followed by the intermediate certificates; not needed behind a proxy with TLS. "
        "It is read again when it changes.",
    ),
    Setting("dashboard_tls_key", "FILE", None, Path, "PEM file", "The private key of that certificate."),
    Setting(
        "dashboard_client_id", "ID", None, str, "text",
        "The dashboard's client id at --oauth-issuer, where its users then log in. ID tokens for it are accepted.",
    ),
    Setting(
        "dashboard_client_secret", "SECRET", None, str, "text",
        "Its secret, if the provider has issued one. Use the variable or a file.",
        {"LHS_DASHBOARD_CLIENT_SECRET_FILE": content_of},
    ),
    Setting(
        "dashboard_scopes", "NAMES", None, str, "list with spaces",
        "Scopes of a login, besides openid. Unset = those of profile, email, groups and offline_access that the "
        "provider offers.",
    ),
    Setting(
        "inbound_webhooks", "FILE", None, Path, "TOML file",
        "Defines the signed requests of other services that the HTTP API turns into starts and events. It is read "
        "again when it changes.",
    ),
)  # fmt: skip
