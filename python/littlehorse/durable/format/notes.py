"""Declares the notes: what the activations of a run record beside its objects, in the header of each change.

A worker passes on the notes that it does not know, so a new one needs no new version if older workers may ignore it.
"""

from typing import TypedDict

from littlehorse.durable.format.flows import Source

Fingerprint = list[str | int]
"""Recognises a text without showing it: its first and its last character, its length and its CRC-32."""


class PartialMask(TypedDict):
    """The mask of a source (an input or a result: see `flows.py`) that has only some masked fields (03/E-3111)."""

    hidden: list[list[str]]
    """The paths of the masked fields."""
    public: list[Source]
    """The fields that the code reads, and that have never held a secret in this run."""


class SkippedVariable(TypedDict):
    """A variable that a skip has unbound (03/E-7505)."""

    step: str
    """The name of the skipped step."""
    can_correct: bool
    """Whether it belongs to the workflow function, so that a correction reaches it."""


class Notes(TypedDict, total=False):
    """The notes of a run. An operation is identified by the `number` of its `rt:Operation`."""

    clock: int
    """The time of the latest early activation in ms, which came from its worker's clock. Time does not go back."""

    cancelled_in: str
    """The id of the run, once it was cancelled (03/E-2906). A rerun has another id."""
    cleanup_after: int
    """The number of the latest task or operation that has begun before the cleanup of the run (03/E-8001)."""

    unstarted: bool
    """Only for workers of 0.5.0: a variable holds a call that has not started."""
    prunes_at: int
    """The number of the operation from which the calls that have started are removed from the open duties."""
    awaits_handlers: bool
    """The workflow function has returned after a rescue, so its handlers may run to their end (03/E-7504)."""
    awaits_pools: bool
    """Likewise for the branches that have work left (03/E-7508)."""
    entered: dict[str, str]
    """For each class of context managers that may hold something of a process: the process and the id of the run that
    have last waited inside one (03/E-6430)."""

    # Inputs (03/E-3310)
    omitted: list[str]
    """The parameters that the start has omitted, until the workflow function is called."""
    defaults: list[str]
    """The parameters that have got a worker's default. Their Variables do not show it."""

    # Masks (03/E-1136)
    masked: list[Source]
    """The sources that were masked."""
    masked_in: str
    """The digest of the code whose call sites `masked` refers to.

    After a migration the numbers no longer apply, so all call sites of the same targets count as masked.
    """
    partly: dict[Source, PartialMask]
    """The sources in `masked` of which only some fields are masked."""
    columns: list[str]
    """The columns whose values have only come back from tasks, and which Variables do not show (03/E-3121)."""
    texts: list[Fingerprint]
    """Masked texts, which are also recognised inside other values."""

    # Variables
    taken: dict[str, list[int]]
    """Digests of the worker's own objects that the run holds, by class. Variables show such an object only as the name
    of its class, because it may hold secrets (03/E-4501)."""
    withheld: list[str]
    """The large variables that have changed, and whose Variables have only a description."""
    pieced: list[str]
    """Those of them that the server has as pieces (03/E-6104). It gets the others when the run waits or ends."""
    samples: dict[str, list[int]]
    """For each variable, the size of its latest large assigned value, and a checksum of a part of that value."""
    debt: int
    """The number of items of large variables that were shown, less a credit for each activation. While it is high,
    large variables stay withheld."""

    # Shortcuts (03/E-1132, E-1133)
    is_behind: bool
    """Shortcuts were allowed, so the server may have moved on from where the frame is."""
    digests: dict[str, str]
    """Digests of what the server has in the variables that shortcuts read."""
    pause: int
    """The number of activations that allow no shortcuts, because the variables to check were large."""
    hidden: list[str]
    """Hidden variables that have arrived before the outcome that says to which point the frame must move.

    Each is an `ActivationVariable` in Base64.
    """
    is_cancelled: bool
    """The cancellation of the run has arrived before the outcome that says to which point the frame must move."""

    # Repairs (03/E-1150, E-1151)
    postponed: list[int]
    """The failed operations that `each` keeps from the workflow until its other calls have ended."""
    postponed_in: str
    """The id of the run in which the `postponed` operations have failed. A rerun has another id."""
    paused: list[int]
    """The branches of failed handlers that wait for a rescue (03/E-3020)."""
    skipped: dict[str, SkippedVariable]
    """The variables that skips have unbound, by their names. They may have been assigned since."""
    has_failed_child: bool
    """The workflow has got the failure of a child run, and has not gone on yet (03/E-4405)."""
    renewed: list[int]
    """The sleeps that a rescue has started again."""
    expired: int
    """The latest timeout that has expired, which a rescue starts again if its TimeoutError has ended the run."""
    rivalled: int
    """The latest operation that has failed while the workflow could have continued without it (03/E-1574)."""
    timeout_ms: int
    """The duration of the shortest timer that limited a task or a child run when the `rivalled` operation failed."""
    has_rivals: bool
    """The note that earlier builds wrote instead of `rivalled`. It applies to all operations."""
