"""Gives frozen code the variables of the worker's own program, and finds the objects that a run shares with them.

An object such as an HTTP client can be neither frozen nor stored, so each worker supplies its own. If a run holds that
client across an `await`, its row says where the next worker finds the equivalent object. Plain data is stored by
value instead:

| A run holds | It is stored |
|---|---|
| a container, or a record of the project | by value; `state/aliases.py` keeps its identity |
| a plain instance of the project, unless it is a fixed variable itself | by value, with the path of its original |
| settings, a client or a plain instance from a cached function without parameters | as the path of that call |
| anything else, such as a client | as its path and the name of its class |

A path is `live:` and a JSON list: the class, a digest or null, the entry of the variable, and the steps from there.
The client in `SERVICES["bank"].client` may have the path `live:["Client", null, "u:7", "['bank']", ".client"]`.
The next worker follows these steps from its own variable, and so finds its own client. A step into a list has the
position and the traits of the member, as in `#1 0c5e7a41` (`state/list_members.py`). *Traits* are digests of the texts
that distinguish the member from the rest of the list. A variable is *fixed* if no function assigns it.

When the heap writes a row, it asks `name_of` whether to store a path instead of the object, and `original_of` for the
path of an instance that is stored by value. When another worker loads the row, `at` follows the path. If it leads to no
such object, the run gets a placeholder of the class `Absent`.
"""

from __future__ import annotations

import contextlib
import enum
import functools
import gc
import hashlib
import importlib
import inspect
import itertools
import json
import logging
import sys
import weakref
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from types import MappingProxyType, MethodType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple, cast

from littlehorse._text.class_names import FROZEN_MODULE, stable_module_name
from littlehorse._text.stored_modules import present_module
from littlehorse._values.classes import is_pydantic_model
from littlehorse.durable.format.bundle import LIBRARY_FILE, WORKER_SUPPLIED_PARAMETERS, Bundle
from littlehorse.durable.format.units import StoredUnit, unit_entry
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.state.instances import described, is_plain_instance
from littlehorse.durable.state.list_members import REQUIRED, MemberIndex, Traits, traits_of
from littlehorse.durable.state.placeholders import Absent
from littlehorse.durable.state.shapes import BY_CLASS, NotStorable

WORKER_PATH_PREFIX = "live:"
_CALL = "()"
"""The step of a path that calls a cached function."""

_MAPPINGS = (dict, defaultdict, OrderedDict, Counter, MappingProxyType)
_SEQUENCES = (list, tuple, deque)
_DATA = frozenset((*_MAPPINGS, *_SEQUENCES, set, frozenset, bytearray, SimpleNamespace))
_SCALARS = (type(None), bool, int, float, str, bytes)
_CACHE = type(functools.cache(len))
_MEMBERS_MAX = 1_000
"""Number of the members of one variable, and of the results of one cache, that an activation looks at."""


_Binding = tuple[Any, str]
"""The namespace of a variable, and its name there."""


class _InVariable(NamedTuple):
    """An object with the steps that lead to it from a variable. Holding the object keeps its id valid."""

    value: object
    entry: str
    steps: tuple[str, ...] = ()


class _InCache(NamedTuple):
    """An object that only the cache of a function has. No other worker can find it."""

    value: object
    function: str


_Reachable = dict[int, _InVariable | _InCache]


class MissingVariable(Fault):
    """A run needs a worker-supplied object that this worker lacks. Another worker may have it."""


def module_named(name: str) -> ModuleType:
    """Returns a module by its stable name, which it may not have in this process."""
    return importlib.import_module(local_module_name(present_module(name)))


def local_module_name(name: str) -> str:
    """Returns the name that a module has in this process, given its stable name."""
    if name in sys.modules:
        return name
    stem = name.rpartition(".")[2]
    similar = (key for key in list(sys.modules) if key.rpartition(".")[2] in (stem, "__main__", "__mp_main__"))
    return next((key for key in similar if stable_module_name(key) == name), name)


def signature_of(value: Any) -> inspect.Signature | None:
    """Returns the signature of a function or a class; None for anything else."""
    try:
        return inspect.signature(value) if isinstance(value, type) or inspect.isfunction(value) else None
    except ValueError:  # a class with a built-in constructor
        return None


def parameters_of(signature: inspect.Signature) -> list[list[str]]:
    """Returns the names of the positional parameters, and the names of the keyword-only parameters."""
    kinds = {name: each.kind for name, each in signature.parameters.items()}
    positional = [name for name, kind in kinds.items() if kind <= inspect.Parameter.POSITIONAL_OR_KEYWORD]
    return [positional, [name for name, kind in kinds.items() if kind is inspect.Parameter.KEYWORD_ONLY]]


def is_settings_class(value: object) -> bool:
    """Returns whether a value is a class of pydantic-settings, whose arguments come from the environment."""
    bases = cast(type, value).__mro__ if issubclass(type(value), type) else ()  # `isinstance` would load a proxy
    return any(base.__name__ == "BaseSettings" for base in bases)


def needed_settings(cls: object, removed: Iterable[str], bundle: Bundle) -> set[str]:
    """Returns the `removed` parameters of a settings class that a version's code still names.

    A name that the class now has as an attribute, such as a property, is not missing.
    """
    library = {entry for entry, lines in bundle.lines["units"].items() if lines["file"] == LIBRARY_FILE}
    units = [unit for index, unit in enumerate(bundle.code["units"]) if unit_entry(index) not in library]
    code = json.dumps(units).lower()  # a parameter may be the alias `FEE` of the field `fee`
    return {name for name in removed if json.dumps(name).lower() in code and not hasattr(cls, name)}


def missing_parameters(bundle: Bundle) -> Iterator[str]:
    """Yields a reason for each worker-supplied function with fewer parameters than at its deployment (03/E-1541)."""
    for path, (positional, named) in bundle.lines.get(WORKER_SUPPLIED_PARAMETERS, {}).items():
        module, _, name = path.rpartition(".")
        try:
            value = vars(module_named(module)).get(name)
        except ImportError, ValueError:  # a run that uses it reports that
            continue
        signature = signature_of(value)
        if signature is None or any(
            it.kind in (it.VAR_POSITIONAL, it.VAR_KEYWORD) for it in signature.parameters.values()
        ):
            continue
        if signature.parameters.keys() < (expected := {*positional, *named}):
            missing = expected - signature.parameters.keys()
            if is_settings_class(value):
                missing = needed_settings(value, missing, bundle)
            if missing:
                yield f"its {path} has no parameter {min(missing)}"


def _first(items: Iterable[Any]) -> list[Any]:
    """Returns the first `_MEMBERS_MAX` items, which bounds the cost of inspecting a large object."""
    return list(itertools.islice(items, _MEMBERS_MAX))


def _per_activation[T](compute: Callable[[Any], T], container: object) -> T:
    """Returns `compute(container)`, cached for the activation, because a run may hold every member of the container."""
    key = compute, id(container)
    if key not in scope.paths:
        scope.paths[key] = container, compute(container)  # the id must stay valid
    return cast(T, scope.paths[key][1])


def _cached_results(function: object) -> Iterator[object]:
    """Yields the results that `functools.cache` or `lru_cache` keeps, among other objects of the cache."""
    parts = _first(gc.get_referents(function))
    tables = [part for part in parts if type(part) is dict and part is not vars(function)]
    arguments = {id(key) for table in tables for key in _first(table)}
    # A cache with a size refers to its arguments and results itself; any other has them only in its table.
    yield from (part for part in parts if id(part) not in arguments and part is not vars(function))
    yield from (result for table in tables for result in _first(table.values()))


def _class_data(cls: object) -> dict[str, object]:
    """Returns the public attributes of a class that are neither methods nor other descriptors."""
    public = ((name, member) for name, member in _first(vars(cls).items()) if not name.startswith("_"))
    return {name: member for name, member in public if not hasattr(type(member), "__get__")}


def _is_bare_model(value: object) -> bool:
    """Returns whether a value is a Pydantic model class with only fields, so that the class holds no settings."""
    if not issubclass(type(value), type) or not is_pydantic_model(cast(type, value)):
        return False
    return not vars(value).get("__class_vars__") and _class_data(value).keys() <= {"model_config"}


def _has_parameters(function: functools._lru_cache_wrapper[object]) -> bool:
    signature = signature_of(function.__wrapped__)
    return signature is None or bool(signature.parameters)


class _CacheClear:
    """The `cache_clear` of a function that versions have copied. It clears the caches of the copies too."""

    def __init__(self, original: functools._lru_cache_wrapper[object]) -> None:
        self.functions = weakref.WeakValueDictionary({id(original): original})

    def __call__(self) -> None:
        for reference in self.functions.valuerefs():  # a list, because another thread may load a version
            if (function := reference()) is not None:
                type(function).cache_clear(function)


def clear_with_original(copy: functools._lru_cache_wrapper[object]) -> None:
    """Gives a frozen function under `lru_cache` and the worker's function of that name a common `cache_clear`."""
    module = getattr(sys.modules.get(copy.__module__), FROZEN_MODULE, copy.__module__)
    variables = getattr(sys.modules.get(local_module_name(module)), "__dict__", {})
    original = variables.get(vars(copy).get("__qualname__"))
    if type(original) is not _CACHE:
        return
    clear = vars(original).setdefault("cache_clear", _CacheClear(original))
    if isinstance(clear, _CacheClear):
        clear.functions[id(copy)] = copy
        vars(copy)["cache_clear"] = clear


def _digest(value: Any) -> str:
    """Returns a digest of an instance's scalar attributes, which shows whether a path still leads to that instance."""
    simple = sorted(it for it in _first(getattr(value, "__dict__", {}).items()) if type(it[1]) in _SCALARS)
    return hashlib.sha256(ascii(simple).encode()).hexdigest()[:16]


class WorkerSuppliedVariables:
    """The variables of the worker's own program that frozen code uses, as `_live_[entry]`."""

    def __init__(self, units: list[StoredUnit], bindings: Mapping[str, _Binding]) -> None:
        self._units = {unit_entry(index): unit for index, unit in enumerate(units) if unit["kind"] == "live"}
        self._bindings = dict(bindings)
        self._is_complete = False
        """Whether `_find_all` has looked up every variable. Until then, each is looked up when it is first used."""
        self._class_entries: dict[int, str] = {}
        """Where each class was found last time, by its id."""
        self._data = set(_DATA)
        """The classes that are known to be stored by value. `is_data` adds the records of the project."""
        self.classes: set[int] = set()
        """The ids of the frozen classes."""
        self.caches: dict[str, object] = {}
        """The frozen functions that keep their results, by their entries."""

    def _find(self, entry: str) -> _Binding | None:
        if entry not in self._bindings:
            module, name = self._units[entry]["module"], self._units[entry]["name"]
            with contextlib.suppress(ImportError, ValueError):
                if name in (namespace := vars(module_named(module))):
                    self._bindings[entry] = namespace, name
            if self._units[entry].get("is_logger"):
                self._bindings.setdefault(entry, ({name: logging.getLogger(module)}, name))
        return self._bindings.get(entry)

    def _binding(self, entry: str) -> _Binding:
        if (binding := self._find(entry)) is None:
            advice = "Keep it until the runs that use it have ended"
            raise MissingVariable(f"The worker's code has no {self._label(entry)}. {advice}")
        return binding

    def holds(self, cls: type) -> bool:
        """Returns whether one of the variables holds an instance of a class."""
        bindings = filter(None, map(self._find, self._units))
        return any(name in namespace and issubclass(type(namespace[name]), cls) for namespace, name in bindings)

    def may_hold_settings(self) -> bool:
        """Returns whether any variable is more than a logger, or a model whose class has no data of its own."""
        for entry, unit in self._units.items():
            namespace, name = self._find(entry) or ({}, "")
            if "is_logger" not in unit and not (name in namespace and _is_bare_model(namespace[name])):
                return True
        return False

    def _label(self, entry: str) -> str:
        return "{module}.{name}".format_map(self._units[entry])

    def __getitem__(self, entry: str) -> Any:
        namespace, name = self._binding(entry)
        try:
            return namespace[name]
        except KeyError:
            raise NameError(f"name {name!r} is not defined", name=name) from None

    def __setitem__(self, entry: str, value: Any) -> None:
        namespace, name = self._binding(entry)
        namespace[name] = value

    def _find_all(self) -> None:
        for entry in self._units:
            self._find(entry)
        self._is_complete = True

    def items(self) -> list[tuple[str, Any]]:
        """Returns the entries of the variables that the worker has, with their present values."""
        if not self._is_complete:
            self._find_all()
        bindings = list(self._bindings.items())
        return [(entry, namespace[name]) for entry, (namespace, name) in bindings if name in namespace]

    def fixed_values(self) -> dict[str, object]:
        """Returns the values of the variables that no function assigns, by their entries."""
        return {entry: value for entry, value in self.items() if "is_rebound" not in self._units[entry]}

    def _all_caches(self) -> dict[str, functools._lru_cache_wrapper[object]]:
        return {entry: value for entry, value in (*self.caches.items(), *self.items()) if type(value) is _CACHE}

    def contents(self) -> Iterator[object]:
        """Yields the values of the variables, the data in the classes among them, and the results in caches."""
        for _, value in self.items():
            if issubclass(type(value), type):
                yield from _class_data(value).values()
            else:
                yield value
        yield from (list(_cached_results(function)) for function in self._all_caches().values())

    def _suppliers(self) -> dict[str, functools._lru_cache_wrapper[object]]:
        """Returns the cached functions without parameters, such as `get_settings`, by their entries."""
        return {entry: cache for entry, cache in self._all_caches().items() if not _has_parameters(cache)}

    def _supplier_of(self, value: object) -> str | None:
        for entry, function in self._suppliers().items():
            if any(result is value for result in _cached_results(function)):
                return entry
        return None

    def _is_cached_instance(self, value: object) -> bool:
        """Returns whether an object is reachable only through a cache, and equals only itself, unlike any copy."""
        cls = type(value)
        if cls in BY_CLASS or cls.__eq__ is not object.__eq__ or issubclass(cls, (BaseException, enum.Enum)):
            return False
        return isinstance(self._reachable().get(id(value)), _InCache)

    def _entry_of(self, value: Any) -> str | None:
        """Returns the entry of a variable that has this object, and that no function assigns."""
        if not self._is_complete:
            self._find_all()
        for entry, (namespace, name) in list(self._bindings.items()):
            if name in namespace and namespace[name] is value and "is_rebound" not in self._units[entry]:
                return entry
        return None

    def entry_of_class(self, cls: type) -> str | None:
        """Returns the entry of the variable that holds a class, or None.

        The row of every instance names its class, so the previous answer for the class is checked first.
        """
        if (entry := self._class_entries.get(id(cls))) is not None:
            namespace, name = self._bindings[entry]
            if name in namespace and namespace[name] is cls:
                return entry
        if (entry := self._entry_of(cls)) is not None:
            self._class_entries[id(cls)] = entry
        return entry

    def _is_own(self, cls: type) -> bool:
        return id(cls) in self.classes or self._entry_of(cls) is not None

    def is_data(self, cls: type) -> bool:
        """Returns whether a class is a container or a record of the project."""
        if cls in self._data:
            return True
        if cls is MethodType:  # a quick answer, since every `gather` stores a bound method
            return False
        marks = ("_fields", "__dataclass_fields__", "__attrs_attrs__", "__pydantic_fields__")
        is_record = cls.__eq__ is not object.__eq__ and any(hasattr(cls, mark) for mark in marks)  # type: ignore[comparison-overlap]
        if is_record and not is_settings_class(cls) and self._is_own(cls):
            self._data.add(cls)
        return cls in self._data

    def _members(self, owner: Any) -> dict[str, Any]:
        """Returns the members of a container or of an object of the project, by the steps that lead to them.

        Other objects have no members here, so a stored path cannot lead into a library.
        """
        cls = type(owner)
        if cls in _MAPPINGS:
            keys = (*_SCALARS, enum.Enum)
            return {f"[{key!r}]": it for key, it in _first(owner.items()) if issubclass(type(key), keys)}
        if cls in _SEQUENCES:
            return {f"#{index}": it for index, it in enumerate(_first(owner))}
        if cls is SimpleNamespace or self._is_own(owner if issubclass(cls, type) else cls):
            return {f".{name}": it for name, it in _first(getattr(owner, "__dict__", {}).items()) if name[:2] != "__"}
        return {}

    def _reachable(self) -> _Reachable:
        """Returns the objects that the variables lead to, by their ids, as they are at the end of this activation."""
        if self not in scope.paths:
            scope.paths[self] = self._search()
        reachable: _Reachable = scope.paths[self]
        return reachable

    def _search(self) -> _Reachable:
        # If two variables lead to an object, the variable that no function assigns is the better way.
        variables = sorted(self.items(), key=lambda variable: "is_rebound" in self._units[variable[0]])
        found = {id(value): _InVariable(value, entry) for entry, value in reversed(variables)}
        for _, value in variables:
            self._add_members(found[id(value)], found)
        reachable: _Reachable = dict(found)
        for function in self._all_caches().values():
            for result in _cached_results(function):
                reachable.setdefault(id(result), _InCache(result, vars(function).get("__name__", "a function")))
        return reachable

    def _add_members(self, root: _InVariable, found: dict[int, _InVariable]) -> None:
        """Adds what an object contains, breadth first, so that each member gets its shortest path."""
        pending = [root]
        for owner in itertools.islice(pending, _MEMBERS_MAX):
            for step, member in self._members(owner.value).items():
                if type(member) not in _SCALARS and id(member) not in found:
                    found[id(member)] = _InVariable(member, owner.entry, (*owner.steps, step))
                    pending.append(found[id(member)])

    def name_of(self, value: Any) -> str | None:
        """Returns what a row stores instead of an object: the entry of a worker-supplied class, or a path.

        Returns None if the object is stored by value, or if no variable leads to it.
        """
        cls = type(value)
        if cls is Absent:  # it keeps the path, which another worker may be able to follow
            return str(value.name)
        if issubclass(cls, type):
            return self.entry_of_class(value)
        if cls in self._data:
            return None
        # Settings may hold secrets, and a cached instance has an identity, so this test precedes storing by value.
        if (is_settings_class(cls) or self._is_cached_instance(value)) and (supplier := self._supplier_of(value)):
            return WORKER_PATH_PREFIX + json.dumps([cls.__name__, None, supplier, _CALL])
        if hasattr(sys.modules.get(cls.__module__), FROZEN_MODULE) or self.is_data(cls):
            return None
        if (entry := self._entry_of(value)) is not None:
            return WORKER_PATH_PREFIX + json.dumps([cls.__name__, None, entry])
        # The object is not a fixed variable itself, so it gets a path only if the heap cannot store it by value.
        has_form = (cls in BY_CLASS and cls is not object) or issubclass(cls, BaseException)
        if has_form or (is_plain_instance(value) and self._is_own(cls)):
            return None
        found = self._reachable().get(id(value))
        if not isinstance(found, _InVariable):
            return None
        steps = [" ".join([step, *traits.digests]) for step, traits in self._steps_with_traits(found)]
        return WORKER_PATH_PREFIX + json.dumps([cls.__name__, None, found.entry, *steps])

    def _steps_with_traits(self, found: _InVariable) -> Iterator[tuple[str, Traits]]:
        owner = self[found.entry]
        for step in found.steps:
            member = _per_activation(self._members, owner).get(step)
            all_traits = _per_activation(traits_of, owner) if type(owner) in _SEQUENCES else {}
            yield step, all_traits.get(id(member), Traits())
            owner = member

    def _member(self, owner: object, step: str) -> object:
        """Returns what a step leads to, or None. The steps that 0.2.0 has stored have no traits."""
        position, *traits = step.split()
        if type(owner) in _SEQUENCES and position.startswith("#") and traits:
            return _per_activation(MemberIndex, owner).find(traits, int(position[1:]))
        return self._members(owner).get(step)

    def original_of(self, value: Any) -> str | None:
        """Returns the path of an instance that is stored by value. Raises NotStorable for a result in a cache."""
        cls = type(value)
        if cls.__eq__ is not object.__eq__:  # type: ignore[comparison-overlap]
            return None
        found = self._reachable().get(id(value))
        if found is None:
            return None
        if isinstance(found, _InCache):
            raise NotStorable(f"{described(cls)} that the cache of {found.function}() has, and that equals only itself")
        # An assignable variable or a bare position in a list may later hold another instance. A digest detects that.
        may_be_replaced = "is_rebound" in self._units[found.entry]
        steps = []
        for step, traits in self._steps_with_traits(found):
            steps.append(f"{step} {REQUIRED}{' '.join(traits.digests)}" if traits.has_name else step)
            may_be_replaced |= step.startswith("#") and not traits.has_name
        digest = _digest(value) if may_be_replaced else None
        return WORKER_PATH_PREFIX + json.dumps([cls.__name__, digest, found.entry, *steps])

    def at(self, place: str) -> Any:
        """Returns the object at a path; an Absent if this worker has no such object there. Raises LookupError."""
        kind, digest, entry, *steps = json.loads(place.removeprefix(WORKER_PATH_PREFIX))
        if steps == [_CALL]:
            return self._supplied(place, kind, entry)
        namespace, name = self._find(entry) or ({}, "")
        value = namespace[name] if name in namespace else None  # a closure has only `[]`
        for step in steps:
            value = self._member(value, step)
        if type(value).__name__ == kind and (digest is None or digest == _digest(value)):
            return value
        path = "".join(step.split()[0] if step.startswith("#") else step for step in steps)
        return Absent(place, f"the {kind} from {self._label(entry)}{path}")

    def _supplied(self, place: str, kind: str, entry: str) -> object:
        """Calls the cached function of a path. Returns its result, or an Absent after an error or for another class."""
        try:
            value = self._suppliers()[entry]()
        except Exception as error:  # only its class is shown, because its text may quote secret settings
            return Absent(place, f"the {kind} from a cached function ({type(error).__name__})")
        is_same_kind = type(value).__name__ == kind or is_settings_class(type(value))
        return value if is_same_kind else Absent(place, f"the {kind} from a cached function")
