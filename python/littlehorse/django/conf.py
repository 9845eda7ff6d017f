"""Reads and checks the setting LITTLEHORSE."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from littlehorse._connection.client_settings import NAMES

_OPTIONS = ("MODULES", "HOOKS", "LIFESPAN", "OUTBOX_DATABASES")


@dataclass(frozen=True, slots=True)
class ProjectSettings:
    """The entries of the setting."""

    connection: Mapping[str, str]
    """The LHC_ and LHW_ settings of clients and workers."""
    modules: Sequence[str]
    """Modules with tasks and workflows, besides `tasks` and `workflows` of each app."""
    hooks: Sequence[str]
    """Dotted paths."""
    lifespan: str | None
    """A dotted path."""
    outbox_databases: Sequence[str]
    """Aliases; empty for the database that the routers choose."""


def project_settings() -> ProjectSettings:
    """Returns the present setting. Raises ImproperlyConfigured."""
    given = getattr(settings, "LITTLEHORSE", {})
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured('LITTLEHORSE must be a dict, such as {"LHC_API_HOST": "localhost"}')
    for name in given:
        if name not in NAMES and name not in _OPTIONS:
            similar = get_close_matches(str(name).upper(), [*NAMES, *_OPTIONS], n=1)
            advice = (
                f"write {similar[0]}" if similar else f"it has {', '.join(_OPTIONS)} and the LHC_ and LHW_ settings"
            )
            raise ImproperlyConfigured(f"LITTLEHORSE has no entry {name}: {advice}")
    lifespan = given.get("LIFESPAN")
    if not isinstance(lifespan, str | None):
        raise ImproperlyConfigured(f'LITTLEHORSE["LIFESPAN"] must be a dotted path, not {lifespan!r}')
    databases = _names(given, "OUTBOX_DATABASES")
    for alias in databases:
        if alias not in settings.DATABASES:
            raise ImproperlyConfigured(f'LITTLEHORSE["OUTBOX_DATABASES"] has {alias!r}, which is not in DATABASES')
    connection = {name: str(value) for name, value in given.items() if name in NAMES and value is not None}
    return ProjectSettings(connection, _names(given, "MODULES"), _names(given, "HOOKS"), lifespan, databases)


def _names(given: Mapping[str, Any], option: str) -> Sequence[str]:
    names = given.get(option, ())
    if not isinstance(names, list | tuple) or not all(isinstance(name, str) for name in names):
        raise ImproperlyConfigured(f'LITTLEHORSE["{option}"] must be a list of strings, not {names!r}')
    return names
