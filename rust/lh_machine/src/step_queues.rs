//! Confines the built-in steps of Python workflows to their own runs and workers (04/TW-78 to TW-80).
//!
//! A *built-in step* is a task by which a worker executes a workflow's own code. All workflows share its TaskDef,
//! `python-step`, but each has its own queue for it, `python-step/WORKFLOW`. A poll that names a workflow is served
//! from that queue, and any other poll from all of them. The queue `python-step` has only attempts that were scheduled
//! before machine version 11. A claim moves them to the queue of their workflow.

use std::borrow::Cow;

use crate::{
    extensions::COMPUTING_TASK, incompatible_tasks, internal, node::task::task_def_name, pb, spec::CompiledWfSpec,
};

/// Returns the queue of a workflow's steps. No TaskDef can have this name.
pub fn of_workflow(workflow: &str) -> String {
    format!("{COMPUTING_TASK}/{workflow}")
}

/// Returns the queue that a worker of a TaskDef asks for. `workflow` is empty if it serves all workflows.
pub fn of_worker<'a>(task_def: &'a str, workflow: &str) -> Cow<'a, str> {
    if task_def == COMPUTING_TASK && !workflow.is_empty() { of_workflow(workflow).into() } else { task_def.into() }
}

/// Returns the TaskDef whose workers may get the tasks of a poll (04/TW-83). A built-in step has the values of its run,
/// so it goes only to the workers of that workflow's code. For a poll of the steps of all workflows, it is
/// [`COMPUTING_TASK`], which stands for the code of every workflow.
pub fn guarding_task_def(poll: &pb::PollTaskRequest) -> Cow<'_, str> {
    let name = poll.task_def_id.as_ref().map_or("", |id| id.name.as_str());
    let workflow = match name.strip_prefix(COMPUTING_TASK) {
        Some("") => Some(poll.workflow.as_str()),
        rest => rest.and_then(|rest| rest.strip_prefix('/')),
    };
    match workflow {
        None => name.into(),
        Some("") => COMPUTING_TASK.into(),
        Some(workflow) => format!("{workflow}-{COMPUTING_TASK}").into(),
    }
}

/// Returns the queue of the last attempt of a TaskRun.
pub(crate) fn of_attempt<'a>(task_run: &'a pb::TaskRun, state: &internal::TaskState) -> Cow<'a, str> {
    if !state.misfit_key.is_empty() {
        return incompatible_tasks::side_queue(task_def_name(task_run), &state.misfit_key).into();
    }
    let wf_spec = task_run.source.as_ref().and_then(|source| source.wf_spec_id.as_ref());
    of_worker(task_def_name(task_run), wf_spec.filter(|_| state.has_workflow_queue).map_or("", |id| &id.name))
}

/// Returns the TaskDef whose attempts a queue holds.
pub fn task_def_of(queue: &str) -> &str {
    let is_of_workflow = queue.strip_prefix(COMPUTING_TASK).is_some_and(|rest| rest.starts_with('/'));
    if is_of_workflow {
        COMPUTING_TASK
    } else {
        incompatible_tasks::parts_of(queue).map_or(queue, |(task_def, _)| task_def)
    }
}

/// Returns whether a queue is `python-step` or that of a workflow.
pub fn is_step_queue(queue: &str) -> bool {
    task_def_of(queue) == COMPUTING_TASK
}

/// Returns whether a TaskDef is a built-in step that this WfSpec must not schedule. A user's own task may have such a
/// name too, so the names of the inputs are checked as well.
pub(crate) fn is_foreign_step(task_def: &pb::TaskDef, spec: &CompiledWfSpec) -> bool {
    let Some(prefix) = task_def.id.as_ref().and_then(|id| id.name.strip_suffix(COMPUTING_TASK)) else { return false };
    let is_step = (prefix.is_empty() || prefix.ends_with('-'))
        && task_def.input_vars.iter().map(|input| input.name.as_str()).take(2).eq(["operation", "values"]);
    let is_own = spec.has_python_rules && prefix.strip_suffix('-').is_none_or(|workflow| workflow == spec.id.name);
    is_step && !is_own
}
