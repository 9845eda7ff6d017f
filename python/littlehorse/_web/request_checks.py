"""Rejects requests of other sites before they are processed, so that another page in the browser cannot use this API.

Browsers report the host and the origin of a request. Logins identify users. Requests that a proxy could read in
another way than the routes are rejected, too.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from urllib.parse import unquote

from starlette.datastructures import Headers

from littlehorse._web.dashboard.response import RequestError

# Pages of another origin can only send this header after a CORS preflight request, which is never granted.
OWN_HEADER = "X-Littlehorse-Dashboard"
BINARY = "application/octet-stream"
_NAMES = ("localhost", "127.0.0.1", "[::1]")
# The parts of a path that some proxy resolves, merges, takes for the end of the path, or decodes a second time. No id
# or name contains them.
_NOT_NORMAL = re.compile(r"//|/\.\.?(?:/|\Z)|[\\;?#%\x00-\x1f\x7f]")
_KEY_SEGMENT = re.compile(r"\A/v1/runs/key(?::|%3[Aa])[^/]*")
_ENCODED_DELIMITER = re.compile("%23|%3[Ff]")
"""`#` and `?`, which are checked like a slash, because a proxy may end a segment there."""
_ENCODED_SLASH = re.compile("%2[Ff]")
# Headers that decide who may do what. If one is repeated, a proxy may use the last value, and routes the first.
_SINGLE_HEADERS = frozenset(
    (b"authorization", b"tenant-id", b"origin", b"sec-fetch-site", b"content-type", b"x-littlehorse-login")
)

HEADERS = {
    # Allows only our own files and requests. Forbids trusted types, so that text can never become markup or script.
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
        "require-trusted-types-for 'script'; trusted-types 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
}


def host_name(host: str) -> str:
    """Returns HOST or HOST:PORT without the port, in lower case."""
    name, _, port = host.rpartition(":")
    return (name if name and port.isdecimal() else host).lower()


def normal_path(sent: str) -> str:
    """Returns the path for routes, undecoded. Rejects one that a proxy could take for another path."""
    # The id of a user task is RUN/TASK, and a client may encode it as a whole.
    path = _ENCODED_SLASH.sub("/", sent, count=1) if sent.startswith("/v1/user-tasks/") else sent
    # A key may have the encoded characters / # and ?, as 2026/001#a does.
    outside_key = _KEY_SEGMENT.sub("", path)
    checked = _KEY_SEGMENT.sub(lambda key: _ENCODED_DELIMITER.sub("/", key[0]), path)
    if not path.startswith("/") or _ENCODED_SLASH.search(outside_key) or _NOT_NORMAL.search(unquote(checked)):
        raise RequestError(
            400,
            "bad path",
            f"The path {sent[:100]!r} is not in normal form: it must begin with /, and have no %2F. Once decoded, it "
            "must have no segment . or .., no //, no control character, and none of \\ ; ? # %.",
        )
    return path


def check_unambiguous(headers: Headers) -> None:
    """Rejects headers that contradict each other. The parser has done so for Host and Content-Length."""
    names = [name for name, _ in headers.raw if name in _SINGLE_HEADERS]
    if len(names) > len(set(names)):
        repeated = max(set(names), key=names.count).decode().title()
        raise RequestError(400, "repeated header", f"The header {repeated} is given more than once.")
    if "transfer-encoding" in headers and "content-length" in headers:
        raise RequestError(400, "two lengths", "Send either Content-Length or Transfer-Encoding.")


def check_host(headers: Headers, names: Collection[str]) -> None:
    """Rejects other names than those of this machine and the given ones, as protection against DNS rebinding."""
    host = headers.get("Host", "")
    name = host_name(host)
    if name not in _NAMES and name not in names:
        raise RequestError(
            421,
            "unknown host",
            f"This dashboard does not answer to {host[:100]!r}. Give the address that browsers use to the server with "
            "--dashboard-url, or to `lh dashboard` with --url.",
        )


def check_read(headers: Headers) -> None:
    """Rejects reads from pages of other sites. They could not read the response, but would cause load."""
    if headers.get("Sec-Fetch-Site", "none") not in ("none", "same-origin"):
        raise RequestError(403, "other origin", "Only pages of this dashboard may send requests.")


def check_write(headers: Headers, public_url: str | None, media_type: str = "application/json") -> None:
    """Rejects changes that our own page did not send. A proxy may have replaced the host of `public_url`."""
    origin = headers.get("Origin", "")
    host = headers.get("Host")
    if origin not in (f"http://{host}", f"https://{host}") and not _is_origin_of(origin, public_url):
        raise RequestError(403, "other origin", "The dashboard accepts changes only from its own pages.")
    if headers.get(OWN_HEADER) is None:
        raise RequestError(403, "missing header", f"Changes need the header {OWN_HEADER}.")
    if headers.get("Content-Type", "").partition(";")[0].strip().lower() != media_type:
        raise RequestError(415, "not json", f"Changes must be sent as {media_type}.")
    if "Content-Length" not in headers:
        raise RequestError(411, "no length", "Changes need a Content-Length.")


def _is_origin_of(origin: str, url: str | None) -> bool:
    return url is not None and origin == "/".join(url.split("/")[:3])
