"""Defines the ThreadSpecs that are drawn for a resumable WfSpec. A helper is repeated in them for each of its calls.

A resumable WfSpec has a single ThreadSpec with one node for each operation, because workers decide the order. To draw
it, an outline is built: a made-up WfSpec with a ThreadSpec for the workflow function and for each call that runs beside
its caller. Its nodes are copies of the nodes of the stored WfSpec, which is called the original.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, cancel_by
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.story.program import Frame
from littlehorse._web.dashboard.diagram.flow import Item, Kind, in_order
from littlehorse.model import Node, WfSpec

CallPath = tuple[Frame, ...]
"""The statements that have called the function of a step within its branch, the outermost first."""


@dataclass(eq=False, slots=True)
class Branch:
    """The workflow function, or a call that runs beside its caller. Its nodes are copies of those of the WfSpec."""

    name: str
    parent: Branch | None = None
    start: Item | None = None
    """The step of the parent that starts it."""
    start_path: CallPath = ()
    """The statement that starts it, after those that have called its function within the parent."""
    joins: list[str] = field(default_factory=list)
    """The nodes of the parent that wait for it."""
    function: str = ""
    """Empty if it is a single operation."""
    is_multiple: bool = False
    shares_threads: bool = False
    """Whether one thread executes several of its calls in turn, as those of `each` do."""
    items: list[Item] = field(default_factory=list)
    copies: dict[str, dict[CallPath, str]] = field(default_factory=lambda: defaultdict(dict))
    """The names of the copies of each original node, by the call path for which the copy was made."""
    raises: dict[Frame, str] = field(default_factory=dict)

    def copy_of(self, node: str, path: CallPath) -> str | None:
        """Returns the copy of a node for a call path, or else any; None if the branch does not have the node."""
        copies = self.copies.get(node, {})
        return copies.get(path) or next(iter(copies.values()), None)


class Outline:
    """The branches of one version, the workflow function first. `wf_spec` has a ThreadSpec for each."""

    def __init__(self, original: WfSpec) -> None:
        self.nodes = original.thread_specs[original.entrypoint_thread_name].nodes
        """The nodes of the stored WfSpec."""
        self.wf_spec = WfSpec(id=original.id, entrypoint_thread_name=original.entrypoint_thread_name)
        self.branches = [Branch(original.entrypoint_thread_name)]
        self.originals: dict[str, str] = {}
        """The name of the original of each copy."""
        self.wait_phrases: dict[str, str] = {}
        """For whom or how long a copy waits, as far as the source says so."""
        self.returned_constants: dict[str, object] = {}
        """The value of each `return` of the workflow function that has a constant, by its node."""
        self.size = 0

    def add_branch(self, parent: Branch, title: str, function: str) -> Branch:
        """Adds a branch without items. Its name has the form from which `thread_title` takes the title."""
        self.branches.append(branch := Branch(f"_{title}-branch-{self.size}", parent, function=function))
        self.size += 1
        return branch

    def add_item(self, branch: Branch, kind: Kind, title: str = "", node: Node | None = None) -> Item:
        """Adds an item that has no original."""
        branch.items.append(item := Item(kind, [self._add_node(branch, node or Node(nop={}))], title))
        return item

    def add_step(self, branch: Branch, names: list[str], path: CallPath, has_timeout: bool = False) -> Item:
        """Adds the item of a node of the original, or of the two nodes of a child run."""
        title = self.nodes[names[0]].run_child_wf.wf_spec_name or node_title(names[0])
        branch.items.append(item := Item("step", [], title))
        for name in names:
            copy = self._add_node(branch, self.nodes[name])
            node = self.wf_spec.thread_specs[branch.name].nodes[copy]
            del node.outgoing_edges[:], node.failure_handlers[:]
            if has_timeout:
                node.failure_handlers.add(specific_failure=cancel_by("_timeout-"))
            item.nodes.append(copy)
            branch.copies[name].setdefault(path, copy)
            self.originals[copy] = name
        return item

    def add_start(self, branch: Branch) -> Item:
        """Adds the step that starts a branch to its parent."""
        assert branch.parent is not None
        start = {"thread_spec_name": branch.name}
        node = Node(start_multiple_threads=start) if branch.is_multiple else Node(start_thread=start)
        branch.start = self.add_item(branch.parent, "step", node=node)
        return branch.start

    def make_join(self, parent: Branch, item: Item, awaited: list[Branch]) -> None:
        """Has a step wait for branches, so that they are drawn between their starts and that step."""
        wait = self.wf_spec.thread_specs[parent.name].nodes[item.nodes[0]].wait_for_threads
        for branch in awaited:
            assert branch.start is not None
            wait.threads.threads.add().thread_run_number.node_output.node_name = branch.start.nodes[0]
            branch.joins.append(item.nodes[0])

    def unplaced(self) -> list[tuple[str, str]]:
        """Returns the tasks and child runs of the original that no branch reaches, with their kinds."""
        items = (item for branch in self.branches for item in in_order(branch.items[0]))
        placed = {self.originals.get(name) for item in items for name in item.nodes}
        kinds = ((it, str(node.WhichOneof("node"))) for it, node in sorted(self.nodes.items()) if it not in placed)
        return [it for it in kinds if it[1] in ("task", "run_child_wf") and it[0] != ACTIVATION_NODE]

    def _add_node(self, branch: Branch, node: Node) -> str:
        self.size += 1
        self.wf_spec.thread_specs[branch.name].nodes[name := str(self.size)].CopyFrom(node)
        return name
