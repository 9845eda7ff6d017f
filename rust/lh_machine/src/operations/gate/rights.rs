//! Prevents an on-call engineer's rescue from changing the runs of other applications (08/E-5422).
//!
//! A rescue may spread to the children and parents of its run. If the caller is on call for some workflows only,
//! `own_workflows` lists them, and every run that the rescue may retry or force must belong to one of them.

use std::collections::BTreeSet;

use super::Access;
use crate::{
    Rejection, RejectionCode, State, key,
    operations::rescue::{failed_handlers, targets},
    pb::{self, LhStatus},
    run::Run,
};

/// Returns whether a rescue of this run may continue its descendants, which must then be in memory.
pub(crate) fn reaches_children(request: &pb::RescueThreadRunRequest, run: &Run) -> bool {
    run.spec.is_resumable && (!request.skip_current_node || request.is_forced || request.uses_latest)
}

/// Returns whether the sender of a request may rescue a run. An empty `own_workflows` means no restriction.
pub(crate) fn is_own(request: &pb::RescueThreadRunRequest, run: &Run) -> bool {
    request.own_workflows.is_empty() || request.own_workflows.split(' ').any(|own| own == run.spec.id.name)
}

/// Rejects a rescue that may retry a child of another application, or force a parent of another application.
pub(super) fn check(state: &State, named: &Run, access: Access<'_>) -> Result<(), Rejection> {
    let request = match access {
        Access::Rescue(request) if !request.own_workflows.is_empty() => request,
        _ => return Ok(()),
    };
    let find = |id: &pb::WfRunId| state.run(&key::run(&named.tenant, id));
    let forced_parent = |run: &&Run| {
        find(run.id().parent_wf_run_id.as_deref()?).filter(|parent| request.is_forced && parent.is_terminal())
    };
    std::iter::successors(Some(named), forced_parent).try_for_each(|run| require_own(request, run))?;
    let mut pending = if reaches_children(request, named) { vec![named] } else { Vec::new() };
    while let Some(run) = pending.pop() {
        require_own(request, run)?;
        pending.extend(continued_children(request, run).iter().filter_map(find));
    }
    Ok(())
}

fn require_own(request: &pb::RescueThreadRunRequest, run: &Run) -> Result<(), Rejection> {
    if is_own(request, run) {
        return Ok(());
    }
    let (id, workflow) = (key::path(&run.id()).join("_"), &run.spec.id.name);
    let text = format!(
        "Missing permissions: the rescue would also change the run {id} of {workflow}, for which you are not on call. \
         Ask its team or an admin."
    );
    Err(Rejection::new(RejectionCode::PermissionDenied, text))
}

/// Returns the children that a rescue may continue. A rescue that is forced, or that replays the run on the latest
/// version (`uses_latest`), may also reach children whose failures the workflow has handled.
fn continued_children(request: &pb::RescueThreadRunRequest, run: &Run) -> Vec<pb::WfRunId> {
    let mut awaited = targets::failed_children(run);
    awaited.extend(targets::failed_child(run, targets::failed_thread(run)));
    awaited.extend(failed_handlers::blocking_children(&run.history));
    let awaited: BTreeSet<String> = awaited.into_iter().map(|id| id.id).collect();
    let continued = run.children.values().filter(|child| match child.status() {
        LhStatus::Error => request.is_forced || request.uses_latest || awaited.contains(&child.id),
        LhStatus::Exception => request.is_forced,
        _ => false,
    });
    continued.map(|child| pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(run.id())) }).collect()
}
