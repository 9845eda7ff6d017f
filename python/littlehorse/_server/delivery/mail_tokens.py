"""Gets the OAuth tokens with which the server signs in at an SMTP server (10/E-9160)."""

from __future__ import annotations

import threading
import time
from typing import NamedTuple
from urllib.parse import urlsplit

from littlehorse._connection.openid.client import IdentityProvider, ProviderError
from littlehorse._server.delivery.errors import DeliveryRejected

MARGIN_SECONDS = 60.0
"""A token is replaced this long before it expires."""
_SCOPES = {"login.microsoftonline.com": "https://outlook.office365.com/.default"}


class MailClient(NamedTuple):
    """A client of an identity provider, which gets tokens for itself (RFC 6749, 4.4)."""

    token_url: str
    client_id: str
    client_secret: str
    scope: str = ""


# Each token with its expiry in seconds since the epoch. Providers limit how often a client may ask.
_tokens: dict[MailClient, tuple[str, float]] = {}
_lock = threading.Lock()


def token_of(client: MailClient) -> str:
    """Returns a valid access token. Raises DeliveryRejected."""
    with _lock:
        token, expires_at = _tokens.get(client, ("", 0.0))
    if time.time() < expires_at - MARGIN_SECONDS:
        return token
    about = {
        "token_endpoint": client.token_url,
        "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
    }
    host = urlsplit(client.token_url).hostname or ""
    provider = IdentityProvider(host, client.client_id, about, client.client_secret)
    try:
        session = provider.session(scope=client.scope or _SCOPES.get(host))
        found = provider.token(session, grant_type="client_credentials")
    except ProviderError as error:
        raise DeliveryRejected(f"there is no token for the SMTP server: {str(error).removesuffix('.')}") from error
    with _lock:
        _tokens[client] = found["access_token"], float(found.get("expires_at") or 0)
    return str(found["access_token"])


def forget_token(client: MailClient) -> None:
    """Discards a token that the SMTP server has refused."""
    with _lock:
        _tokens.pop(client, None)
