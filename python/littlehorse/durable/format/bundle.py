"""Defines the stored form of a version's frozen code: JSON that is the same on every Python version.

A bundle has three parts, because they change for different reasons:

* `code` follows from the source. A worker recognises the version that it has compiled itself by this part's digest.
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

from littlehorse._definitions.calls import StoredCallRules
from littlehorse.durable.format.flows import Flows
from littlehorse.durable.format.functions import StoredAwait, StoredFunction
from littlehorse.durable.format.nodes import StoredNode
from littlehorse.durable.format.outlines import Outline
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.format.shortcuts import StoredShortcuts
from littlehorse.durable.format.units import Entry, StoredNamespace, StoredUnit

LIBRARY_FILE: Final = "<littlehorse>"
RELIED_ON: Final = "relied_on"
"""A key of `Lines`, as is the following constant."""
WORKER_SUPPLIED_PARAMETERS: Final = "live_parameters"

COMPILER: Final = 3
"""The version of the compiler. It grows whenever new versions get rules that the runs of stored ones must not get."""

SINGLE_EFFECTS_COMPILER: Final = 3
"""The compiler from which a keyed event reaches only one run (05/E-7050)."""

_FIRST_STRICT_COMPILER = 2
"""The compiler from which lost calls, unknown context managers and passed deadlines follow their present rules."""

_BUNDLE_BYTES_MAX = 128 << 20
"""Maximum size of the decompressed JSON."""


class Interface(TypedDict):
    """The facts about a workflow that follow from its decorator, its signature and its variables."""

    hidden_defaults: NotRequired[list[str]]
    """The masked parameters whose defaults only a worker supplies (03/E-1357)."""
    workflow: str
    signature: ConstantRows
    """The rows of an `rt:Definition` with the workflow's parameters and result."""
    variables: dict[str, str]
    """The Python names of its parameters and variables, by their names in the WfSpec."""
    types: dict[str, ConstantRows]
    """The annotations of variables by their Python names, and those of the hidden variables of shortcuts."""
    validated: NotRequired[dict[str, ConstantRows]]
    """The annotations of the parameters that have validators, with these, by their Python names (03/E-8050)."""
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
    """Present if the code names exception classes of its own, and calls an `@external_workflow` that may raise them."""
    encodes_files: NotRequired[bool]
    """Present if an external task takes files, and gets them as base64 (03/E-6303). Versions of 0.4.0 send text."""
    validated_results: NotRequired[list[str]]
    """The `call_key` of each callee of another program whose result passes validators (03/E-8050)."""
    titles: NotRequired[list[str]]
    """Present if the code may lead to a signed form: the paths of what one without `shows=` shows (06/E-5705)."""
    before_forms: NotRequired[list[str]]
    """With `titles`: the nodes from which a run may still come to a signed form (06/E-8114)."""
    loop_headers: NotRequired[dict[str, list[str]]]
    """For nodes after the last signed form: the shown paths that the headers of their loops read (06/E-8118)."""
    reads_signed_values: NotRequired[bool]
    """Present if that code may read the `values` of a `Signed` (06/E-8101)."""
    unchecked_events: NotRequired[list[str]]
    """The events and requests whose types only a run knows, so that its worker checks them (03/E-1550)."""
    calls: NotRequired[dict[str, StoredCallRules]]
    """The rules for calling the workflow and its callees, by `call_key`. Plain rules are left out (04/E-3300)."""
    external: list[str]
    """The names of the tasks that other programs execute."""
    aliases: dict[str, str]
    """The name of each exception class, by each other name under which its module has it (03/E-1367)."""
    machine: int
    """The lowest `VERSION` of `machine/runtime.py` that can execute the code."""
    units: list[StoredUnit]
    """The unit at index N has the entry `u:N`."""
    namespaces: list[StoredNamespace]
    functions: list[StoredFunction]
    """All functions. Rows refer to a function by its index in this list."""
    main_step: int | None
    """The number of the workflow function's step, or None if a decorator wraps the function."""
    nodes: dict[str, StoredNode]
    """The nodes of operations, by their names in the WfSpec."""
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
    """The bases and attributes that the code may use of a class that can arrive in a task's exception (03/E-1362)."""

    bases: list[str]
    attributes: list[str]


class FrozenGlobal(TypedDict):
    """A global whose object a version stores, or an attribute of such a class."""

    module: str
    name: str
    """The name of the global in the frozen code of the module that reads it."""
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
    """The `COMPILER` with which the version was deployed. The releases up to 0.2.0 did not record it."""
    services: NotRequired[dict[str, list[str]]]
    """The names of the frozen code for each service: a worker's object that holds such code (`../services/`)."""


class Lines(TypedDict):
    """The part of a bundle that no digest covers. A deployment adds the keys that are not required."""

    units: dict[Entry, UnitLines]
    sites: list[dict[str, int]]
    """For each function, the lines of its sites."""
    awaits: list[list[StoredAwait]]
    """For each function, the text of its sites."""
    flows: Flows
    helper_types: dict[str, Outline]
    """The annotations in the workflow's helpers, by keys such as `total of price()` (03/E-1391)."""
    raised: NotRequired[list[str]]
    """The exception classes that the code names, and that its tasks or child workflows know too."""
    relied_on: NotRequired[dict[str, ReliedOn]]
    """What the code relies on in the classes of exceptions, by the names of these classes."""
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
        """The digest of `code`."""
        return _digest(self.code)

    @cached_property
    def data_digest(self) -> str:
        """The digest of `data`, the computed constants."""
        return _digest(self.data)

    @cached_property
    def header(self) -> str:
        """The JSON text with both digests, which is the first input of each activation of the version."""
        return json.dumps({"code": self.code_digest, "data": self.data_digest})

    @property
    def has_earlier_rules(self) -> bool:
        """Whether a stored bundle keeps the rules of the releases up to 0.4.0 (03/E-6450)."""
        provenance = self.lines.get("provenance")
        return provenance is None or provenance.get("compiler", 0) < _FIRST_STRICT_COMPILER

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
    """Returns the digests of the code and of the data in a header, or two empty texts if it is not valid."""
    try:
        digests = json.loads(header)
        return digests["code"], digests["data"]
    except ValueError, LookupError, TypeError:
        return "", ""
