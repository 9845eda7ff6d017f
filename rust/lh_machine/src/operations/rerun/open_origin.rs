//! Lets a rerun take the place of a run that has not ended (03/E-7040, decision 172).
//!
//! The old run ends without its cleanup, because the rerun continues with what that would release.

use crate::{
    Effects, Stamp, State,
    extensions::COMPUTING_TASK,
    key,
    missing_records::descendants,
    node::task::task_def_name,
    operations::{
        cancel::cancellation::{self, REPLACED},
        rescue,
    },
    pb::{self, TaskStatus},
    run::{Run, control::open_tasks, failure},
};

/// Returns why an open run cannot be replaced at present: some of its work would continue beside the rerun.
pub(super) fn obstacle(state: &State, run: &Run) -> Option<String> {
    if run.history.cancellation.is_some() || run.history.renewal.is_some() {
        return Some("It is cleaning up, or continuing as new. Wait for that.".to_owned());
    }
    let tasks = open_tasks(run).into_iter().filter_map(|at| run.task(at));
    let mut running = tasks.filter(|task_run| task_run.status() == TaskStatus::TaskRunning).map(task_def_name);
    if let Some(name) = running.find(|name| !name.ends_with(COMPUTING_TASK)) {
        return Some(format!("Its task {name} is running. Stop the run, and wait until that task has finished."));
    }
    let is_open = |id: &pb::WfRunId| state.run(&key::run(&run.tenant, id)).is_some_and(|it| !it.is_terminal());
    let child = descendants(state, &run.tenant, &run.id()).into_iter().find(is_open)?;
    Some(format!("Its child WfRun {} has not ended. Wait for that, or cancel it first.", key::path(&child).join("_")))
}

/// Ends an open run, and keeps rescues from opening its failed children again.
pub(super) fn replace(
    state: &mut State,
    stamp: &Stamp,
    (tenant, id): (&str, &pb::WfRunId),
    rerun: &pb::WfRunId,
    effects: &mut Effects,
) {
    let failure = failure::technical(REPLACED, format!("A newer run has taken the place of this one: {}.", rerun.id));
    // This comes first, so that the run does not return the events to their keys that the rerun has got.
    rescue::set_taken_over(state, tenant, std::slice::from_ref(id), rerun);
    cancellation::cancel_tree(state, stamp, (tenant, id), (failure, cancellation::Cleanup::Skipped), effects);
}
