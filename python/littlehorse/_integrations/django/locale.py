"""Keeps Django's active language and time zone with the branch of a run that has activated them (09/E-2533).

Django holds both in objects of asgiref, whose values belong to one thread and cannot be stored. They are replaced by
objects that use context variables during an activation, and the original ones at all other times.
"""

from __future__ import annotations

import gettext
import threading
from contextvars import ContextVar
from datetime import tzinfo
from typing import Any

from django.core.signals import setting_changed
from django.utils import timezone
from django.utils.translation import trans_real

from littlehorse.durable.machine.scope import scope

language: ContextVar[str | None] = ContextVar("language", default=None)
time_zone: ContextVar[tzinfo | None] = ContextVar("time_zone", default=None)

_NO_TRANSLATION = ""
"""The language after `deactivate_all`."""

_replacing = threading.Lock()


class _ActiveValue:
    """Stands for a `Local` with the attribute `value`."""

    def __init__(self, original: Any, variable: ContextVar[Any]) -> None:
        self._original = original
        self._variable = variable

    @property
    def value(self) -> Any:
        stored = self._variable.get() if _is_in_run() else None
        return self._original.value if stored is None else self._from_stored(stored)

    @value.setter
    def value(self, value: Any) -> None:
        if _is_in_run():
            self._variable.set(self._to_stored(value))
        else:
            self._original.value = value

    @value.deleter
    def value(self) -> None:
        if _is_in_run():
            self._variable.set(None)
        else:
            del self._original.value

    def _to_stored(self, value: Any) -> Any:
        return value

    def _from_stored(self, stored: Any) -> Any:
        return stored


class _ActiveTranslation(_ActiveValue):
    """Stores the code of the language in place of its catalogue."""

    def _to_stored(self, value: Any) -> Any:
        return value.language() if isinstance(value, trans_real.DjangoTranslation) else _NO_TRANSLATION

    def _from_stored(self, stored: Any) -> Any:
        if stored != _NO_TRANSLATION:
            return trans_real.translation(stored)
        untranslated: Any = gettext.NullTranslations()
        untranslated.to_language = lambda *arguments: None
        return untranslated


def _is_in_run() -> bool:
    """Returns whether this thread executes a workflow whose branches have contexts."""
    host = getattr(scope, "host", None)
    return host is not None and host.uses_context


def keep_with_runs(**signal: object) -> None:
    """Replaces Django's objects. It does so again after `override_settings`, for which Django creates new ones."""
    with _replacing:
        if not isinstance(trans_real._active, _ActiveValue):
            trans_real._active = _ActiveTranslation(trans_real._active, language)
        if not isinstance(timezone._active, _ActiveValue):
            timezone._active = _ActiveValue(timezone._active, time_zone)
    setting_changed.connect(keep_with_runs)
