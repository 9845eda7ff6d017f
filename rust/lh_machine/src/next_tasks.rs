//! Finds the TaskDefs that can follow a node without a wait in between. The shard uses them to predict claims.
//!
//! The result for a node is computed at its first use and cached. To compute all of them when a WfSpec is registered
//! would take time and memory that grow with the square of its nodes, on every shard, although only nodes on which runs
//! wait are ever looked up.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
};

use crate::{
    extensions,
    pb::{self, node::Node, task_node::TaskToExecute},
    run::activation,
    spec::{CompiledThreadSpec, CompiledWfSpec},
};

/// The TaskDefs that can follow each node of one ThreadSpec, computed on demand.
#[derive(Debug, Default)]
pub struct NextTaskDefs(BTreeMap<String, OnceLock<Vec<String>>>);

impl NextTaskDefs {
    /// Creates an entry without a result for each node.
    pub fn new<'a>(nodes: impl Iterator<Item = &'a String>) -> Self {
        Self(nodes.map(|name| (name.clone(), OnceLock::new())).collect())
    }

    /// Returns the TaskDefs that can follow a node, computed by `find` at the first
    /// call; none if the node does not exist.
    pub fn after(&self, node: &str, find: impl FnOnce() -> BTreeSet<String>) -> &[String] {
        self.0.get(node).map_or(&[], |known| known.get_or_init(|| find().into_iter().collect()))
    }
}

/// Returns the TaskDefs of the TASK nodes that are reachable from a node over nodes that never wait, including those in
/// threads that are started on the path. Every node is visited once.
pub fn next_task_defs(
    wf_spec: &pb::WfSpec,
    threads: &BTreeMap<String, CompiledThreadSpec>,
    thread: &str,
    from: &str,
) -> BTreeSet<String> {
    let nodes_of = |thread: &str| wf_spec.thread_specs.get(thread).map(|spec| &spec.nodes);
    let mut found = BTreeSet::new();
    let mut seen = BTreeSet::new();
    let mut open = Vec::new();
    open.extend(
        nodes_of(thread).and_then(|nodes| nodes.get(from)).map(|node| (thread, node)).iter().flat_map(successors),
    );
    while let Some((thread, name)) = open.pop() {
        let Some(node) = nodes_of(thread).and_then(|nodes| nodes.get(name)) else { continue };
        if !seen.insert((thread, name)) {
            continue;
        }
        let started = match &node.node {
            Some(Node::Task(task)) => {
                if let Some(TaskToExecute::TaskDefId(id)) = &task.task_to_execute {
                    found.insert(id.name.clone());
                }
                continue;
            }
            Some(Node::StartThread(start)) => Some(&start.thread_spec_name),
            Some(Node::StartMultipleThreads(start)) => Some(&start.thread_spec_name),
            Some(Node::Entrypoint(_) | Node::Nop(_) | Node::RunChildWf(_) | Node::ThrowEvent(_)) => None,
            _ => continue,
        };
        open.extend(successors(&(thread, node)));
        open.extend(started.and_then(|name| Some((name.as_str(), threads.get(name)?.entrypoint.as_str()))));
    }
    found
}

/// Returns the name of the TaskDef of a TASK node, unless it is dynamic.
pub fn task_def(node: &pb::Node) -> Option<&str> {
    match &node.node {
        Some(Node::Task(pb::TaskNode { task_to_execute: Some(TaskToExecute::TaskDefId(id)), .. })) => Some(&id.name),
        _ => None,
    }
}

/// Returns the TaskDef of the activations, if no shortcut leaves this node.
pub fn activation_after(spec: &CompiledWfSpec, thread: &str, from: &str) -> Option<String> {
    let node = spec.node(thread, from).filter(|node| extensions::has_mark(node, extensions::AWAITED))?;
    if node.outgoing_edges.iter().any(|edge| !activation::is_drawn_only(edge)) {
        return None;
    }
    task_def(spec.node(thread, extensions::ACTIVATION_NODE)?).map(str::to_owned)
}

/// Returns the sinks of the edges that the server can take from a node, as thread and node.
fn successors<'a>((thread, node): &(&'a str, &'a pb::Node)) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let thread = *thread;
    let edges = node.outgoing_edges.iter().filter(|edge| !activation::is_drawn_only(edge));
    edges.map(move |edge| (thread, edge.sink_node_name.as_str()))
}

#[cfg(test)]
mod tests {
    use std::sync::OnceLock;

    use crate::{pb, spec::CompiledWfSpec};

    /// Builds a WfSpec with a single thread: an ENTRYPOINT, this many NOP nodes, then a task.
    fn chain(nops: usize) -> CompiledWfSpec {
        let name = |at: usize| format!("{at}-nop");
        let node = |kind: pb::node::Node, sink: usize| pb::Node {
            outgoing_edges: vec![pb::Edge { sink_node_name: name(sink), ..pb::Edge::default() }],
            node: Some(kind),
            ..pb::Node::default()
        };
        let mut thread = pb::ThreadSpec::default();
        thread.nodes.insert(name(0), node(pb::node::Node::Entrypoint(pb::EntrypointNode {}), 1));
        for at in 1..=nops {
            thread.nodes.insert(name(at), node(pb::node::Node::Nop(pb::NopNode {}), at + 1));
        }
        let id = pb::TaskDefId { name: "work".to_owned() };
        let task_to_execute = Some(pb::task_node::TaskToExecute::TaskDefId(id));
        let task = pb::TaskNode { task_to_execute, ..pb::TaskNode::default() };
        thread.nodes.insert(name(nops + 1), node(pb::node::Node::Task(task), 1));
        CompiledWfSpec::new(
            1,
            pb::WfSpec { thread_specs: [("main".to_owned(), thread)].into(), ..pb::WfSpec::default() },
        )
    }

    /// Registering a WfSpec must not cost anything for each pair of its nodes.
    #[test]
    fn results_are_computed_on_demand() {
        let spec = chain(100);
        let computed = || spec.threads["main"].next_task_defs.0.values().filter_map(OnceLock::get).count();
        assert_eq!(computed(), 0);
        assert_eq!(spec.feeds("main", "0-nop"), ["work"]);
        assert_eq!(spec.feeds("main", "101-nop"), ["work"], "around the loop");
        assert_eq!(spec.feeds("main", "0-nop"), ["work"]);
        assert_eq!(computed(), 2, "the result is cached");
        assert_eq!(spec.feeds("main", "gone"), [""; 0]);
        assert_eq!(spec.feeds("gone", "0-nop"), [""; 0]);
    }
}
