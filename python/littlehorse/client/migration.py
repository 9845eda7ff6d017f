"""Creates plans that move running WfRuns to another version of their workflow."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from littlehorse.model import Node, NodeMigrationPlan, PutWorkflowMigrationPlanRequest, ThreadSpec, WfSpec
from littlehorse.story.step_order import steps_of

_NAME = re.compile(r"\d+-(?P<title>.+)-[A-Z_]+")
_REFERENCE = re.compile(r'(node_name|variable_name|lhs_name): "([^"]*)"')
"""The name of a node, or of the variable that is named after one, in the text form of a message."""


@dataclass(frozen=True, slots=True)
class Migration:
    """A plan, and the steps that it does not contain.

    Runs that are at an `unmatched` step of the old version stay on it until they reach a step of the plan.
    """

    request: PutWorkflowMigrationPlanRequest
    unmatched: tuple[str, ...]


def plan_migration(old: WfSpec, new: WfSpec, renamed: Mapping[str, str] | None = None) -> Migration:
    """Returns the plan between two versions of a workflow. Steps with the same purpose and kind correspond.

    Several steps of one purpose are distinguished by their arguments, then by their order. `renamed` has the names of
    further pairs in the old and the new version; an empty new name leaves a step out. Raises ValueError for an unknown
    name, and if it is unclear whether a step has changed its place.
    """
    remaining = dict(renamed or {})
    request = PutWorkflowMigrationPlanRequest(
        name=f"{old.id.name}-{version_text(old)}-to-{version_text(new)}",
        old_wfSpec=old.id,
        major_version=new.id.major_version,
        revision=new.id.revision,
    )
    # The names of failure handlers contain that of their node, so equal ones may belong to different steps.
    handlers = {name for it in old.thread_specs.values() for node in it.nodes.values() for _, name in _handlers(node)}
    by_name = sorted(old.thread_specs.keys() & new.thread_specs.keys() - handlers - {new.entrypoint_thread_name})
    pending = [(old.entrypoint_thread_name, new.entrypoint_thread_name), *((name, name) for name in by_name)]
    while pending:
        name, new_name = pending.pop(0)
        if name in request.thread_migrations:
            continue
        before, after = old.thread_specs[name], new.thread_specs[new_name]
        entry = request.thread_migrations[name]
        entry.new_thread_name = new_name
        for step, new_step in _StepMatcher(before, after).match(remaining).items():
            entry.node_migrations[step].CopyFrom(NodeMigrationPlan(new_node_name=new_step))
            new_handlers = dict(_handlers(after.nodes[new_step]))
            pending += [(it, new_handlers[key]) for key, it in _handlers(before.nodes[step]) if key in new_handlers]
    if remaining:
        pairs = ", ".join(f"{before}={after}" for before, after in remaining.items())
        raise ValueError(f"No thread has these steps in both versions: {pairs}")
    sources = {(name, step) for name, entry in request.thread_migrations.items() for step in entry.node_migrations}
    return Migration(request, _steps_except(old, sources))


def version_text(wf_spec: WfSpec) -> str:
    """Returns the version, e.g. 0.2."""
    return f"{wf_spec.id.major_version}.{wf_spec.id.revision}"


def _steps_except(wf_spec: WfSpec, known: set[tuple[str, str]]) -> tuple[str, ...]:
    threads = sorted(wf_spec.thread_specs.items())
    return tuple(step for name, thread in threads for step in steps_of(thread) if (name, step) not in known)


def _handlers(node: Node) -> Iterator[tuple[Hashable, str]]:
    """Yields what each failure handler of a node catches, and the name of its thread."""
    for place, handlers in enumerate((node.failure_handlers, node.wait_for_threads.per_thread_failure_handlers)):
        for it in handlers:
            caught = it.WhichOneof("failure_to_catch"), it.specific_failure, it.any_failure_of_type
            yield (place, caught), it.handler_spec_name


class _StepMatcher:
    """Finds the steps of one thread that correspond in two versions."""

    def __init__(self, old: ThreadSpec, new: ThreadSpec) -> None:
        self._old, self._new = old, new
        self._old_steps, self._new_steps = steps_of(old), steps_of(new)
        self._pairs: dict[str, str] = {}
        self._left_out: set[str] = set()

    def match(self, renamed: dict[str, str]) -> dict[str, str]:
        """Returns the new name of each step that has one; removes the pairs that it uses from `renamed`."""
        for before, after in list(renamed.items()):
            if before in self._old_steps and not after:
                self._left_out.add(before)
                del renamed[before]
            elif before in self._old_steps and after in self._new_steps:
                self._pairs[before] = renamed.pop(before)
        given = dict(self._pairs)
        # Each pair can distinguish the steps that use its result, so the surest rule is tried again after it.
        rules = (
            partial(self._pair_by, lambda *_: None, only_single=True),
            partial(self._pair_by, partial(self._definition, with_edges=True)),
            partial(self._pair_by, partial(self._definition, with_edges=False)),
            partial(self._pair_by, lambda *_: None),
            partial(self._pair_by, self._pairs_before),
        )
        while any(rule() for rule in rules):
            pass
        self._require_same_places()
        # The target of a jump keeps its own counterpart (02/M-23).
        for before, after in given.items():
            own = [it for it in self._open_steps()[0] if _purpose(self._old, it) == _purpose(self._new, after)]
            if len(own) == 1 and _purpose(self._old, before) != _purpose(self._new, after):
                self._pairs[own[0]] = after
        return self._pairs

    def _open_steps(self) -> tuple[list[str], list[str]]:
        taken = set(self._pairs.values())
        old = [step for step in self._old_steps if step not in self._pairs and step not in self._left_out]
        return old, [step for step in self._new_steps if step not in taken]

    def _groups(self, key: Callable[[bool, str], Hashable]) -> list[tuple[list[str], list[str]]]:
        """Groups the open steps of both versions by their purpose and by `key(is_new, step)`."""
        groups: dict[Hashable, tuple[list[str], list[str]]] = defaultdict(lambda: ([], []))
        for is_new, thread, steps in zip((False, True), (self._old, self._new), self._open_steps(), strict=True):
            for step in steps:
                groups[_purpose(thread, step), key(is_new, step)][is_new].append(step)
        return list(groups.values())

    def _pair_by(self, key: Callable[[bool, str], Hashable], *, only_single: bool = False) -> bool:
        """Pairs the steps of groups of equal size in both versions, in order. Returns whether there were any."""
        even = [(old, new) for old, new in self._groups(key) if len(old) == len(new)]
        pairs = [it for old, new in even if len(old) == 1 or not only_single for it in zip(old, new, strict=True)]
        self._pairs.update(pairs)
        return bool(pairs)

    def _definition(self, is_new: bool, step: str, *, with_edges: bool) -> str:
        """Returns what a step does, with the names that the nodes have in the new version."""
        thread = self._new if is_new else self._old
        node = thread.nodes[step]
        parts = [getattr(node, str(node.WhichOneof("node")))]
        if with_edges:
            parts += [mutation for edge in node.outgoing_edges for mutation in edge.variable_mutations]

        def rename(found: re.Match[str]) -> str:
            name = found[2]
            if name == step:
                return f"{found[1]}: itself"
            if is_new or name not in thread.nodes:
                return found[0]
            return f'{found[1]}: "{self._pairs.get(name, "")}"'

        return _REFERENCE.sub(rename, "".join(map(str, parts)))

    def _pairs_before(self, is_new: bool, step: str) -> frozenset[str]:
        """Returns the paired steps before a step, by their new names."""
        steps = self._new_steps if is_new else self._old_steps
        before = steps[: steps.index(step)]
        if is_new:
            return frozenset(self._pairs.values()).intersection(before)
        return frozenset(self._pairs[it] for it in before if it in self._pairs)

    def _require_same_places(self) -> None:
        """Raises ValueError if a step without a pair may have moved past one with a pair: a run could repeat it."""
        for old, new in self._groups(lambda *_: None):
            places = {self._pairs_before(False, it) for it in old} | {self._pairs_before(True, it) for it in new}
            if old and new and len(places) > 1:
                raise ValueError(
                    f"It is unclear which of the steps {', '.join(old)} become {', '.join(new)}. Name each pair, or an "
                    "old step with an empty new name if it has been removed"
                )


def _purpose(thread: ThreadSpec, step: str) -> tuple[str, str]:
    """Returns the name of a step without its number, and its kind."""
    found = _NAME.fullmatch(step)
    return found["title"] if found else step, str(thread.nodes[step].WhichOneof("node"))
