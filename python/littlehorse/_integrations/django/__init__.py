"""Registers Django's lazy strings and query sets, and the variables with the active language and time zone of a run.

A lazy string is translated when it is passed, and arrives as text. A run that only holds it keeps it lazy.
A query set arrives as a list.
"""

from __future__ import annotations

from collections.abc import Callable, Sized
from typing import Any, cast

from django.db.models import QuerySet
from django.urls import reverse
from django.utils import functional, text, translation
from django.utils.safestring import SafeString

from littlehorse._integrations.django.locale import keep_with_runs, language, time_zone
from littlehorse._values.notes.records import objects_in
from littlehorse._values.notes.stand_ins import add_plain_subclass
from littlehorse._values.registry.contexts import register_context_variable
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding
from littlehorse._values.registry.hooks import Hooks


def _reverse(view: Any, urlconf: Any = None, *arguments: Any, **named: Any) -> Any:
    """Stands for `reverse` in a loaded run. Stored data must not name a module to import."""
    if urlconf is not None:
        raise ValueError("a run cannot hold a lazy URL with its own urlconf: convert it with str() before the await")
    return reverse(view, None, *arguments, **named)


_REBUILDERS: dict[str, Callable[..., Any]] = {
    "_lazy_proxy_unpickle": functional._lazy_proxy_unpickle,
    "_lazy_number_unpickle": translation._lazy_number_unpickle,
}
_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "gettext": translation.gettext,
    "ngettext": translation.ngettext,
    "pgettext": translation.pgettext,
    "npgettext": translation.npgettext,
    "format": text._format_lazy,
    "reverse": _reverse,
}
"""What Django's own lazy strings call. A run cannot hold the functions of a library themselves."""
_FUNCTION_NAMES = {function: name for name, function in _FUNCTIONS.items()} | {reverse: "reverse"}


def _plain_text(lazy: object) -> str:
    return str.__str__(str(lazy))  # the first conversion may return a SafeString


def _lazy_data(lazy: Any) -> list[Any]:
    rebuild, (function, *arguments) = lazy.__reduce__()
    return [rebuild.__name__, _FUNCTION_NAMES.get(function, function), arguments]


def _lazy_string(data: list[Any]) -> Any:
    rebuilder, function, arguments = data
    if isinstance(function, str):
        function = _FUNCTIONS[function]
    return _REBUILDERS[rebuilder](function, *arguments)


def _with_queries_sent(result: object) -> object:
    """Fills the cache of each query set in a result. Django refuses to query in an event loop."""
    for part in objects_in(result):
        if issubclass(type(part), QuerySet):
            len(cast(Sized, part))
    return list(result) if isinstance(result, QuerySet) else result


HOOKS = Hooks(before_workflow=keep_with_runs, after_task=_with_queries_sent)
_RETAINED = TypeEncoding("django.lazy", functional.Promise, _lazy_data, _lazy_string, is_passed=False)
add_encoding(_RETAINED)
add_encoding(TypeEncoding("django.Promise", functional.Promise, _plain_text, None, str, retained_as=_RETAINED))
add_encoding(TypeEncoding("django.QuerySet", QuerySet, list, None, list))
register_context_variable(language, "django.language")
register_context_variable(time_zone, "django.time_zone")
add_plain_subclass(SafeString, refused=("__html__",))  # data must not declare a text as safe
