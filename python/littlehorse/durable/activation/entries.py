"""Executes the frozen code of a version in modules of its own, and watches the objects that all runs share.

A bundle has one *unit* for each object that the workflow can reach (`format/units.py`). Loading builds the object of
each unit, and binds it to the global names that the *namespaces* list for it. With

    RATES = {"DE": 19}
    def fee(cents): return cents * RATES["DE"] // 100

the *entry* `u:1` may be `fee`, and `u:2` a new dict that is the global `RATES` of a private module. Rows refer to both
by these entries. A unit that needs another one while it is built, as a class needs its base, loads that first.

All runs of the version in this process share the dict. So its content is recorded after loading, and
`Program.changed_constant` finds out whether an activation has changed it.

Objects other than those of the units have entries too:

| Entry | Object |
|---|---|
| `u:2.3` | the part of the constant `u:2` that has row 3 |
| `u:4.total` | a method, an inner class or a watched container of the class `u:4` |
| `rt:Task` | an object of `machine/` |
| `live:[...]` | an object inside a worker-supplied variable (`worker_supplied.py`) |
| `error:[...]` | the stand-in for an exception class that the version does not know |

"Own" has two senses in the names here. `own`, `_own` and `_is_own` concern the code that this worker has compiled from
its program, which may be another version. `own_entry` and `_is_own_class` concern what the loaded version defines.
"""

from __future__ import annotations

import builtins
import contextlib
import dis
import enum
import functools
import gc
import itertools
import json
import sys
import weakref
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping
from types import CodeType, FunctionType, MappingProxyType, ModuleType
from typing import Any, NamedTuple, cast

from littlehorse._connection.debugger import is_debugged
from littlehorse._text.class_names import FROZEN_MODULE
from littlehorse._values.errors import stand_in_class
from littlehorse._values.libraries import LATER_EXCEPTIONS
from littlehorse._values.notes.constants import VersionConstants
from littlehorse.durable.activation.checked_calls import with_checks
from littlehorse.durable.activation.new_fields import with_kept_fields
from littlehorse.durable.activation.new_members import add_new_members
from littlehorse.durable.activation.worker_supplied import (
    WORKER_PATH_PREFIX,
    WorkerSuppliedVariables,
    clear_with_original,
    module_named,
)
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.corrections import CORRECTIONS
from littlehorse.durable.format.functions import STEP_NAME, StoredFunction
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.format.rows import ConstantRows, Settings
from littlehorse.durable.format.trees import codes_of
from littlehorse.durable.format.units import (
    DecoratedUnit,
    DefinitionUnit,
    Entry,
    StoredNamespace,
    StoredUnit,
    unit_entry,
    unit_index,
)
from littlehorse.durable.machine import corrections, recorded_values, runtime
from littlehorse.durable.machine.operations import Definition
from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.policies import renew_strategies
from littlehorse.durable.services.copies import ServiceCopies
from littlehorse.durable.services.names import SEPARATOR, keys_of, names_in
from littlehorse.durable.state.heap import Heap
from littlehorse.durable.state.placeholders import Absent
from littlehorse.durable.state.table import Table
from littlehorse.durable.values.signed import SigningTime, signed_answer
from littlehorse.durable.values.user_tasks import accepting_timedeltas
from littlehorse.worker.calling.activations import CannotExecute

Namespace = dict[str, object]
"""The globals of a module."""

_CONTAINERS = (list, dict, set, deque)
ATOMS = (type(None), bool, int, float, str, bytes, tuple)
"""The immutable types that are stored by value, so that rows never refer to them by an entry."""
_programs = itertools.count(1)
_unused_modules: list[str] = []
"""The names of the modules of programs that were garbage collected. The next load removes them from `sys.modules`. A
finalizer must not do that, because it may interrupt a loop over all modules."""


def _worker_supplied_entries(units: list[StoredUnit]) -> dict[tuple[str, str], Entry]:
    """Returns the entries of the worker-supplied variables, by their modules and names."""
    return {
        (unit["module"], unit["name"]): unit_entry(index) for index, unit in enumerate(units) if unit["kind"] == "live"
    }


def _common_variables(units: list[StoredUnit], own: OwnCode) -> dict[Entry, tuple[Mapping[str, object], str]]:
    """Returns the worker's bindings for the worker-supplied variables that another version shares with its own code."""
    current = _worker_supplied_entries(own.bundle.code["units"])
    return {
        entry: own.variables[current[key]] for key, entry in _worker_supplied_entries(units).items() if key in current
    }


class _SharedDefaultdict(NamedTuple):
    """A defaultdict that all runs share, and that grows when it is read."""

    entry: str
    table: defaultdict[object, object]
    loaded_items: dict[object, object]


class Entries(Table):
    """The objects of a version, by their entries. Creating it executes the frozen code, and raises CannotExecute.

    `own` is the code that this worker has compiled itself. `settings` replace stored values with those of a worker: the
    key `ENTRY` replaces a constant, and `ENTRY.ATTRIBUTE` an attribute of a class (03/E-3312).
    """

    def __init__(
        self, bundle: Bundle, own: OwnCode, shares_classes: bool = True, settings: Settings | None = None
    ) -> None:
        super().__init__(bundle.code["packages"])
        if bundle.code["machine"] > runtime.VERSION:
            raise CannotExecute("This version was deployed with a newer release of littlehorse: upgrade the worker")
        runtime.scope.has_loaded = True
        self.bundle = bundle
        self.facts = bundle.code
        self.settings = settings or {}
        self.is_changed = False
        """Whether a run has changed a constant, so that the version must be loaded again."""
        self.known_lines: dict[tuple[int, int], int] = {}
        """See `Host`."""
        self._own = own
        self.decimal_context = own.decimal_context
        self.own_definitions = own.definitions
        is_own = self._is_own = bundle.code_digest == own.bundle.code_digest
        # The digest of the code does not cover the computed constants, so any client could have stored other ones.
        # For its own code, the worker therefore trusts only the constants that it has computed itself.
        self._trusted = [bundle.code, own.bundle.data if is_own else bundle.data]
        units = self.facts["units"]
        self._worker_supplied = WorkerSuppliedVariables(
            units, own.variables if is_own else _common_variables(units, own)
        )
        # The objects that are loaded. A version with the worker's own code begins with the worker's shared classes.
        self._entries: dict[str, Any] = dict(own.classes) if is_own and shares_classes else {}
        if is_own and shares_classes and own.caches and bundle.data_digest == own.bundle.data_digest:
            self._entries |= own.caches
        self._codes: dict[int, tuple[CodeType, Namespace]] = {}
        self.await_call_sites: dict[tuple[int, int | None], int] = {}
        """The call sites of the awaits in the user's code, by the id of the code object and the next block."""
        self.services = ServiceCopies()
        self._service_names: list[tuple[object, str | None]] = []
        """The copies inside services, each with its entry or None. `_name_objects` applies these names."""
        self._service_members: dict[tuple[str, str], object] = {}
        self._loading: set[Entry] = set()
        """The units that are being built. A unit that needs one of them must not load it again."""
        self._bindings: dict[Entry, list[tuple[Namespace, str]]] = {}
        """The global names of each entry."""
        self._constants: list[object] = []
        """The containers that all runs share."""
        self._originals: list[tuple[str, list[object]]] = []
        """The entry of each container in `_constants`, and the objects that it held after loading."""
        self._defaulting: list[_SharedDefaultdict] = []
        self._class_attributes: list[tuple[type, str]] = []
        number = next(_programs)
        self._modules = [
            self._new_module(f"_littlehorse_{number}_{index}", stored)
            for index, stored in enumerate(self.facts["namespaces"])
        ]
        self.constants = VersionConstants([vars(module) for module in self._modules])
        try:
            self._load()
        except (Exception, Fault) as error:
            raise CannotExecute(
                f"The code of this version cannot be loaded here: {type(error).__name__}: {error}"
            ) from error

    def _new_module(self, name: str, stored: StoredNamespace) -> ModuleType:
        with contextlib.suppress(IndexError):  # other threads take from the list, too
            while True:
                sys.modules.pop(_unused_modules.pop(), None)
        weakref.finalize(self, _unused_modules.append, name)
        module = sys.modules[name] = ModuleType(name)
        del module.__spec__  # in Python 3.15, a traceback warns of one that is None
        vars(module).update(
            {
                FROZEN_MODULE: stored["module"],
                "_rt_": runtime,
                "_live_": self._worker_supplied,
                "__builtins__": builtins,
            }
        )
        vars(module)[CORRECTIONS] = corrections
        return module

    def _load(self) -> None:
        recorded_values.record_uuids()
        shared_classes = dict(self._entries)
        self._bind_names(shared_classes)
        self._build_units()
        self._complete_definitions(shared_classes)
        self._name_objects()
        self._extend_library()
        for module in self._modules:
            self.names |= {id(checked): self.names[id(plain)] for plain, checked in with_checks(vars(module))}
        self.main: Any = self.entry(self.facts["main"])
        self.signature: Definition = self._value(self.facts["signature"], "signature")
        self.types = {name: self._value(rows, f"type.{name}") for name, rows in self.facts["types"].items()}
        validated = self.facts.get("validated", {})
        self.validated = {name: self._value(rows, f"validated.{name}") for name, rows in validated.items()}
        self._share_defaults()
        self.has_constants = bool(self._constants or self._defaulting or self._class_attributes)
        """Whether all runs share objects that they could change."""
        self._class_dicts = [vars(cls) for cls, _ in self._class_attributes]
        self._attribute_names = [name for _, name in self._class_attributes]
        # `_share` has recorded only empty contents, because loading may still change the containers.
        self._unchanged = self._shared_parts()
        self._defaulting = [it._replace(loaded_items=dict(it.table)) for it in self._defaulting]
        self._originals = [
            (name, gc.get_referents(constant))
            for (name, _), constant in zip(self._originals, self._constants, strict=True)
        ]

    def _bind_names(self, shared_classes: Mapping[Entry, object]) -> None:
        """Lists the global names of all entries, and defines those whose objects exist already."""
        for module, stored in zip(self._modules, self.facts["namespaces"], strict=True):
            for name, entry in stored["names"].items():
                self._bindings.setdefault(entry, []).append((vars(module), name))
        for entry in self._bindings:
            if entry == "rt:scope":
                self._define(entry, runtime.scope)
            elif entry.startswith("rt:"):
                self._define(entry, self.entry(entry))
        for entry, cls in shared_classes.items():
            self._define(entry, cls)

    def _build_units(self) -> None:
        # A unit is listed before the units that it needs, so they are built backwards. All imports come first, because
        # a string annotation may need an import that no unit lists as a dependency.
        backwards = reversed(list(enumerate(self.facts["units"])))
        for index, unit in sorted(backwards, key=lambda numbered: numbered[1]["kind"] != "import"):
            if unit["kind"] != "live" or unit_entry(index) in self._bindings:
                self.own_entry(unit_entry(index))

    def _complete_definitions(self, shared_classes: Mapping[Entry, object]) -> None:
        """Sets the attributes that functions and classes got after their definition, and watches class attributes."""
        for index, unit in enumerate(self.facts["units"]):
            if unit["kind"] != "function" and unit["kind"] != "class":
                continue
            entry = unit_entry(index)
            for name, attribute in unit.get("attributes", {}).items():
                setattr(self._entries[entry], name, self.entry(attribute))
            if unit["kind"] == "class" and "watched" in unit and self._entries[entry] is not shared_classes.get(entry):
                self._watch(entry, unit["watched"])

    def _name_objects(self) -> None:
        """Lets rows refer to the objects of the units, and tells `_worker_supplied` which classes are frozen."""
        self.names |= {id(value): entry for entry, value in self._entries.items() if not isinstance(value, ATOMS)}
        self._worker_supplied.classes = {
            id(value) for entry, value in self._entries.items() if self._is_own_class(entry, value)
        }
        units = enumerate(self.facts["units"])
        cached = [unit_entry(index) for index, unit in units if unit["kind"] == "decorated" and unit["options"]]
        self._worker_supplied.caches = {entry: self._entries[entry] for entry in cached}
        for copy, name in self._service_names:
            if name is None:
                self.names.pop(id(copy), None)
            else:
                self.names[id(copy)] = name
                self._entries[name] = copy
                self._service_members |= dict.fromkeys(keys_of(name), copy)

    def _extend_library(self) -> None:
        """Lets the frozen `ask` accept timedeltas as well as seconds, and `ask_signed` bind and return its values.

        Changing the functions in `library/` instead would change the digest of every version that calls them.
        """
        for module, stored in zip(self._modules, self.facts["namespaces"], strict=True):
            names = stored["names"] if stored["module"].startswith("littlehorse.durable.library.") else ()
            if "reminder_delays" in names:
                vars(module)["reminder_delays"] = accepting_timedeltas(module.reminder_delays)
            if "signed_answer" in names:
                vars(module)["signed_answer"] = _answer_with_values

    def _share_defaults(self) -> None:
        """Watches the containers that are defaults of coroutine functions, such as the list of `seen=[]`."""
        for entry, value in list(self._entries.items()):
            if type(value) is not FunctionType:
                continue
            stored = self.function(value.__code__)
            if stored is None or stored.get("kind") != "Coroutine":
                continue
            defaults = (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
            for index, default in enumerate(defaults):
                if isinstance(default, _CONTAINERS):
                    self._share({f"{entry}.{index}": default})

    def _apply_settings(self, entry: Entry, cls: object) -> None:
        """Applies the `settings` to the attributes of a class that was just built, before a default can read them."""
        for key, rows in self.settings.items():
            owner, _, name = key.partition(".")
            if owner == entry and name and cls is not self._own.classes.get(entry):
                setattr(cls, name, self._value(rows, key))

    def _watch(self, entry: Entry, names: list[str]) -> None:
        """Lets `changed_constant` notice if a run assigns or mutates these attributes of a frozen class."""
        cls = self._entries[entry]
        for name in names:
            self._class_attributes.append((cls, name))
            value = vars(cls).get(name)
            if isinstance(value, _CONTAINERS):
                self._share({f"{entry}.{name}": value})

    def _share(self, objects: Mapping[Entry, object]) -> None:
        """Names objects that all runs share, so that rows refer to them, and watches those that could change."""
        self._entries |= objects
        # No workflow changes the options of a task in place. Without them, most versions have nothing to watch.
        definitions = [value for value in objects.values() if type(value) is Definition]
        options = {id(option) for definition in definitions for _, option in definition.options}
        for name, value in objects.items():
            self.names[id(value)] = name
            if id(value) in options:
                continue
            if type(value) is defaultdict:
                self._defaulting.append(_SharedDefaultdict(name, value, {}))
                continue
            if isinstance(value, _CONTAINERS):
                self._constants.append(value)
            elif hasattr(value, "__dict__") and not (callable(value) or _caches(value)):
                self._constants.append(vars(value))
            else:
                continue
            self._originals.append((name, []))

    def _shared_parts(self) -> list[object]:
        """Returns all objects that the watched containers and class attributes hold now, to compare by identity."""
        attributes = map(MappingProxyType.get, self._class_dicts, self._attribute_names)
        return [*gc.get_referents(*self._constants), *attributes]

    def _define(self, entry: Entry, value: object) -> object:
        """Binds the global names of an entry. The methods and inner classes of a frozen class get entries too."""
        for namespace, name in self._bindings.get(entry, ()):
            namespace[name] = value
        if not entry.startswith("rt:"):
            self._entries[entry] = value
        if self._is_own_class(entry, value):
            self._apply_settings(entry, value)
            for name, member in vars(value).items():
                function = member.__func__ if type(member) in (classmethod, staticmethod) else member
                if issubclass(type(function), (FunctionType, type)):
                    self._entries[f"{entry}.{name}"] = function
        return value

    def _is_own_class(self, entry: Entry, value: object) -> bool:
        is_class = isinstance(value, type) and entry.startswith("u:") and entry[2:].isdigit()
        return is_class and self.facts["units"][unit_index(entry)]["kind"] != "import"

    def fixes_class(self, name: str) -> bool:
        """See `Table`."""
        number = name.partition(".")[0].removeprefix("u:")
        return number.isdigit() and self.facts["units"][int(number)]["kind"] not in ("import", "live", "generic")

    def own_entry(self, name: str) -> Any:
        """Returns an entry of the version's table, and loads it first if necessary. Raises LookupError."""
        if name in self._entries:
            return self._entries[name]
        if name.startswith(WORKER_PATH_PREFIX):
            return self._worker_supplied.at(name)
        if name.startswith("error:"):
            return self._error_class(name)
        if name.startswith("u:") and name.count(SEPARATOR) > 1:
            return self._service_member(name)
        if not (name.startswith("u:") and name[2:].isdigit()) or name in self._loading:
            raise LookupError(f"the version has no entry {name}")
        unit = self.facts["units"][unit_index(name)]
        if unit["kind"] == "live" and name not in self._bindings:
            return self._worker_supplied[name]
        self._loading.add(name)
        try:
            return self._define(name, self._built(name, unit))
        finally:
            self._loading.remove(name)

    def _built(self, entry: Entry, unit: StoredUnit) -> object:
        if "after" in unit and unit["after"] not in self._loading:
            self.own_entry(unit["after"])
        match unit["kind"]:
            case "generic":
                origin, arguments = self._value(unit["rows"], entry)
                return origin[arguments]
            case "import":
                return _imported(unit["module"], unit["path"])
            case "live":
                return self._worker_supplied[entry]
            case "member":
                return getattr(self.entry(unit["owner"]), unit["name"])
            case "value" if "service" in unit:
                return self._service(
                    entry, self._worker_supplied[unit["service"]], self._value(unit["rows"], f"{entry}.code")
                )
            case "value":
                return self._value(self.settings.get(entry) or unit.get("rows") or self.bundle.data[entry], entry)
            case "decorated":
                return self._decorated(entry, unit)
            case _:
                return self._executed(entry, unit)

    def _service(self, entry: Entry, original: object, frozen: Mapping[str | None, object]) -> object:
        """Returns a copy of a worker's object, such as an agent, in which the project's functions are the frozen ones.

        `durable/services/copies.py` calls such an object a *service*, and explains the copy.
        """
        by_position = self.services.copy(original, entry, frozen)
        if by_position[entry] is not original:
            self._share(by_position)  # the rows of 0.2.0 have these names
        copies = self.services.by_original
        self._service_names += [(copies[id(value)], name) for value, name in names_in(original, entry, copies, frozen)]
        return by_position[entry]

    def _service_member(self, name: str) -> object:
        """Returns this worker's counterpart of an object inside a service, or an Absent if there is none."""
        for key in keys_of(name):
            if key in self._service_members:
                return self._service_members[key]
        advice = "Keep a worker with the earlier settings until the run has ended"
        service = self.facts["units"][unit_index(name.partition(".")[0])].get("name")
        return Absent(name, f"a {name.rpartition(SEPARATOR)[2]} from an earlier content of {service}", advice)

    def _decorated(self, entry: Entry, unit: DecoratedUnit) -> object:
        decorator = self._callable(unit["decorator"])
        if "rows" in unit:
            function, args, kwargs = self._value(unit["rows"], entry)
            decorator = decorator(function)(*args, **kwargs)
        if unit["options"]:
            decorator = decorator(**unit["options"])
        decorated = decorator(self.entry(unit["function"]))
        if unit["options"]:
            clear_with_original(decorated)
        return decorated

    def _callable(self, entry: Entry) -> Any:
        """Returns the function of an entry after loading the globals that it uses, so that it can be called at once."""
        unit = self.facts["units"][unit_index(entry)]
        if "namespace" in unit:
            for needed in self.facts["namespaces"][unit["namespace"]]["names"].values():
                if needed not in self._loading and needed.startswith("u:"):
                    self.own_entry(needed)
        return self.own_entry(entry)

    def _value(self, rows: ConstantRows, entry: Entry) -> Any:
        """Builds a constant. Each of its parts that has a row gets an entry."""
        heap = Heap(self)
        (value,) = heap.load(dict(enumerate(rows, 1)))
        renew_strategies(self.packages, heap.objects)
        parts = {number: part for number, part in heap.objects().items() if number > 1 and not isinstance(part, ATOMS)}
        self._share({f"{entry}.{number}": part for number, part in parts.items()})
        return value

    def _executed(self, entry: Entry, unit: DefinitionUnit) -> object:
        """Executes the `def` or `class` statement of a unit, and returns the object that it defines."""
        located = self.bundle.lines["units"][entry]
        namespace = vars(self._modules[unit["namespace"]])
        is_workflow = entry == self.facts["main"] and self.facts["main_step"] is not None
        compiled = codes_of(
            unit["tree"], located["file"], located["lines"], unit["is_lazy"], is_debugged(), is_workflow
        )
        definition, *further = [self._renamed(code, namespace, compiled.numbers) for code in compiled.statements]
        if unit["kind"] == "class":
            self._load_names_of_annotations(definition)
        defined: dict[str, Any] = {}
        self._exec(definition, namespace, defined)
        _, value = defined.popitem()
        if "qualname" in unit:
            value.__name__ = unit.get("name", value.__name__)
            value.__qualname__ = unit["qualname"]
        if isinstance(value, enum.EnumType) and not self._is_own:
            add_new_members(cast(type[enum.Enum], value), namespace[FROZEN_MODULE])
        self._define(entry, value)
        for code in further:
            self._exec(code, namespace, {})
        return value

    def _load_names_of_annotations(self, statement: CodeType) -> None:
        """Loads what the annotations of a class name, if they call something, as in `AfterValidator(check)`.

        Python gives such a call a ForwardRef for a missing name instead of raising NameError, and the result keeps it.
        """
        for code in _codes_in(statement):
            if code.co_name == "__annotate__" and any(step.opname.startswith("CALL") for step in dis.Bytecode(code)):
                for name in (name for inner in _codes_in(code) for name in inner.co_names):
                    for entry in self._unloaded_entries(name):
                        with contextlib.suppress(NameError, LookupError):  # it needs this class, as a subclass does
                            self.entry(entry)

    def _exec(self, code: CodeType, namespace: Namespace, defined: Namespace) -> None:
        """Executes a statement. After a NameError, it loads the units with the missing name, and tries again."""
        while True:
            try:
                return exec(code, namespace, defined)
            except NameError as error:
                missing = self._unloaded_entries(error.name)
                if not any(entry.startswith("u:") for entry in missing):
                    raise
                for entry in missing:
                    self.entry(entry)

    def _unloaded_entries(self, global_name: str | None) -> list[Entry]:
        """Returns the entries with this name in any namespace whose loading has not begun."""
        return [
            entry
            for entry, places in self._bindings.items()
            if entry not in self._entries
            and entry not in self._loading
            and any(name == global_name for _, name in places)
        ]

    def _renamed(
        self, code: CodeType, namespace: Namespace, numbers: dict[int, int], outer: CodeType | None = None
    ) -> CodeType:
        """Returns a code object in which each step has the name of its function, so that tracebacks show that name.

        It also registers every frozen function inside the code under its number.
        """
        number = numbers.get(id(code))
        qualname = code.co_qualname
        if outer is not None and code.co_name == STEP_NAME:
            qualname = outer.co_qualname
        if outer is not None and (code.co_name == STEP_NAME or code.co_name.startswith("_comprehension")):
            code = code.replace(co_name=outer.co_name)
        constants = tuple(
            self._renamed(constant, namespace, numbers, code) if isinstance(constant, CodeType) else constant
            for constant in code.co_consts
        )
        code = code.replace(co_consts=constants, co_qualname=qualname.replace(f".{STEP_NAME}.<locals>", ""))
        if number is not None:
            self._add_function(number, code, namespace)
        return code

    def _add_function(self, number: int, code: CodeType, namespace: Namespace) -> None:
        if number in self._codes:
            return
        self._codes[number] = code, namespace
        self.code_numbers[id(code)] = number
        function = self.facts["functions"][number]
        if function.get("is_tracked"):
            self.tracked_codes.add(id(code))
        for pc, site in function.get("sites", {}).items():
            if (place := site.get("place")) is not None:
                self.await_call_sites[id(code), int(pc)] = place

    def _error_class(self, entry: Entry) -> type:
        """Makes the class that `Program.stand_in_class` has described in an entry."""
        name, base_names, replaced = json.loads(entry.removeprefix("error:"))
        bases = tuple(map(self.entry, base_names))
        if not all(issubclass(base, BaseException) for base in bases):
            raise LookupError(f"{name} is no exception")
        cls: type = self._entries.setdefault(entry, stand_in_class(name, bases, replaced))
        self.names[id(cls)] = entry
        return cls

    def code(self, number: int) -> tuple[CodeType, Namespace]:
        """Returns a function of the frozen code with its globals. Raises LookupError."""
        return self._codes[number]

    def function(self, code: CodeType) -> StoredFunction | None:
        """Returns what the bundle says about a function; None if the function is not frozen."""
        number = self.code_number(code)
        return None if number is None else self.facts["functions"][number]


def _answer_with_values(answer: object, user: str, actor: str, time: SigningTime) -> object:
    return signed_answer(answer, user, actor, time, runtime.scope.host.bind_signature(user, answer))


def _codes_in(code: CodeType) -> Iterator[CodeType]:
    """Yields a code object, and those inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes_in(constant)


def _imported(module: str, path: str) -> object:
    try:
        imported = functools.reduce(getattr, filter(None, path.split(".")), module_named(module))
        return with_kept_fields(recorded_values.with_recording(imported))
    except ImportError:
        if (module, path) not in LATER_EXCEPTIONS:
            raise
        return type(path, (Exception,), {"__module__": module})  # this release of its library never raises it


def _caches(value: object) -> bool:
    """Returns whether an object has a `cached_property`, so that merely reading it may change its `__dict__`."""
    members = (member for base in type(value).__mro__ for member in vars(base).values())
    return any(isinstance(member, functools.cached_property) for member in members)
