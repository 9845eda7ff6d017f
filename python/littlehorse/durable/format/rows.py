"""Declares the state of a run: one row of JSON for each object, so that sharing and cycles need no analysis.

    {"1": ["instance", ["@", "rt:Loop"], "count", 2, "frame", [2], ...],
     "7": ["list", "tea", ["decimal", "2.50"], [7]]}

Row 1 is the event loop, from which all other rows are reached. An activation stores a *change*: the rows that it has
changed or added, or from time to time a whole state without garbage. Its bytes are:

| First byte | Rest |
|---|---|
| `j` | the JSON `[header, rows]` |
| `z` | that JSON, compressed by zlib, and then the UTF-8 of the `texts` that its header lists |
| `s` | 32 bytes of HMAC-SHA256, and then one of the other two forms |
"""

from typing import Final, NotRequired, TypedDict

from littlehorse.durable.format.notes import Notes

Part = bool | int | float | str | list["Part"] | None
"""A JSON scalar, `[number]` for another row, `["@", name]` for a named object, or a small immutable row in place."""

Row = list[Part]
"""`[tag, *parts]`, or `["~", start, stop, *parts]` to replace some parts of the row that had this number before."""

Rows = dict[int, Row]

ConstantRows = list[Row]
"""A constant in a bundle. The rows are numbered from 1, and the first one is a list that has only the value."""

PATCH: Final = "~"
NAMED: Final = "@"
EXTENDED: Final = "+"
"""The tag of `["+", base, end]`, as which a loader reads a long text that begins with the text of an earlier row."""

NAME_PREFIXES: Final = {
    "rt:": "an object of the machine: see `host.py`",
    "u:": "a unit of the bundle; `u:N.KEY` is a member of it, or one of the rows of a constant",
    "class:": "`MODULE:NAME` of a data class or an exception, of the standard library or of a package that is used",
    "record:": "the name of any other record or enumeration that the worker has loaded, as in type notes",
    "generic:": "as JSON, the names of a generic model and of its arguments",
    "context:": "the name of a context variable that a library has registered",
    "error:": "as JSON, the name, bases and replaced members of a task's exception class that the code does not name",
    "inner:": "the path to a context variable inside a class or an object of the project",
    "live:": "as JSON, the path to an object of the worker's own program",
    "signature.": "a row of the workflow's signature, such as a default",
    "type.": "a row of the annotation of a variable",
}
"""How the names of objects begin. Rows can name nothing else, so they never choose code."""


Settings = dict[str, ConstantRows]
"""The values that a run has in place of constants of its version, taken from a worker's environment (03/E-3312)."""

TextPlace = tuple[int, int, int]
"""The row of a long text, the number of its bytes, and the row of the text that precedes these bytes, or 0."""


class Header(TypedDict):
    """What a change says about the whole state."""

    machine: int
    """The lowest version of this format that can read it.

    That is 4 with `texts`, 3 with `settings`, 2 if an unread event has an id, and otherwise 1.
    """
    count: int
    """The highest row number so far."""
    settings: NotRequired[Settings]
    texts: NotRequired[list[TextPlace]]
    globals: NotRequired[dict[str, str]]
    """By row number, the entry of the worker-supplied global that the row is a copy of.

    For a constant, the value has its names as JSON instead.
    """
    notes: Notes


TAGS: Final = {
    # Immutable values
    "int": "hexadecimal text, if it is large",
    "str": "the text, if it is long, or its pieces",
    "bytes": "hexadecimal text",
    "complex": "real, imaginary",
    "decimal": "text",
    "fraction": "numerator, denominator",
    "ellipsis": "",
    "tuple": "items",
    "frozenset": "items",
    "range": "start, stop, step",
    "slice": "start, stop, step",
    "date": "ISO text",
    "time": "ISO text without a zone, zone, fold",
    "datetime": "ISO text without a zone, zone, fold",
    "timedelta": "days, seconds, microseconds",
    "timezone": "offset, and perhaps a name",
    "zone": "key",
    "uuid": "hexadecimal text",
    "path": "text",
    "posix-path": "text",
    "windows-path": "text",
    "url": "text",
    "pattern": "text, flags",
    "match": "pattern, string, start, end, spans of the groups",
    "annotation": "origin, arguments",
    # Containers. Pairs are keys and values in turn.
    "list": "items",
    "set": "items",
    "dict": "pairs",
    "counter": "pairs",
    "ordered-dict": "pairs",
    "defaultdict": "None, factory, pairs",
    "deque": "maximum length, items",
    "bytearray": "hexadecimal text",
    "array": "type code, items",
    "namespace": "pairs",
    "mapping-proxy": "mapping",
    "view": "dict, and `keys`, `values` or `items`",
    "text-buffer": "content, kind of newlines, position; nothing if it is closed",
    "bytes-buffer": "content, position; nothing if it is closed",
    # Iterators
    "iterator": "sequence, whether it is reversed, position",
    "dict-iterator": "dict, view, 1 or -1 for its direction, items consumed or -1 after a change of size",
    "enumerate": "iterator, next number",
    "filter": "function, iterator",
    "map": "whether it is strict, function, iterators",
    "zip": "whether it is strict, iterators",
    "selections": "name in `itertools`, arguments, items consumed",
    # Callables
    "function": "number in the bundle, cells, defaults, keyword defaults, names if they differ, pairs of attributes",
    "cell": "the value of a variable; nothing if it has none",
    "method": "object, and the name or the function",
    "descriptor": "class, name",
    "property": "getter, setter, deleter",
    "classmethod": "function",
    "staticmethod": "function",
    "partial": "function, arguments, pairs of keywords",
    "itemgetter": "keys",
    "attrgetter": "names",
    "sort-key": "function, and perhaps the item",
    # Instances. Attributes are names and values in turn.
    "object": "",
    "instance": "class, attributes",
    "mapped-model": "mapped class of SQLAlchemy, names of the fields that were set, loaded attributes and changes",
    "related-models": "such a model, name of its relationship, whether the list is still the default, members",
    "registered": "name in `values.registry`, simpler value, details; both as tuples that begin with a tag",
    "shared": "class, its place in the worker's program, attributes for a worker that lacks it",
    "container": "subclass of a container, number of that container's parts, those parts, attributes",
    "immutable": "subclass of an immutable class, plain value, attributes",
    "member": "enumeration, and the name or the value of a flag",
    "exception": "class, group, args, cause, context, suppresses context, traceback, special fields, attributes",
    "validation-error": "title, and for each error a tuple of type, message, place, input and context",
    "message": "full name of a protobuf message, bytes",
    "class": "module, qualified name, whether it is abstract, slots, bases, members",
    # Others
    "random": "words of the state as hexadecimal text, next Gaussian number",
    "decimal-context": "precision, rounding, Emin, Emax, capitals, clamp, traps, flags",
    "context": "pairs of context variables and values",
    "token": "context variable, context unless it was used, and the earlier value if there was one",
    "logger": "name",
    "log-adapter": "pairs of attributes",
    "lost": "the description of an object without a stored form, which the code does not read again",
}
"""The parts of the rows with each tag. `state/` has the code that reads and writes them."""

_FRAME = ("blocks", "inner", "is_awaiting", "is_running", "pc", "step")
_FUTURE = ("callbacks", "error", "state", "value")
_AWAITING = ("default", "ends", "inner")

ATTRIBUTES: Final = {
    "Loop": (
        "busy_handlers", "conditions", "count", "frame", "inputs", "main", "neglected", "operations", "queued",
        "random", "renewal", "tasks", "unread",
    ),
    "Handle": ("arguments", "callback", "limited", "timer"),
    "Future": _FUTURE,
    "Task": (
        *_FUTURE, "branch", "cancels", "context", "coroutine", "deferral", "must_cancel", "name", "node", "waiter",
    ),
    "Operation": (
        *_FUTURE, "arguments", "branch", "detail", "is_late", "is_stopping", "kind", "node", "number", "target",
    ),
    "Definition": ("__name__", "is_interruptible", "kind", "name", "options", "parameters", "result"),
    "Call": ("args", "kind", "kwargs", "operation", "place", "target"),
    "Coroutine": _FRAME,
    "Generator": _FRAME,
    "AsyncGenerator": _FRAME,
    "Advance": ("first", "generator", "is_closing"),
    "Awaiting": _AWAITING,
    "Converted": (*_AWAITING, "annotation"),
    "Waiting": ("future",),
    "Yield": ("has_yielded",),
    "Cursor": ("index", "items"),
    "KeyCursor": ("keys", "owner", "view"),
    "Enumerated": ("inner", "number"),
    "Zipped": ("inner", "is_strict"),
    "Watch": ("arrivals", "bindings", "calls", "clock", "earlier_rounds", "for_parent", "for_steps", "relatives"),
    "SigningCall": (
        "bindings", "call", "changed_names", "is_form", "operation", "outer", "party", "stale_signers", "watch_id",
    ),
    "Binding": (
        "assigned", "branch", "cause", "cell", "copies", "deviations", "digests", "fields", "form_source",
        "is_inherited", "is_past", "is_repeated", "is_unreported", "is_used", "keys", "latest", "name", "nodes",
        "objects", "relatives", "round_depth", "signed", "signed_at", "since", "sources",
    ),
    "Deviation": ("added", "cause", "is_certain", "is_item", "is_outdated", "name", "parts", "whole"),
    "Star": ("again", "new", "part", "rest", "whole"),
}  # fmt: skip
"""The attributes with which the objects of the machine are stored, as `instance` rows of the class `rt:NAME`.

A worker of an earlier release cannot load a further attribute either, so new information belongs in the notes.
"""

ADDED_ATTRIBUTES: Final = {
    "_lh_failure": "of an exception: the failure and the operation from which it was made",
    "_lh_is_masked": "of an exception: that failure was masked",
    "_lh_unreadable": "of an exception: the operation whose event could not be read",
    "_lh_received": "of an exception or an `rt:Copy`: the JSON in which it has arrived",
    "_lh___str__": "of an exception: its text, if its class lacks the method that has made it",
    "_lh___repr__": "of an exception: likewise",
    "_lh_what": "of an `rt:Copy`: what it stands for",
    "_lh_text": "of an `rt:Copy` for a member of an enumeration: its text",
}
"""The attributes that activations give to objects of the workflow, and that are stored with them."""
