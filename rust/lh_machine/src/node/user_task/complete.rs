//! Completes UserTaskRuns: checks the results against the definition, merges them with saved ones, and computes the
//! output as JSON (06/U-31..34, U-52).

use std::collections::BTreeMap;

use super::{
    assign, is_blank, is_open, log, owners,
    signers::{self, RequestSender},
    trigger, user_task,
};
use crate::{
    Rejection, RejectionCode,
    internal::UserTaskState,
    mutants::{self, Mutant},
    pb::{self, UserTaskRunStatus, user_task_event::Event, variable_value::Value},
    run::{NodeRunRef, Run, activation::blocked_tasks::late_answers, scope::masking},
    state::Context,
    value::{self, json, types},
};

type Results = BTreeMap<String, pb::VariableValue>;

/// Ends the UserTaskRun as DONE. A task that has already ended is unchanged (06/U-29).
///
/// # Errors
/// `INVALID_ARGUMENT` for a blank user or results that do not match the definition, `FAILED_PRECONDITION` if it was
/// deleted, or after the deadline of the task.
pub fn complete(
    run: &mut Run,
    node_ref: NodeRunRef,
    request: &pb::CompleteUserTaskRunRequest,
    sender: RequestSender<'_>,
    context: &mut Context<'_>,
) -> Result<(), Rejection> {
    let Some(task) = user_task(run, node_ref).filter(|task| may_complete(task)) else { return Ok(()) };
    if is_blank(&request.user_id) {
        return Err(Rejection::invalid("UserId can't be empty"));
    }
    late_answers::require_in_time(run, node_ref, context)?;
    let id = task.user_task_def_id.clone().unwrap_or_default();
    let definition = context.definitions.user_task_def(&run.tenant, &id.name, Some(id.version)).ok_or_else(|| {
        Rejection::new(
            RejectionCode::FailedPrecondition,
            format!("UserTaskDef {}/{} was deleted.", id.name, id.version),
        )
    })?;
    let has_schema = crate::schema::entrances::has_form(run.spec_of(node_ref.thread), &id.name);
    check(&definition, &request.results, has_schema)?;
    let mut results = owners::results_before_answer(run, node_ref, &request.user_id, context.machine_version);
    // Saved results were not checked when they were saved (06/U-38).
    results.retain(|name, value| type_mismatch(&definition, name, value, has_schema).is_none());
    results.extend(request.results.clone());
    let output = match crate::schema::entrances::answer(
        run.spec_of(node_ref.thread),
        &id.name,
        &results,
        context.machine_version,
    )? {
        Some(output) => output,
        None => output(&results).map_err(|error| Rejection::invalid(error.message))?,
    };
    if task.user_id.as_ref() != Some(&request.user_id) {
        let owner = assign::Assignee { user_id: Some(request.user_id.clone()), user_group: task.user_group.clone() };
        assign::assign(run, node_ref, owner, context.now_ms);
    }
    run.add_grown_bytes(prost::Message::encoded_len(request));
    // A migration may have masked the node since the arrival.
    let is_masked = masking::is_marked(run, node_ref);
    let Some(record) = run.nodes.get_mut(&node_ref) else { return Ok(()) };
    record.has_masked_answer |= is_masked;
    if let Some(task) = record.user_task_run.as_mut() {
        task.results = results;
        task.set_status(UserTaskRunStatus::Done);
        log(task, context.now_ms, Event::Completed(pb::user_task_event::UteCompleted {}));
    }
    record.user_task_state = Some(UserTaskState { output: Some(output), failure: None });
    signers::sign(run, node_ref, &request.user_id, sender, context);
    trigger::clear_deadlines(run, node_ref);
    Ok(())
}

fn may_complete(task: &pb::UserTaskRun) -> bool {
    is_open(task) || mutants::is_on(Mutant::CompletedAgain)
}

fn check(definition: &pb::UserTaskDef, results: &Results, has_schema: bool) -> Result<(), Rejection> {
    if let Some(mismatch) = results.iter().find_map(|(name, value)| type_mismatch(definition, name, value, has_schema))
    {
        return Err(Rejection::invalid(mismatch));
    }
    let missing: Vec<&str> = definition
        .fields
        .iter()
        .filter(|field| field.required && !results.contains_key(&field.name))
        .map(|field| field.name.as_str())
        .collect();
    if missing.is_empty() {
        Ok(())
    } else {
        Err(Rejection::invalid(format!("Required fields are missing: {}", missing.join(", "))))
    }
}

/// Returns why a value cannot be the result of a field. Values are not converted, and NULL is invalid (06/U-31)
/// unless the form has a schema, which then decides (03/E-1350).
fn type_mismatch(
    definition: &pb::UserTaskDef,
    name: &str,
    value: &pb::VariableValue,
    has_schema: bool,
) -> Option<String> {
    let Some(field) = definition.fields.iter().find(|field| field.name == name) else {
        return Some(format!("UserTaskDef {} has no field {name}", definition.name));
    };
    let fits = types::primitive_of_value(value) == Some(field.r#type()) || (has_schema && value.value.is_none());
    (!fits).then(|| {
        let (expected, given) = (field.r#type().as_str_name(), types::value_name(value));
        format!("Field {name} has type {expected}, but the value is {given}")
    })
}

fn output(results: &Results) -> Result<pb::VariableValue, value::VarSubError> {
    let mut members = serde_json::Map::new();
    for (name, value) in results {
        members.insert(name.clone(), json::from_value(value)?);
    }
    Ok(value::of(Value::JsonObj(json::write(&serde_json::Value::Object(members))?)))
}
