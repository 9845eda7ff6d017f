"""Looks for what the frozen code of a version needs by name: exception classes of tasks, and worker-supplied variables.

A task raises the `Declined` of its worker's program, and the run matches that class by name against its own frozen
`Declined`. If a new release renames the class or removes one of its attributes, the run misses the exception or fails
to read it. The worker's class is no part of the version's code, so no digest notices the change.

A deployment therefore records what the version relies on, in the `lines` of its bundle (the `record_` functions). Later
deployments compare their own classes and variables with that record (`ProgramNames`).

It is not known exactly which attributes a run will read. The approximation is the *words* of the version: all names
that occur anywhere in its frozen code.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain
from typing import cast

from littlehorse._text.class_names import class_name, class_names, other_class_names, stable_module_name
from littlehorse._values.classes import former_names, is_record_type
from littlehorse._values.raised.writer import attributes_of
from littlehorse.durable.activation.worker_supplied import (
    is_settings_class,
    needed_settings,
    parameters_of,
    signature_of,
)
from littlehorse.durable.analysis.origins import Origins
from littlehorse.durable.analysis.sources import Project
from littlehorse.durable.applications import application_of
from littlehorse.durable.compiler.freezing.worker_supplied import Reach
from littlehorse.durable.definitions import AnyWorkflow, WorkflowDefinition
from littlehorse.durable.deploying.check.findings import OF_LOST_FIELD, Problem
from littlehorse.durable.format.bundle import LIBRARY_FILE, RELIED_ON, WORKER_SUPPLIED_PARAMETERS, Bundle, ReliedOn
from littlehorse.durable.format.units import WorkerSuppliedUnit, unit_entry, unit_index
from littlehorse.durable.services.copies import attributes_in

_words_of_library: dict[tuple[str, str], set[str]] = {}
"""The names in the definitions of `library/`, by their modules and qualified names."""


def reached_classes(functions: Iterable[object], package: str) -> dict[int, type]:
    """Returns the classes that the source of some functions leads to, by their ids.

    The search stays inside `package` and the packages of the functions' applications.
    """
    unbound = [getattr(function, "__func__", function) for function in functions]
    modules = {str(getattr(function, "__module__", "")) for function in unbound}
    project = Project(package, {module.partition(".")[0] for module in modules if application_of(module)})
    return Reach(unbound, project, Origins(project)).classes


def _exceptions_with_parts(classes: Iterable[type], package: str) -> list[type]:
    """Returns the exceptions among some classes, and the classes that these lead to."""
    exceptions = [cls for cls in classes if issubclass(cls, BaseException)]
    return sorted(reached_classes(exceptions, package).values(), key=class_name)


def words_in(data: object) -> set[str]:
    """Returns the names in frozen code or constants, apart from those that are only assigned."""
    texts: set[str] = set()
    pending = [data]
    for part in pending:
        if isinstance(part, str):
            texts.add(part)
        elif isinstance(part, dict):
            # The name of a parameter or a keyword, and an attribute that is only assigned, are never read by that name.
            if "arg" in part:
                part = part | {"arg": None}
            if "attr" in part and "ctx" in part:  # a stored tree has no `ctx` for a read
                part = part | {"attr": None}
            pending += part.values()
        elif isinstance(part, (list, tuple)):
            pending += part
    return {text.replace(":", ".").rpartition(".")[2] for text in texts}


def words_of_bundle(bundle: Bundle) -> set[str]:
    """Returns the `words_in` a whole bundle that this process has compiled.

    Most of a typical bundle is the code of `library/`, so the words of that code are cached.
    """
    words = words_in([{**bundle.code, "units": None}, bundle.data])
    for number, unit in enumerate(bundle.code["units"]):
        lines = bundle.lines["units"].get(unit_entry(number))
        is_library = lines is not None and lines["file"] == LIBRARY_FILE
        if not is_library or "qualname" not in unit:
            words |= words_in(unit)
            continue
        key = bundle.code["namespaces"][unit["namespace"]]["module"], unit["qualname"]
        if key not in _words_of_library:
            _words_of_library[key] = words_in(unit["tree"])
        words |= _words_of_library[key] | words_in({**unit, "tree": None})
    return words


def record_raised(bundle: Bundle, named: Collection[type], functions: Iterable[object], package: str) -> None:
    """Records in a workflow's bundle what the workflow relies on in the exceptions of the `functions` that it calls.

    `named` has the exception classes that the workflow's own code names.
    """
    reached = reached_classes(functions, package)
    if raised := sorted(class_name(cls) for cls in named if id(cls) in reached):
        bundle.lines["raised"] = raised
    if classes := _exceptions_with_parts(reached.values(), package):
        words = words_of_bundle(bundle) | {cls.__name__ for cls in named}
        bundle.lines[RELIED_ON] = {class_name(cls): _relied_on(cls, words) for cls in classes}


def _relied_on(cls: type, words: set[str]) -> ReliedOn:
    bases = [name for name in class_names(cls)[1:] if without_module(name) in words]
    return ReliedOn(bases=bases, attributes=sorted(attributes_of(cls) & words))


def needed_of_task(bundle: Bundle, function: object, package: str) -> dict[str, list[list[str]]]:
    """Returns the attributes that a workflow may read in a task's exceptions and the objects inside them, by class.

    Each attribute is a list of its current name and its former names.
    """
    recorded = bundle.lines.get(RELIED_ON, {})
    read = {name: relied_on["attributes"] for name, relied_on in recorded.items() if relied_on["attributes"]}
    if not read:
        return {}
    classes = _exceptions_with_parts(reached_classes([function], package).values(), package)
    return {
        class_name(cls): [_all_names(cls, attribute) for attribute in read[class_name(cls)]]
        for cls in classes
        if class_name(cls) in read
    }


def _all_names(cls: type, attribute: str) -> list[str]:
    return [attribute, *(old for old, new in former_names(cls).items() if new == attribute)]


def _worker_supplied_units(bundle: Bundle) -> list[WorkerSuppliedUnit]:
    return [unit for unit in bundle.code["units"] if unit["kind"] == "live"]


def record_worker_supplied(bundle: Bundle, package: str) -> None:
    """Records the parameters of the worker-supplied functions and classes that a workflow may call.

    It also records the attributes that the workflow may read from its *services*: the worker-supplied objects whose
    methods it awaits (`durable/services/copies.py`).
    """
    project = Project(package)
    parameters = {}
    for unit in _worker_supplied_units(bundle):
        for namespace in _namespaces(unit["module"]):
            value = namespace.get(unit["name"])
            signature = signature_of(value)
            if signature is not None and project.has_module(str(value.__module__)):
                parameters[f"{unit['module']}.{unit['name']}"] = parameters_of(signature)
    if parameters:
        bundle.lines[WORKER_SUPPLIED_PARAMETERS] = parameters
    if attributes := _service_attributes(bundle):
        words = words_of_bundle(bundle)
        bundle.lines["service_attributes"] = {name: sorted(names & words) for name, names in attributes.items()}


def _service_attributes(bundle: Bundle) -> dict[str, set[str]]:
    """Returns `attributes_in` the services of a version, as this process has them."""
    units = bundle.code["units"]
    entries = [unit["service"] for unit in units if unit["kind"] == "value" and "service" in unit]
    variables = [cast(WorkerSuppliedUnit, units[unit_index(entry)]) for entry in entries]
    return attributes_in([space.get(unit["name"]) for unit in variables for space in _namespaces(unit["module"])])


def without_module(name: str) -> str:
    """Returns the last part of the name of a class."""
    return name.rpartition(".")[2]


def _takes(signature: inspect.Signature, positional: Sequence[str], named: Sequence[str]) -> bool:
    """Returns whether a call with the old `positional` and `named` parameters still fits a signature.

    The positional parameters must also keep their names and their order.
    """
    try:
        signature.bind(*positional, **dict.fromkeys(named))
    except TypeError:
        return False
    return parameters_of(signature)[0][: len(positional)] == list(positional)


def last_names(cls: type) -> set[str]:
    """Returns the name and the aliases of a class, without its module."""
    return {without_module(name) for name in (class_name(cls), *other_class_names(cls))}


def _class_problems(name: str, cls: type, relied_on: ReliedOn, defaulted: Mapping[str, str]) -> Iterator[Problem]:
    """Yields the bases and attributes that a run relies on, and that the new class `cls` has lost (03/E-1362)."""
    is_exception = issubclass(cls, BaseException)
    subject = f"exception {name}" if is_exception else f"class {name} in an exception"
    inherited = {base_name for base in cls.__mro__ for base_name in last_names(base)}
    for base in relied_on["bases"]:
        if without_module(base) not in inherited:
            text = f"it no longer inherits from {base}, so the run would not catch it as one"
            yield Problem(subject, text, "Keep that base class")
    present = attributes_of(cls)
    advice = "Keep setting it"
    if not is_exception:
        present = present | set(former_names(cls))
        advice += ", or give a renamed field its old name as an alias"
    for attribute in relied_on["attributes"]:
        if attribute not in present:
            yield Problem(subject, f"it no longer has the attribute {attribute}, which the run may read", advice)
    if not is_exception and is_record_type(cls):  # a run would drop its new fields when it passes it on (03/E-1540)
        for field in sorted((attributes_of(cls) & defaulted.keys()) - set(relied_on["attributes"])):
            text = f"{field} is unknown to the run, so {defaulted[field]} would get its default instead"
            yield Problem(subject, text, OF_LOST_FIELD)


def _namespaces(module: str) -> list[dict[str, object]]:
    """Returns the variables of a module by its stable name, if it was imported."""
    similar = [name for name in list(sys.modules) if without_module(name) in (without_module(module), "__main__")]
    return [vars(sys.modules[name]) for name in similar if module in (name, stable_module_name(name))]


def has_left_module(workflow: str, bundle: Bundle) -> bool:
    """Returns whether the module of a version's function is imported, but no longer has a workflow of that name."""
    # The first unit of a bundle is its workflow function.
    function = bundle.code["units"][0]
    assert "namespace" in function
    namespaces = _namespaces(bundle.code["namespaces"][function["namespace"]]["module"])
    # `isinstance` would ask a lazy proxy for its class, and thereby load it.
    values = [value for namespace in namespaces for value in namespace.values()]
    workflows = [cast(AnyWorkflow, value) for value in values if issubclass(type(value), WorkflowDefinition)]
    return bool(namespaces) and all(definition.name != workflow for definition in workflows)


class ProgramNames:
    """The classes and variables of the new program, in which old versions look up what they need by name.

    `bundles` are the bundles of the program's workflows, and `functions` are its tasks and workflows.
    """

    def __init__(self, bundles: Iterable[Bundle], functions: Collection[object], package: str) -> None:
        self._worker_supplied = {
            (unit["module"], unit["name"]) for bundle in bundles for unit in _worker_supplied_units(bundle)
        }
        self._functions = functions
        self._package = package

    @cached_property
    def _classes(self) -> dict[str, list[type]]:
        """The classes that the functions know, by their names and aliases without modules."""
        found: dict[str, list[type]] = {}
        for cls in reached_classes(self._functions, self._package).values():
            for name in last_names(cls):
                found.setdefault(name, []).append(cls)
        return found

    @property
    def classes(self) -> set[type]:
        """The classes that the functions know."""
        return {cls for same_named in self._classes.values() for cls in same_named}

    def has_exception(self, name: str) -> bool:
        """Returns whether a class is still in its module, or has moved."""
        module, _, last = name.rpartition(".")
        return any(last in namespace for namespace in _namespaces(module)) or last in self._classes

    def _has_variable(self, module: str, name: str) -> bool:
        """Returns False only if a variable is known to be missing from its module.

        A module that is not imported counts as having the variable, because a worker may import more than a deployment.
        """
        namespaces = _namespaces(module)
        return (
            (module, name) in self._worker_supplied
            or not namespaces
            or any(name in namespace for namespace in namespaces)
        )

    def exception_problems(self, bundle: Bundle, defaulted: Mapping[str, str]) -> Iterator[Problem]:
        """Yields the exception classes, bases and attributes that a version needs, and that this program lacks.

        `defaulted` has the new fields that the version does not send to its callees.
        """
        for name in bundle.lines.get("raised", ()):
            if not self.has_exception(name):
                text = "no class has this name any more, so the run would not catch its successor"
                advice = f"Keep the old name beside the class: `{without_module(name)} = NewName`"
                yield Problem(f"exception {name}", text, advice)
        for name, relied_on in bundle.lines.get(RELIED_ON, {}).items():
            same_named = self._classes.get(without_module(name), [])
            successors = [cls for cls in same_named if class_name(cls) == name] or same_named
            for cls in successors:
                yield from _class_problems(name, cls, relied_on, defaulted)

    def worker_supplied_problems(self, bundle: Bundle) -> Iterator[Problem]:
        """Yields the worker-supplied variables and functions that a version needs, and this process lacks."""
        for path, parameters in bundle.lines.get(WORKER_SUPPLIED_PARAMETERS, {}).items():  # 03/E-1397
            module, _, name = path.rpartition(".")
            for namespace in _namespaces(module):
                signature = signature_of(namespace.get(name))
                if signature is None:
                    continue
                if is_settings_class(namespace[name]):
                    removed = set(chain(*parameters)) - signature.parameters.keys()
                    for setting in sorted(needed_settings(namespace[name], removed, bundle)):
                        text = "the run may read it from its worker, and the new code does not have it"
                        yield Problem(f"setting {path}.{setting}", text, "Keep it in that class")
                elif not _takes(signature, *parameters):
                    text = f"the run calls its worker's one, with the old parameters ({', '.join(chain(*parameters))})"
                    yield Problem(f"function {path}", text, "Keep these, and add new ones at the end with defaults")
        for name, present in _service_attributes(bundle).items():
            for attribute in sorted(set(bundle.lines.get("service_attributes", {}).get(name, ())) - present):
                text = "the run takes it from its worker, and the new code does not set it"
                yield Problem(f"attribute {name}.{attribute}", text, "Keep setting it")
        for unit in _worker_supplied_units(bundle):
            if "is_logger" not in unit and not self._has_variable(unit["module"], unit["name"]):
                text = "the run takes it from its worker, and the new code does not have it"
                yield Problem(f"variable {unit['module']}.{unit['name']}", text, "Keep it in that module")
