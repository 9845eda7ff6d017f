"""Declares what a bundle says about each frozen function, and about the sites at which it can be suspended.

A coroutine function or a generator function is lowered to two functions. The outer one has its name and parameters, and
returns a frame. The inner one, its *step*, executes one numbered block at each call. A *site* is an `await` or a
`yield`, and is known by the number of the block that continues after it, which a frame keeps as its `pc`.
"""

from collections.abc import Sequence
from typing import Literal, TypedDict

FUNCTION_LINE = 1_000_000
"""A frozen function is compiled with this plus its number as its first line, which identifies its code object."""

STEP_NAME = "_step_"
"""The name of every step."""

ANY_CONTENT = "None.__class__.__base__"
"""The annotation that the compiler adds to a `receive` whose result may be used. It stands for the class `object`,
because frozen code has only the names that its source has used."""

FrameKind = Literal["Coroutine", "Generator", "AsyncGenerator"]
"""The class of the frames that a lowered function returns."""

Handler = tuple[Literal["except", "finally", "interrupted"], int | None]
"""An open `try` statement with the block of its handler, or `("interrupted", None)` for a handler that is running."""


class StoredSite(TypedDict):
    """An `await` or a `yield`."""

    place: int | None
    """The number of its call site, or None in `library/`."""
    live: list[str]
    """The variables that may be read later."""
    handlers: Sequence[Handler]
    """The open `try` statements and running handlers, outermost first."""
    again: int | None
    """The block that executes the statement again, if that has no side effects. A correction continues there."""
    after: int | None
    """The block after the statement, if the statement only assigns or ignores the result. A skip continues there."""
    replaced: list[str]
    """The variables that such a statement assigns without reading them. A skip unbinds only these in earlier runs."""


class StoredFunction(TypedDict):
    """A function or a lambda at any depth of a unit."""

    unit: str
    kind: FrameKind | Literal[""]
    """Empty for a step, and for a function that was not lowered."""
    is_tracked: bool
    """Whether it reports by itself which objects it uses."""
    sites: dict[str, StoredSite]
    """The sites of a step, by their `pc` as a text. Other functions have none."""


StoredAwait = tuple[int, str, Sequence[str], list[int], bool]
"""What a migration compares of a site:

* its `pc`,
* its text,
* the first lines of the statements whose hidden variables are in use there,
* the call sites of the operations that its operand calls, and
* whether the operand itself is such a call.
"""
