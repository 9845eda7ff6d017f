//! Carries how a Python call was written, beside the inputs of the contract (04/E-3300 to E-3303, decision 076).
//!
//! An omitted argument has a mark in place of its type notes. The rest is the *argument binding*: an object that says
//! which arguments had keywords, and holds those for which the TaskDef has no input. Only Python reads it.

use crate::{
    pb::{self, variable_assignment::Source, variable_value::Value},
    value::{functions, type_notes},
};

/// Name of the input of a TaskRun that has the argument binding. No Python parameter can have it.
pub const BINDING_INPUT: &str = "call-spelling";

/// Name of the function around the last assignment of a TASK node, if that is the argument binding.
pub const BINDING_FUNCTION: &[u8] = b"spelling";

/// Returns the assignments of a node for the inputs of its TaskDef, and the assignment of its argument binding.
pub fn split(assignments: &[pb::VariableAssignment]) -> (&[pb::VariableAssignment], Option<&pb::VariableAssignment>) {
    match assignments.split_last() {
        Some((last, inputs)) if is_binding(last) => (inputs, Some(last)),
        _ => (assignments, None),
    }
}

fn is_binding(assignment: &pb::VariableAssignment) -> bool {
    matches!(&assignment.source, Some(Source::FormatString(call)) if functions::name_of(call) == Some(BINDING_FUNCTION))
}

/// Adds the argument binding to the inputs of a task, unless they alone describe the call. A task with an omitted
/// argument always gets an argument binding, so that workers need to look for marks only then.
pub fn add_binding(inputs: &mut Vec<pb::VarNameAndVal>, binding: pb::VariableValue, masked: bool) {
    let is_usual = match &binding.value {
        Some(Value::JsonObj(text)) => text == "{}",
        other => other.is_none(),
    };
    if !is_usual || inputs.iter().flat_map(|input| &input.value).any(type_notes::is_omitted) {
        inputs.push(pb::VarNameAndVal { var_name: BINDING_INPUT.to_owned(), value: Some(binding), masked });
    }
}

/// Returns whether a task has an argument binding, so that a worker that ignores it would make the wrong call.
pub fn has_binding(task_run: &pb::TaskRun) -> bool {
    type_notes::keeps_calls() && task_run.input_variables.last().is_some_and(|input| input.var_name == BINDING_INPUT)
}
