"""Records the content of a library's object that is data, such as a graph or a buffer, and restores it (11/E-6616).

Such an object has no JSON form, and its parts may refer to each other. It is recorded as a table of these parts, each
with its class, its attributes, and its content as a built-in container. None of its own code runs to restore it.

Some parts cannot be recorded: a function, a lock, a client, or an object of an extension module. Such a part is *kept*:
the restored object takes it from the present one, which must have an equal part. So is a part that all runs share,
whose id is in `Surroundings.shared`.
"""

from __future__ import annotations

import hashlib
import json
import pickle
from array import array
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, is_dataclass
from enum import Enum
from functools import cached_property, lru_cache, partial
from io import BytesIO, StringIO
from itertools import chain
from random import Random, SystemRandom
from types import (
    BuiltinFunctionType,
    FunctionType,
    GeneratorType,
    MemberDescriptorType,
    MethodType,
    ModuleType,
    SimpleNamespace,
)
from typing import Any, TypedDict
from xml.etree.ElementTree import Element, ElementTree

from google.protobuf.message import Message
from pydantic import BaseModel

from littlehorse._values.classes import is_installed
from littlehorse.agents.earlier_runs.database_rows import is_django_row, is_query_set, loaded_rows
from littlehorse.agents.recorded_values import _class_named, _name_of, attributes_of, decode, encode_exactly

RECORD_BYTES_MAX = 256 * 1024
"""Size up to which an object is recorded. Each step that changes it stores all of it, together with its result."""

SEARCH_DEPTH_MAX = 4
"""Levels of containers and records in which `holds_data` looks."""

_PARTS = "parts"
"""The only key of a record."""

_WITH_JSON = (list, set, dict, deque, Counter, OrderedDict, defaultdict)
_MUTATORS = ("__setitem__", "append", "add", "clear")
_STORE_WRITERS = ("put", "mset", "add_documents", "upsert")
_INTERFACE_MODULES = ("abc", "collections.abc", "typing")
_TABLE_LIBRARIES = ("numpy", "pandas")
_NAMED = (type, FunctionType, BuiltinFunctionType, MethodType, ModuleType)


class Unrestorable(ValueError):
    """A recorded object has a part that this process cannot supply."""


@dataclass(frozen=True)
class Surroundings:
    """The objects to which data may refer, but which are not its parts."""

    shared: Collection[int] = ()
    """The ids of the objects that all runs share."""

    holders: Sequence[object] = ()
    """The rows that contain the data, the outermost first. Related rows refer back to them."""


_ALONE = Surroundings()


class _Part(TypedDict):
    """An object in the table of a record."""

    kind: str
    attributes: dict[str, object]
    content: list[Any]


@dataclass(frozen=True)
class _Storage:
    """Reads and replaces what a built-in class keeps outside its attributes."""

    read: Callable[[Any], Iterable[object]]
    write: Callable[[Any, list[Any]], object]


def _write_mapping(kind: Any, mapping: object, content: Sequence[object]) -> None:
    kind.clear(mapping)
    for key, item in zip(content[::2], content[1::2], strict=True):
        kind.__setitem__(mapping, key, item)


def _write_defaultdict(mapping: defaultdict[object, object], content: list[Any]) -> None:
    mapping.default_factory, *pairs = content
    _write_mapping(dict, mapping, pairs)


def _write_array(numbers: array[int], content: list[Any]) -> None:
    _, data = content
    del numbers[:]
    numbers.frombytes(data)


def _read_file(file: Any) -> Iterable[object]:
    return () if file.closed else tuple(file.__getstate__()[:-1])  # the last item has the attributes


def _write_file(file: Any, content: list[Any]) -> None:
    if content:
        file.__setstate__((*content, None))
    else:
        file.close()


def _write_element(element: Element, content: list[Any]) -> None:
    element.clear()
    element.tag, element.attrib, element.text, element.tail, *children = content
    element.extend(children)


def _read_dict(mapping: dict[object, object]) -> Iterable[object]:
    return chain.from_iterable(list(dict.items(mapping)))  # a tool in another thread may change it meanwhile


def _read_ordered_dict(mapping: OrderedDict[object, object]) -> Iterable[object]:
    return chain.from_iterable(list(OrderedDict.items(mapping)))


def _read_message(message: Message) -> Iterable[object]:
    return [message.SerializePartialToString(deterministic=True)]


_STORAGES: dict[type, _Storage] = {
    object: _Storage(lambda _: (), lambda *_: None),
    SimpleNamespace: _Storage(lambda _: (), lambda *_: None),
    list: _Storage(list.copy, list.__init__),
    set: _Storage(lambda it: sorted(set.__iter__(it), key=repr), set.__init__),
    dict: _Storage(_read_dict, partial(_write_mapping, dict)),
    OrderedDict: _Storage(_read_ordered_dict, partial(_write_mapping, OrderedDict)),
    defaultdict: _Storage(lambda it: [it.default_factory, *_read_dict(it)], _write_defaultdict),
    deque: _Storage(lambda it: [it.maxlen, *it], lambda it, content: deque.__init__(it, content[1:], content[0])),
    bytearray: _Storage(lambda it: [bytes(it)], lambda it, content: bytearray.__init__(it, *content)),
    array: _Storage(lambda it: [it.typecode, it.tobytes()], _write_array),
    StringIO: _Storage(_read_file, _write_file),
    BytesIO: _Storage(_read_file, _write_file),
    Element: _Storage(lambda it: [it.tag, it.attrib, it.text, it.tail, *it], _write_element),
    Message: _Storage(_read_message, lambda it, content: it.ParseFromString(*content)),
    Random: _Storage(Random.getstate, lambda it, content: Random.setstate(it, tuple(content))),
}

_ALWAYS_DATA = (ElementTree, *(kind for kind in _STORAGES if kind not in (object, SimpleNamespace)))


def _cached[Answer](function: Callable[[type], Answer]) -> Callable[[type], Answer]:
    return lru_cache(maxsize=1024)(function)


@_cached
def is_data(kind: type) -> bool:
    """Returns whether the objects of a class are mutable data that has no JSON form and no declared fields.

    These are the mutable collections of libraries, their stores in memory, and their values that compare by content but
    cannot be hashed.
    """
    if kind in _WITH_JSON or has_declared_fields(kind) or is_table(kind) or issubclass(kind, SystemRandom):
        return False
    if issubclass(kind, _ALWAYS_DATA) or _is_memory_store(kind):
        return True
    bases = [each for each in kind.__mro__[:-1] if each.__module__ not in _INTERFACE_MODULES]
    members = {name for each in bases if is_installed(each) for name in vars(each)}
    is_collection = "__len__" in members and not members.isdisjoint(_MUTATORS)
    is_value = "__eq__" in members and getattr(kind, "__hash__", None) is None
    is_proxy = "__class__" in members  # such as a mock or a lazy object
    return (is_collection or is_value) and not (is_proxy or can_be_closed(kind))


def holds_data(value: object, depth: int = SEARCH_DEPTH_MAX) -> bool:
    """Returns whether a value without a JSON form is a library's data, or a container or a record with such data."""
    kind = type(value)
    if is_data(kind) or is_django_row(kind):
        return True
    if _is_attrs(kind) or kind is SimpleNamespace:  # one with a connection is a client
        return not any(map(is_connection, _state_of(value).values()))
    is_record = has_declared_fields(kind) and not is_installed(kind)
    parts: Any = attributes_of(value) if is_record else value if kind in (*_WITH_JSON, tuple) else ()
    items: Collection[object] = parts.values() if isinstance(parts, dict) else parts
    return depth > 0 and any(holds_data(item, depth - 1) for item in list(items))


def has_declared_fields(kind: type) -> bool:
    """Returns whether a class is a model, a dataclass, a class of attrs or a namespace."""
    return issubclass(kind, BaseModel | SimpleNamespace) or is_dataclass(kind) or _is_attrs(kind)


def is_table(kind: type) -> bool:
    """Returns whether a class is that of an array or a data frame in memory. Those of other libraries may be lazy."""
    is_known = any(_package_of(each) in _TABLE_LIBRARIES for each in kind.__mro__)
    return is_known and hasattr(kind, "__array__") and hasattr(kind, "__setitem__")


def can_be_closed(kind: type) -> bool:
    """Returns whether the objects of a class seem to hold a connection or a file."""
    return any(callable(getattr(kind, name, None)) for name in ("close", "aclose"))


def is_connection(value: object) -> bool:
    """Returns whether an object seems to keep its state outside the process."""
    return can_be_closed(type(value)) and not (is_data(type(value)) or type(value) is GeneratorType)


@_cached
def is_store(kind: type) -> bool:
    """Returns whether a library's class has the methods of a store or a queue, and not those of a client."""
    bases = [each for each in kind.__mro__ if is_installed(each)]
    members = {name for each in bases for name in vars(each)}
    return not (members.isdisjoint(_STORE_WRITERS) or "post" in members or can_be_closed(kind))


def slots_of(value: object) -> dict[str, object]:
    """Returns the attributes of an object that are not in its `__dict__`."""
    return {name: getattr(value, name) for name in _slot_names(type(value)) if hasattr(value, name)}


def ids_of_parts(value: object) -> frozenset[int]:
    """Returns the ids of the objects in a value, which must outlive them."""
    encoder = _Encoder(value, _ALONE)
    encoder.table()
    return encoder.ids()


def encode_data(value: object, around: Surroundings = _ALONE) -> dict[str, object]:
    """Returns the record of an object. That of a large one only shows whether the object has changed."""
    record: dict[str, object] = {_PARTS: _Encoder(value, around).table()}
    text = json.dumps(record)
    return record if len(text) <= RECORD_BYTES_MAX else {_PARTS: hashlib.sha256(text.encode()).hexdigest()}


def is_data_record(encoded: object) -> bool:
    """Returns whether `encode_data` has returned this JSON."""
    return isinstance(encoded, dict) and _PARTS in encoded


def restore_data(record: Any, present: object, around: Surroundings) -> object:
    """Returns a recorded object: `present` itself if it has that class. Raises Unrestorable, without an effect."""
    return _Decoder(record, present, around).restore()


def can_restore_data(record: object, present: object) -> bool:
    """Returns whether `restore_data` would succeed for an object without shared parts."""
    try:
        _Decoder(record, present, _ALONE)
    except Unrestorable:
        return False
    return True


class _Encoder:
    """Lists the parts of an object. `kept` has the others, by what identifies them in any process."""

    def __init__(self, root: object, around: Surroundings) -> None:
        self._root = root
        self._shared = around.shared
        self._holders = {id(each): number for number, each in enumerate(around.holders)}
        self._objects: list[object] = []
        self._numbers: dict[int, int] = {}
        self._modules: set[str] = set()
        """The modules that define the data so far."""
        self.kept = defaultdict[str, list[object]](list)

    def table(self) -> list[object]:
        """Returns the number of the kept parts of each kind, the reference to the root, and all parts."""
        table = [self._reference(self._root)]
        for value in self._objects:  # the list grows meanwhile
            attributes = {name: self._reference(item) for name, item in _state_of(value).items()}
            content = [self._reference(item) for item in _storage_of(type(value)).read(value)]
            table.append(_Part(kind=_name_of(type(value)), attributes=attributes, content=content))
        return [{key: len(same) for key, same in self.kept.items()}, *table]

    def ids(self) -> frozenset[int]:
        """Returns the ids of all parts that `table` has found."""
        return frozenset([*self._numbers, *(id(each) for same in self.kept.values() for each in same)])

    def _reference(self, value: Any) -> object:
        kind = type(value)
        if value is None or kind in (str, int, bool):
            return value
        if kind in (tuple, frozenset):
            items = value if kind is tuple else sorted(value, key=repr)
            return {kind.__name__: [self._reference(item) for item in items]}
        if id(value) in self._holders:
            return {"holder": self._holders[id(value)]}
        if id(value) in self._numbers:
            return {"part": self._numbers[id(value)]}
        if kind is MethodType and self._is_part(value.__self__) and _is_method_of_class(value):
            return {"method": [self._reference(value.__self__), value.__name__]}
        if (encoded := _encode_constant(value)) is not None:
            return encoded
        if not self._is_part(value):
            return self._keep(value)
        self._modules |= _modules_of(kind)
        self._numbers[id(value)] = len(self._objects)
        self._objects.append(value)
        return {"part": self._numbers[id(value)]}

    def _is_part(self, value: object) -> bool:
        kind = type(value)
        is_found = value is self._root or _class_named(_name_of(kind)) is kind
        return is_found and id(value) not in self._shared and _can_be_part(kind, self._modules)

    def _keep(self, value: object) -> object:
        if isinstance(value, _NAMED):
            name = getattr(value, "__qualname__", "")
        else:
            name = "shared" if id(value) in self._shared else _digest_of(value)
        key = f"{_name_of(type(value))} {name}"
        same = self.kept[key]
        number = next((number for number, each in enumerate(same) if each is value), len(same))
        if number == len(same):
            same.append(value)
        return {"kept": [key, number]}


class _Decoder:
    """Creates the parts of a record, and resolves their references. Raises Unrestorable."""

    def __init__(self, record: Any, present: object, around: Surroundings) -> None:
        if isinstance(record[_PARTS], str):
            raise Unrestorable(f"it has more than {RECORD_BYTES_MAX:,} bytes")
        kept_counts, root, *parts = record[_PARTS]
        self._holders = around.holders
        encoder = _Encoder(present, around)
        encoder.table()
        self._kept = encoder.kept
        for key, count in kept_counts.items():
            if len(self._kept[key]) != count:
                raise Unrestorable(f"it has a new or changed {key.split()[0].replace(':', '.')}")
        self._objects: list[object] = []
        modules: set[str] = set()
        for number, part in enumerate(parts):
            is_present = root == {"part": number} and _has_layout_of(present, part)
            self._objects.append(present if is_present else _create(part, modules))
            modules |= _modules_of(type(self._objects[-1]))
        self._states = [{name: self._value(item) for name, item in part["attributes"].items()} for part in parts]
        self._contents = [list(map(self._value, part["content"])) for part in parts]
        self._root = self._value(root)

    def restore(self) -> object:
        """Fills the parts, and returns the root."""
        for value, state in zip(self._objects, self._states, strict=True):
            _replace_state(value, state)
        # The last part comes first, so that a key has its content before it is hashed.
        for value, content in reversed(list(zip(self._objects, self._contents, strict=True))):
            _storage_of(type(value)).write(value, content)
        return self._root

    def _value(self, reference: Any) -> Any:
        match reference:
            case {"part": number}:
                return self._objects[number]
            case {"holder": number}:
                if number >= len(self._holders):
                    raise Unrestorable("it refers to a row that is missing")
                return self._holders[number]
            case {"constant": encoded}:
                return decode(encoded)
            case {"float": text}:
                return float(text)
            case {"tuple": items}:
                return tuple(map(self._value, items))
            case {"frozenset": items}:
                return frozenset(map(self._value, items))
            case {"method": [owner, name]}:
                return MethodType(getattr(type(self._value(owner)), name), self._value(owner))
            case {"kept": [key, number]}:
                return self._kept[key][number]
        return reference


def _encode_constant(value: object) -> object:
    """Returns the reference to an immutable value, such as a date; None for anything else."""
    kind = type(value)
    if kind is float:
        return {"float": repr(value)}  # NaN must equal itself
    has_value = kind.__eq__ is not object.__eq__ and getattr(kind, "__hash__", None) is not None
    if not (has_value or issubclass(kind, Enum)) or is_data(kind) or isinstance(value, _NAMED):
        return None
    try:
        return {"constant": encode_exactly(value)}
    except TypeError, ValueError, RecursionError:
        return None


def _digest_of(value: object) -> str:
    """Returns what shows a change of a kept part. It is empty for a resource. Nothing is ever unpickled."""
    is_lazy = is_query_set(type(value)) and None in loaded_rows(value).values()  # pickling would run the query
    if can_be_closed(type(value)) or is_lazy:
        return ""
    try:
        return hashlib.sha256(pickle.dumps(value)).hexdigest()
    except Exception:  # a class refuses to be copied with an exception of its choice
        return ""


def _can_be_part(kind: type, modules: Collection[str]) -> bool:
    """The other classes in the module of a collection are its internals, such as the links of a cache."""
    is_internal = kind.__module__ in modules and not can_be_closed(kind)
    is_known = kind in _WITH_JSON or is_data(kind) or has_declared_fields(kind) or is_internal
    return (is_known or is_django_row(kind)) and _base_of(kind) is not None


def _is_memory_store(kind: type) -> bool:
    """Only its name says that a store has nothing outside the process, so that its attributes may be replaced."""
    return is_store(kind) and any("InMemory" in each.__name__ and is_installed(each) for each in kind.__mro__)


def _modules_of(kind: type) -> set[str]:
    """The entries of a store are defined with its interface."""
    libraries = {each.__module__ for each in kind.__mro__ if (is_data(each) or is_store(each)) and is_installed(each)}
    return libraries - {"builtins"}


def _create(part: _Part, modules: Collection[str]) -> object:
    kind = _class_named(part["kind"])
    if kind is None or not _can_be_part(kind, modules):
        raise Unrestorable(f"the class {part['kind'].replace(':', '.')} is missing")
    if _is_memory_store(kind):
        raise Unrestorable("it has a new store, which other runs may share")
    base: Any = _base_of(kind)
    if base is Message:
        return kind()
    try:
        return base.__new__(kind, *part["content"][:1]) if base is array else base.__new__(kind)
    except TypeError as error:  # it inherits from a class of an extension module
        raise Unrestorable(str(error)) from error


def _has_layout_of(value: object, part: _Part) -> bool:
    has_other_items = isinstance(value, array) and [value.typecode] != part["content"][:1]
    may_be_other_row = is_django_row(type(value))  # another field may still refer to the present one
    return _name_of(type(value)) == part["kind"] and not (has_other_items or may_be_other_row)


def _state_of(value: object) -> dict[str, object]:
    """Leaves out cached properties, which a mere read adds."""
    attributes = _dict_of(value) | slots_of(value)
    kind = type(value)
    return {name: item for name, item in attributes.items() if not isinstance(_member(kind, name), cached_property)}


def _replace_state(value: object, state: dict[str, object]) -> None:
    for name in slots_of(value).keys() - state.keys():
        object.__delattr__(value, name)
    attributes = _dict_of(value)
    attributes.clear()
    for name, item in state.items():
        if name in _slot_names(type(value)):
            object.__setattr__(value, name, item)
        else:
            attributes[name] = item


def _dict_of(value: object) -> dict[str, object]:
    """A message of protobuf would return the attributes of its class."""
    attributes = getattr(value, "__dict__", None)
    return attributes if isinstance(attributes, dict) else {}


def _member(kind: type, name: str) -> object:
    return next((vars(each)[name] for each in kind.__mro__ if name in vars(each)), None)


@_cached
def _slot_names(kind: type) -> list[str]:
    members = (member for each in kind.__mro__ if "__slots__" in vars(each) for member in vars(each).items())
    return [name for name, member in members if isinstance(member, MemberDescriptorType)]


@_cached
def _base_of(kind: type) -> type | None:
    """Returns the class whose storage an object has; None if that belongs to another extension module."""
    if issubclass(kind, Message):
        return Message
    native = (each for each in kind.__mro__ if each in _STORAGES or _has_native_constructor(each))
    return base if (base := next(native)) in _STORAGES else None


def _has_native_constructor(kind: type) -> bool:
    is_static = not kind.__flags__ & (1 << 9)  # the flag marks the classes that are created at run time
    return is_static or isinstance(vars(kind).get("__new__"), BuiltinFunctionType)


def _storage_of(kind: type) -> _Storage:
    return _STORAGES[_base_of(kind) or object]


def _is_method_of_class(method: MethodType) -> bool:
    return getattr(type(method.__self__), method.__name__, None) is method.__func__


def _is_attrs(kind: type) -> bool:
    return hasattr(kind, "__attrs_attrs__")


def _package_of(kind: type) -> str:
    return str(kind.__module__).partition(".")[0]
