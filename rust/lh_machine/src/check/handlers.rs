//! Rejects cycles of failure and interrupt handlers.
//!
//! If the handlers of a ThreadSpec lead back to it, each failure or event starts more threads without end. The SDKs
//! cannot produce such specs.

use std::collections::BTreeMap;

use super::Reason;
use crate::{
    extensions,
    pb::{self, node::Node as Kind},
};

/// Rejects ThreadSpecs that are, directly or indirectly, failure or interrupt handlers of themselves.
pub(super) fn require_acyclic(threads: &BTreeMap<String, pb::ThreadSpec>) -> Result<(), Reason> {
    let mut serves: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut open: BTreeMap<&str, usize> = BTreeMap::new();
    for (name, thread) in threads {
        let handlers: Vec<&str> = of_thread(thread).collect();
        open.insert(name, handlers.len());
        handlers.into_iter().for_each(|handler| serves.entry(handler).or_default().push(name));
    }
    // A thread without handlers terminates, and so does each thread whose handlers all terminate.
    let mut terminating: Vec<&str> = open.iter().filter(|(_, count)| **count == 0).map(|(name, _)| *name).collect();
    while let Some(name) = terminating.pop() {
        open.remove(name);
        for served in serves.get(name).into_iter().flatten() {
            if let Some(count) = open.get_mut(served) {
                *count -= 1;
                if *count == 0 {
                    terminating.push(served);
                }
            }
        }
    }
    match open.keys().next() {
        Some(name) => Err(format!("ThreadSpec {name} invalid: its handlers lead back to themselves")),
        None => Ok(()),
    }
}

fn of_thread(thread: &pb::ThreadSpec) -> impl Iterator<Item = &str> {
    let of_nodes = thread.nodes.values().flat_map(|node| {
        let of_children = match &node.node {
            Some(Kind::WaitForThreads(wait)) => &wait.per_thread_failure_handlers[..],
            _ => &[],
        };
        extensions::handler_threads(node).chain(of_children.iter().map(|handler| handler.handler_spec_name.as_str()))
    });
    thread.interrupt_defs.iter().map(|interrupt| interrupt.handler_spec_name.as_str()).chain(of_nodes)
}
