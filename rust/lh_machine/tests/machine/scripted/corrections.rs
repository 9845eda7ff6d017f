//! Prints the corrections of a run.

use lh_machine::{Read, admin};
use prost::Message;

use super::{
    print::{fetch, ms, value},
    world::{World, wf_run_id},
};

/// Prints how clients have corrected a run.
pub fn corrections(world: &World, id: &str) -> String {
    let history = match fetch(world, &Read::History(wf_run_id(id))) {
        Ok(bytes) => admin::WfRunHistory::decode(&*bytes).unwrap(),
        Err(rejection) => return format!("{rejection}\n"),
    };
    let line = |it: &admin::VariableCorrection| {
        let (before, after) = (value(it.before.as_ref()), value(it.value.as_ref()));
        let at = ms(it.time.as_ref());
        let tasks: String = it.tasks.iter().map(task).collect();
        format!("{at} {} thread={} {}: {before} -> {after}\n{tasks}", it.principal, it.thread_run_number, it.name)
    };
    history.corrections.iter().map(line).collect()
}

fn task(task: &admin::CorrectedTask) -> String {
    let running = if task.was_running { ", a worker has the one before" } else { "" };
    format!("  {} from attempt {}{running}\n", task.task_def_name, task.first_attempt_number)
}
