"""Passes the objects whose class has no encoding, so that they behave like the original or raise an error (03/E-3101).

The JSON of such an object is that of a simpler value: a plain `str` or `dict` for a subclass of these, or the public
attributes of a library's object. Handing that simpler value to the receiver would give silently wrong answers. For
example, a plain dict would no longer find a header that is spelled in another case.

A subclass that belongs to the program is therefore rebuilt. Anything else arrives as a *stand-in*, which answers what
the original is certain to answer in the same way, and refuses the rest:

    headers["retry-after"]          # is in the JSON
    headers.get("Retry-After", 0)   # is refused, because the original class has its own way to look keys up
"""

from __future__ import annotations

import contextlib
import functools
from collections import OrderedDict, abc
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from enum import Enum
from types import NoneType
from typing import Any, ClassVar, NamedTuple, NoReturn

from littlehorse._text.class_names import cached_by_class, class_name, loaded_class
from littlehorse._values.classes import NEUTRAL_BASES, attributes_of, has_declared_fields, is_installed, is_named_tuple
from littlehorse._values.errors import refuse_use
from littlehorse._values.libraries import UNPASSED_MODELS_MODULE
from littlehorse._values.notes.credentials import is_public_url, suggests_secret
from littlehorse._values.registry.encodings import add_state_encoding, encoding_of

BASES = (str, int, float, dict, list, tuple, set, frozenset)

accepts_objects = ContextVar("accepts_objects", default=False)
"""Whether an object of a library in the value that is being written becomes a stand-in. Otherwise it is refused."""

_OBJECT = "<object>"
"""A marker in `Original.refused`: the original is an arbitrary object, of which only the public data can be used."""
_WITHHELD = "<withheld>"
"""A marker in `Original.refused`: the original may be a credential, and its content was not sent."""

_LOOKUPS = frozenset(("__getitem__", "__contains__", "__missing__", "get"))
_OPERATORS = frozenset(f"__{name}__" for name in (
    "add", "and", "bool", "call", "contains", "delitem", "enter", "eq", "float", "floordiv", "format", "ge", "getattr",
    "getitem", "gt", "html", "iadd", "int", "ior", "iter", "le", "len", "lt", "missing", "mod", "mul", "ne", "neg",
    "or", "radd", "rmul", "ror", "rsub", "setitem", "str", "sub", "truediv",
))  # fmt: skip
_LISTINGS = frozenset(("__iter__", "__len__", "__bool__", "items", "keys", "values"))
"""The members that list a container's content. The JSON was written from their answers, so a copy can give them."""

_OBJECT_DEPTH_MAX = 6
"""Nesting from which an attribute of a library's object is left out. It also ends a cycle."""

_ADVICE = "pass the data that you need from it, or describe the class with register_type()"
_plain_subclasses: dict[type, tuple[str, ...]] = {}


class Original(NamedTuple):
    """What a note says about the class of a value."""

    name: str
    refused: tuple[str, ...]
    """The members that the class adds to its base class or overrides. A stand-in refuses their use."""

    @property
    def compares_differently(self) -> bool:
        """Whether even code that expects the base class could get other answers."""
        return not {*_LOOKUPS, "__eq__", "__getattr__", _WITHHELD}.isdisjoint(self.refused)


class StandIn:
    """The base class of stand-ins."""

    _lh_original: ClassVar[Original]

    def _lh_refuse(self, use: str) -> NoReturn:
        original = self._lh_original
        if _WITHHELD in original.refused:
            refuse_withheld(original.name)
        advice = advice_for(loaded_class(original.name) or object)
        refuse_use(f"A {original.name} cannot be passed with its class, so its copy cannot answer {use}: {advice}")

    def __getattr__(self, name: str) -> object:
        is_unknown = {_OBJECT, _WITHHELD, "__getattr__"}.isdisjoint(self._lh_original.refused)
        # Libraries probe for private and special names with `hasattr`, so these must raise AttributeError.
        if is_unknown or name.startswith("_"):
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        self._lh_refuse(f".{name}")

    def __reduce_ex__(self, _protocol: object) -> tuple[Callable[..., object], tuple[object, ...]]:
        return stand_in, (base_value(self), *self._lh_original)


class _Object:
    """The base of the stand-in for a library's object, which has that object's public data as attributes.

    It also allows `copy["name"]`, because in earlier releases such an object arrived as a dict.
    """

    def __init__(self, attributes: dict[str, object]) -> None:
        vars(self).update((name, value) for name, value in attributes.items() if not name.startswith("_"))

    def __getitem__(self, name: str) -> object:
        return getattr(self, str(name))

    def __repr__(self) -> str:
        return f"<copy of {type(self).__name__}>"


def refuse_withheld(what: str) -> NoReturn:
    """Raises the error for reading a possible credential."""
    refuse_use(f"{what} has stayed in the task, because it may be a credential: let the task return what you need")


def add_plain_subclass(cls: type, refused: tuple[str, ...] = ()) -> None:
    """Declares that a library's subclass answers like its base class, except for some members."""
    _plain_subclasses[cls] = refused


# ---- The sender


@contextlib.contextmanager
def accepting_objects(accepts: bool) -> Iterator[None]:
    """Sets `accepts_objects` for a block."""
    token = accepts_objects.set(accepts)
    try:
        yield
    finally:
        accepts_objects.reset(token)


def base_value(value: Any) -> Any:
    """Returns an instance of a subclass, or a stand-in, as one of JSON's classes or a built-in container."""
    cls = type(value)
    if issubclass(cls, _Object):
        return dict(vars(value))
    base: Any = next((base for base in BASES if issubclass(cls, base)), set)
    if base in (str, int, float):
        return base.__getnewargs__(value)[0]
    return dict(value.items()) if issubclass(cls, abc.Mapping) else base(value)


def original_of(value: object) -> Original | None:
    """Describes the class of a stand-in, or of a value that would arrive as its base class; None for any other."""
    cls = type(value)
    if issubclass(cls, StandIn):
        return cls._lh_original
    if not _is_subclass(cls):
        return None
    encoding = encoding_of(cls)
    if (
        encoding is not None
        and encoding.is_passed
        and (encoding.cls is cls or encoding.cls.__module__ != "collections")
    ):
        return None
    for plain, members in _plain_subclasses.items():
        if issubclass(cls, plain):
            return Original(class_name(cls), members) if members else None
    refused = _members_of(cls) | {name for name in attributes_of(value) if not name.startswith("_")}
    # The copy may answer what it is sure to answer like the original: a container's listings, and an unchanged text.
    if not isinstance(value, (str, int, float)):
        refused -= _LISTINGS
    elif base_value(str(value)) == str(base_value(value)):
        refused -= {"__str__", "__format__"}
    if issubclass(cls, str):
        refused -= {"__getitem__"}  # a slice has the same characters
    return Original(class_name(cls), tuple(sorted(refused)))


@cached_by_class
def _is_subclass(cls: type) -> bool:
    if cls.__module__ in ("builtins", "collections.abc") or hasattr(cls, "__get_pydantic_core_schema__"):
        return False
    is_other_kind = issubclass(cls, Enum) or is_named_tuple(cls) or has_declared_fields(cls)
    return issubclass(cls, (*BASES, abc.Mapping, abc.Set)) and not is_other_kind


@cached_by_class
def _members_of(cls: type) -> frozenset[str]:
    names = set()
    for base in cls.__mro__:
        if base.__module__ in ("builtins", "collections.abc"):
            continue
        own = {name for name in vars(base) if name in _OPERATORS or not name.startswith("_")}
        is_like_dict = base.__module__ in ("collections", "os")
        names |= own - set(dir(dict)) if is_like_dict else own
    return frozenset(names)


def can_rebuild(cls: type) -> bool:
    """Returns whether a subclass is the program's own, and its instances are only their content and attributes."""
    if not (issubclass(cls, BASES) and _is_subclass(cls)) or hasattr(cls, "__del__"):
        return False
    own = [base for base in cls.__mro__ if base not in (*BASES, OrderedDict, *NEUTRAL_BASES)]
    has_own_listing = any(name in vars(base) for base in own for name in ("items", "__iter__"))
    return bool(own) and not has_own_listing and not any(map(is_installed, own))


class _StaysBehind(Exception):
    """An attribute is left out of a stand-in, because it is no data or may contain a credential."""


def object_stand_in(value: object, depth: int = 0) -> object:
    """Returns the stand-in for an object. It has the public attributes that are data and suggest no credential."""
    attributes = {}
    has_data = not callable(value) and encoding_of(type(value)) is None
    for name, part in getattr(value, "__dict__", {}).items() if has_data else ():
        try:
            if not name.startswith("_") and not suggests_secret(name):
                attributes[name] = _public_data(part, depth + 1)
        except _StaysBehind:
            continue  # reading it is refused
    return stand_in(attributes, class_name(type(value)), (_OBJECT,))


def _public_data(value: Any, depth: int) -> object:
    cls = type(value)
    if depth > _OBJECT_DEPTH_MAX or (cls is str and "://" in value and not is_public_url(value)):
        raise _StaysBehind
    encoding = encoding_of(cls)
    # A standard type that is stored as text, such as a Decimal, is data. The name of a library's encoding has a dot.
    is_single = (
        encoding is not None and encoding.is_passed and encoding.data_annotation is str and "." not in encoding.name
    )
    if cls in (NoneType, bool, int, float, str) or issubclass(cls, Enum) or is_single:
        return value
    if cls in (list, tuple):
        return cls(_public_data(item, depth + 1) for item in value)
    if cls is dict and not any(suggests_secret(str(key)) for key in value):
        return {key: _public_data(item, depth + 1) for key, item in value.items()}
    if encoding is not None or not hasattr(value, "__dict__") or callable(value) or isinstance(value, abc.Iterable):
        raise _StaysBehind
    return object_stand_in(value, depth + 1)


# ---- The receiver


def rebuilt(cls: type, value: Any) -> object:
    """Returns a value as an instance of a subclass that we `can_rebuild`. No code of that class runs."""
    base: Any = next(base for base in (OrderedDict, *BASES) if issubclass(cls, base))
    instance = base.__new__(cls, value)
    if issubclass(base, dict):
        for key, item in value.items():
            base.__setitem__(instance, key, item)
    elif base in (list, set):
        base.__init__(instance, value)
    return instance


def stand_in(value: object, name: str, refused: Iterable[str]) -> object:
    """Returns the stand-in with the content of a `base_value`."""
    cls: type = type(value)
    return _stand_in_class(cls, Original(name, tuple(refused)))(value)


def missing_function(what: str) -> Callable[..., object]:
    """Returns the stand-in for a function, which refuses to be called."""
    function = stand_in(what, what, ("__call__",))
    assert callable(function)
    return function


def withheld(what: str, shown: str | None = None) -> Any:
    """Returns the stand-in for a possible credential. With a text that is `shown` instead, it can be printed."""
    return stand_in({}, what, (_OBJECT, _WITHHELD)) if shown is None else stand_in(shown, what, (_WITHHELD,))


@functools.lru_cache(maxsize=1024)
def _stand_in_class(base: type, original: Original) -> type:
    """Creates a subclass of `base` with the original's name, which refuses the members in `original.refused`."""
    refused = set(original.refused)
    if _OBJECT in refused:
        base = _Object
        refused = set(_OPERATORS - {"__getitem__"})
    elif _WITHHELD in refused:
        refused = {*_OPERATORS, *dir(base)} - {"__format__", "__str__", "__bool__", "__html__", "__call__"}
    members: dict[str, object] = {name: property(_refusal(f".{name}")) for name in refused if name[:1].isalpha()}
    members |= {name: _refusal(name) for name in refused & _OPERATORS - {"__getattr__"}}
    # The following members replace outright refusals. A key that is present and an equal value have certain answers.
    if base is dict and refused & _LOOKUPS:
        has_own_keys = bool(refused & _LOOKUPS - {"__missing__"})
        members |= {name: _lookup(name) for name in (_LOOKUPS - {"__missing__"} if has_own_keys else ())}
    if "__eq__" in refused:
        members |= {"__eq__": _equals, "__ne__": object.__ne__, "__hash__": base.__hash__}
    if base is str and _WITHHELD in original.refused:
        members |= {"__str__": lambda text: text, "__format__": lambda text, spec: format(base_value(text), spec)}
    members |= {"_lh_original": original, "__module__": __name__}
    return type(original.name.rpartition(".")[2], (StandIn, base), members)


def _refusal(use: str) -> Callable[..., NoReturn]:
    def refuse(value: StandIn, *_: object) -> NoReturn:
        value._lh_refuse(use)

    return refuse


def _lookup(name: str) -> Callable[..., object]:
    def look_up(mapping: Any, key: object, *default: object) -> object:
        if not dict.__contains__(mapping, key):
            mapping._lh_refuse("for a key that it does not have in this spelling")
        return getattr(dict, name)(mapping, key, *default)

    return look_up


def _equals(value: StandIn, other: object) -> bool:
    if other is None or other is value:
        return other is value
    is_comparable = {_OBJECT, _WITHHELD}.isdisjoint(value._lh_original.refused)
    return (is_comparable and bool(base_value(value) == other)) or value._lh_refuse("==")


add_state_encoding(
    "littlehorse.stand-in",
    StandIn,
    lambda value: [base_value(value), *value._lh_original],
    lambda data: stand_in(*data),
)


def advice_for(cls: type, default: str = _ADVICE) -> str:
    """Says what to do about a class whose instances cannot be passed or stored."""
    is_model = any(base.__module__ == UNPASSED_MODELS_MODULE for base in cls.__mro__)
    return "pass its id, and load it in the task" if is_model else default
