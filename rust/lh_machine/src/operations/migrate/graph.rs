//! Determines where the nodes of a ThreadSpec lie relative to the node at which a thread is.

use std::collections::{BTreeMap, BTreeSet};

use crate::pb;

/// Names of nodes.
pub(super) type Nodes<'a> = BTreeSet<&'a str>;

/// The location of a node relative to the position of a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeLocation {
    /// The thread can reach it, and has not passed it in the current round of a loop.
    Ahead,
    /// It is behind the thread, which can reach it again in a loop.
    NextRound,
    /// The thread cannot reach it.
    Past,
}

/// The control flow of a ThreadSpec, seen from one of its nodes.
pub(super) struct Graph<'a> {
    thread: &'a pb::ThreadSpec,
    entrypoint: &'a str,
    position: &'a str,
    reachable: Nodes<'a>,
    /// Nodes from which a path leads to the position without beginning another round of a loop.
    behind: Nodes<'a>,
    /// Nodes from which any path leads to the position, also through further rounds of loops.
    preceding: Nodes<'a>,
}

impl<'a> Graph<'a> {
    pub(super) fn new(thread: &'a pb::ThreadSpec, entrypoint: &'a str, position: &'a str) -> Self {
        let back_edges = back_edges(thread, entrypoint);
        let mut sources: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for name in thread.nodes.keys() {
            successors(thread, name).for_each(|sink| sources.entry(sink).or_default().push(name));
        }
        let sources_of = |sink: &'a str| sources.get(sink).into_iter().flatten().copied();
        let behind = closure([position], |sink| {
            let back_edges = &back_edges;
            sources_of(sink).filter(move |source| !back_edges.contains(&(*source, sink)))
        });
        let preceding = closure([position], sources_of);
        Self { thread, entrypoint, position, reachable: reach(thread, [position], |_| false), behind, preceding }
    }

    pub(super) fn location(&self, node: &str) -> NodeLocation {
        match (self.reachable.contains(node), self.behind.contains(node)) {
            (true, false) => NodeLocation::Ahead,
            (true, true) => NodeLocation::NextRound,
            (false, _) => NodeLocation::Past,
        }
    }

    /// Returns whether a thread at the position can have executed the node.
    pub(super) fn can_precede(&self, node: &str) -> bool {
        self.preceding.contains(node)
    }

    /// Returns whether every path to the position passes the node.
    pub(super) fn must_precede(&self, node: &str) -> bool {
        self.behind.contains(node) && !reach(self.thread, [self.entrypoint], |it| it == node).contains(self.position)
    }
}

/// Returns the nodes that can be reached from `starts`. A node for which `ends_at` is true is included, but its edges
/// are not followed.
pub(super) fn reach<'a>(
    thread: &'a pb::ThreadSpec,
    starts: impl IntoIterator<Item = &'a str>,
    ends_at: impl Fn(&str) -> bool,
) -> Nodes<'a> {
    closure(starts, |node| (!ends_at(node)).then(|| successors(thread, node)).into_iter().flatten())
}

/// Returns the sinks of the edges of a node.
pub(super) fn successors<'a>(thread: &'a pb::ThreadSpec, node: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let edges = thread.nodes.get(node).into_iter().flat_map(|node| &node.outgoing_edges);
    edges.map(|edge| edge.sink_node_name.as_str())
}

/// Returns `starts` and all nodes that repeated calls of `next` lead to.
fn closure<'a, Next: Iterator<Item = &'a str>>(
    starts: impl IntoIterator<Item = &'a str>,
    next: impl Fn(&'a str) -> Next,
) -> Nodes<'a> {
    let mut pending: Vec<&str> = starts.into_iter().collect();
    let mut found: Nodes<'a> = pending.iter().copied().collect();
    while let Some(node) = pending.pop() {
        pending.extend(next(node).filter(|next| found.insert(next)));
    }
    found
}

/// Returns the edges that begin the next round of a loop, as a depth-first search finds them.
fn back_edges<'a>(thread: &'a pb::ThreadSpec, entrypoint: &'a str) -> BTreeSet<(&'a str, &'a str)> {
    let mut found = BTreeSet::new();
    let (mut seen, mut open) = (Nodes::from([entrypoint]), Nodes::from([entrypoint]));
    let mut path = vec![(entrypoint, successors(thread, entrypoint))];
    while let Some((node, sinks)) = path.last_mut() {
        let node = *node;
        match sinks.next() {
            Some(sink) if open.contains(sink) => {
                found.insert((node, sink));
            }
            Some(sink) if seen.insert(sink) => {
                open.insert(sink);
                path.push((sink, successors(thread, sink)));
            }
            Some(_) => {}
            None => {
                open.remove(node);
                path.pop();
            }
        }
    }
    found
}
