//! Prepares a forced rescue: reopens the runs that it continues, and restores the runs that stay failed (03/E-2402).
//!
//! An ordinary rescue is refused once a workflow has reacted to its failure, for example in an `except` block. A
//! *forced* rescue first *reopens* the run: it restores the savepoint, the state from before that reaction, so that an
//! ordinary rescue can follow. `mod.rs` has an example.

use crate::{
    Rejection, State, key,
    operations::rescue::{failed_precondition, forced, targets},
    pb::{self, LhStatus},
    run::Run,
};

/// Replaces a run, and the failed runs below it that its rescue continues, by their reopened forms. Returns the runs as
/// they were. `has_result` means that the operator supplies the result of the failed task. Such a request names the run
/// of that task, so the ancestors that have failed because of it are reopened too.
///
/// # Errors
/// A worker still has a task that has begun since the failure. Nothing has changed then.
pub(crate) fn reopen_tree(
    state: &mut State,
    tenant: &str,
    id: &pb::WfRunId,
    has_result: bool,
) -> Result<Vec<Run>, Rejection> {
    let mut reopened_runs = if has_result { reopened_ancestors(state, tenant, id) } else { Vec::new() };
    if let Some(refusal) = reopened_runs.iter().find_map(forced::refusal) {
        return Err(failed_precondition(refusal));
    }
    let mut pending = vec![id.clone()];
    while let Some(id) = pending.pop() {
        let Some(run) = state.run(&key::run(tenant, &id)).filter(|run| !run.is_being_deleted()) else { continue };
        let reopened = forced::reopen(run);
        if let Some(refusal) = reopened.as_ref().and_then(forced::refusal) {
            return Err(failed_precondition(refusal));
        }
        pending.extend(targets::failed_children(reopened.as_ref().unwrap_or(run)));
        reopened_runs.extend(reopened);
    }
    let mut originals = Vec::new();
    for reopened in reopened_runs {
        originals.extend(state.take_run(&reopened.key).map(|original| *original));
        state.return_run(Box::new(reopened));
    }
    Ok(originals)
}

/// Returns the reopened forms of the ancestors that have failed because of a run, except for ancestors that need no
/// reopening.
fn reopened_ancestors(state: &State, tenant: &str, id: &pb::WfRunId) -> Vec<Run> {
    let mut reopened_runs = Vec::new();
    let mut below = id;
    while let Some(above) = below.parent_wf_run_id.as_deref()
        && let Some(run) = state.run(&key::run(tenant, above)).filter(|run| !run.is_being_deleted())
    {
        let reopened = forced::reopen(run);
        if !targets::failed_children(reopened.as_ref().unwrap_or(run)).contains(below) {
            break;
        }
        reopened_runs.extend(reopened);
        below = above;
    }
    reopened_runs
}

/// Undoes [`reopen_tree`] for the runs whose rescue was refused.
pub(crate) fn close_unrescued(state: &mut State, originals: Vec<Run>) {
    for original in originals {
        let Some(mut run) = state.take_run(&original.key) else { continue };
        let status = original.wf_run.status();
        if run.wf_run.status() == LhStatus::Error && run.history.arrivals == original.history.arrivals {
            run.wf_run.set_status(status);
            run.thread_mut(0).into_iter().for_each(|main| main.set_status(status));
            run.history.activations = original.history.activations;
        }
        state.return_run(run);
    }
}
