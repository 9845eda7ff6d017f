"""The table of scenes: what kind of run a row has. Each has an effect, a wait and a timer."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field

from tests.conformance.ways.interface import Target

_PATHS = ("number", "customer", "amount", "filed_at", "visit_at", "adjuster", "broker", "priority")
_WITHOUT_WAIT_IN_CODE = frozenset({"start", "schedule", "read", "search"})
_EVENTS = frozenset({"event to a run", "event to a key", "event before the start"})


@dataclass(frozen=True)
class Scene:
    """A program in `program/scenes/`, with what the test has to know about it."""

    source: str
    target: Target = field(default_factory=Target)
    operations: Collection[str] | None = None
    """The operations that it has, if it lacks some."""
    searchable: tuple[str, ...] = _PATHS
    is_external: bool = False
    """Whether its effects are tasks in another language."""
    has_class: bool = True
    """Whether the server knows the fields of its claim."""
    waits_in_child: bool = False
    is_agent: bool = False
    """Whether its wait is an approval, which cannot change the claim."""
    signers: str = ""
    """The group that signs before the wait."""
    reviewers: str = ""
    """The group that approves the call of an awaited agent before the wait. Disturbances strike during that call."""

    @property
    def is_python_workflow(self) -> bool:
        """Whether it is a function with `@workflow`."""
        return self.has_class and not self.is_agent and not self.target.is_job


_JOB = Target("close-claim", is_job=True)
_OF_JOBS = _WITHOUT_WAIT_IN_CODE | {"supplied result"}

SCENES = {
    "workflow": Scene("plain_workflow.py"),
    "child": Scene("child.py", waits_in_child=True),
    "validated model": Scene("validated.py"),
    "job": Scene("job.py", _JOB, _OF_JOBS, searchable=()),
    "builder workflow": Scene(
        "builder.py",
        operations=_WITHOUT_WAIT_IN_CODE | _EVENTS | {"correction", "supplied result"},
        searchable=("number", "customer"),
        has_class=False,
    ),
    "external task": Scene("plain_workflow.py", is_external=True),
    "external job": Scene("external_job.py", _JOB, _OF_JOBS, searchable=(), is_external=True),
    "signed form": Scene("signed_form.py", signers="finance"),
    "agent": Scene(
        "agent.py",
        Target(parameter="deps", constants={"prompt": "Settle this claim"}),
        _WITHOUT_WAIT_IN_CODE | {"answer"},
        searchable=(),
        is_agent=True,
    ),
    "awaited agent": Scene("awaited_agent.py", reviewers="reviewers"),
}
