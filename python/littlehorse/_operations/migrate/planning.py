"""Creates plans that move running WfRuns to another version of their workflow."""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial

from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._operations.migrate.names import plan_name
from littlehorse._operations.migrate.python.plan import StepPair, pair_steps
from littlehorse._operations.migrate.python.version import Version
from littlehorse._operations.migrate.step_matcher import StepMatcher, purpose_of
from littlehorse._runs.fallback.names import is_python
from littlehorse._runs.step_order import steps_of
from littlehorse._runs.story.run_data import fetch_program
from littlehorse.model import Node, NodeMigrationPlan, PutWorkflowMigrationPlanRequest, ThreadSpec, WfSpec

_REFERENCE = re.compile(r'(node_name|variable_name|lhs_name): "([^"]*)"')
"""The name of a node, or of the variable that is named after one, in the text form of a message."""


@dataclass(frozen=True, slots=True)
class Migration:
    """A plan, and the steps that it does not contain.

    Runs that are at an `unmatched` step of the old version stay on it until they reach a step of the plan. For a
    Python workflow, `pairs` has the steps of both versions, also those at which no run can move, and `added` the new
    ones. Its steps are named by their labels, e.g. `charge:12`.
    """

    request: PutWorkflowMigrationPlanRequest
    unmatched: tuple[str, ...]
    pairs: tuple[StepPair, ...] = ()
    added: tuple[str, ...] = ()


def fetch_migration(call: Call, old: WfSpec, new: WfSpec, renamed: Mapping[str, str] | None = None) -> Migration:
    """Like `plan_migration`, with the sources that the server has."""
    if not (is_python(old) or is_python(new)):
        return plan_migration(old, new, renamed)
    before, after = (Version(it, fetch_program(call, it.id)) for it in (old, new))
    migration = plan_python_migration(before, after, renamed)
    return _with_obstacles(call, before, new, migration) if is_resumable(old) and is_resumable(new) else migration


def _with_obstacles(call: Call, old: Version, new: WfSpec, migration: Migration) -> Migration:
    """Gives each pair of steps the reason why no run can move at it, if any. Needs the right to read both codes."""
    from littlehorse.durable.format.bundle import Bundle  # slow to import
    from littlehorse.durable.migration.pairs import Pairs

    old_code, new_code = (find(call, RPC.GetWfSpecCode, it.id, PERMISSION_DENIED) for it in (old.wf_spec, new))
    if old_code is None or new_code is None:
        return migration
    before, after = Bundle.from_bytes(old_code.bundle), Bundle.from_bytes(new_code.bundle)
    nodes = migration.request.thread_migrations[old.wf_spec.entrypoint_thread_name].node_migrations
    variables = (it.var_def for it in new.thread_specs[new.entrypoint_thread_name].variable_defs)
    pairs = Pairs(before, after, {name: entry.new_node_name for name, entry in nodes.items()})
    found = pairs.obstacles({it.name for it in variables if it.HasField("default_value")})
    return replace(
        migration, pairs=tuple(replace(it, obstacle=found.get(old.steps[it.old][1], "")) for it in migration.pairs)
    )


def plan_python_migration(old: Version, new: Version, renamed: Mapping[str, str] | None = None) -> Migration:
    """Like `plan_migration`, for Python workflows. `renamed` has labels, or titles that only one step has."""
    is_mixed = is_resumable(old.wf_spec) != is_resumable(new.wf_spec)  # the server refuses that, and says why
    request, pairs = _empty_plan(old.wf_spec, new.wf_spec), [] if is_mixed else pair_steps(old, new, renamed or {})
    request.thread_migrations[old.wf_spec.entrypoint_thread_name].new_thread_name = new.wf_spec.entrypoint_thread_name
    for pair in pairs:
        if not pair.obstacle:
            (thread, step), (new_thread, new_step) = old.steps[pair.old], new.steps[pair.new]
            request.thread_migrations[thread].new_thread_name = new_thread
            request.thread_migrations[thread].node_migrations[step].new_node_name = new_step
    sources, targets = {pair.old for pair in pairs}, {pair.new for pair in pairs}
    unmatched, added = (it for it in old.steps if it not in sources), (it for it in new.steps if it not in targets)
    return Migration(request, tuple(unmatched), tuple(pairs), tuple(added))


def plan_migration(old: WfSpec, new: WfSpec, renamed: Mapping[str, str] | None = None) -> Migration:
    """Returns the plan between two versions of a workflow. Steps with the same purpose and kind correspond.

    Several steps of one purpose are distinguished by their arguments, then by their order. `renamed` has the names of
    further pairs in the old and the new version; an empty new name leaves a step out. Raises ValueError for an unknown
    name, and if it is unclear whether a step has changed its place.
    """
    remaining = dict(renamed or {})
    if is_python(old) or is_python(new):
        return plan_python_migration(Version(old, None), Version(new, None), renamed)
    request = _empty_plan(old, new)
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
        for step, new_step in _match(before, after, remaining).items():
            entry.node_migrations[step].CopyFrom(NodeMigrationPlan(new_node_name=new_step))
            new_handlers = dict(_handlers(after.nodes[new_step]))
            pending += [(it, new_handlers[key]) for key, it in _handlers(before.nodes[step]) if key in new_handlers]
    if remaining:
        pairs = ", ".join(f"{before}={after}" for before, after in remaining.items())
        raise ValueError(f"No thread has these steps in both versions: {pairs}")
    sources = {(name, step) for name, entry in request.thread_migrations.items() for step in entry.node_migrations}
    return Migration(request, _steps_except(old, sources))


def _empty_plan(old: WfSpec, new: WfSpec) -> PutWorkflowMigrationPlanRequest:
    return PutWorkflowMigrationPlanRequest(
        name=plan_name(old.id, new.id),
        old_wfSpec=old.id,
        major_version=new.id.major_version,
        revision=new.id.revision,
    )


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


def _match(old: ThreadSpec, new: ThreadSpec, renamed: dict[str, str]) -> dict[str, str]:
    """Returns the new name of each step of a thread that has one; removes the pairs that it uses from `renamed`."""
    before, after = ({step: purpose_of(step, it.nodes[step]) for step in steps_of(it)} for it in (old, new))
    matcher = StepMatcher(before, after)

    def definition(is_new: bool, step: str, *, with_edges: bool) -> str:
        """Returns what a step does, with the names that the nodes have in the new version."""
        thread = new if is_new else old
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
            return f'{found[1]}: "{matcher.pairs.get(name, "")}"'

        return _REFERENCE.sub(rename, "".join(map(str, parts)))

    return matcher.match(renamed, [partial(definition, with_edges=it) for it in (True, False)])
