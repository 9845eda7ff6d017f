"""Provides names that modules of the published client import, because programs may import them from there."""

from importlib import import_module
from typing import Any

# Messages take precedence: `LHTaskException` is one, as in the published client.
_MODULES = ("model", "config", "utils", "lh_struct", "exceptions")


def imported_name(module: str, name: str) -> Any:
    """Returns the object for `from <module> import <name>`; raises AttributeError if there is none."""
    if not name.startswith("_"):
        for source in _MODULES:
            names = vars(import_module(f"littlehorse.{source}"))
            if name in names:
                return names[name]
    raise AttributeError(f"module '{module}' has no attribute '{name}'")
