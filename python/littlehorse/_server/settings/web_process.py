"""Derives the settings of a server's web process from those of the server."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from littlehorse._server.settings.config import ServerConfig
from littlehorse._server.settings.listeners import TOKEN, Listener
from littlehorse._web.settings.address import ANY_PORT, DEFAULT_ADDRESS, OFF, ServerTarget
from littlehorse._web.settings.process import ProviderSettings, WebSettings


def web_settings_of(config: ServerConfig, listeners: Sequence[Listener]) -> WebSettings | None:
    """Returns None if the dashboard is off, or if every listener needs a certificate, which browsers do not pass on.

    Raises ValueError if other machines could use the dashboard without authentication.
    """
    if config.dashboard == OFF:
        return None
    settings = WebSettings(
        ServerTarget(""),
        config.dashboard or (ANY_PORT if config.listen.endswith(":0") else DEFAULT_ADDRESS),
        config.dashboard_url,
        certificate=config.dashboard_tls_cert,
        key=config.dashboard_tls_key,
        provider=_provider(config),
        is_server_checked=True,  # the code below makes sure that a published dashboard gets a listener with tokens
        inbound_webhooks=config.inbound_webhooks,
    )
    usable = [listener for listener in listeners if listener.client_ca is None]
    if settings.is_published or settings.provider is not None:
        usable = [listener for listener in usable if listener.authentication == TOKEN]
        if not usable and not settings.is_published:
            raise ValueError("--dashboard-client-id needs a listener with tokens and without client certificates")
        if not usable:
            raise ValueError(
                f"other machines could use the dashboard at {settings.url or settings.listen} without authentication: "
                "let the server check tokens (--oauth-issuer or --oauth-introspect-url), on a listener that needs no "
                "certificate of clients"
            )
    chosen = next((listener for listener in usable if listener.is_plain), next(iter(usable), None))
    if chosen is None:
        return None
    return replace(settings, server=ServerTarget(chosen.address, chosen.certificate, is_own=True))


def _provider(config: ServerConfig) -> ProviderSettings | None:
    """Returns where users log in. Raises ValueError."""
    secret, scopes = config.dashboard_client_secret or None, config.dashboard_scopes or None
    if config.dashboard_client_id and config.oauth_issuer:
        return ProviderSettings(config.oauth_issuer, config.dashboard_client_id, secret, scopes)
    if config.dashboard_client_id or secret or scopes:
        raise ValueError("a login at the dashboard needs both --oauth-issuer and --dashboard-client-id")
    return None


def check_web_settings(config: ServerConfig, listeners: Sequence[Listener]) -> None:
    """Raises ValueError if the web process cannot or must not run with these settings."""
    if (settings := web_settings_of(config, listeners)) is not None:
        settings.check("--dashboard-")
    elif config.inbound_webhooks is not None:
        raise ValueError("--inbound-webhooks needs the dashboard, and a listener that needs no certificate of clients")


def link_url(config: ServerConfig, served_at: str) -> str:
    """Returns the dashboard's URL for links in notifications. `served_at` is where the dashboard listens, or empty.

    The result is empty if the dashboard has taken an arbitrary free port and --dashboard-url is unset. A notification
    channel stores this URL, and its links would lead nowhere once a restart has changed the port.
    """
    wanted_port = (config.dashboard or DEFAULT_ADDRESS).rpartition(":")[2]
    return config.dashboard_url or (served_at if served_at.endswith(f":{wanted_port}/") else "")
