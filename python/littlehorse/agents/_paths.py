"""Gives each step its path: the path of the step that encloses it, and its position there (11/E-5600).

The *content* of a step is `SCOPE/KIND/NAME/DIGEST`, whose digest covers its arguments and the identity of the enclosing
step. Its *identity* adds the *occurrence*, which counts the steps with equal content. Its *key* adds the number of
the library's own earlier tries. The key of an *inner* step, which runs inside a tool, begins with a digest
of that tool call, so the inner steps of each call form a scope of their own.
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from littlehorse.agents.agent_workflow import StepOptions

if TYPE_CHECKING:
    from littlehorse.agents._recorder import StepRecorder
    from littlehorse.agents.steps import Step

_INNER = "~"
"""Separates the digest of the enclosing tool call from the rest of a key."""


@dataclass(frozen=True)
class Call:
    """What a library asks for, before it has a position."""

    content: str
    title: str
    options: StepOptions
    function: Callable[[], object]
    is_tool: bool = False
    has_effects: bool = True
    """False for a tool that only runs inner steps, so that a crash need not count as its attempt."""
    is_verdict: bool = False
    """Whether it is a guardrail, which a release may add or remove."""
    is_retried_first: bool = False
    """Whether the retries come before the library sees the exception, because it would hand that to its model."""
    outline: str = ""
    """A digest of a request without its instructions, which may differ in each pass."""
    encode: Callable[[object], object] | None = None
    """Converts the result to JSON, if the loop's own encoding does not serve."""
    decode: Callable[[object], object] | None = None
    context: object = None
    """An object that the step may change, such as the context of an inner agent."""


class Positions:
    """Counts the steps of the whole loop, or of one attempt of a tool call."""

    def __init__(self) -> None:
        self._occurrences = Counter[str]()
        self._failed: dict[str, list[str]] = {}
        """For each content, the identities whose last try has failed."""
        self.tries = Counter[str]()
        self.requests = Counter[str]()
        """The number of model requests that have begun, by their scope."""
        self.finished_requests = Counter[str]()
        self.last_response: str | None = None
        """The key of the latest step, if that is a response which has arrived in this pass."""

    def next_identity(self, content: str) -> str:
        """Returns the identity of the next step with this content."""
        if self._failed.get(content):  # the library's own retry keeps its idempotency key
            return self._failed[content].pop(0)
        self._occurrences[content] += 1
        return f"{content}/{self._occurrences[content]}"

    def on_failed(self, content: str, identity: str) -> None:
        """Makes the next step with this content another try of this one."""
        self.tries[identity] += 1
        self._failed.setdefault(content, []).append(identity)


@dataclass
class EnclosingStep:
    """The step whose function is running."""

    recorder: StepRecorder
    step: Step
    scope: str
    records_steps: bool
    """True while a recorded tool call runs. The record of any other step covers the steps in it."""
    positions: Positions = field(default_factory=Positions)

    @property
    def key_prefix(self) -> str:
        """The beginning of the keys of its inner steps."""
        return digest_of(self.step.identity or self.step.key) + _INNER


enclosing_step: ContextVar[EnclosingStep | None] = ContextVar("enclosing_step", default=None)


def scope_of(key: str) -> str:
    """Returns the part of the agent that is replayed as a whole with this step."""
    return key.partition("/")[0]


def is_inner(key: str) -> bool:
    """Returns whether a step runs inside a tool."""
    return _INNER in scope_of(key)


def is_inside(key: str, outer: str) -> bool:
    """Returns whether a step runs directly in the tool call with the key `outer`."""
    identities = outer, outer.rpartition("/")[0]  # a tool call of Pydantic AI has no number of a try
    return key.startswith(tuple(digest_of(each) + _INNER for each in identities))


def digest_of(content: object) -> str:
    """Returns a short name for JSON data."""
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:24]
