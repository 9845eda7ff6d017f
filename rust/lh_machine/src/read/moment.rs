//! Reads the state that a run had when it entered a step: its variables, and where its threads were.

use std::collections::BTreeMap;

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    get::public_variable,
    view::{corrupt, latest_value, nodes_at, not_found, visited_node_runs, with_run},
};
use crate::{
    Rejection, RejectionCode, State, admin,
    internal::NodeRecord,
    key,
    operations::rerun::moment::{NODE_RUNS_MAX, observe},
    pb,
    run::{NodeRunRef, Run, encoding::record, history::inputs},
};

/// Returns the state of a run at a step, as an `admin.WfRunMoment`.
pub(super) fn moment(
    state: &State,
    tenant: &str,
    node_run_id: &pb::NodeRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let id = node_run_id.wf_run_id.clone().unwrap_or_default();
    let step = NodeRunRef::new(node_run_id.thread_run_number, node_run_id.position);
    let kept = match step == NodeRunRef::default() {
        true => with_whole_run(state, tenant, &id, fetched, inputs::variables_at_start)?,
        false => None,
    };
    let mut seen = match kept {
        Some(variables) => admin::WfRunMoment { variables, ..Default::default() },
        None => restored(state, tenant, &id, step, fetched)?,
    };
    seen.variables = seen.variables.into_iter().map(public_variable).collect();
    Ok(seen.encode_to_vec())
}

/// Returns the state at a step, from the values that the later NodeRuns have overwritten.
fn restored(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    step: NodeRunRef,
    fetched: &FetchedRecords,
) -> Result<admin::WfRunMoment, ReadInterrupt> {
    let refused = |reason: String| ReadInterrupt::from(Rejection::new(RejectionCode::FailedPrecondition, reason));
    let records = with_run(state, tenant, id, fetched, |view| {
        let node_refs: Vec<NodeRunRef> =
            visited_node_runs(&view, None, NodeRunRef::default()).take(NODE_RUNS_MAX as usize + 1).collect();
        if node_refs.len() > NODE_RUNS_MAX as usize {
            return Err(refused(format!("The WfRun has more than {NODE_RUNS_MAX} steps.")));
        }
        nodes_at(&view, tenant, &node_refs, fetched)
    })?;
    let at = |record: &NodeRecord| {
        let id = record.node_run.as_ref()?.id.as_ref()?;
        Some(NodeRunRef::new(id.thread_run_number, id.position))
    };
    let nodes: BTreeMap<NodeRunRef, NodeRecord> =
        records.into_iter().filter_map(|record| Some((at(&record)?, record))).collect();
    with_whole_run(state, tenant, id, fetched, |run| observe(run, nodes, step))?.map_err(refused)
}

/// Calls `see` with a run that is bound to its WfSpec.
pub(super) fn with_whole_run<T>(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
    see: impl FnOnce(&Run) -> T,
) -> Result<T, ReadInterrupt> {
    with_run(state, tenant, id, fetched, |_| Ok(()))?;
    let run_key = key::run(tenant, id);
    if let Some(run) = state.run(&run_key) {
        return Ok(see(run));
    }
    let stored = latest_value(state, &run_key, fetched).flatten();
    let value = stored.ok_or_else(|| not_found("WfRun", &key::path(id).join("_")))?;
    let record = record::decode(&value).map_err(corrupt)?;
    Ok(see(&state.bind(&run_key, record, value.len()).map_err(corrupt)?))
}
