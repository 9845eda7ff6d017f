"""Gives each step its path: the path of the step that encloses it, and its position there (11/E-5600).

The *content* of a step is `SCOPE/KIND/NAME/DIGEST`, whose digest covers its arguments and the identity of the enclosing
step. Its *identity* adds the *occurrence*, which counts the steps with equal content. Its *key* adds the number of
the library's own earlier tries. The key of an *inner* step, which runs inside a tool, begins with a digest
of that tool call, so the inner steps of each call form a scope of their own.
"""

from __future__ import annotations

import hashlib
import json
import reprlib
from collections import Counter
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from pydantic_core import to_jsonable_python

from littlehorse.agents.agent_workflow import StepOptions

if TYPE_CHECKING:
    from littlehorse.agents.recorder import StepRecorder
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
    is_in_node: bool = False
    """Whether the node of a graph runs it with another library. Like an inner step, it may then do without a record."""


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
    is_in_thread: bool = False
    """Whether its function has no `async`, so that the event loop is free while that function waits."""

    @property
    def key_prefix(self) -> str:
        """The beginning of the keys of its inner steps."""
        return digest_of(self.step.identity or self.step.key) + _INNER


enclosing_step: ContextVar[EnclosingStep | None] = ContextVar("enclosing_step", default=None)

recorder_of_node: ContextVar[Callable[[], StepRecorder | None]] = ContextVar("recorder_of_node", default=lambda: None)
"""Finds the loop of the graph whose node is running."""


@dataclass(frozen=True)
class InnerRunPath:
    """The place of an agent that a step or the node of a graph runs."""

    recorder: StepRecorder
    path: str
    """Tells the run from the other runs in the same place."""
    is_recorded: bool
    """False inside a model request or a guardrail, whose record covers the run. Only its tools are steps then."""
    is_in_node: bool

    def call_id(self, id: str) -> str:
        """Returns what identifies a tool call besides its arguments. An unrecorded response has new ids each time."""
        return id if self.is_recorded else ""

    def adapt(self, call: Call) -> Call:
        """Returns a step of the run. A node starts again after a crash, so that is no attempt of its tools."""
        return replace(call, is_in_node=True, has_effects=False) if self.is_in_node else call


def begin_inner_run(agent: str | None, prompt: object) -> InnerRunPath | None:
    """Returns the place of an agent's run that begins now; None outside durable agents."""
    outer = enclosing_step.get()
    recorder = recorder_of_node.get()() if outer is None else outer.recorder
    is_in_tool = outer is not None and outer.step.is_tool
    # A run that 0.4.0 has begun keeps the keys of its nodes and requests.
    if recorder is None or not (is_in_tool or recorder._steps.journal.has_paths):
        return None
    path = recorder._positions.next_identity(recorder._content("run", "", identifying_json([agent, prompt])))
    return InnerRunPath(recorder, path, is_recorded=outer is None or outer.records_steps, is_in_node=outer is None)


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


def identifying_json(value: object) -> Any:
    """Returns a value as JSON that is the same in each pass. An object without a JSON form is the name of its class."""
    return to_jsonable_python(value, bytes_mode="base64", fallback=lambda part: type(part).__name__)


def title_of(tool: str, arguments: Mapping[str, object]) -> str:
    """Returns a call as the log shows it."""
    return f"{tool}({', '.join(f'{key}={reprlib.repr(value)}' for key, value in arguments.items())})"


def digest_of(content: object) -> str:
    """Returns a short name for JSON data."""
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:24]
