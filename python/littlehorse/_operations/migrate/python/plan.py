"""Pairs the steps of two versions of a Python workflow, and keeps the pairs at which a run can move.

Steps with the same title and kind are told apart by the statements around them, their source lines and their arguments
(`step_matcher.py`). For *resumable* WfSpecs, whose code workers execute in activations, that is all. Earlier releases
compiled a function into nodes and generated variables instead, and `_Obstacles` checks that a run's variables mean the
same in the new version.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass
from functools import partial

from littlehorse._definitions.spec_extensions import NOW, is_resumable
from littlehorse._operations.migrate.python.values import OUTPUT, Values, action_of, equal_values, failure_variables
from littlehorse._operations.migrate.python.version import NodeKey, Version, started_thread
from littlehorse._operations.migrate.step_matcher import StepMatcher, purpose_of
from littlehorse._runs.fallback.names import is_generated, is_internal, node_title

# A generated name, or that of a node, in the text form of a message. Their numbers change with other lines.
_GENERATED = re.compile(r'(?<=variable_name: )"_[^"]*-[^"]*"|(?<=node_name: )"[^"]*"')
# Distinguishes a step from others of its purpose.
Part = Callable[[Version, NodeKey], Hashable]


@dataclass(frozen=True, slots=True)
class StepPair:
    """A step in both versions, by its labels. No run moves at it if there is an `obstacle`."""

    old: str
    new: str
    obstacle: str = ""


def pair_steps(old: Version, new: Version, renamed: Mapping[str, str]) -> list[StepPair]:
    """Returns the steps that correspond, in the order of the old version. Raises ValueError as `plan_migration`."""
    purposes = [{label: purpose_of(key[1], it.node(key)) for label, key in it.steps.items()} for it in (old, new)]
    given = {_label(old, before): after and _label(new, after) for before, after in renamed.items()}
    rules = (_blocks, _lines, _arguments), (_blocks, _lines), (_lines, _arguments), (_lines,), (_arguments,)
    # The nodes of a resumable WfSpec may lack their arguments.
    has_arguments = not is_resumable(old.wf_spec)
    keys = [partial(_key, (old, new), parts) for parts in rules if has_arguments or _lines in parts]
    pairs = StepMatcher(purposes[0], purposes[1], trusts_order=has_arguments).match(given, keys)
    obstacles = _Obstacles(old, new, pairs).find() if has_arguments else {}
    return [StepPair(label, pairs[label], obstacles.get(label, "")) for label in old.steps if label in pairs]


def _label(version: Version, name: str) -> str:
    """Returns the label of the step that a user names by its label, or by a title that only it has."""
    found = [name] if name in version.steps else [it for it, key in version.steps.items() if node_title(key[1]) == name]
    if len(found) != 1:
        id = version.wf_spec.id
        known = ", ".join(found or version.steps)
        raise ValueError(f"{name!r} is not one step of version {id.major_version}.{id.revision}, which has {known}")
    return found[0]


def _key(versions: tuple[Version, Version], parts: tuple[Part, ...], is_new: bool, label: str) -> Hashable:
    version = versions[is_new]
    return tuple(part(version, version.steps[label]) for part in parts)


def _arguments(version: Version, step: NodeKey) -> str:
    return _GENERATED.sub("", str(action_of(version.node(step))))


def _lines(version: Version, step: NodeKey) -> Hashable:
    return tuple(frame.text for frame in version.program.frames_of(*step)) if version.program else ()


def _blocks(version: Version, step: NodeKey) -> Hashable:
    """Returns the statements around a step, such as its loops."""
    return tuple(map(version.program.blocks_around, version.program.frames_of(*step))) if version.program else ()


def _inputs_of(version: Version, thread: str) -> list[str]:
    """Returns what the nodes that start a branch pass to it."""
    nodes = (node for spec in version.wf_spec.thread_specs.values() for node in spec.nodes.values())
    actions = (str(action_of(node)).replace(f'"{thread}"', "") for node in nodes if started_thread(node) == thread)
    return sorted(_GENERATED.sub("", action) for action in actions)


class _Obstacles:
    """Finds the pairs at which a run would get a wrong value, or repeat or skip a step without the server's notice.

    It is only needed for the WfSpecs that earlier releases have compiled. In the reasons, "they" are the runs.
    """

    def __init__(self, old: Version, new: Version, pairs: Mapping[str, str]) -> None:
        self._old, self._new = old, new
        self._pairs = {label: (old.steps[label], new.steps[target]) for label, target in pairs.items()}
        self._old_values, self._new_values = Values(old), Values(new)
        # Half of an expression must not come from a step with other arguments.
        same = [it for it in self._pairs.values() if _arguments(old, it[0]) == _arguments(new, it[1])]
        numbers = [{keys[side]: number for number, keys in enumerate(same)} for side in (0, 1)]
        before, after = self._old_values.definitions(numbers[0]), self._new_values.definitions(numbers[1])
        self._changed = (before.keys() | after.keys()) - equal_values(before, after)
        kept = self._new_values.functions()
        removed = (key for text, keys in self._old_values.functions().items() if text not in kept for key in keys)
        self._after_removed_functions = {it for key in removed for it in old.future(key, with_loops=True)}
        self._sources = {after: before for before, after in same}
        nodes = (node for thread in new.wf_spec.thread_specs.values() for node in thread.nodes.values())
        self._given = {NOW}.union(*map(failure_variables, nodes), (new.program and new.program.parameters()) or ())
        self._entrypoints = old.wf_spec.entrypoint_thread_name, new.wf_spec.entrypoint_thread_name
        self._threads = {(before[0], after[0]) for before, after in self._pairs.values()}

    def find(self) -> dict[str, str]:
        """Returns the reason for each such pair, by the old label."""
        found = {
            label: why
            for label, keys in self._pairs.items()
            if (why := self._of_thread(*keys) or self._of_values(*keys))
        }
        moved = {label: self._moved_past(*keys) for label, keys in self._pairs.items()}
        copies = (label for label, keys in self._pairs.items() if self._is_other_copy(*keys, bool(moved[label])))
        found |= dict.fromkeys(copies, "the try statement around it has changed")
        # The server checks the order of the steps that the plan has for a thread, and of no others.
        is_changed = True
        while is_changed:
            is_changed = False
            for label, (key, _) in self._pairs.items():
                unchecked = [it for it in moved[label] if it in found or self._pairs[it][0][0] != key[0]]
                if unchecked and label not in found:
                    found[label], is_changed = f"they could repeat or skip {', '.join(unchecked)}", True
        return found

    def _of_thread(self, old: NodeKey, new: NodeKey) -> str:
        """Returns why the thread around a pair keeps runs from moving; empty if it does not."""
        threads = old[0], new[0]
        if threads == self._entrypoints:
            return ""
        is_shared = any((it[0] == old[0]) != (it[1] == new[0]) for it in (*self._threads, self._entrypoints))
        # A branch moves independently of its parent, so both versions must exchange the same values.
        shared = self._old_values.shared(old[0])
        is_shared |= _inputs_of(self._old, old[0]) != _inputs_of(self._new, new[0])
        if is_shared or shared != self._new_values.shared(new[0]) or shared & self._changed:
            return "the branch around it has changed"
        return ""

    def _of_values(self, old: NodeKey, new: NodeKey) -> str:
        """Returns why the variables or handlers at a pair keep runs from moving; empty if they do not."""
        before, after = self._old.node(old), self._new.node(new)
        # A thread can move after a failure that only the old version has caught.
        if {it.handler_spec_name for it in before.failure_handlers} - {
            it.handler_spec_name for it in after.failure_handlers
        }:
            return "the try statement around it has changed"
        if old in self._after_removed_functions:
            return "they may hold a function that has changed"
        kept, needed = self._old_values.live(old), self._new_values.live(new) - self._given
        own = {name for name in needed if not is_generated(name) and not name.startswith(OUTPUT)}
        if lacking := sorted(own - kept - self._old_values.assigned(old)):
            return f"they would lack a value for {', '.join(lacking)}"
        if not all(self._is_kept(name, new[0], kept) for name in needed - own):
            return "the statement, loop or call around it has changed"
        return ""

    def _is_kept(self, name: str, thread: str, kept: set[str]) -> bool:
        """Returns whether the old version still needs a generated value of the new one, and means the same by it."""
        if not name.startswith(OUTPUT):
            return name in kept and name not in self._changed
        node = thread, name.removeprefix(OUTPUT)
        if node in self._sources:
            return OUTPUT + self._sources[node][1] in kept
        return is_internal(node[1]) and name in kept and node not in self._changed

    def _is_other_copy(self, old: NodeKey, new: NodeKey, has_moved: bool) -> bool:
        """Returns whether the pair may join different copies of a `finally` clause. Each way out has its own."""
        counts = self._old.copies(old), self._new.copies(new)
        if counts == (1, 1):
            return False
        live = [
            set(filter(is_generated, it)) - self._given
            for it in (self._old_values.live(old), self._new_values.live(new))
        ]
        return counts[0] != counts[1] or has_moved or live[0] != live[1]

    def _moved_past(self, old: NodeKey, new: NodeKey) -> list[str]:
        """Returns the steps that lie ahead of a step in only one version."""
        futures = [(self._old.future(old, with_loops=it), self._new.future(new, with_loops=it)) for it in (False, True)]
        return [
            label
            for label, keys in self._pairs.items()
            if keys[0] != old and any((keys[0] in before) != (keys[1] in after) for before, after in futures)
        ]
