"""Reads and restores the settings of HTTP clients, such as the header that a login has added (11/E-6618).

Each header, cookie and attribute is a *setting* of its own, so that a replay keeps the others as the function has just
built them. The name of a setting is the JSON of a `_Name`.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from http.cookiejar import Cookie, CookieJar
from types import ModuleType
from typing import Any, NamedTuple

from littlehorse._values.classes import is_installed
from littlehorse.agents.earlier_runs.library_data import Unrestorable, slots_of
from littlehorse.agents.recorded_values import _class_named, _name_of, decode, encode_exactly

NESTING_MAX = 2
"""Levels of wrappers in which a client is found."""

PARTS_MAX = 256
"""Size up to which a collection is searched for clients."""

SETTINGS = "settings"
"""The key of the settings in a snapshot, and the only key of the record of those that have changed."""

_ENCODING_ERRORS = (TypeError, ValueError, RuntimeError)
_ATTRIBUTES = ("auth", "params", "base_url")

Settings = dict[str, Any]


class _Name(NamedTuple):
    """`route` has the attributes or keys that lead to the client."""

    route: list[str]
    kind: str
    key: Any


def settings_of(value: object) -> Settings:
    """Returns the JSON of each setting of a client, or of the clients in a wrapper."""
    return {
        json.dumps(_Name(route, kind, key)): data
        for route, client in _clients_in(value, [], ())
        for kind, key, data in _read(client)
    }


def is_settings(encoded: object) -> bool:
    """Returns whether a record has the changed settings of a client. A setting that was removed is None."""
    return isinstance(encoded, dict) and list(encoded) == [SETTINGS]


def has_settings(encoded: object) -> bool:
    """Returns whether a snapshot or a record has settings, perhaps beside the data around their clients."""
    return isinstance(encoded, dict) and SETTINGS in encoded


def has_only_cookies(encoded: Any) -> bool:
    """Returns whether a record has nothing but cookies, which any response may set."""
    return is_settings(encoded) and all(_parse(name).kind == "cookie" for name in encoded[SETTINGS])


def is_http_client(kind: type) -> bool:
    """Returns whether a class has the methods of a library's client for HTTP."""
    return callable(getattr(kind, "post", None)) and any(
        "post" in vars(each) and is_installed(each) for each in kind.__mro__
    )


def own_settings(settings: Settings, value: object, twin: object) -> Settings:
    """Leaves out the settings of objects that `twin`, the value of another run, has too."""

    def is_shared(name: _Name) -> bool:
        client, other = _follow(value, name.route), _follow(twin, name.route)
        auth = getattr(client, "auth", None) if name.key == "auth" else None
        return client is other or (hasattr(auth, "__dict__") and auth is getattr(other, "auth", None))

    return {name: data for name, data in settings.items() if not is_shared(_parse(name))}


def restore_settings(settings: Settings, value: object) -> None:
    """Raises Unrestorable."""
    for text, data in settings.items():
        name = _parse(text)
        if (client := _follow(value, name.route)) is None or not _is_client(client):
            raise Unrestorable("a step has created that client")
        try:
            _write(client, name, data)
        except (AttributeError, TypeError) as error:
            raise Unrestorable("the client does not accept its settings") from error
    present = settings_of(value)
    if any(present.get(name) != data for name, data in settings.items()):
        raise Unrestorable("a setting of that client cannot be recorded")


def _parse(name: str) -> _Name:
    return _Name(*json.loads(name))


def _is_client(value: object) -> bool:
    kind = type(value)
    return is_http_client(kind) or (kind.__name__.endswith("Client") and is_installed(kind))


def _clients_in(value: object, route: list[str], holders: tuple[int, ...]) -> Iterator[tuple[list[str], object]]:
    if _is_client(value):
        yield route, value
    for key, part in _parts_of(value).items() if len(route) < NESTING_MAX else ():
        if id(part) not in (*holders, id(value)):
            yield from _clients_in(part, [*route, key], (*holders, id(value)))


def _parts_of(value: Any) -> Mapping[str, object]:
    kind = type(value)
    if kind in (dict, list, tuple):
        items = value.items() if kind is dict else enumerate(value)
        return {str(key): item for key, item in list(items)} if len(value) <= PARTS_MAX else {}
    if issubclass(kind, (type, ModuleType)):
        return {}
    try:  # a proxy would create its object to answer for `__dict__`
        return dict(object.__getattribute__(value, "__dict__"))
    except AttributeError:
        return slots_of(value) if not is_installed(kind) else {}


def _follow(value: object, route: list[str]) -> Any:
    for key in route:
        value = _parts_of(value).get(key)
    return value


def _read(client: Any) -> Iterator[tuple[str, object, object]]:
    """Yields the kind, the key and the JSON of each setting."""
    for name, value in _parts_of(client).items():
        if type(value) is str and not name.startswith("_"):
            yield "attribute", name, value
    if not is_http_client(type(client)):
        return
    if isinstance(headers := getattr(client, "headers", None), Mapping):
        yield from (("header", str(name).lower(), _encode(value)) for name, value in list(headers.items()))
    for cookie in list(_jar_of(client) or ()):
        yield "cookie", [cookie.domain, cookie.path, cookie.name], _encode(vars(cookie))
    for name in _ATTRIBUTES:
        if (value := getattr(client, name, None)) is not None:
            is_text = name != "auth" and not isinstance(value, dict | list | tuple)
            yield "attribute", name, str(value) if is_text else _encode(value)


def _encode(value: object) -> object:
    """An object without a JSON form, such as that of `auth`, is recorded by its attributes."""
    with suppress(*_ENCODING_ERRORS):
        return encode_exactly(value)
    with suppress(*_ENCODING_ERRORS):
        if vars(value):
            return {"class": _name_of(type(value)), "attributes": encode_exactly(vars(value))}
    return {"identity": id(value)}


def _decode(data: object) -> Any:
    match data:
        case {"class": name, "attributes": attributes} if kind := _class_named(name):
            value = object.__new__(kind)
            vars(value).update(decode(attributes))
            return value
        case {"class": _} | {"identity": _}:
            raise Unrestorable("a setting of that client cannot be recorded")
    return decode(data)


def _jar_of(client: object) -> CookieJar | None:
    cookies = getattr(client, "cookies", None)
    jar = getattr(cookies, "jar", cookies)
    return jar if isinstance(jar, CookieJar) else None


def _write(client: Any, name: _Name, data: object) -> None:
    value = _decode(data)
    if name.kind == "attribute":
        setattr(client, name.key, value)
    elif name.kind == "header" and value is None:
        client.headers.pop(name.key, None)
    elif name.kind == "header":
        client.headers[name.key] = value
    elif (jar := _jar_of(client)) is not None and value is None:
        with suppress(KeyError):  # a step may have set and removed it in parallel
            jar.clear(*name.key)
    elif jar is not None:
        cookie = Cookie.__new__(Cookie)
        vars(cookie).update(value)
        jar.set_cookie(cookie)
