"""Fetches the documents of an OpenID provider (OpenID Connect Discovery 1.0)."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urljoin, urlsplit

from littlehorse._connection.loopback import is_trusted_url
from littlehorse._connection.proxies import request_proxies

TIMEOUT_SECONDS = 20.0
"""Timeout of each read from the provider."""
DOCUMENT_BYTES_MAX = 1 << 20
"""Key sets have a few kilobytes."""
REDIRECTS_MAX = 5
"""Ends a loop of redirects."""
QUOTED_CHARS_MAX = 200
"""Limits what messages repeat of documents and tokens."""


class FetchError(Exception):
    """A document cannot be fetched or used. The text continues "The provider"."""


def discover(issuer: str, setting: str) -> dict[str, Any]:
    """Returns the provider's metadata. `setting` names the source of `issuer` in messages. Raises FetchError."""
    about = fetch_document(f"{issuer.rstrip('/')}/.well-known/openid-configuration", "its discovery document")
    if not is_same_issuer(about.get("issuer"), issuer):
        raise FetchError(f"identifies itself as {quoted(about.get('issuer'))}, which differs from {setting}")
    return about


def is_same_issuer(found: Any, configured: str) -> bool:
    """Returns whether the provider's name is that in a setting, where the final slash is optional."""
    return isinstance(found, str) and found.rstrip("/") == configured.rstrip("/")


def fetch_document(url: Any, what: str) -> dict[str, Any]:
    """Returns the JSON object at an address that other machines cannot tamper with. Raises FetchError."""
    if not isinstance(url, str) or not is_trusted_url(url):
        raise FetchError(f"names no address with https for {what}")
    try:
        body = _download(url, what)
    except (OSError, ValueError) as error:  # the errors of `requests` are among them
        raise FetchError(connection_problem(error)) from error
    try:
        content = json.loads(body)
    except ValueError, RecursionError:
        content = None
    if not isinstance(content, dict):
        raise FetchError(f"sends no JSON object as {what}")
    return content


def connection_problem(error: Exception) -> str:
    """Continues "The provider" for a failed request. The text of the error is left out: it may hold secrets."""
    import requests

    if isinstance(error, requests.exceptions.SSLError):
        return "has a certificate that this machine does not trust (see REQUESTS_CA_BUNDLE)"
    if isinstance(error, requests.exceptions.ProxyError):
        return "cannot be reached through the proxy of this machine (see https_proxy and no_proxy)"
    return f"cannot be reached ({type(error).__name__})"


def quoted(value: Any) -> str:
    """Returns a value from a document or a token as a short text without control characters."""
    return json.dumps(value)[:QUOTED_CHARS_MAX]


def _download(url: str, what: str) -> bytes:
    import requests

    for _ in range(REDIRECTS_MAX + 1):
        options: dict[str, Any] = {"timeout": TIMEOUT_SECONDS, "proxies": request_proxies(url)}
        with requests.get(url, allow_redirects=False, stream=True, **options) as response:
            if response.is_redirect:
                target = urljoin(url, response.headers["Location"])
                if urlsplit(target).scheme != "https" and urlsplit(target)[:2] != urlsplit(url)[:2]:
                    raise FetchError(f"redirects the request for {what} to an address without https")
                url = target
                continue
            if response.status_code != requests.codes.ok:
                raise FetchError(f"answers the request for {what} with status {response.status_code}")
            body = b""
            for chunk in response.iter_content(64 << 10):
                body += chunk
                if len(body) > DOCUMENT_BYTES_MAX:
                    raise FetchError(f"sends more than {DOCUMENT_BYTES_MAX} bytes as {what}")
            return body
    raise FetchError(f"redirects the request for {what} more than {REDIRECTS_MAX} times")
