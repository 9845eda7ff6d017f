//! Relates the nodes of a ThreadSpec to those of its new version, as the entries of a plan pair them (02/M-20, M-23).
//!
//! An entry leads from an old node to its *target*. Usually both are the same step, such as `2-charge` and `3-charge`,
//! and the target inherits the old node's result. But an operator can also write a *jump*, such as from `1-approval` to
//! `3-charge`, to move waiting threads past the approval. The target of a jump inherits nothing, and the steps that it
//! skips or repeats are intended.

use std::{collections::BTreeMap, mem::discriminant};

use super::graph::{self, Nodes};
use crate::{
    mutants::{self, Mutant},
    pb::{self, node::Node, task_node::TaskToExecute},
    spec::{CompiledThreadSpec, CompiledWfSpec},
};

/// One version of a ThreadSpec.
#[derive(Clone, Copy)]
pub(super) struct ThreadVersion<'a> {
    pub(super) spec: &'a pb::ThreadSpec,
    pub(super) compiled: &'a CompiledThreadSpec,
}

impl<'a> ThreadVersion<'a> {
    pub(super) fn of(wf_spec: &'a CompiledWfSpec, name: &str) -> Option<Self> {
        Some(Self { spec: wf_spec.thread(name)?, compiled: wf_spec.threads.get(name)? })
    }

    pub(super) fn node(self, name: &str) -> Option<&'a Node> {
        self.spec.nodes.get(name)?.node.as_ref()
    }

    /// Returns the names of the nodes with this definition.
    fn nodes_like(self, node: &'a Node) -> impl Iterator<Item = &'a String> {
        self.spec.nodes.iter().filter(move |(_, other)| other.node.as_ref() == Some(node)).map(|(name, _)| name)
    }
}

/// Both versions of a ThreadSpec, with the plan's entry for it.
pub(super) struct StepPairs<'a> {
    pub(super) old: ThreadVersion<'a>,
    pub(super) new: ThreadVersion<'a>,
    entry: &'a pb::ThreadMigrationPlan,
    /// The old nodes that the entry maps to each new one.
    sources: BTreeMap<&'a str, Vec<&'a str>>,
}

impl<'a> StepPairs<'a> {
    pub(super) fn new(old: ThreadVersion<'a>, new: ThreadVersion<'a>, entry: &'a pb::ThreadMigrationPlan) -> Self {
        let mut sources: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (source, target) in &entry.node_migrations {
            sources.entry(&target.new_node_name).or_default().push(source);
        }
        Self { old, new, entry, sources }
    }

    /// Returns the node of the new version that the plan pairs with an old node. The ENTRYPOINTs are always paired.
    pub(super) fn target(&self, old: &str) -> Option<&'a str> {
        if old == self.old.compiled.entrypoint {
            return Some(&self.new.compiled.entrypoint);
        }
        self.entry.node_migrations.get(old).map(|target| target.new_node_name.as_str())
    }

    /// Returns the old and the new name of each step of the plan, without its jumps.
    pub(super) fn steps(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let entries = self.entry.node_migrations.iter().map(|(old, new)| (old.as_str(), new.new_node_name.as_str()));
        entries.filter(|(old, _)| !self.is_jump(old))
    }

    /// Returns whether a node and its target do the same: they are of one kind, and refer to the same definition.
    pub(super) fn keeps_purpose(&self, old: &str) -> bool {
        let nodes = self.old.node(old).zip(self.target(old).and_then(|new| self.new.node(new)));
        nodes.is_some_and(|(old, new)| has_same_purpose(old, new))
    }

    /// Returns whether the entry of an old node is a jump: its target does something else, and is the proper
    /// counterpart of another old node.
    pub(super) fn is_jump(&self, old: &str) -> bool {
        let sources = self.target(old).and_then(|new| self.sources.get(new));
        !self.keeps_purpose(old) && sources.into_iter().flatten().any(|other| self.keeps_purpose(other))
    }

    /// Returns the first nodes with an entry on all paths from `starts`.
    pub(super) fn first_entries(&self, starts: impl IntoIterator<Item = &'a str>) -> Nodes<'a> {
        let has_entry = |node: &str| self.entry.node_migrations.contains_key(node);
        let mut found = graph::reach(self.old.spec, starts, has_entry);
        found.retain(|node| has_entry(node));
        found
    }

    /// Returns whether a thread migrates as soon as it has finished this node. It does not if the plan replaces this
    /// node, or one of the next nodes with an entry, by another step. The thread must then follow the old edges to
    /// reach that entry.
    pub(super) fn migrates_after(&self, old: &str) -> bool {
        self.keeps_purpose(old)
            && self.first_entries(graph::successors(self.old.spec, old)).iter().all(|next| self.keeps_purpose(next))
    }

    /// Returns the old nodes whose results a node of the new version inherits.
    pub(super) fn result_sources(&self, new: &'a str) -> Vec<&'a str> {
        if mutants::is_on(Mutant::OutputsByNodeName) {
            return vec![new];
        }
        match self.sources.get(new) {
            Some(sources) => sources.iter().copied().filter(|old| !self.is_jump(old)).collect(),
            None => self.is_unchanged(new).then_some(new).into_iter().collect(),
        }
    }

    /// Returns whether a node without an entry is the same step in both versions. The plans that the contract's own
    /// clients build name only a few nodes, so this must be inferred. The node needs the same name and definition in
    /// both versions, and so does every node with an equal definition, since such nodes could be confused.
    fn is_unchanged(&self, name: &str) -> bool {
        let Some(node) = self.new.node(name).filter(|node| self.old.node(name) == Some(node)) else { return false };
        self.target(name).is_none() && self.old.nodes_like(node).eq(self.new.nodes_like(node))
    }
}

fn has_same_purpose(old: &Node, new: &Node) -> bool {
    match (old, new) {
        (Node::Task(old), Node::Task(new)) => match (&old.task_to_execute, &new.task_to_execute) {
            (Some(TaskToExecute::DynamicTask(_)), Some(TaskToExecute::DynamicTask(_))) => true,
            (old, new) => old == new,
        },
        (Node::ExternalEvent(old), Node::ExternalEvent(new)) => old.external_event_def_id == new.external_event_def_id,
        (Node::UserTask(old), Node::UserTask(new)) => old.user_task_def_name == new.user_task_def_name,
        (Node::ThrowEvent(old), Node::ThrowEvent(new)) => old.event_def_id == new.event_def_id,
        _ => discriminant(old) == discriminant(new),
    }
}
