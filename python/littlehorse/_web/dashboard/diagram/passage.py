"""Reads how one run has passed through the diagram of its workflow: its times at the cards, and its branches."""

from __future__ import annotations

from dataclasses import dataclass, field

from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.diagram.scene import Plan, Scene, card_name
from littlehorse._web.dashboard.diagram.trail import Trail
from littlehorse._web.dashboard.gaps import ignoring_gaps
from littlehorse._web.dashboard.json_view import version
from littlehorse.model import RUNNING, STARTING, NodeRun, WfRun

# Of a larger fan-out, this many threads are read. Each may cost a call.
_THREADS_MAX = 100
# The assignees of this many open forms of a run are read, at a call each.
_FORMS_MAX = 5


@dataclass(frozen=True, slots=True)
class CardId:
    """A step in the diagram. A step of a helper has a card for each call of the helper, but one node in the WfSpec."""

    name: str
    """As `card_name` returns it."""
    thread: str
    node: str


@dataclass(frozen=True, slots=True)
class Wait:
    """An open step. `assignee` is the group or else the user of a form."""

    card: CardId
    since_ms: int
    assignee: str


@dataclass(frozen=True, slots=True)
class Decision:
    """The links that one thread has taken from a decision, by their labels."""

    name: str
    labels: tuple[str, ...]
    taken: frozenset[str]


@dataclass(slots=True)
class Passage:
    """What one run contributes to the diagram."""

    durations_ms: dict[CardId, list[int]] = field(default_factory=dict)
    waits: list[Wait] = field(default_factory=list)
    decisions: list[Decision] = field(default_factory=list)
    undecided: set[str] = field(default_factory=set)
    """The decisions that the run may have passed, without a record of the link that it took."""


def passage_of(scene: Scene, run: WfRun) -> Passage:
    """Returns the passage of a run, which is cached until the run changes."""
    state = [(it.number, it.status, it.current_node_position) for it in run.thread_runs]
    key = (run.id.SerializeToString(), run.start_time.ToNanoseconds(), version(run.wf_spec_id), hash(tuple(state)))
    return scene.client.passages.get(key, lambda: _read(scene, run))


def _read(scene: Scene, run: WfRun) -> Passage:
    passage = Passage()
    with ignoring_gaps():  # the page already says that it shows a sample
        progress = scene.progress(run)
        for thread in filter(None, map(progress.thread, progress.numbers()[:_THREADS_MAX])):
            plan = scene.plan_of(thread) if thread.wf_spec_id == run.wf_spec_id else None
            if plan is None:
                continue
            trail = Trail(scene.client, progress, thread, plan, is_handled=False)
            _add_steps(passage, scene, plan, trail)
            _add_decisions(passage, plan, trail)
    return passage


def _add_steps(passage: Passage, scene: Scene, plan: Plan, trail: Trail) -> None:
    # Runs wait for a child at the second of its two nodes.
    names = [item.nodes[-1] for item in plan.flow if item.kind == "step"]
    visits = {CardId(card_name(plan.name, name), *plan.original(name)): trail.visits([name]) for name in names}
    main = plan.wf_spec.entrypoint_thread_name
    for (of_version, node), steps in trail.removed.items():
        if of_version == version(plan.wf_spec.id):  # the frame "other steps"
            visits[CardId(card_name(main, node), main, node)] = steps
    for card, steps in visits.items():
        for step in steps:
            arrival_ms = step.arrival_time.ToMilliseconds()
            if step.HasField("end_time"):
                passage.durations_ms.setdefault(card, []).append(step.end_time.ToMilliseconds() - arrival_ms)
            elif step.HasField("arrival_time") and step.status in (STARTING, RUNNING):
                may_read = sum(bool(it.assignee) for it in passage.waits) < _FORMS_MAX
                passage.waits.append(Wait(card, arrival_ms, _assignee(scene, step) if may_read else ""))


def _assignee(scene: Scene, step: NodeRun) -> str:
    if not step.user_task.HasField("user_task_run_id"):
        return ""
    form = scene.client.find(RPC.GetUserTaskRun, step.user_task.user_task_run_id, PERMISSION_DENIED)
    return "" if form is None else str(form.user_group or form.user_id)


def _add_decisions(passage: Passage, plan: Plan, trail: Trail) -> None:
    for item in plan.flow:
        if item.kind != "decision" or not item.nodes:
            continue
        name = card_name(plan.name, item.nodes[0])
        links = [it for it in item.links if it.label]
        if item in trail.undecided:
            passage.undecided.add(name)
        elif taken := frozenset(it.label for it in links if trail.has_taken(item, it.target)):
            passage.decisions.append(Decision(name, tuple(it.label for it in links), taken))
