"""Defines the stored form of a version's frozen code: JSON that is the same on every Python version.

A bundle has three parts, because they change for different reasons:

* `code` follows from the source. Its digest decides whether a worker has this version as its own.
* `data` has the constants that were computed at import, for example from the environment.
* `lines` has what can change without a change in behaviour, such as line numbers. No digest covers it.
"""

from __future__ import annotations

import hashlib
import json
import zlib
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NotRequired, TypedDict

from littlehorse.definitions.calls import StoredCallRules
from littlehorse.durable.format.flows import Flows
from littlehorse.durable.format.functions import StoredAwait, StoredFunction
from littlehorse.durable.format.nodes import StoredNode
from littlehorse.durable.format.outlines import Outline
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.format.shortcuts import StoredShortcuts
from littlehorse.durable.format.units import Entry, StoredNamespace, StoredUnit

LIBRARY_FILE: Final = "<littlehorse>"
RELIED_ON: Final = "relied_on"
WORKER_SUPPLIED_PARAMETERS: Final = "live_parameters"

COMPILER: Final = 1
"""It grows whenever a release compiles some unchanged workflow to other code."""

_BUNDLE_BYTES_MAX = 128 << 20
"""Size of the JSON at which decompression ends."""


class Interface(TypedDict):
    """What the decorator and the source of the workflow function say about it."""

    hidden_defaults: NotRequired[list[str]]
    """The masked parameters whose defaults only a worker supplies (03/E-1357)."""
    workflow: str
    signature: ConstantRows
    """An `rt:Definition` with its parameters and its result."""
    variables: dict[str, str]
    """The Python names of its parameters and variables, by their names in the WfSpec."""
    types: dict[str, ConstantRows]
    """The annotations of variables by their Python names, and those of the hidden variables of shortcuts."""
    results: list[str]
    """The variables to which a statement assigns the result of a task."""
    masked: list[str]
    searchable: list[str]
    main: Entry
    """What a run calls: the function, or the wrapper that a decorator has put around it."""


class Code(Interface):
    """Everything that determines what a version does, except for its computed constants."""

    shortcuts: StoredShortcuts
    declares_children: NotRequired[bool]
    """Present if its exception classes may stand for those of an `@external_workflow`."""
    unchecked_events: NotRequired[list[str]]
    """The events and requests whose types only a run knows, so that its worker checks them (03/E-1550)."""
    calls: NotRequired[dict[str, StoredCallRules]]
    """The rules of the workflow and of its callees by `call_key`, unless they are plain (04/E-3300)."""
    external: list[str]
    """The names of the tasks that other programs execute."""
    aliases: dict[str, str]
    """The names of exception classes, by further names that their modules have for them (03/E-1367)."""
    machine: int
    """The `VERSION` of `machine/runtime.py` that it needs."""
    units: list[StoredUnit]
    """The unit at index N has the entry `u:N`."""
    namespaces: list[StoredNamespace]
    functions: list[StoredFunction]
    """By the numbers with which rows refer to them."""
    main_step: int | None
    """The number of the step of the workflow function; None if a decorator wraps that."""
    nodes: dict[str, StoredNode]
    """By their names in the WfSpec."""
    packages: list[str]
    """The installed packages that it uses, whose classes rows may therefore name."""
    uses_context: bool
    """Whether it reads context variables, so that each asyncio task needs a context."""


class UnitLines(TypedDict):
    """Where a unit was written."""

    file: str
    """`LIBRARY_FILE` for a part of `library/`."""
    lines: list[int]
    """The line of each node of its tree, in the order in which `trees.py` visits them."""


class ReliedOn(TypedDict):
    """What the code may use of a class that the exceptions of its tasks can bring (03/E-1362)."""

    bases: list[str]
    attributes: list[str]


class FrozenGlobal(TypedDict):
    """A global whose object a version stores, or an attribute of such a class."""

    module: str
    name: str
    """Its name in the namespaces of the module that reads it."""
    attribute: str
    entry: Entry
    digest: str
    is_fixed: bool
    """Whether a shortcut contains its value, so that no worker can replace it."""


class Provenance(TypedDict):
    """What a worker needs to compare a version with its own program (03/E-3312)."""

    sources: dict[str, str]
    """The digests of the modules that the compiler has read."""
    globals: list[FrozenGlobal]
    compiler: NotRequired[int]
    """The `COMPILER` that has made it. The releases up to 0.2.0 have recorded none."""
    services: NotRequired[dict[str, list[str]]]
    """The names of the code that is frozen for each service."""


class Lines(TypedDict):
    """What a version knows beyond its behaviour. A deployment adds the keys that are not required."""

    units: dict[Entry, UnitLines]
    sites: list[dict[str, int]]
    """For each function, the lines of its sites."""
    awaits: list[list[StoredAwait]]
    """For each function, the text of its sites."""
    flows: Flows
    helper_types: dict[str, Outline]
    """The annotations in other functions than the workflow's, by where they are written (03/E-1391)."""
    raised: NotRequired[list[str]]
    """The exception classes that the code names, and that its tasks or children know too."""
    relied_on: NotRequired[dict[str, ReliedOn]]
    """By the names of the classes."""
    live_parameters: NotRequired[dict[str, list[list[str]]]]
    """The positional and the keyword-only parameters of the worker-supplied functions and classes, by `MODULE.NAME`."""
    service_attributes: NotRequired[dict[str, list[str]]]
    """What the code may read of the objects in its services, by the names of their classes."""
    live_data: NotRequired[dict[str, list[str]]]
    """Digests of the parts of the statements that define the worker-supplied data, by `MODULE.NAME` (03/E-4503)."""
    provenance: NotRequired[Provenance | None]


def call_key(kind: str, name: str) -> str:
    """Returns the key of a task or a workflow in `calls`."""
    return f"{kind}:{name}"


def _digest(data: object) -> str:
    return hashlib.sha256(json.dumps(data, sort_keys=True, separators=(",", ":")).encode()).hexdigest()


@dataclass(frozen=True)
class Bundle:
    """The frozen code of one version."""

    code: Code
    data: dict[Entry, ConstantRows]
    lines: Lines

    @cached_property
    def code_digest(self) -> str:
        """Identifies the code."""
        return _digest(self.code)

    @cached_property
    def data_digest(self) -> str:
        """Identifies the computed constants."""
        return _digest(self.data)

    @cached_property
    def header(self) -> str:
        """The first input of the version's activations."""
        return json.dumps({"code": self.code_digest, "data": self.data_digest})

    @property
    def has_earlier_compiler(self) -> bool:
        """Whether a stored version may have another form than this release makes of the same source."""
        provenance = self.lines.get("provenance")
        return provenance is None or provenance.get("compiler", 0) < COMPILER

    def with_provenance(self, provenance: Provenance | None) -> Bundle:
        """Returns the bundle as a deployment stores it."""
        return Bundle(self.code, self.data, {**self.lines, "provenance": provenance})

    def to_bytes(self) -> bytes:
        """Returns the form that the server stores."""
        return zlib.compress(json.dumps([self.code, self.data, self.lines], separators=(",", ":")).encode())

    @classmethod
    def from_bytes(cls, stored: bytes) -> Bundle:
        """Reverses `to_bytes`. Raises ValueError."""
        try:
            return cls(*json.loads(zlib.decompressobj().decompress(stored, _BUNDLE_BYTES_MAX)))
        except (zlib.error, TypeError, RecursionError) as error:
            raise ValueError(str(error)) from error


def digests_in(header: str) -> tuple[str, str]:
    """Returns the digests of the code and of the data; empty ones for a text that is no header."""
    try:
        digests = json.loads(header)
        return digests["code"], digests["data"]
    except (ValueError, LookupError, TypeError):
        return "", ""
