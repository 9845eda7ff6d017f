"""Names the application to which the tasks and workflows of a package belong (09/E-4230)."""

from __future__ import annotations

import re
import sys

_VARIABLE = "__littlehorse_application__"
_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


def application(name: str) -> None:
    """Says which application owns the tasks and workflows of this module. In `__init__.py`, it covers the package.

        application("shipping")

    Only that application deploys and serves them. Other applications can import them and call them. Raises ValueError
    for an invalid name or a second one, and RuntimeError inside a function.

    Args:
        name: Lower-case letters, digits and hyphens, at most 63.
    """
    require_valid_name(name)
    caller = sys._getframe(1)
    if caller.f_code.co_name != "<module>":
        raise RuntimeError("Call application() at the top level of a module, or in the __init__.py of your package")
    if (first := caller.f_globals.setdefault(_VARIABLE, name)) != name:
        raise ValueError(f"This module already belongs to the application {first}: give {name} a module of its own")


def require_valid_name(name: str) -> None:
    """Raises ValueError unless an application can have this name."""
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise ValueError(f"{name!r} cannot name an application: use lower-case letters, digits and hyphens, at most 63")


def application_of(module: str) -> str:
    """Returns the application that a module or its nearest package has named; empty if there is none."""
    while module:
        variables = getattr(sys.modules.get(module), "__dict__", {})
        if _VARIABLE in variables:
            return str(variables[_VARIABLE])
        is_script = module in ("__main__", "__mp_main__")
        module = (variables.get("__package__") or "") if is_script else module.rpartition(".")[0]
    return ""
