"""Names the application to which the tasks and workflows of a package belong (09/E-4230)."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable

from littlehorse._text.definition_names import event_name

_VARIABLE = "__littlehorse_application__"
_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")

_shared_events: dict[str, set[str]] = {}
"""The `shared_events` of each module that has called `application`."""
_extensions: dict[str, str] = {}
"""The applications of the modules that `extend_application` has added."""


def application(name: str, *, shared_events: Iterable[str] = ()) -> None:
    """Says which application owns the tasks and workflows of this module. In `__init__.py`, it covers the package.

        application("shipping")

    Only that application deploys and serves them. Other applications can import them and call them. Raises ValueError
    for an invalid name or a second one, and RuntimeError inside a function.

    Args:
        name: Lower-case letters, digits and hyphens, at most 63.
        shared_events: The events that it means to receive by a key although other applications do so too.
            It gets them as broadcasts, so that it takes none away from the others.
    """
    require_valid_name(name)
    caller = sys._getframe(1)
    if caller.f_code.co_name != "<module>":
        raise RuntimeError("Call application() at the top level of a module, or in the __init__.py of your package")
    if (first := caller.f_globals.setdefault(_VARIABLE, name)) != name:
        raise ValueError(f"This module already belongs to the application {first}: give {name} a module of its own")
    events = [shared_events] if isinstance(shared_events, str) else shared_events
    _shared_events[caller.f_globals.get("__name__", "")] = set(map(event_name, events))


def shares_event(name: str, event: str) -> bool:
    """Returns whether the application `name` has listed an event among its `shared_events`."""
    return any(event in events and application_of(module) == name for module, events in _shared_events.items())


def extend_application(name: str, module: str) -> None:
    """Adds a module or a package to an application, unless it already belongs to one."""
    if name:
        _extensions.setdefault(module, name)


def require_valid_name(name: str) -> None:
    """Raises ValueError unless an application can have this name."""
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise ValueError(f"{name!r} cannot name an application: use lower-case letters, digits and hyphens, at most 63")


def application_of(module: str) -> str:
    """Returns the application that a module or its nearest package has named; empty if there is none."""
    extension = ""
    while module:
        variables = getattr(sys.modules.get(module), "__dict__", {})
        if _VARIABLE in variables:
            return str(variables[_VARIABLE])
        extension = extension or _extensions.get(module, "")
        is_script = module in ("__main__", "__mp_main__")
        module = (variables.get("__package__") or "") if is_script else module.rpartition(".")[0]
    return extension
