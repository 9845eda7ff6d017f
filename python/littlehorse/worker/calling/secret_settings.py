"""Finds the secrets in a worker's environment by the names of the variables (03/E-7164).

The words are those that Django's error reports and Airflow's logs hide. Here, they count only as words of a name, and
not before a last word such as FILE, so that `GIT_AUTHOR_NAME` and `TOKEN_URL` stay readable.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from urllib.parse import unquote

LENGTH_MIN = 8
"""A shorter value, such as `true`, would mask other texts by chance."""

_SECRET_WORD = re.compile(
    r"(?i)(KEY|TOKEN|SECRET|PASSW(OR)?D|PASSPHRASE|SIGNATURE|COOKIE|CREDENTIAL|AUTHORIZATION)S?(_|$)"
    r"|(^|_)(PASS|AUTH|KEYFILE_DICT|SERVICE_ACCOUNT)(_|$)"
)
_PUBLIC_ENDING = re.compile(
    r"(?i)_(FILE|PATH|DIR|SOCK|URL|URI|HOST|NAME|USER|TYPE|HEADER|PREFIX|ENDPOINT|DOMAIN|ISSUER|AUDIENCE|ALGORITHM"
    r"|METHOD|MODE|BACKEND|PROVIDER|FIELD|TIMEOUT|TTL|LIFETIME|EXPIRY|SECONDS|KEY_ID)$"
    r"|(^|_)(SORT|PARTITION|FOREIGN|PUBLIC)_KEY$"
)
_STOCK_PASSWORDS = frozenset(("changeme", "password", "postgres", "postgresql", "rabbitmq", "minioadmin"))
"""Everybody knows these, and they occur in ordinary texts, which would be masked for nothing."""
_PASSWORD_IN_URL = re.compile(r"://[^/:@\s]*:([^/\s]+)@")


def is_secret_name(name: str) -> bool:
    """Returns whether the value of a setting with this name is a secret."""
    return bool(_SECRET_WORD.search(name)) and not _PUBLIC_ENDING.search(name)


def environment_secrets() -> Iterator[tuple[str, str]]:
    """Yields the names of variables with their secrets: the whole value, or the password of a URL."""
    for name, value in os.environ.items():
        passwords = {form for it in _PASSWORD_IN_URL.findall(value) for form in (it, unquote(it))}
        secrets = {value.strip(), *passwords} if is_secret_name(name) else passwords
        yield from ((name, secret) for secret in sorted(secrets - _STOCK_PASSWORDS) if len(secret) >= LENGTH_MIN)


def encoded_secrets() -> dict[bytes, str]:
    """Maps the secrets, as a serialized value has them in a text and inside JSON, to the names of their variables."""
    return {
        os.fsencode(form): name
        for name, secret in environment_secrets()
        for form in (secret, json.dumps(secret, ensure_ascii=False)[1:-1])
    }
