"""Holds what a run remembers of the values that its signed forms show. `activation/signed_values/` works with it.

    await ask_signed(SignOff, group="finance", shows="invoice.iban")

is frozen as `_rt_.showing(ask_signed(...), {"invoice.iban": lambda: invoice})`. The lambda is never called. Its closure
has the cell of `invoice`, as Python finds that name at this line.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import CellType, FunctionType
from typing import NotRequired, TypedDict

from littlehorse.durable.machine.scope import scope

Digests = dict[str, str]
"""The digests of a value and of its parts, by their keys as a JSON array. `[]` is the whole value."""


class SignedValue(TypedDict):
    """One value that one person has signed."""

    watch_id: str
    """Identifies the form."""
    name: str
    digests: Digests
    is_masked: bool
    signer: str
    party: str
    """The group that was asked, or else the user."""
    distinct: str
    is_rejection: NotRequired[bool]


@dataclass(slots=True, eq=False)
class Deviation:
    """The parts of a variable that no longer agree with a shown value (`activation/signed_values/relatives.py`)."""

    name: str
    cause: str
    parts: tuple[str, ...]
    """Their digests."""
    is_certain: bool
    """Whether a call with one of them is refused. Otherwise it is only reported."""
    is_item: bool = False
    """Whether they are in a collection, which outlasts the round of a loop."""
    is_outdated: bool = False
    """Whether the shown value has changed, and not the variable."""
    whole: str = ""
    """If set, the deviation lasts only while the variable has this digest."""
    added: tuple[str, ...] = ()
    """If it is a new item (`additions.py`): the digests of that item and of all its parts, the item first."""


@dataclass(slots=True, eq=False)
class Binding:
    """A variable, or a field of it, whose changes the run notices."""

    name: str
    """Its path in the source, such as `invoice.iban`."""
    cell: CellType
    fields: tuple[str, ...]
    """The path from the content of the cell to the value."""
    branch: int
    """The branch that has made the binding. Its own statements are no event, even in a handler."""
    since: int
    """`Watch.clock` at that time."""
    keys: tuple[str | int, ...] = ()
    """The path inside the JSON data of the value, if only a part of it is signed."""
    objects: tuple[object, ...] = ()
    """The objects along `fields` at the latest comparison, beginning with the content of the cell."""
    digests: Digests = field(default_factory=dict)
    """Those of the value that was shown, or that an operator has accepted since."""
    latest: str = ""
    """The digest at the latest comparison."""
    cause: str = ""
    """The event or the form that has changed the value; empty if only the workflow's statements have."""
    round_depth: int | None = None
    """Set once a loop has begun its next round: the position in `objects` that this loop assigns."""
    sources: tuple[str, ...] = ()
    """What the value may derive from (`format/flows.py`)."""
    signed: SignedValue | None = None
    signed_at: int = 0
    """`Watch.clock` at the signature. A later answer of the same call is another person's."""
    form_source: str = ""
    """The source that stands for the result of the form, or of the child run that has had it."""
    is_used: bool = False
    """Whether a call may have got the value since its signature."""
    is_inherited: bool = False
    """Whether the value was signed in the parent or in an earlier generation."""
    is_unreported: bool = False
    """Whether it has arrived with a change, which counts only once a call uses it without a new signature."""
    relatives: dict[str, str] = field(default_factory=dict)
    """The variables that the flows connect with a shown value, with their digests when its form opened."""
    copies: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The digests of the shown parts that each of them had then."""
    assigned: tuple[str, ...] = ()
    """The variables that the loop of a past round assigns."""
    deviations: tuple[Deviation, ...] = ()
    is_repeated: bool = False
    """Whether its call of `ask_signed` has had an answer before, as in a loop."""
    is_past: bool = False
    """Whether a loop that assigns the variable has begun another round since the signature."""
    nodes: tuple[str, ...] = ()
    """The calls that may have got the value in the round of its signature."""

    @property
    def has_changed(self) -> bool:
        """Whether the value differed at the latest comparison."""
        return self.latest != self.digests.get("[]")

    @property
    def is_rejected(self) -> bool:
        """Whether its signer has said no. Its changes are reported, but no call is refused for them."""
        return self.signed is not None and self.signed.get("is_rejection", False)


@dataclass(slots=True, eq=False)
class SigningCall:
    """A call of `ask_signed`, or of a helper or a child workflow that may lead to one."""

    call: object
    is_form: bool
    bindings: list[Binding]
    """What a form shows, or else the variables in the arguments."""
    outer: list[Binding]
    """Those in the arguments of the helpers that have made this call."""
    operation: int = 0
    watch_id: str = ""
    party: str = ""
    changed_names: tuple[str, ...] = ()
    """The values whose changes have made the form open again."""
    stale_signers: tuple[str, ...] = ()
    """Those who have answered the form after such a change, and so may answer it again."""


@dataclass(slots=True, eq=False)
class Watch:
    """The signed values of a run. It is stored among the conditions of the loop, and is never true.

    So the run has no shortcuts and no joins, and each correction causes an activation.
    """

    calls: list[SigningCall] = field(default_factory=list)
    bindings: list[Binding] = field(default_factory=list)
    """Those that have a signature."""
    for_parent: list[SignedValue] = field(default_factory=list)
    for_steps: dict[int, bytes] = field(default_factory=dict)
    """The signed values of the steps that the server has not got yet, by operation; 0 for the next generation."""
    clock: int = 0
    """Number of the events and answers so far."""
    arrivals: dict[str, tuple[int, str]] = field(default_factory=dict)
    """The `clock` of the latest event or answer from each source, with its name."""
    relatives: dict[str, Digests] = field(default_factory=dict)
    """The digests of the relatives of all bindings at the latest comparison."""
    earlier_rounds: list[Binding] = field(default_factory=list)
    """Copies of past bindings that stay with their variables, until their parties sign these again."""

    def __call__(self) -> bool:
        """Returns False."""
        return False


def _cells(getters: Mapping[str, FunctionType]) -> dict[str, CellType]:
    return {path: cell for path, getter in getters.items() for cell in getter.__closure__ or ()}


def showing[T](call: T, getters: Mapping[str, FunctionType]) -> T:
    """Records the variables in the `shows=` of a call of `ask_signed`. Returns the call."""
    scope.host.needed_watcher().add_call(call, _cells(getters), is_form=True)
    return call


def handing[T](call: T, getters: Mapping[str, FunctionType]) -> T:
    """Records the variables in the arguments of a helper or a child that may have them signed. Returns the call."""
    scope.host.needed_watcher().add_call(call, _cells(getters), is_form=False)
    return call


def next_round(getters: Mapping[str, FunctionType], assigned: tuple[str, ...] = ()) -> None:
    """Begins a round of a loop with a signed form. Of all that it assigns, forms may show what has a getter."""
    if (watcher := scope.watcher) is not None:
        watcher.begin_round(_cells(getters), assigned)
