"""Defines `Program`: a version that is loaded in this worker, and that all runs of the version share.

`Entries` executes the frozen code. This subclass answers the questions that activations ask about the result: under
which name rows refer to an object (`state/table.py`), at which line a frame waits, and whether a run has changed a
constant.

*Settings* are the values of constants that come from a worker's environment, such as `FEE = int(os.environ["FEE"])`.
A run keeps its settings, so a version may be loaded several times, once for each set of settings. These loads are
called `variants` here.
"""

from __future__ import annotations

import ast
import enum
import functools
import gc
import itertools
import json
import operator
import os
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextvars import ContextVar
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any, cast

from littlehorse._text.class_names import class_name
from littlehorse._values.classes import is_row_class
from littlehorse._values.passing.differences import differences
from littlehorse._values.registry.contexts import load_context_variables
from littlehorse._values.registry.hooks import orm
from littlehorse.durable.activation.entries import ATOMS, Entries
from littlehorse.durable.activation.plan import VersionPlan
from littlehorse.durable.activation.worker_supplied import is_settings_class
from littlehorse.durable.format.functions import FUNCTION_LINE, StoredSite
from littlehorse.durable.format.handlers import Blocks, blocks_of
from littlehorse.durable.format.record_uses import reads_attributes
from littlehorse.durable.format.rows import Settings
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.format.units import DefinitionUnit, unit_entry, unit_index
from littlehorse.durable.machine.frames import Frame
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state.inner_variables import INNER, inner_variables
from littlehorse.durable.state.instances import is_local_class
from littlehorse.worker.calling.secret_settings import LENGTH_MIN, environment_secrets, is_secret_name

_VARIANTS_MAX = 32
"""Number of the sets of settings for which a version stays loaded. Each change of the workers' environment adds one."""

_NEVER_WORKER_SUPPLIED = (*ATOMS, Tracked)
_WITHOUT_MEMBERS = (type(None), int, float, str, bytes, enum.Enum, ModuleType)
"""The types inside which no object of the worker needs to be searched for."""


def _strings(data: object) -> Iterator[str]:
    pending = [data]
    while pending:
        if isinstance(item := pending.pop(), str):
            yield item
        elif isinstance(item, (dict, list, tuple)):
            pending += item.values() if isinstance(item, dict) else item


class Program(Entries):
    """A loaded version. Creating it executes the frozen code, and raises CannotExecute."""

    @functools.cached_property
    def variants(self) -> dict[str, Program]:
        """The programs of this version, by the JSON of their settings. All of these programs share this dict."""
        return {}

    @functools.cached_property
    def can_keep_fields(self) -> bool:
        """Whether its records may get an attribute for the fields that their classes lack."""
        return not reads_attributes(self.bundle)

    @property
    def is_other_version(self) -> bool:
        """Whether this worker has other code for the workflow, which may have further fields."""
        return not self._is_own

    def with_settings(self, settings: Settings) -> Program:
        """Returns the version with the settings of a run. Raises CannotExecute."""
        if settings == self.settings:
            return self
        key = json.dumps(settings)
        variant = self.variants.get(key)
        if variant is None:
            variant = Program(self.bundle, self._own, settings=json.loads(key))
            variant.variants = self.variants
            if len(self.variants) >= _VARIANTS_MAX:
                self.variants.clear()
            self.variants[key] = variant
        return variant

    @functools.cached_property
    def plan(self) -> VersionPlan:
        """What its activations have in common."""
        return VersionPlan(self.facts, self.signature, self.types, self.validated)

    @functools.cached_property
    def uses_context(self) -> bool:
        """Whether its code uses context variables, or a library that has registered some."""
        has_library = load_context_variables(self.packages)
        return bool(self._inner_names or self.facts["uses_context"] or has_library)

    @functools.cached_property
    def _inner_variables(self) -> dict[str, ContextVar[object]]:
        classes = [item for item in list(self._entries.items()) if id(item[1]) in self._worker_supplied.classes]
        roots = [*classes, *self._worker_supplied.items()]
        return {name: variable for entry, root in roots for name, variable in inner_variables(entry, root)}

    @functools.cached_property
    def _inner_names(self) -> dict[ContextVar[object], str]:
        """The names of the context variables inside classes and objects whose values are stored with runs.

        A variable in which the worker has put an object, such as a client, belongs to the worker and is left out.
        """
        variables = self._inner_variables.items()
        return {variable: name for name, variable in variables if type(variable.get(None)) in (*ATOMS, dict, list)}

    def own_entry(self, name: str) -> Any:
        """See `Table`."""
        if not name.startswith(INNER):
            return super().own_entry(name)
        if name not in self._inner_variables:
            raise LookupError(f"the worker's code has no context variable {name.removeprefix(INNER)}")
        return self._inner_variables[name]

    @functools.cached_property
    def has_thread_locals(self) -> bool:
        """Whether its code names a `threading.local`, which a serializer of its Variables may read."""
        return self._worker_supplied.holds(threading.local)

    @functools.cached_property
    def has_worker_objects(self) -> bool:
        """Whether a run can take an object from the worker's program that may have settings."""
        has_variables = self._worker_supplied.may_hold_settings()
        return has_variables or self.has_settings_class or bool(self._computed_objects or self._worker_supplied.caches)

    @functools.cached_property
    def has_settings_class(self) -> bool:
        """Whether the code names a class whose instances read the environment."""
        live = (value for _, value in self._worker_supplied.items())
        return any(map(is_settings_class, (*self._entries.values(), *live)))

    @functools.cached_property
    def _computed_objects(self) -> list[object]:
        """The objects of the version that do not follow from the source alone, and may therefore hold settings."""
        found: list[object] = [os.environ] if self.mentions("environ") else []
        for index, unit in enumerate(self.facts["units"]):
            entry = unit_entry(index)
            value = self._entries.get(entry)
            if unit["kind"] == "class":
                found += [vars(value).get(name) for name in unit.get("watched", ()) if name != "model_config"]
            elif unit["kind"] == "function" and type(value) is FunctionType:  # such as the dict of `memo={}`
                defaults = (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
                found += [it for it in defaults if type(it) in (list, dict, set) and id(it) not in self.names]
            elif unit["kind"] == "import" or "service" in unit or entry in self.bundle.data or entry in self.settings:
                found.append(value)
        return [value for value in found if not (callable(value) or issubclass(type(value), _WITHOUT_MEMBERS))]

    @functools.cached_property
    def secret_texts(self) -> list[str]:
        """The secrets of the worker that the code may read (03/E-7164). Others would only slow down its runs."""
        values = [*self._entries.values(), *(value for _, value in self._worker_supplied.items())]
        texts = [*_strings(self.settings), *(value for value in values if type(value) is str)]
        found = {
            secret
            for name, secret in environment_secrets()
            if self.mentions(name) or self._has_attribute_for(name) or any(secret in text for text in texts)
        }
        if self.mentions("get_secret_value"):
            settings = [it for it in self.worker_objects() if is_settings_class(type(it))]
            values += [field for it in settings for field in vars(it).values()]
            contents = [it.get_secret_value() for it in values if hasattr(type(it), "get_secret_value")]
            found.update(it for it in contents if isinstance(it, str) and len(it) >= LENGTH_MIN)
        return sorted(found)

    def _has_attribute_for(self, variable: str) -> bool:
        """Returns whether the code may read BANK_API_KEY from an object of the worker, as in `config.api_key`."""
        words = variable.split("_")
        endings = ("_".join(words[start:]) for start in range(len(words)))
        names = (variable, *filter(is_secret_name, endings))
        return any(self.mentions(it) or self.mentions(it.lower()) for it in names) and self.has_worker_objects

    def worker_objects(self) -> list[object]:
        """Returns the objects that may have the worker's settings in them."""
        return [*self._computed_objects, *self._worker_supplied.contents()]

    def names_of_globals(self) -> dict[int, str]:
        """See `Table`."""
        constants = {key: json.dumps(constant.names) for key, constant in self.constants.received.copy().items()}
        return constants | {id(value): entry for entry, value in self._worker_supplied.fixed_values().items()}

    def global_named(self, name: str, copy: object) -> object | None:
        """See `Table`."""
        if not name.startswith("["):
            return self._worker_supplied.fixed_values().get(name)
        constant = self.constants.resolve(copy, json.loads(name))
        return constant if id(constant) in self.constants.received else None

    def own_name(self, value: object) -> str | None:
        """Returns the name of an entry of the version's table."""
        name = self.names.get(id(value))
        if name is not None or issubclass(type(value), _NEVER_WORKER_SUPPLIED):
            return name
        if issubclass(type(value), type):
            return self._worker_supplied.entry_of_class(value)  # type: ignore[arg-type]
        if type(value) is ContextVar:
            return self._worker_supplied.name_of(value) or self._inner_names.get(value)
        is_frozen = type(value) is FunctionType and id(value.__code__) in self.code_numbers
        is_of_machine = type(value) is MethodType and isinstance(value.__self__, Tracked)
        return None if is_frozen or is_of_machine else self._worker_supplied.name_of(value)

    def is_plain(self, cls: type) -> bool:
        """See `Table`."""
        return (issubclass(cls, Tracked) or self._worker_supplied.is_data(cls)) and not is_local_class(cls)

    def original_of(self, value: object) -> str | None:
        """Returns the path of an instance that belongs to the worker's program, or None. Raises NotStorable."""
        return None if isinstance(value, Tracked) else self._worker_supplied.original_of(value)

    def is_frozen_class(self, cls: type) -> bool:
        """Returns whether the version has the code of a class."""
        return id(cls) in self._worker_supplied.classes or is_local_class(cls)

    def has_worker_supplied_classes(self) -> bool:
        """Returns whether the code takes classes from the worker's program."""
        return self._worker_supplied.holds(type)

    def mentions(self, name: str) -> bool:
        """Returns whether the code contains a name or a text."""
        return name in self._texts

    @functools.cached_property
    def _texts(self) -> set[str]:
        return set(_strings(self._trusted))

    def site(self, frame: Frame) -> StoredSite | None:
        """Returns what the bundle says about the `await` at which a frame waits; None before its first statement."""
        function = self.function(frame.step.__code__)
        return None if function is None else function.get("sites", {}).get(str(frame.pc))

    def sites(self, frame: Frame) -> list[StoredSite]:
        """Returns what the bundle says about each `await` of a frame's function."""
        function = self.function(frame.step.__code__)
        return [] if function is None else list(function.get("sites", {}).values())

    def is_in_own_code(self, frame: Frame) -> bool:
        """Returns whether a frame waits at an `await` of the user's code, rather than at one of `library/`."""
        site = self.site(frame)
        return site is not None and site.get("place") is not None

    def line(self, code: CodeType, pc: int) -> int | None:
        """Returns the line of the await before a block."""
        number = self.code_number(code)
        return None if number is None else self.bundle.lines["sites"][number].get(str(pc))

    def definition(self, code: CodeType) -> ast.FunctionDef | ast.Lambda:
        """Returns a frozen function as it is stored."""
        number = self.code_number(code)
        assert number is not None, "the function is frozen"
        if number not in self._definitions:
            unit = cast(DefinitionUnit, self.facts["units"][unit_index(self.facts["functions"][number]["unit"])])
            for node in ast.walk(tree_of(unit["tree"], itertools.repeat(1))):
                if isinstance(node, ast.FunctionDef | ast.Lambda) and node.lineno == FUNCTION_LINE + number:
                    self._definitions[number] = node
        return self._definitions[number]

    def blocks(self, frame: Frame) -> Blocks:
        """Returns the statements of a frame's function as they are stored, by the numbers of their blocks."""
        step = self.definition(frame.step.__code__)
        if step not in self._blocks:
            self._blocks[step] = blocks_of(cast(ast.FunctionDef, step).body)
        return self._blocks[step]

    @functools.cached_property
    def _definitions(self) -> dict[int, ast.FunctionDef | ast.Lambda]:
        return {}

    @functools.cached_property
    def _blocks(self) -> dict[ast.AST, Blocks]:
        return {}

    def stand_in_class(self, name: str, bases: tuple[type, ...], replaced: list[str]) -> type:
        """Returns the class for the exception of a task: the real class if the version has it, or else a stand-in.

        A stand-in is a new class with this `name` and these `bases`. Its instances hold the `replaced` members as
        attributes, and the result of `__str__` as `_lh___str__`.
        """
        if not replaced and class_name(bases[0]) == name:
            return bases[0]
        entry = "error:" + json.dumps([name, [self.name_of(base) for base in bases], replaced])
        return self._entries.get(entry) or self._error_class(entry)

    @functools.cached_property
    def classes(self) -> dict[str, type]:
        """The classes that the code names, by their names in failures."""
        named = (value for entry, value in self._entries.items() if not entry.startswith("error:"))
        return {class_name(value): value for value in named if issubclass(type(value), type)}

    @functools.cached_property
    def encrypted_columns(self) -> set[str]:
        """The names of the encrypted columns in the ORM classes that the code can reach."""
        values = (value for _, value in (*self._entries.items(), *self._worker_supplied.items()))
        mapped = [value for value in values if issubclass(type(value), type) and is_row_class(value)]
        return {name for cls in mapped for name in orm().encrypted_columns(cls)}

    def changed_constant(self) -> str | None:
        """Returns the name of an object that all runs share, if a run has changed one."""
        for entry, table, items in self._defaulting:
            if not _drop_defaults(table, items):
                return self._global_name(entry)
        now = self._shared_parts()
        if len(now) == len(self._unchanged) and all(map(operator.is_, now, self._unchanged)):
            return None
        for (entry, before), value in zip(self._originals, self._constants, strict=True):
            if not _are_same(gc.get_referents(value), before):
                return self._global_name(entry)
        # No container has changed, so a class attribute was assigned. These are the last items of `_shared_parts`.
        attributes = zip(reversed(self._class_attributes), reversed(now), reversed(self._unchanged), strict=False)
        return next((f"{cls.__name__}.{name}" for (cls, name), new, old in attributes if new is not old), "a global")

    def _global_name(self, entry: str) -> str:
        root = entry.partition(".")[0]
        if places := self._bindings.get(root):
            _, global_name = places[0]
            return global_name.replace("__", ".")
        return getattr(self._entries.get(root), "__name__", "a global")


def _drop_defaults(table: defaultdict[object, object], original: dict[object, object]) -> bool:
    """Removes the items that reading has added to a defaultdict. Returns False if it has changed in any other way."""
    present = dict(table)  # other threads read it, too
    while len(present) > len(original):
        key, value = present.popitem()
        if table.default_factory is None or not _is_default(value, table.default_factory()):
            return False
        table.pop(key, None)
    return _are_same([*present, *present.values()], [*original, *original.values()])


def _is_default(value: object, default: object) -> bool:
    if type(value) is defaultdict and type(default) is defaultdict and default.default_factory:  # a table of tables
        return all(_is_default(item, default[key]) for key, item in dict(value).items()) and len(value) >= len(default)
    return not differences(value, default)


def _are_same(first: list[object], second: list[object]) -> bool:
    """Returns whether two lists hold the identical objects."""
    return len(first) == len(second) and all(map(operator.is_, first, second))
