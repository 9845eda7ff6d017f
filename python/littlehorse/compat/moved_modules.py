"""Makes modules that have moved importable under their released paths.

Both paths give the same module object, so old pickles load, and a patch through one path is visible through the other.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

# Released path -> present path. Type checkers do not read this table, so a module that the manual names must not move.
MOVED = {
    "littlehorse.client_settings": "littlehorse.connection.client_settings",
    "littlehorse.connection_trouble": "littlehorse.connection.trouble",
    "littlehorse.dashboard.listener": "littlehorse.web.in_process",
    "littlehorse.http_server": "littlehorse.server.monitoring.http_server",
    "littlehorse.limit": "littlehorse.definitions.limit",
    "littlehorse.loopback": "littlehorse.connection.loopback",
    "littlehorse.properties_file": "littlehorse.text.properties_file",
    "littlehorse.proxies": "littlehorse.connection.proxies",
    "littlehorse.reexport": "littlehorse.compat.reexport",
    "littlehorse.run_ids": "littlehorse.text.run_ids",
    "littlehorse.server_choice": "littlehorse.connection.server_choice",
    "littlehorse.type_hints": "littlehorse.converter.type_hints",
    "littlehorse.typed_text": "littlehorse.text.typed_text",
    "littlehorse.workflow_release": "littlehorse.definitions.workflow_release",
}


class MovedModuleImporter:
    """The finder and loader of the paths in `MOVED`."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Returns a specification for a released path, and None for any other."""
        # Deriving from `importlib.abc.Loader` would import `importlib.resources`, which delays every start.
        return ModuleSpec(name, self) if name in MOVED else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Lets Python create an empty module, which `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Registers the present module under the released path. An import returns what `sys.modules` has afterwards."""
        sys.modules[module.__name__] = import_module(MOVED[module.__name__])
