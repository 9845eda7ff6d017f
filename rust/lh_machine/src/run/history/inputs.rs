//! Keeps the input with which a run has started (03/E-2600).
//!
//! Most inputs are never overwritten, so the run only lists their names. A value is copied when its variable first
//! changes.

use crate::{
    internal::{OriginalInputs, VariableBefore},
    pb,
    run::Run,
};

/// Notes which variables of thread 0 begin with another value than their default.
pub fn begin(run: &mut Run) {
    let given = run.variables.iter().filter(|(at, variable)| {
        let value = variable.value.as_ref().filter(|value| value.value.is_some());
        value.is_some() && value != default_of(run, &at.name)
    });
    let unchanged = given.map(|(at, _)| at.name.clone()).collect();
    run.history.original_inputs = Some(OriginalInputs { unchanged, changed: Vec::new() });
}

/// Keeps the value that a variable of thread 0 had before a write, if that was its input.
pub(super) fn record_write(run: &mut Run, name: &str, before: &pb::VariableValue) {
    let Some(inputs) = &mut run.history.original_inputs else { return };
    if let Some(index) = inputs.unchanged.iter().position(|unchanged| unchanged == name) {
        let name = inputs.unchanged.remove(index);
        inputs.changed.push(VariableBefore { thread_run_number: 0, name, value: Some(before.clone()) });
    }
}

/// Returns the variables of thread 0 with the values that they had at the start; `None` if the run began before machine
/// version 18.
pub fn variables_at_start(run: &Run) -> Option<Vec<pb::Variable>> {
    let inputs = run.history.original_inputs.as_ref()?;
    let variables = run.variables.iter().take_while(|(at, _)| at.thread == 0).map(|(at, variable)| {
        if inputs.unchanged.contains(&at.name) {
            return variable.clone();
        }
        let kept = inputs.changed.iter().find(|input| input.name == at.name).and_then(|input| input.value.as_ref());
        let value = kept.or_else(|| default_of(run, &at.name)).cloned().unwrap_or_default();
        pb::Variable { value: Some(value), ..variable.clone() }
    });
    Some(variables.collect())
}

/// Keeps the defaults with which the run has begun, before it moves to a version that may have other defaults.
pub fn keep_defaults(run: &mut Run) {
    let Some(at_start) = variables_at_start(run) else { return };
    let Some(inputs) = &mut run.history.original_inputs else { return };
    for pb::Variable { id, value, .. } in at_start {
        let name = id.unwrap_or_default().name;
        let is_known = inputs.unchanged.contains(&name) || inputs.changed.iter().any(|input| input.name == name);
        if !is_known && value.as_ref().is_some_and(|value| value.value.is_some()) {
            inputs.changed.push(VariableBefore { thread_run_number: 0, name, value });
        }
    }
}

/// Returns whether a variable of thread 0 has had a value from the start: a given one, or its default.
pub(super) fn has_start_value(run: &Run, name: &str) -> bool {
    let is_given = run.history.original_inputs.iter().any(|inputs| {
        inputs.unchanged.iter().any(|given| given == name) || inputs.changed.iter().any(|given| given.name == name)
    });
    is_given || default_of(run, name).is_some_and(|default| default.value.is_some())
}

fn default_of<'a>(run: &'a Run, name: &str) -> Option<&'a pb::VariableValue> {
    let thread = run.spec.thread(&run.spec.wf_spec.entrypoint_thread_name)?;
    let mut declared = thread.variable_defs.iter().filter_map(|definition| definition.var_def.as_ref());
    declared.find(|variable| variable.name == name)?.default_value.as_ref()
}
