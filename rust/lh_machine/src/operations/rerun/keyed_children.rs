//! Finds the child runs whose keys a rerun takes over from its original run.
//!
//! A workflow can give a child run a *key*. Further calls with the same key then share that child and its result.

use std::collections::BTreeMap;

use crate::{
    internal::{ChildRun, EndedChild, NodeRecord},
    operations::cancel::cancellation::CANCELLED,
    pb::{self, LhStatus, node_run::NodeType},
    run::{
        NodeRunRef, Run,
        history::{arrival, child_result},
    },
};

/// Returns the results of the children with keys whose starts the rerun keeps, so that a later call with the same key
/// gets the same result. A child with an error or a cancellation can never continue for the rerun, so its key becomes
/// free again (03/E-5101).
pub(crate) fn kept(
    run: &Run,
    nodes: &BTreeMap<NodeRunRef, NodeRecord>,
    is_kept: impl Fn(NodeRunRef) -> bool,
) -> Vec<EndedChild> {
    let mut starts = Vec::new();
    for (at, record) in nodes {
        let node_type = record.node_run.as_ref().and_then(|node_run| node_run.node_type.as_ref());
        if let Some(NodeType::RunChildWf(pb::RunChildWfNodeRun { child_wf_run_id: Some(id), .. })) = node_type
            && let Some(child) = keyed_result(run, id)
        {
            starts.push((id, arrival(*at, record), *at, child));
        }
    }
    // The earliest NodeRun with a key has started the child, and later NodeRuns with that key only share the child.
    starts.sort_by_key(|&(id, arrival, ..)| (&id.id, arrival));
    starts.dedup_by_key(|start| start.0);
    let kept = starts.into_iter().filter(|(_, _, at, _)| is_kept(*at));
    kept.map(|(id, _, _, child)| EndedChild {
        id: Some(id.clone()),
        result: Some(ChildRun { waiting: None, void_wait: None, ..child.clone() }),
    })
    .collect()
}

/// Returns the state of a child that has a key, if it has completed or has raised a business exception.
fn keyed_result<'a>(run: &'a Run, id: &pb::WfRunId) -> Option<&'a ChildRun> {
    let child = child_result(run, id).filter(|child| child.keyed_wf_spec_id.is_some())?;
    let is_cancelled = child.failure.as_ref().is_some_and(|failure| failure.failure_name == CANCELLED);
    let has_result = matches!(child.status(), LhStatus::Completed | LhStatus::Exception);
    (has_result && !is_cancelled).then_some(child)
}
