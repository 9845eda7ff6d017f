"""Reads the TOML file that defines inbound webhooks. Imports little, because a starting server checks the file."""

from __future__ import annotations

import os
import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from littlehorse._web.settings.signatures import PROVIDERS, Provider

MISSING: Any = object()
"""What a pointer finds if the payload has nothing at its place."""

_NAME = re.compile("[A-Za-z0-9][A-Za-z0-9-]{0,39}")
_INDEX = re.compile("0|[1-9][0-9]{0,8}")
_WEBHOOK_KEYS = {
    "provider": str,
    "secret_file": str,
    "secret_env": str,
    "tenant": str,
    "token_file": str,
    "client_id": str,
    "client_secret_file": str,
    "token_url": str,
    "scope": str,
    "audience": str,
    "rules": list,
}
_TYPE_NAMES: dict[type, str] = {str: "text", dict: "a table", list: "a list of tables"}
_CLIENT_KEYS = ("client_id", "client_secret_file", "token_url")
_START_KEYS = {"when": dict, "start": str, "inputs": dict}
_EVENT_KEYS = {"when": dict, "event": str, "key": str, "content": str}


def find(payload: Any, pointer: str) -> Any:
    """Returns the part of a payload at a JSON Pointer (RFC 6901), or MISSING."""
    for token in pointer.split("/")[1:]:
        if isinstance(payload, dict):
            payload = payload.get(token.replace("~1", "/").replace("~0", "~"), MISSING)
        elif isinstance(payload, list) and _INDEX.fullmatch(token) and int(token) < len(payload):
            payload = payload[int(token)]
        else:
            return MISSING
    return payload


@dataclass(frozen=True)
class Rule:
    """What a delivery does: it starts `workflow` with `inputs`, or sends `event` to `key`. Values are pointers."""

    when: Mapping[str, list[Any]]
    """The accepted values at each pointer."""
    workflow: str
    inputs: Mapping[str, str]
    event: str
    key: str
    content: str | None

    def matches(self, payload: Any) -> bool:
        """Returns whether the rule applies to a payload."""
        found = ((find(payload, pointer), accepted) for pointer, accepted in self.when.items())
        return all(
            any(value == each and isinstance(value, bool) == isinstance(each, bool) for each in accepted)
            for value, accepted in found
        )


@dataclass(frozen=True)
class Webhook:
    """An address for one sender. It calls the server with `token`, as the OAuth `client`, or anonymously."""

    name: str
    provider: Provider
    keys: tuple[bytes, ...]
    rules: tuple[Rule, ...]
    tenant: str
    token: str
    client: tuple[str, ...] | None
    """Id, secret, token endpoint, scope and audience."""


def load_webhooks(file: Path) -> dict[str, Webhook]:
    """Reads the file and the secrets that it names. Raises ValueError with the place and the cause."""
    try:
        tables = tomllib.loads(_text_of(file))
    except tomllib.TOMLDecodeError as error:
        raise ValueError(f"{file} is not TOML: {error}") from error
    webhooks, owners = {}, dict[bytes, str]()
    for name, table in tables.items():
        try:
            webhooks[name] = _webhook(name, table, file.parent)
        except ValueError as error:
            raise ValueError(f"{file}, webhook {name}: {error}") from error
        for key in webhooks[name].keys:
            if owners.setdefault(key, name) != name:
                raise ValueError(
                    f"{file}: {owners[key]} and {name} have the same secret, so a delivery for one could be replayed "
                    "to the other. Give each its own, or give one webhook several rules"
                )
    return webhooks


def _text_of(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8-sig")
    except OSError as error:
        raise ValueError(f"{file} cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise ValueError(f"{file} is not UTF-8") from error


def _check_table(table: Any, types: Mapping[str, type]) -> None:
    if not isinstance(table, dict):
        raise ValueError("it is not a table")
    for key, value in table.items():
        if key not in types:
            raise ValueError(f"there is no key {key}; there are: {', '.join(types)}")
        if not isinstance(value, types[key]):
            raise ValueError(f"{key} must be {_TYPE_NAMES[types[key]]}")


def _webhook(name: str, table: Any, folder: Path) -> Webhook:
    _check_table(table, _WEBHOOK_KEYS)
    if not _NAME.fullmatch(name):
        raise ValueError("its name must have up to 40 letters, digits and hyphens")
    if table.get("provider") not in PROVIDERS:
        raise ValueError(f"provider must be one of {', '.join(PROVIDERS)}")
    if not table.get("rules"):
        raise ValueError(f"it needs at least one [[{name}.rules]]")
    has_client = any(key in table for key in (*_CLIENT_KEYS, "scope", "audience"))
    if has_client and ("token_file" in table or not all(key in table for key in _CLIENT_KEYS)):
        raise ValueError(f"give either token_file, or all of {', '.join(_CLIENT_KEYS)}")
    token = _text_of(folder / table["token_file"]).strip() if "token_file" in table else ""
    tenant = table.get("tenant", "")
    if not ((token + tenant).isascii() and (token + tenant).isprintable()) or ("token_file" in table and not token):
        raise ValueError("its token and its tenant must each be one line of ASCII")
    client = None
    if has_client:
        secret = _text_of(folder / table["client_secret_file"]).strip()
        client = table["client_id"], secret, table["token_url"], table.get("scope", ""), table.get("audience", "")
    provider = PROVIDERS[table["provider"]]
    keys = tuple(map(provider.key_of, _secrets(table, folder)))
    rules = tuple(_rule(number, rule) for number, rule in enumerate(table["rules"], 1))
    return Webhook(name, provider, keys, rules, tenant, token, client)


def _secrets(table: Mapping[str, Any], folder: Path) -> list[str]:
    """Returns the secrets, one from each line, so that an old and a new one can be valid together."""
    if ("secret_file" in table) == ("secret_env" in table):
        raise ValueError("give either secret_file or secret_env")
    place = table.get("secret_file", table.get("secret_env"))
    text = _text_of(folder / place) if "secret_file" in table else os.environ.get(place, "")
    secrets = [line.strip() for line in text.splitlines() if line.strip()]
    if not secrets:
        raise ValueError(f"{place} has no secret")
    return secrets


def _rule(number: int, table: Any) -> Rule:
    try:
        _check_table(table, _EVENT_KEYS if isinstance(table, dict) and "event" in table else _START_KEYS)
        if not (table.get("start") or (table.get("event") and "key" in table)):
            raise ValueError("give start, or event and key")
        when = {place: each if isinstance(each, list) else [each] for place, each in table.get("when", {}).items()}
        if not all(isinstance(value, str | int | float) for values in when.values() for value in values):
            raise ValueError("when compares with text, numbers and booleans only")
        rule = Rule(
            when,
            table.get("start", ""),
            table.get("inputs", {}),
            table.get("event", ""),
            table.get("key", ""),
            table.get("content"),
        )
        for pointer in (*when, *rule.inputs.values(), rule.key, rule.content or ""):
            if not isinstance(pointer, str) or pointer[:1] not in ("", "/"):
                raise ValueError(f'{pointer!r} is not a JSON Pointer: write "/data/id", or "" for the whole payload')
    except ValueError as error:
        raise ValueError(f"rule {number}: {error}") from error
    return rule
