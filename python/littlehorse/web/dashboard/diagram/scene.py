"""Defines what all parts of one diagram share, and where in the diagram a thread is drawn."""

from __future__ import annotations

import zlib
from dataclasses import dataclass, replace
from functools import cached_property

from littlehorse.definitions.spec_extensions import EXCEPTION_TAG
from littlehorse.model import FailureHandlerDef, NodeRun, ThreadRun, WfSpec
from littlehorse.runs.story.generated_names import is_generated, is_python
from littlehorse.runs.story.program import Program
from littlehorse.web.dashboard.diagram.flow import plain_flow
from littlehorse.web.dashboard.diagram.progress import Progress
from littlehorse.web.dashboard.diagram.python_flow import is_listener, python_flow
from littlehorse.web.dashboard.diagram.structure import structured
from littlehorse.web.dashboard.json_view import version
from littlehorse.web.dashboard.server_client import ServerClient


class Plan:
    """One ThreadSpec of a version, prepared for drawing."""

    def __init__(self, wf_spec: WfSpec, name: str, program: Program | None) -> None:
        self.wf_spec, self.name, self.program = wf_spec, name, program
        self.spec = wf_spec.thread_specs[name]
        self.flow = python_flow(name, self.spec, program) if is_python(wf_spec) else plain_flow(self.spec)
        """All items before loops and parallel work are folded."""
        self.ways = {
            item: [(it.target if it.target.nodes else it.target.links[0].target, it.is_failure) for it in item.links]
            for item in self.flow
        }
        """The items that can follow each of them, without headings, and whether they follow an exception."""
        self.items = structured(self.flow, self.spec)
        """The outermost items afterwards."""
        self.is_listener = is_python(wf_spec) and is_listener(name)

    @cached_property
    def may_hide_failure(self) -> bool:
        """Whether it is a branch that completes with its exception as its output."""
        return is_generated(self.name) and EXCEPTION_TAG.encode() in self.spec.SerializeToString()

    def handlers(self, node: str) -> list[tuple[FailureHandlerDef, bool]]:
        """Returns the handlers of a node that start a thread, and whether each handles failures of awaited threads."""
        defined = self.spec.nodes[node]
        found = [(it, False) for it in defined.failure_handlers]
        found += [(it, True) for it in defined.wait_for_threads.per_thread_failure_handlers]
        return [it for it in found if it[0].handler_spec_name in self.wf_spec.thread_specs]

    def is_only_step(self, title: str) -> bool:
        """Returns whether the thread consists of one step with this title, so that it needs no frame."""
        titles = [it.title for it in self.flow if it.kind not in ("start", "end")]
        # The task of a Python function has hyphens for its underscores.
        return titles in ([title], [title.replace("_", "-")]) and not self.spec.interrupt_defs


@dataclass(slots=True)
class Scene:
    """One diagram. `choices` has what the viewer has opened (1), closed (0) or picked (a thread's number), by key."""

    client: ServerClient
    choices: dict[str, int]
    steps: int = 0
    """The number of steps that have been drawn."""

    def plan(self, wf_spec: WfSpec, thread: str) -> Plan | None:
        """Returns a ThreadSpec; None if the version has none of this name, because it was deleted."""
        if thread not in wf_spec.thread_specs:
            return None
        program = self.client.program(wf_spec.id)
        key = (wf_spec.id.name, version(wf_spec.id), wf_spec.created_at.ToNanoseconds(), thread, program is None)
        return self.client.diagram_plans.get(key, lambda: Plan(wf_spec, thread, program))

    def plan_of(self, part: ThreadRun | NodeRun) -> Plan | None:
        """Returns the ThreadSpec of a thread or step, in its own version; None if that was deleted."""
        return self.plan(self.client.wf_spec(part.wf_spec_id), part.thread_spec_name)


@dataclass(frozen=True, slots=True)
class Place:
    """A place in the diagram, within a workflow or within a run of it."""

    scene: Scene
    wf_spec: WfSpec
    progress: Progress | None = None
    selected: frozenset[int] = frozenset()
    """The thread of the run that the page has selected, and those above it. They are drawn in any case."""
    key: str = ""
    around: tuple[str, ...] = ()
    """The names of the ThreadSpecs and child workflows around this place."""
    is_handled: bool = False
    """Whether the run has continued after the thread or child run around this place, even if that has failed."""

    def at(self, *names: object) -> Place:
        """Returns a place within this one. Its key is short, and stays the same while the run goes on."""
        return replace(self, key=f"{zlib.crc32(repr((self.key, names)).encode()):08x}")

    def is_open(self, by_default: bool) -> bool:
        """Returns whether the viewer sees what is inside the box at this place."""
        return bool(self.scene.choices.get(self.key, by_default))
