"""Executes the frozen code of a version in modules of its own, and watches the objects that all runs share."""

from __future__ import annotations

import builtins
import contextlib
import enum
import functools
import gc
import itertools
import json
import sys
import weakref
from collections import deque
from types import CodeType, FunctionType, MappingProxyType, ModuleType
from typing import Any

from littlehorse.definitions.spec_extensions import FROZEN_MODULE
from littlehorse.durable.activation.live import PLACE, LiveVariables, module_named
from littlehorse.durable.activation.new_members import add_new_members
from littlehorse.durable.debugging import is_debugged
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.corrections import CORRECTIONS
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.format.trees import codes_of
from littlehorse.durable.machine import corrections, runtime
from littlehorse.durable.machine.operations import Definition
from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.table import Table
from littlehorse.worker.calling.activations import CannotExecute

_CONTAINERS = (list, dict, set, deque)
ATOMS = (type(None), bool, int, float, str, bytes, tuple)
_programs = itertools.count(1)
_unused_modules: list[str] = []
"""Modules of collected programs. A finalizer must not remove them, because it may interrupt a loop over all modules."""


def _live_places(units: list[dict[str, Any]], own: OwnCode) -> dict[str, tuple[Any, str]]:
    """Returns the variables that another version has in common with the worker's."""

    def entries(listed: list[dict[str, Any]]) -> dict[tuple[str, str], str]:
        return {(it["module"], it["name"]): f"u:{at}" for at, it in enumerate(listed) if it["kind"] == "live"}

    current = entries(own.bundle.code["units"])
    return {entry: own.variables[current[key]] for key, entry in entries(units).items() if key in current}


class Entries(Table):
    """The objects of a version, by their names. Raises CannotExecute."""

    def __init__(self, bundle: Bundle, own: OwnCode, shares_classes: bool = True) -> None:
        super().__init__(bundle.code["packages"])
        if bundle.code["machine"] > runtime.VERSION:
            raise CannotExecute("This version was deployed with a newer release of littlehorse: upgrade the worker")
        self.bundle, self.facts, self.decimal_context = bundle, bundle.code, own.decimal_context
        self.own_definitions = own.definitions
        is_own = self._is_own = bundle.code_digest == own.bundle.code_digest
        # Anybody may have stored the computed constants of a version with this worker's code.
        self._trusted = [bundle.code, own.bundle.data if is_own else bundle.data]
        units = self.facts["units"]
        self._live = LiveVariables(units, own.variables if is_own else _live_places(units, own))
        self._entries: dict[str, Any] = dict(own.classes) if is_own and shares_classes else {}
        self._codes: dict[int, tuple[CodeType, dict[str, Any]]] = {}
        self.await_places: dict[tuple[int, int | None], int] = {}
        """The places of the awaits in the user's code, by the id of the code object and the block that follows."""
        self._loading: set[str] = set()
        self._constants: list[Any] = []
        """The containers that all runs share."""
        self._originals: list[tuple[str, list[Any]]] = []
        """The name and the content of each of them."""
        self._class_attributes: list[tuple[type, str]] = []
        number = next(_programs)
        self._modules = [
            self._new_module(f"_littlehorse_{number}_{at}", it) for at, it in enumerate(self.facts["namespaces"])
        ]
        try:
            self._load()
        except (Exception, Fault) as error:
            raise CannotExecute(
                f"The code of this version cannot be loaded here: {type(error).__name__}: {error}"
            ) from error

    def _new_module(self, name: str, stored: dict[str, Any]) -> ModuleType:
        with contextlib.suppress(IndexError):  # other threads take from the list, too
            while True:
                sys.modules.pop(_unused_modules.pop(), None)
        weakref.finalize(self, _unused_modules.append, name)
        module = sys.modules[name] = ModuleType(name)
        del module.__spec__  # in Python 3.15, a traceback warns of one that is None
        vars(module).update(
            {FROZEN_MODULE: stored["module"], "_rt_": runtime, "_live_": self._live, "__builtins__": builtins}
        )
        vars(module)[CORRECTIONS] = corrections
        return module

    def _load(self) -> None:
        units, shared = self.facts["units"], dict(self._entries)
        self._bindings: dict[str, list[tuple[dict[str, Any], str]]] = {}
        for module, stored in zip(self._modules, self.facts["namespaces"], strict=True):
            for name, entry in stored["names"].items():
                self._bindings.setdefault(entry, []).append((vars(module), name))
        for entry in (each for each in self._bindings if each.startswith("rt:")):
            self._define(entry, runtime.scope if entry == "rt:scope" else self.entry(entry))
        for entry, cls in shared.items():
            self._define(entry, cls)
        # Later units are those that earlier ones need. Annotations as text need imports without saying so.
        for at in sorted(range(len(units)), key=lambda at: (units[at]["kind"] != "import", -at)):
            if units[at]["kind"] != "live" or f"u:{at}" in self._bindings:
                self.own_entry(f"u:{at}")
        for at, unit in enumerate(units):
            for name, entry in unit.get("attributes", {}).items():
                setattr(self._entries[f"u:{at}"], name, self.entry(entry))
            if "watched" in unit and self._entries[f"u:{at}"] is not shared.get(f"u:{at}"):
                self._watch(f"u:{at}", unit["watched"])
        self.names |= {id(value): entry for entry, value in self._entries.items() if not isinstance(value, ATOMS)}
        self._live.classes = {id(it) for entry, it in self._entries.items() if self._is_own_class(entry, it)}
        self._live.caches = [self._entries[f"u:{at}"] for at, it in enumerate(units) if it["kind"] == "decorated"]
        self.main: Any = self.entry(self.facts["main"])
        self.signature: Definition = self._value(self.facts["signature"], "signature")
        self.types = {name: self._value(rows, f"type.{name}") for name, rows in self.facts["types"].items()}
        for entry, value in list(self._entries.items()):
            if type(value) is FunctionType and self.function(value.__code__).get("kind") == "Coroutine":
                defaults = (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
                self._share({f"{entry}.{at}": it for at, it in enumerate(defaults) if isinstance(it, _CONTAINERS)})
        self.has_constants = bool(self._constants or self._class_attributes)
        """Whether all runs share objects that they could change."""
        self._class_dicts = [vars(cls) for cls, _ in self._class_attributes]
        self._attribute_names = [name for _, name in self._class_attributes]
        self._unchanged = self._shared_parts()
        self._originals = [
            (it[0], gc.get_referents(now)) for it, now in zip(self._originals, self._constants, strict=True)
        ]

    def _watch(self, entry: str, names: list[str]) -> None:
        cls = self._entries[entry]
        self._class_attributes += [(cls, name) for name in names]
        self._share({f"{entry}.{it}": vars(cls)[it] for it in names if isinstance(vars(cls).get(it), _CONTAINERS)})

    def _share(self, objects: dict[str, Any]) -> None:
        """Names objects that all runs share, so that rows refer to them, and watches those that could change."""
        self._entries |= objects
        for name, value in objects.items():
            self.names[id(value)] = name
            if isinstance(value, _CONTAINERS):
                self._constants.append(value)
            elif hasattr(value, "__dict__") and not (callable(value) or _caches(value)):
                self._constants.append(vars(value))
            else:
                continue
            self._originals.append((name, []))

    def _shared_parts(self) -> list[Any]:
        attributes = map(MappingProxyType.get, self._class_dicts, self._attribute_names)
        return [*gc.get_referents(*self._constants), *attributes]

    def _define(self, entry: str, value: Any) -> Any:
        for namespace, name in self._bindings.get(entry, ()):
            namespace[name] = value
        if not entry.startswith("rt:"):
            self._entries[entry] = value
        for name, member in vars(value).items() if self._is_own_class(entry, value) else ():
            function = member.__func__ if type(member) in (classmethod, staticmethod) else member
            if issubclass(type(function), (FunctionType, type)):
                self._entries[f"{entry}.{name}"] = function
        return value

    def _is_own_class(self, entry: str, value: Any) -> bool:
        is_class = isinstance(value, type) and entry.startswith("u:") and entry[2:].isdigit()
        return is_class and self.facts["units"][int(entry[2:])]["kind"] != "import"

    def fixes_class(self, name: str) -> bool:
        """See `Table`."""
        number = name.partition(".")[0].removeprefix("u:")
        return number.isdigit() and self.facts["units"][int(number)]["kind"] not in ("import", "live", "generic")

    def own_entry(self, name: str) -> Any:
        """Returns an entry of the version's table, and loads it first if necessary. Raises LookupError."""
        if name in self._entries:
            return self._entries[name]
        if name.startswith(PLACE):
            return self._live.at(name)
        if name.startswith("error:"):
            return self._error_class(name)
        if not (name.startswith("u:") and name[2:].isdigit()) or name in self._loading:
            raise LookupError(f"the version has no entry {name}")
        unit = self.facts["units"][int(name[2:])]
        if unit["kind"] == "live" and name not in self._bindings:
            return self._live[name]
        self._loading.add(name)
        try:
            return self._define(name, self._built(name, unit))
        finally:
            self._loading.remove(name)

    def _built(self, entry: str, unit: dict[str, Any]) -> Any:
        if "after" in unit and unit["after"] not in self._loading:
            self.own_entry(unit["after"])
        match unit["kind"]:
            case "generic":
                origin, arguments = self._value(unit["rows"], entry)
                return origin[arguments]
            case "import":
                return functools.reduce(getattr, filter(None, unit["path"].split(".")), module_named(unit["module"]))
            case "live":
                return self._live[entry]
            case "member":
                return getattr(self.entry(unit["owner"]), unit["name"])
            case "value":
                return self._value(unit.get("rows") or self.bundle.data[entry], entry)
            case "decorated":
                decorator = self._callable(unit["decorator"])
                if "rows" in unit:
                    function, args, kwargs = self._value(unit["rows"], entry)
                    decorator = decorator(function)(*args, **kwargs)
                return (decorator(**unit["options"]) if unit["options"] else decorator)(self.entry(unit["function"]))
        return self._executed(entry, unit)

    def _callable(self, entry: str) -> Any:
        """Returns a function whose globals are all defined."""
        unit = self.facts["units"][int(entry[2:])]
        for needed in self.facts["namespaces"][unit["namespace"]]["names"].values() if "namespace" in unit else ():
            if needed not in self._loading and needed.startswith("u:"):
                self.own_entry(needed)
        return self.own_entry(entry)

    def _value(self, rows: list[Any], entry: str) -> Any:
        heap = Heap(self)
        (value,) = heap.load(dict(enumerate(rows, 1)))
        parts = {number: part for number, part in heap.objects().items() if number > 1 and not isinstance(part, ATOMS)}
        self._share({f"{entry}.{number}": part for number, part in parts.items()})
        return value

    def _executed(self, entry: str, unit: dict[str, Any]) -> Any:
        """Executes a definition. What it needs at that time is loaded when it is missed."""
        located, namespace = self.bundle.lines["units"][entry], vars(self._modules[unit["namespace"]])
        compiled = codes_of(unit["tree"], located["file"], located["lines"], unit["is_lazy"], is_debugged())
        codes = [self._renamed(each, namespace, compiled.numbers) for each in compiled.statements]
        own: dict[str, Any] = {}
        self._exec(codes[0], namespace, own)
        value = own.popitem()[1]
        if "qualname" in unit:
            value.__qualname__, value.__name__ = unit["qualname"], unit.get("name", value.__name__)
        if isinstance(value, enum.EnumType) and not self._is_own:
            add_new_members(value, namespace[FROZEN_MODULE])
        self._define(entry, value)
        for code in codes[1:]:
            self._exec(code, namespace, {})
        return value

    def _exec(self, code: CodeType, namespace: dict[str, Any], own: dict[str, Any]) -> None:
        while True:
            try:
                return exec(code, namespace, own)
            except NameError as error:
                missing = [
                    entry
                    for entry, places in self._bindings.items()
                    if entry not in self._entries
                    and entry not in self._loading
                    and any(name == error.name for _, name in places)
                ]
                if not any(each.startswith("u:") for each in missing):
                    raise
                for entry in missing:
                    self.entry(entry)

    def _renamed(
        self, code: CodeType, namespace: dict[str, Any], numbers: dict[int, int], outer: CodeType | None = None
    ) -> CodeType:
        """Returns code in which steps are named after their functions, and lists the functions."""
        number = numbers.get(id(code))
        named = outer if code.co_name == "_step_" and outer is not None else code
        name = outer.co_name if outer is not None and code.co_name.startswith("_comprehension") else named.co_name
        code = code.replace(co_name=name)
        constants = tuple(
            self._renamed(it, namespace, numbers, code) if isinstance(it, CodeType) else it for it in code.co_consts
        )
        qualname = named.co_qualname.replace("._step_.<locals>", "")
        code = code.replace(co_consts=constants, co_qualname=qualname)
        if number is not None:
            self._add_function(number, code, namespace)
        return code

    def _add_function(self, number: int, code: CodeType, namespace: dict[str, Any]) -> None:
        if number in self._codes:
            return
        self._codes[number] = code, namespace
        self.code_numbers[id(code)] = number
        function = self.facts["functions"][number]
        if function.get("is_tracked"):
            self.tracked_codes.add(id(code))
        for pc, site in function.get("sites", {}).items():
            if (place := site.get("place")) is not None:
                self.await_places[id(code), int(pc)] = place

    def _error_class(self, entry: str) -> type:
        name, base_names, replaced = json.loads(entry.removeprefix("error:"))
        bases = tuple(map(self.entry, base_names))
        if not all(issubclass(base, BaseException) for base in bases):
            raise LookupError(f"{name} is no exception")
        members: dict[str, Any] = {"__module__": name.rpartition(".")[0] or "builtins"}
        members |= {it: None for it in replaced if not it.startswith("_")}
        members |= {it: lambda error, it=it: vars(error)[f"_lh_{it}"] for it in {"__str__", "__repr__"} & {*replaced}}
        cls = self._entries.setdefault(entry, type(name.rpartition(".")[2], bases, members))
        self.names[id(cls)] = entry
        return cls  # type: ignore[no-any-return]

    def code(self, number: int) -> tuple[CodeType, dict[str, Any]]:
        """Returns a function of the frozen code with its globals. Raises LookupError."""
        return self._codes[number]

    def function(self, code: CodeType) -> dict[str, Any]:
        """Returns what the bundle says about a function; nothing for one that is not frozen."""
        number = self.code_number(code)
        return {} if number is None else self.facts["functions"][number]


def _caches(value: Any) -> bool:
    """Returns whether an object changes itself only by being read."""
    members = (member for base in type(value).__mro__ for member in vars(base).values())
    return any(isinstance(each, functools.cached_property) for each in members)
