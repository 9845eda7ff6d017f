"""Looks for what the frozen code of a version needs by name: exception classes of tasks, and live variables."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Iterator
from functools import cached_property
from typing import Any

from littlehorse.definitions.spec_extensions import class_name, other_class_names, stable_module_name
from littlehorse.durable.activation.bundle import Bundle
from littlehorse.durable.check.findings import Problem
from littlehorse.durable.compiler.live import Reach
from littlehorse.durable.compiler.origins import Origins
from littlehorse.durable.compiler.sources import Project

_RAISED = "raised"
"""Key in the `lines` of a bundle. What tasks may raise is no part of the workflow's code, so no digest covers it."""


def reached_classes(functions: Iterable[Any], package: str) -> dict[int, type]:
    """Returns the classes of a project that the source of some functions leads to, by their ids."""
    project = Project(package)
    return Reach((getattr(each, "__func__", each) for each in functions), project, Origins(project)).classes


def record_raised(bundle: Bundle, named: Collection[type], functions: Iterable[Any], package: str) -> None:
    """Notes which of the exception classes that a workflow names are also known to some functions that it calls."""
    reached = reached_classes(functions, package) if named else {}
    if raised := sorted(class_name(cls) for cls in named if id(cls) in reached):
        bundle.lines[_RAISED] = raised


def _namespaces(module: str) -> list[dict[str, Any]]:
    """Returns the variables of a module by its stable name, if it was imported."""
    similar = (key for key in list(sys.modules) if key.rpartition(".")[2] in (module.rpartition(".")[2], "__main__"))
    return [vars(sys.modules[key]) for key in similar if module in (key, stable_module_name(key))]


class ProgramNames:
    """The names in this process. `bundles` are those of its workflows, and `functions` its tasks and workflows."""

    def __init__(self, bundles: Iterable[Bundle], functions: Collection[Any], package: str) -> None:
        units = (unit for each in bundles for unit in each.code["units"])
        self._live = {(unit["module"], unit["name"]) for unit in units if unit["kind"] == "live"}
        self._functions, self._package = functions, package

    @cached_property
    def _class_names(self) -> set[str]:
        """The names and aliases of the classes that the functions know, without their modules."""
        classes = reached_classes(self._functions, self._package).values()
        return {name.rpartition(".")[2] for cls in classes for name in (class_name(cls), *other_class_names(cls))}

    def _has_exception(self, name: str) -> bool:
        """Returns whether a class is still in its module, or has moved."""
        module, _, last = name.rpartition(".")
        return any(last in each for each in _namespaces(module)) or last in self._class_names

    def _has_variable(self, module: str, name: str) -> bool:
        """Returns False only if it is known to be missing. A worker may import a module that a deployment does not."""
        loaded = _namespaces(module)
        return (module, name) in self._live or not loaded or any(name in each for each in loaded)

    def problems(self, bundle: Bundle) -> Iterator[Problem]:
        """Yields what a version needs, and this process lacks."""
        for name in bundle.lines.get(_RAISED, ()):
            if not self._has_exception(name):
                text = "no class has this name any more, so the run would not catch its successor"
                advice = f"Keep the old name beside the class: `{name.rpartition('.')[2]} = NewName`"
                yield Problem(f"exception {name}", text, advice)
        for unit in bundle.code["units"]:
            if (
                unit["kind"] == "live"
                and "is_logger" not in unit
                and not self._has_variable(unit["module"], unit["name"])
            ):
                text = "the run takes it from its worker, and the new code does not have it"
                yield Problem(f"variable {unit['module']}.{unit['name']}", text, "Keep it in that module")
