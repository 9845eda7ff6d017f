"""Looks for what the frozen code of a version needs by name: exception classes of tasks, and live variables."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property
from itertools import chain
from typing import Any

from littlehorse.definitions.spec_extensions import class_name, class_names, other_class_names, stable_module_name
from littlehorse.durable.activation.live import parameters_of, signature_of
from littlehorse.durable.compiler.freezing.live import Reach
from littlehorse.durable.compiler.freezing.origins import Origins
from littlehorse.durable.compiler.freezing.sources import Project
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.deploying.check.findings import OF_LOST_FIELD, Problem
from littlehorse.durable.format.bundle import LIBRARY_FILE, LIVE_PARAMETERS, RELIED_ON, Bundle
from littlehorse.durable.format.units import UNIT_PREFIX
from littlehorse.worker.calling.exception_data import attributes_of, former_names, is_record

_RAISED = "raised"
"""Key in the `lines` of a bundle. What tasks may raise is no part of the workflow's code, so no digest covers it."""

_words_of_library: dict[tuple[str, str], set[str]] = {}
"""The names in the definitions of `library/`, by their modules and qualified names."""


def reached_classes(functions: Iterable[Any], package: str) -> dict[int, type]:
    """Returns the classes of a project that the source of some functions leads to, by their ids."""
    project = Project(package)
    return Reach((getattr(each, "__func__", each) for each in functions), project, Origins(project)).classes


def _words(data: object) -> set[str]:
    """Returns the names in frozen code or constants, apart from those that are only assigned."""
    texts: set[str] = set()
    pending = [data]
    for part in pending:
        if isinstance(part, str):
            texts.add(part)
        elif isinstance(part, dict):
            if "arg" in part:
                part = part | {"arg": None}
            if "attr" in part and "ctx" in part:  # a stored tree has no `ctx` for a read
                part = part | {"attr": None}
            pending += part.values()
        elif isinstance(part, (list, tuple)):
            pending += part
    return {text.replace(":", ".").rpartition(".")[2] for text in texts}


def _words_of_bundle(bundle: Bundle) -> set[str]:
    """Does the same for a bundle of this process. Most of a typical bundle is `library/`, which is read only once."""
    words = _words([{**bundle.code, "units": None}, bundle.data])
    for number, unit in enumerate(bundle.code["units"]):
        lines = bundle.lines["units"].get(f"{UNIT_PREFIX}{number}")
        is_library = lines is not None and lines["file"] == LIBRARY_FILE
        if not is_library or "qualname" not in unit:
            words |= _words(unit)
            continue
        key = bundle.code["namespaces"][unit["namespace"]]["module"], unit["qualname"]
        if key not in _words_of_library:
            _words_of_library[key] = _words(unit["tree"])
        words |= _words_of_library[key] | _words({**unit, "tree": None})
    return words


def record_raised(bundle: Bundle, named: Collection[type], functions: Iterable[Any], package: str) -> None:
    """Notes what a workflow, which names some exception classes, needs of those known to the functions it calls."""
    reached = reached_classes(functions, package)
    if raised := sorted(class_name(cls) for cls in named if id(cls) in reached):
        bundle.lines[_RAISED] = raised
    if errors := [cls for cls in reached.values() if issubclass(cls, BaseException)]:
        words = _words_of_bundle(bundle) | {cls.__name__ for cls in named}
        bundle.lines[RELIED_ON] = {
            class_name(cls): {
                "bases": [name for name in class_names(cls)[1:] if name.rpartition(".")[2] in words],
                "attributes": sorted(attributes_of(cls) & words),
            }
            for cls in sorted(reached_classes(errors, package).values(), key=class_name)
        }


def needed_of_task(bundle: Bundle, function: Any, package: str) -> dict[str, list[list[str]]]:
    """Returns the attributes that a workflow may read of a task's exceptions and their parts, each with its names."""
    relied_on = {name: it["attributes"] for name, it in bundle.lines.get(RELIED_ON, {}).items() if it["attributes"]}
    reached = reached_classes([function], package).values() if relied_on else ()
    errors = [cls for cls in reached if issubclass(cls, BaseException)]
    return {
        name: [[each, *(old for old, new in former_names(cls).items() if new == each)] for each in relied_on[name]]
        for cls in sorted(reached_classes(errors, package).values(), key=class_name)
        if (name := class_name(cls)) in relied_on
    }


def record_live(bundle: Bundle, package: str) -> None:
    """Notes how a workflow may call the functions and classes of its project that are not frozen."""
    project, found = Project(package), {}
    for unit in (each for each in bundle.code["units"] if each["kind"] == "live"):
        for value in (each.get(unit["name"]) for each in _namespaces(unit["module"])):
            if (signature := signature_of(value)) is not None and project.has_module(str(value.__module__)):
                found[f"{unit['module']}.{unit['name']}"] = parameters_of(signature)
    if found:
        bundle.lines[LIVE_PARAMETERS] = found


def _takes(signature: inspect.Signature, positional: list[str], named: list[str]) -> bool:
    """Returns whether the arguments for some parameters still reach those of their names."""
    try:
        signature.bind(*positional, **dict.fromkeys(named))
    except TypeError:
        return False
    return parameters_of(signature)[0][: len(positional)] == positional


def _last_names(cls: type) -> set[str]:
    """Returns the name and the aliases of a class, without its module."""
    return {name.rpartition(".")[2] for name in (class_name(cls), *other_class_names(cls))}


def _class_problems(cls: type, bases: list[str], attributes: list[str]) -> Iterator[tuple[str, str]]:
    """Yields what a class has lost of its bases and attributes, each with the way out (03/E-1362)."""
    inherited = {name for each in cls.__mro__ for name in _last_names(each)}
    for name in (each for each in bases if each.rpartition(".")[2] not in inherited):
        yield f"it no longer inherits from {name}, so the run would not catch it as one", "Keep that base class"
    present = attributes_of(cls) | (set() if issubclass(cls, BaseException) else set(former_names(cls)))
    for name in (each for each in attributes if each not in present):
        alias = "" if issubclass(cls, BaseException) else ", or give a renamed field its old name as an alias"
        yield f"it no longer has the attribute {name}, which the run may read", f"Keep setting it{alias}"


def _lost_fields(cls: type, known: list[str], defaulted: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yields the new fields of a record in an exception that a run would drop when it passes it on (03/E-1540)."""
    for name in sorted(attributes_of(cls) & defaulted.keys() - set(known)) if is_record(cls) else ():
        text = f"{name} is unknown to the run, so {defaulted[name]} would get its default instead"
        yield text, OF_LOST_FIELD


def _namespaces(module: str) -> list[dict[str, Any]]:
    """Returns the variables of a module by its stable name, if it was imported."""
    similar = (key for key in list(sys.modules) if key.rpartition(".")[2] in (module.rpartition(".")[2], "__main__"))
    return [vars(sys.modules[key]) for key in similar if module in (key, stable_module_name(key))]


def has_left_module(workflow: str, bundle: Bundle) -> bool:
    """Returns whether this process has the module of a version's function, without a workflow of its name."""
    loaded = _namespaces(bundle.code["namespaces"][bundle.code["units"][0]["namespace"]]["module"])
    found = (it for each in loaded for it in each.values() if issubclass(type(it), WorkflowDefinition))
    return bool(loaded) and all(each.name != workflow for each in found)


class ProgramNames:
    """The names in this process. `bundles` are those of its workflows, and `functions` its tasks and workflows."""

    def __init__(self, bundles: Iterable[Bundle], functions: Collection[Any], package: str) -> None:
        units = (unit for each in bundles for unit in each.code["units"])
        self._live = {(unit["module"], unit["name"]) for unit in units if unit["kind"] == "live"}
        self._functions, self._package = functions, package

    @cached_property
    def _classes(self) -> dict[str, list[type]]:
        """The classes that the functions know, by their names and aliases without modules."""
        found: dict[str, list[type]] = {}
        for cls in reached_classes(self._functions, self._package).values():
            for name in _last_names(cls):
                found.setdefault(name, []).append(cls)
        return found

    @property
    def classes(self) -> set[type]:
        """The classes that the functions know."""
        return {cls for each in self._classes.values() for cls in each}

    def _has_exception(self, name: str) -> bool:
        """Returns whether a class is still in its module, or has moved."""
        module, _, last = name.rpartition(".")
        return any(last in each for each in _namespaces(module)) or last in self._classes

    def _has_variable(self, module: str, name: str) -> bool:
        """Returns False only if it is known to be missing. A worker may import a module that a deployment does not."""
        loaded = _namespaces(module)
        return (module, name) in self._live or not loaded or any(name in each for each in loaded)

    def exception_problems(self, bundle: Bundle, defaulted: Mapping[str, str]) -> Iterator[Problem]:
        """Yields what a version needs of exceptions, and this process lacks. It does not pass on `defaulted` fields."""
        for name in bundle.lines.get(_RAISED, ()):
            if not self._has_exception(name):
                text = "no class has this name any more, so the run would not catch its successor"
                advice = f"Keep the old name beside the class: `{name.rpartition('.')[2]} = NewName`"
                yield Problem(f"exception {name}", text, advice)
        for name, relied_on in bundle.lines.get(RELIED_ON, {}).items():
            similar = self._classes.get(name.rpartition(".")[2], [])
            for cls in [each for each in similar if class_name(each) == name] or similar:
                subject = f"exception {name}" if issubclass(cls, BaseException) else f"class {name} in an exception"
                yield from (Problem(subject, *each) for each in _class_problems(cls, **relied_on))
                lost = () if issubclass(cls, BaseException) else _lost_fields(cls, relied_on["attributes"], defaulted)
                yield from (Problem(subject, *each) for each in lost)

    def live_problems(self, bundle: Bundle) -> Iterator[Problem]:
        """Yields the live variables and functions that a version needs, and this process lacks."""
        for path, parameters in bundle.lines.get(LIVE_PARAMETERS, {}).items():  # 03/E-1397
            module, _, name = path.rpartition(".")
            for signature in (signature_of(each.get(name)) for each in _namespaces(module)):
                if signature is not None and not _takes(signature, *parameters):
                    text = f"the run calls its worker's one, with the old parameters ({', '.join(chain(*parameters))})"
                    yield Problem(f"function {path}", text, "Keep these, and add new ones at the end with defaults")
        for unit in bundle.code["units"]:
            if (
                unit["kind"] == "live"
                and "is_logger" not in unit
                and not self._has_variable(unit["module"], unit["name"])
            ):
                text = "the run takes it from its worker, and the new code does not have it"
                yield Problem(f"variable {unit['module']}.{unit['name']}", text, "Keep it in that module")
