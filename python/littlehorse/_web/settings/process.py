"""Defines the settings of the web process, and refuses those that would expose a server. Imports little."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from littlehorse._connection.loopback import is_loopback
from littlehorse._web.settings.address import DEFAULT_ADDRESS, ServerTarget

# The line that the event loop of a server's child process writes regularly.
HEARTBEAT = b"alive"
HEARTBEAT_SECONDS = 5.0
# A proxy may or may not remove its path from requests. With these first parts, the two cases would look alike.
_OWN_PATHS = ("api", "login", "v1")
_ORIGIN = re.compile(r"(https?)://(\[[0-9a-f:]+\]|[a-z0-9._-]+)(?::(\d{1,5}))?", re.ASCII)
_PATH_PART = re.compile(r"[\w~-][\w.~-]*", re.ASCII)
_DEFAULT_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True)
class ProviderSettings:
    """The OpenID provider at which users log in, and the registration of the dashboard there.

    `scopes` None = those that the provider offers for names, groups and renewal. With `ends_session`, a logout also
    ends the session at the provider. `issuer_setting` names the source of `issuer` in messages.
    """

    issuer: str
    client_id: str
    client_secret: str | None = field(default=None, repr=False)
    scopes: str | None = None
    ends_session: bool = True
    issuer_setting: str = "--oauth-issuer"

    @classmethod
    def of_client_settings(cls) -> ProviderSettings | None:
        """Returns the provider of `lh login`, if there is one. Its registration may allow no more than a login."""
        from littlehorse._connection.client_settings import ClientSettings

        names = ("LHC_OAUTH_SERVER_URL", "LHC_OAUTH_CLIENT_ID", "LHC_OAUTH_CLIENT_SECRET")
        issuer, client_id, secret = map(ClientSettings().get, names)
        if not issuer or not client_id:
            return None
        return cls(issuer, client_id, secret or None, "openid", ends_session=False, issuer_setting=names[0])


@dataclass(frozen=True, slots=True)
class WebSettings:
    """The settings of one web process."""

    server: ServerTarget
    listen: str = DEFAULT_ADDRESS
    url: str | None = None
    """The address that browsers use, as `parse_public_url` returns it."""
    certificate: Path | None = None
    key: Path | None = None
    provider: ProviderSettings | None = None
    is_server_checked: bool = False
    """Whether the server is known to demand tokens as long as this process runs."""
    inbound_webhooks: Path | None = None
    """The TOML file that defines the inbound webhooks."""

    @property
    def is_published(self) -> bool:
        """Whether other machines can send requests. Each request then needs the token of its user."""
        if self.url is not None and not is_loopback(f"{urlsplit(self.url).hostname}:0"):
            return True
        return not is_loopback(self.listen)

    def check(self, flag_prefix: str) -> None:
        """Raises ValueError if tokens could cross a network unencrypted, or a setting is incomplete.

        `flag_prefix` is what the flags in the message begin with.
        """
        url, certificate, key = (f"{flag_prefix}{name}" for name in ("url", "tls-cert", "tls-key"))
        if (self.certificate is None) != (self.key is None):
            raise ValueError(f"{certificate} and {key} must be given together")
        if self.is_published and self.url is None:
            raise ValueError(
                f"{self.listen} can be reached from other machines, so the dashboard needs {url} https://…, and either "
                f"{certificate} or a proxy with TLS"
            )
        if self.is_published and not str(self.url).startswith("https:"):
            raise ValueError(f"{url} must begin with https://, because other machines send their tokens there")
        if self.certificate is not None and self.key is not None:
            from littlehorse._web.settings.tls import load_context

            load_context(self.certificate, self.key)
        if self.inbound_webhooks is not None:
            from littlehorse._web.settings.webhooks import load_webhooks

            load_webhooks(self.inbound_webhooks)


def parse_public_url(text: str) -> str:
    """Returns a URL as browsers write it, with `/` at its end. Raises ValueError."""
    scheme, _, rest = text.partition("://")
    host, *parts = rest.removesuffix("/").split("/")
    origin = _ORIGIN.fullmatch(f"{scheme}://{host}".lower())
    if origin is None or int(origin[3] or 0) > 65535 or not all(map(_PATH_PART.fullmatch, parts)):
        raise ValueError(f"{text!r} is not a URL such as https://flows.example.com/ or https://example.com/flows/")
    if parts and parts[0] in _OWN_PATHS:
        raise ValueError(f"the path of {text} cannot begin with /{parts[0]}, which the dashboard uses itself")
    port = "" if origin[3] is None or int(origin[3]) == _DEFAULT_PORTS[origin[1]] else f":{int(origin[3])}"
    return "/".join([f"{origin[1]}://{origin[2]}{port}", *parts, ""])
