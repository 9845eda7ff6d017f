//! Checks TASK nodes and the reminder tasks of user tasks (X-21..X-23).

use pb::task_node::TaskToExecute;

use super::super::static_type::{self, StaticType};
use super::super::view::ThreadSpecView;
use super::super::{Reason, assign, required_inputs};
use crate::{calls, pb, value};

/// Time limit of a task whose node sets none, in seconds (W-5, 04/TW-53).
const DEFAULT_TIMEOUT_S: i32 = 60;

/// Fills in the default time limit and rejects a negative one.
pub(super) fn normalize(node: &mut pb::TaskNode) -> Result<(), Reason> {
    if node.timeout_seconds < 0 {
        return Err(format!("timeout_seconds cannot be negative: {}", node.timeout_seconds));
    }
    if node.timeout_seconds == 0 {
        node.timeout_seconds = DEFAULT_TIMEOUT_S;
    }
    Ok(())
}

/// Checks the task, its inputs and its retries.
pub(super) fn require(view: &ThreadSpecView<'_>, node: &pb::TaskNode) -> Result<(), Reason> {
    require_retries(node)?;
    match &node.task_to_execute {
        None => Err("missing task to execute".to_owned()),
        Some(TaskToExecute::TaskDefId(id)) => {
            let task_def = view.definitions().task_def(&id.name);
            let task_def = task_def.ok_or_else(|| format!("Refers to nonexistent TaskDef {}", id.name))?;
            let (inputs, binding) = calls::split(&node.variables);
            binding.map(|assignment| static_type::of(view, assignment)).transpose()?;
            require_inputs(view, inputs, &task_def)
        }
        // The TaskDef, and with it the expected inputs, is known only at run time.
        Some(TaskToExecute::DynamicTask(name)) => {
            assign::require(view, name, &value::types::primitive(pb::VariableType::Str))
                .map_err(|reason| format!("Dynamic task name invalid: {reason}"))?;
            node.variables.iter().try_for_each(|input| static_type::of(view, input).map(drop))
        }
    }
}

/// Returns the return type of a static task, or `None` if the task is chosen at run time, was deleted or is void.
pub(super) fn output_type(view: &ThreadSpecView<'_>, node: &pb::TaskNode) -> StaticType {
    match &node.task_to_execute {
        Some(TaskToExecute::TaskDefId(id)) => {
            value::types::of_result(&view.definitions().task_def(&id.name)?.return_type?).cloned()
        }
        _ => None,
    }
}

fn require_inputs(
    view: &ThreadSpecView<'_>,
    given: &[pb::VariableAssignment],
    task_def: &pb::TaskDef,
) -> Result<(), Reason> {
    let name = task_def.id.as_ref().map_or("", |id| id.name.as_str());
    let is_python = || view.definitions().has_task_schema(name);
    if !(required_inputs(&task_def.input_vars)..=task_def.input_vars.len()).contains(&given.len()) {
        return Err(format!(
            "TaskDef {name} takes {} input variables, but {} were given",
            task_def.input_vars.len(),
            given.len()
        ));
    }
    for (position, (assignment, declared)) in given.iter().zip(&task_def.input_vars).enumerate() {
        assign::require_argument(view, assignment, &value::types::var_def_type(declared), &is_python)
            .map_err(|reason| format!("Input variable {} at position {position} invalid: {reason}", declared.name))?;
    }
    Ok(())
}

fn require_retries(node: &pb::TaskNode) -> Result<(), Reason> {
    if node.retries < 0 {
        return Err(format!("negative retries: {}", node.retries));
    }
    let Some(backoff) = &node.exponential_backoff else { return Ok(()) };
    if backoff.base_interval_ms <= 0 {
        return Err(format!("Base interval must be > 0: base_interval_ms is {}", backoff.base_interval_ms));
    }
    if backoff.multiplier.is_nan() || backoff.multiplier < 1.0 {
        return Err(format!("multiplier must be at least 1.0: {}", backoff.multiplier));
    }
    if backoff.max_delay_ms < i64::from(backoff.base_interval_ms) {
        return Err(format!("max_delay_ms must be at least base_interval_ms: {}", backoff.max_delay_ms));
    }
    if !(0.0..=1.0).contains(&backoff.jitter) {
        return Err(format!("jitter must be from 0 to 1: {}", backoff.jitter));
    }
    if backoff.deadline_ms < 0 {
        return Err(format!("deadline_ms cannot be negative: {}", backoff.deadline_ms));
    }
    Ok(())
}
