"""Recognises the names and URLs that may stand for credentials, in data that a library has collected."""

import re
from urllib.parse import unquote

SECRET_HEADERS = ("auth", "cookie", "key", "location", "secret", "session", "signature", "token")
"""Parts of the names of the headers that stay in the task."""

SECRET_PARAMETERS = (*SECRET_HEADERS, "appid", "credential", "pass", "sig")

_PUBLIC_PHRASES = re.compile(
    r"(continuation|next|page)[-_]?(token|key)|(cache|idempotency|partition|row|surrogate)[-_]?key"
    r"|-authenticate|author(?!i[sz])|keyword|(limit|remaining|reset|input|output)-tokens"
)
"""The phrases for cursors, identifiers, challenges and quotas. The rest of a name may still suggest a secret."""

_GRANT_PARAMETERS = ("code", "hmac", "jwt", "otp", "samlart", "samlresponse", "ticket")
"""Whole names of further parameters with which a redirection grants access."""


def suggests_secret(name: str, secret_parts: tuple[str, ...] = SECRET_PARAMETERS) -> bool:
    """Returns whether a name has one of some parts, outside a harmless phrase."""
    rest = _PUBLIC_PHRASES.sub(" ", name.lower())
    return any(part in rest for part in secret_parts)


def is_public_url(url: str) -> bool:
    """Returns whether a URL has no user, fragment or secret parameter, not even in a URL within its query."""
    address, _, query = url.partition("?")
    authority = address.partition("//")[2].partition("/")[0]
    if "@" in authority or "#" in url:
        return False
    names = (parameter.partition("=")[0] for parameter in re.split("[?&;#]", unquote(query).lower()))
    return not any(name in _GRANT_PARAMETERS or suggests_secret(name, SECRET_PARAMETERS) for name in names)
