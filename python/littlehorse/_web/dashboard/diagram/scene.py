"""Defines what all parts of one diagram share, and where in the diagram a thread is drawn."""

from __future__ import annotations

import hashlib
import zlib
from dataclasses import dataclass, replace
from functools import cached_property

from littlehorse._definitions.spec_extensions import EXCEPTION_TAG, is_resumable
from littlehorse._runs.fallback.names import is_generated, is_listener, is_python
from littlehorse._runs.story.program import Program
from littlehorse._web.dashboard.diagram.flow import plain_flow, simplified
from littlehorse._web.dashboard.diagram.progress import Progress
from littlehorse._web.dashboard.diagram.python_flow import python_flow
from littlehorse._web.dashboard.diagram.resumable.outline import Outline
from littlehorse._web.dashboard.diagram.resumable.statements import outline_of
from littlehorse._web.dashboard.diagram.resumable.threads import BranchProgress
from littlehorse._web.dashboard.diagram.structure import structured
from littlehorse._web.dashboard.json_view import version
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import FailureHandlerDef, NodeRun, ThreadRun, WfRun, WfSpec


class Plan:
    """One ThreadSpec of a version, prepared for drawing."""

    def __init__(self, wf_spec: WfSpec, name: str, program: Program | None, outline: Outline | None = None) -> None:
        """For a resumable WfSpec, `wf_spec` is that of its outline."""
        self.wf_spec, self.name, self.program, self.outline = wf_spec, name, program, outline
        self.spec = wf_spec.thread_specs[name]
        self.is_python = outline is not None or is_python(wf_spec)
        if outline is not None:
            flow = simplified(next(it for it in outline.branches if it.name == name).items[0], self.spec)
        else:
            flow = python_flow(name, self.spec, program) if self.is_python else plain_flow(self.spec)
        self.flow = flow
        """All items before loops and parallel work are folded."""
        self.ways = {
            item: [(it.target if it.target.nodes else it.target.links[0].target, it.is_failure) for it in item.links]
            for item in self.flow
        }
        """For each item, the next items, and whether an exception leads there. Items without nodes are skipped."""
        self.items = structured(self.flow, self.spec)
        """The outermost items after loops and parallel work have been folded."""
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

    def original(self, node: str) -> tuple[str, str]:
        """Returns the ThreadSpec and the node of the stored WfSpec that a node stands for."""
        if self.outline is None:
            return self.name, node
        return self.wf_spec.entrypoint_thread_name, self.outline.originals.get(node, "")

    def is_only_step(self, title: str) -> bool:
        """Returns whether the thread consists of one step with this title, so that it needs no frame."""
        titles = [it.title for it in self.flow if it.kind not in ("start", "end")]
        # The task of a Python function has hyphens for its underscores.
        return titles in ([title], [title.replace("_", "-")]) and not self.spec.interrupt_defs


def card_name(thread: str, node: str) -> str:
    """Returns the name under which the page finds the numbers of a step or a decision of a `Plan`."""
    return hashlib.blake2b(repr((thread, node)).encode(), digest_size=8).hexdigest()


def _outline_plans(wf_spec: WfSpec, program: Program | None) -> dict[str, Plan]:
    outline = outline_of(wf_spec, program)
    return {it.name: Plan(outline.wf_spec, it.name, program, outline) for it in outline.branches}


@dataclass(slots=True)
class Scene:
    """One diagram. `choices` has what the viewer has opened (1), closed (0) or picked (a thread's number), by key."""

    client: ServerClient
    choices: dict[str, int]
    steps: int = 0
    """The number of steps that have been drawn."""

    def plan(self, wf_spec: WfSpec, thread: str) -> Plan | None:
        """Returns a ThreadSpec; None if the version has none of this name, because it was deleted."""
        if not is_resumable(wf_spec) and thread not in wf_spec.thread_specs:
            return None
        program = self.client.program(wf_spec.id)
        key = (wf_spec.id.name, version(wf_spec.id), wf_spec.created_at.ToNanoseconds(), program and program.functions)
        if is_resumable(wf_spec):
            return self.client.outline_plans.get(key, lambda: _outline_plans(wf_spec, program)).get(thread)
        return self.client.diagram_plans.get((*key, thread), lambda: Plan(wf_spec, thread, program))

    def progress(self, run: WfRun) -> Progress:
        """Returns the reader of a run."""
        wf_spec = self.client.wf_spec(run.wf_spec_id)
        plan = self.plan(wf_spec, wf_spec.entrypoint_thread_name)
        return BranchProgress(self.client, run, plan.outline) if plan and plan.outline else Progress(self.client, run)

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
