"""Finds the threads that one thread starts, in any of its versions, and draws them as lanes.

A lane is the frame in which the threads of one ThreadSpec are drawn (`lanes.py`). A visit is one execution of a step.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from littlehorse._runs.story.build import threads_of
from littlehorse._runs.story.program import thread_title
from littlehorse._web.dashboard.diagram.blocks import Lane
from littlehorse._web.dashboard.diagram.counterparts import start_of
from littlehorse._web.dashboard.diagram.flow import Item
from littlehorse._web.dashboard.diagram.lanes import DrawThread, Threads, draw_lane
from littlehorse._web.dashboard.diagram.python_flow import report_name
from littlehorse._web.dashboard.diagram.scene import Place, Plan
from littlehorse._web.dashboard.diagram.trail import Trail
from littlehorse._web.dashboard.graph import caught_failures
from littlehorse._web.dashboard.json_view import version
from littlehorse.model import NodeRun

# If a step starts more threads than this, they share one lane, which shows one of them at a time.
_SIDE_BY_SIDE_MAX = 3
# This many of the latest handlers of a step, or interrupts of a thread, are found. Each may cost a call.
_HANDLERS_MAX = 100


class StartedThreads:
    """The branches and handlers of one ThreadSpec at one place. Without `trail`, none of them has been started."""

    def __init__(self, place: Place, plan: Plan, trail: Trail | None, draw: DrawThread) -> None:
        self._place, self._plan, self._nodes = place, plan, plan.spec.nodes
        self._trail, self._draw = trail, draw

    def _visits(self, nodes: Sequence[str]) -> list[NodeRun]:
        return [] if self._trail is None else self._trail.visits(nodes)

    def draw_started(self, item: Item) -> list[Lane]:
        """Draws the threads that a step starts."""
        node, visits = self._nodes[item.nodes[0]], self._visits(item.nodes)
        is_multiple = node.HasField("start_multiple_threads")
        name = (node.start_multiple_threads if is_multiple else node.start_thread).thread_spec_name
        return self._lanes_of(self._place.at(item.nodes[0], "threads"), name, is_multiple, visits)

    def _lanes_of(self, place: Place, name: str, is_multiple: bool, visits: Sequence[NodeRun]) -> list[Lane]:
        """Draws the threads of a ThreadSpec in the version of `place`, which these visits of a step have started."""
        title = thread_title(place.scene.client.program(place.wf_spec.id), name)
        if not is_multiple:
            numbers = [it.start_thread.child_thread_id for it in visits if it.start_thread.HasField("child_thread_id")]
            names = {it: f"round {at:,}" for at, it in enumerate(numbers, 1)}
            return [self._lane(place, name, title, "thread", names, visits)]
        # A start that has failed and was repeated by a rescue does not count as a round.
        started = [it.start_multiple_threads.child_thread_ids for it in visits if not it.failures or it is visits[-1]]
        rounds = {number: at for at, numbers in enumerate(started, 1) for number in numbers}
        names = {number: f"item {at:,}" for numbers in started for at, number in enumerate(numbers, 1)}
        if len(started) > 1:
            names = {number: f"round {rounds[number]:,}, {it}" for number, it in names.items()}
            title = f"{title}, {len(names):,} in {len(started):,} rounds"
        elif 0 < len(names) <= _SIDE_BY_SIDE_MAX:
            return [self._lane(place.at(it), name, f"{title}, {names[it]}", "thread", {it: ""}, visits) for it in names]
        else:
            title = f"{title} × {len(names):,}" if visits else f"{title}, for each item"
        return [self._lane(place, name, title, "threads", names, visits, rounds)]

    def draw_handlers(self, item: Item) -> list[Lane]:
        """Draws the threads that handle the failures of an item."""
        lanes = []
        for node in item.nodes:
            lanes += self.draw_handlers_of(node, _titled_handlers(self._plan, node), self._visits([node]))
        return [*lanes, *self._reports(item)]

    def draw_handlers_of(self, key: object, defined: list[tuple[str, str]], visits: Sequence[NodeRun]) -> list[Lane]:
        """Draws the handlers of a node, by title and name, and those that have run for it in an earlier version."""
        numbers = [it for visit in visits for it in threads_of(visit)]
        started = {it: self._threads_of(it[1], numbers) for it in defined}
        for visit in [it for it in visits if it.failures or it.HasField("wait_for_threads")][-_HANDLERS_MAX:]:
            plan = None if visit.wf_spec_id == self._plan.wf_spec.id else self._place.scene.plan_of(visit)
            for title, name in _titled_handlers(plan, visit.node_name) if plan else ():
                # A builder names a handler after the number of its node, which differs between versions.
                same = next((it for it in started if it[1] == name), None)
                same = same or next((it for it in started if it[0] == title), (title, name))
                if found := self._threads_of(name, list(threads_of(visit))):
                    started[same] = started.get(same, {}) | found
        return [
            self._lane(self._place.at(key, at), name, title, "handler", labels)
            for at, ((title, name), labels) in enumerate(started.items())
        ]

    def _reports(self, item: Item) -> list[Lane]:
        """Draws the exceptions that an `@on` handler has raised, beside its event."""
        if (
            self._trail is None
            or not self._plan.is_listener
            or not self._nodes[item.nodes[0]].HasField("external_event")
        ):
            return []
        name = report_name(self._plan.name)
        started = self._threads_of(name, [it for step in self._trail.steps for it in threads_of(step)])
        place = replace(self._place.at(item.nodes[0], "reports"), is_handled=True)
        return [self._lane(place, name, "exception", "handler", started)] if started else []

    def draw_interrupts(self) -> list[Lane]:
        """Draws the interrupt handlers of the thread."""
        started: list[int] = []
        if self._trail is not None and self._plan.spec.interrupt_defs:
            others = {number for step in self._trail.steps for number in threads_of(step)}
            started = [it for it in self._trail.thread.child_thread_ids if it not in others]
        return [
            self._lane(
                self._place.at("interrupt", at),
                it.handler_spec_name,
                f"on event {it.external_event_def_id.name}",
                "interrupt",
                self._threads_of(it.handler_spec_name, started),
            )
            for at, it in enumerate(self._plan.spec.interrupt_defs)
        ]

    def _threads_of(self, name: str, numbers: Sequence[int]) -> dict[int, str]:
        """Returns a label for each of the latest threads among `numbers` that executes the ThreadSpec `name`."""
        progress = self._place.progress
        found = (progress.thread(it) for it in sorted(set(numbers))[-_HANDLERS_MAX:]) if progress else ()
        return {it.number: f"thread {it.number}" for it in found if it is not None and it.thread_spec_name == name}

    def _lane(
        self,
        place: Place,
        name: str,
        title: str,
        kind: str,
        labels: dict[int, str],
        starts: Sequence[NodeRun] = (),
        rounds: dict[int, int] | None = None,
    ) -> Lane:
        passed = set() if self._trail is None else self._trail.failures.passed_threads
        handled = set(labels) if place.is_handled else passed.intersection(labels)
        scene, plans = place.scene, [place.scene.plan(place.wf_spec, name)]
        for step in {version(it.wf_spec_id): it for it in starts}.values():
            if (start := start_of(step)) is not None:
                plans.append(scene.plan(scene.client.wf_spec(step.wf_spec_id), start.thread_spec_name))
        may_hide = any(it is None or it.may_hide_failure for it in plans)
        return draw_lane(place, Threads(name, title, kind, labels, handled, rounds or {}, may_hide), self._draw)

    def draw_removed(self, visits: Sequence[NodeRun]) -> list[Lane]:
        """Draws the threads of a step that the present version lacks."""
        step, start = visits[0], start_of(visits[0])
        assert start is not None
        place = self._place.at(version(step.wf_spec_id), step.node_name)
        place = replace(place, wf_spec=place.scene.client.wf_spec(step.wf_spec_id))
        return self._lanes_of(place, start.thread_spec_name, step.HasField("start_multiple_threads"), visits)


def _titled_handlers(plan: Plan, node: str) -> list[tuple[str, str]]:
    """Returns the title and the ThreadSpec of each handler of a node."""
    return [
        (f"on {caught_failures(handler)}" + (" of a thread" if is_of_thread else ""), handler.handler_spec_name)
        for handler, is_of_thread in plan.handlers(node)
    ]
