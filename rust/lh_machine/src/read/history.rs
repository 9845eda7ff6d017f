//! Reads the history of the corrections of a run, with masks applied.

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    view::{decode_run, latest_value, not_found},
};
use crate::{
    MachineVersion, State, admin,
    command::run_wf::key_runs,
    extensions::WORKFLOW_FRAMES,
    internal::{CorrectedTask, FailureCause, RunHistory, ThreadState, VariableChange},
    key,
    operations::rescue,
    pb,
    run::{Run, activation::unfinished_events, history::taken_over_by, timestamp},
    trace,
    value::{self, mask},
    version::{CLEANUP_CHECK, REPLAYED_FIXES},
};

/// Returns the history of a run, as an `admin.WfRunHistory`.
pub(super) fn history(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    has_plan: bool,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let (mut found, status) = stored_history(state, tenant, id, fetched)?;
    if !matches!(status, pb::LhStatus::Error | pb::LhStatus::Exception) {
        found.taken_over_by = None;
    } else if has_plan {
        (found.rescue, found.forced_rescue) = rescue::plan::plans(state, tenant, id, fetched)?;
    }
    let version = MachineVersion::from_number(state.applied().machine_version);
    found.has_replays = version.is_at_least(REPLAYED_FIXES);
    found.has_dry_reruns = version.is_at_least(CLEANUP_CHECK);
    Ok(found.encode_to_vec())
}

/// Returns the part of the history that is in the record of the run, and the status of the run.
fn stored_history(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
) -> Result<(admin::WfRunHistory, pb::LhStatus), ReadInterrupt> {
    let run_key = key::run(tenant, id);
    let of_key = |found: Option<(admin::WfRunHistory, pb::LhStatus)>, runs_of_key: Vec<pb::WfRunId>| {
        let found = found.or_else(|| (!runs_of_key.is_empty()).then(Default::default));
        let (history, status) = found.ok_or_else(|| not_found("WfRun", &key::path(id).join("_")))?;
        Ok((admin::WfRunHistory { runs_of_key, ..history }, status))
    };
    if let Some(children) = state.children(&run_key) {
        let of_run = |run: &Run| {
            let status = run.wf_run.status();
            (public_history(&run.history, status, run.variables.values(), run.threads.get(&0)), status)
        };
        return of_key(state.run(&run_key).map(of_run), key_runs::ids(children.values()));
    }
    match latest_value(state, &run_key, fetched) {
        None => Err(ReadInterrupt::Fetch(vec![run_key])),
        Some(None) => of_key(None, Vec::new()),
        Some(Some(value)) => {
            let record = decode_run(&value)?;
            let entrypoint = record.threads.iter().find(|thread| thread.number == 0);
            let status = record.wf_run.as_ref().map(pb::WfRun::status).unwrap_or_default();
            let empty = RunHistory::default();
            let history =
                public_history(record.history.as_ref().unwrap_or(&empty), status, record.variables.iter(), entrypoint);
            of_key(record.wf_run.as_ref().map(|wf_run| (history, wf_run.status())), key_runs::ids(&record.children))
        }
    }
}

fn public_history<'a>(
    history: &RunHistory,
    status: pb::LhStatus,
    variables: impl Iterator<Item = &'a pb::Variable> + Clone,
    entrypoint: Option<&ThreadState>,
) -> admin::WfRunHistory {
    let is_masked = |change: &VariableChange| {
        let mut variables = variables.clone();
        let is_it = |variable: &pb::Variable| {
            variable
                .id
                .as_ref()
                .is_some_and(|id| (id.thread_run_number, &id.name) == (change.thread_run_number, &change.name))
        };
        variables.any(|variable| variable.masked && is_it(variable))
    };
    let corrections = history.changes.iter().filter(|change| change.value.is_some()).map(|change| {
        let shown = |value: &Option<pb::VariableValue>| {
            let mut value = value.clone().unwrap_or_default();
            mask::mask_structs(&mut value);
            Some(if is_masked(change) && value.value.is_some() { mask::mask_value() } else { value })
        };
        admin::VariableCorrection {
            thread_run_number: change.thread_run_number,
            name: change.name.clone(),
            before: shown(&change.before),
            value: shown(&change.value),
            time: Some(timestamp(change.time_ms)),
            principal: change.principal.clone(),
            tasks: change.tasks.iter().cloned().map(public_task).collect(),
            unlisted_tasks: change.unlisted_tasks,
        }
    });
    let origin = history.origin.as_ref().map(|origin| admin::RerunOrigin {
        wf_run_id: origin.wf_run_id.clone(),
        thread_run_number: origin.thread_run_number,
        position: origin.position,
        node_name: origin.node_name.clone(),
    });
    let failure = history.activations.as_ref().and_then(|activations| activations.failure.as_ref());
    admin::WfRunHistory {
        corrections: corrections.collect(),
        interventions: history.interventions.clone(),
        origin,
        reruns: history.reruns.clone(),
        has_masked_output: entrypoint.is_some_and(|thread| thread.has_masked_output),
        exception: entrypoint.and_then(|thread| thread.cause.as_deref()).cloned().map(public_exception),
        migration_refusal: history.migration_refusal.clone(),
        trace_id: history.trace.as_deref().map(trace::trace_id_text).unwrap_or_default(),
        trace_url: String::new(),
        replay: history.replayed_repair.as_ref().and_then(|repair| repair.status.clone()),
        has_replays: false,
        has_dry_reruns: false,
        rescue: None,
        forced_rescue: None,
        pending_cleanup: failure.map(|failure| failure.pending_cleanup.clone()).unwrap_or_default(),
        scheduled: history.scheduled.as_deref().cloned(),
        taken_over_by: taken_over_by(history).cloned(),
        key: history.key.clone(),
        given_key: history.given_key.clone(),
        starter: history.starter.as_deref().cloned(),
        forced_changes: crate::signatures::watched::other_changes(history).cloned().collect(),
        deleted_signatures: history.signed_values.as_ref().and_then(|signed| signed.deleted_signatures.clone()),
        unfinished_events: unfinished_events::all(history).cloned().collect(),
        failed_handlers: crate::operations::rescue::failed_handlers::public(history, status).collect(),
        runs_of_key: Vec::new(),
        starts_after: history.predecessor.as_deref().cloned(),
        starts_at: (history.delayed_until_ms != 0).then(|| timestamp(history.delayed_until_ms)),
    }
}

fn public_exception(cause: FailureCause) -> admin::ExceptionDetails {
    let FailureCause { classes, text, fields, is_masked } = cause;
    let (text, fields) =
        if is_masked { (mask::MASK.to_owned(), frames_only(&fields)) } else { (text, without_receipt(fields)) };
    admin::ExceptionDetails { classes, text, fields }
}

/// Removes from the fields of an exception what its task has changed in database rows (03/E-3121).
fn without_receipt(text: String) -> String {
    let mut fields = value::json::parse_any(&text).unwrap_or_default();
    let data = fields.get_mut("_@data").and_then(serde_json::Value::as_object_mut);
    if data.and_then(|data| data.remove(value::type_notes::RECEIPT_KEY)).is_some() { fields.to_string() } else { text }
}

/// Reduces the fields of a masked exception to the lines of the workflow and the task, which reveal no value
/// (03/E-1141).
fn frames_only(fields: &str) -> String {
    let Ok(serde_json::Value::Object(mut fields)) = value::json::parse_any(fields) else { return String::new() };
    fields.retain(|name, _| name == WORKFLOW_FRAMES || name == crate::extensions::TASK_FRAMES);
    if fields.is_empty() { String::new() } else { serde_json::Value::Object(fields).to_string() }
}

fn public_task(task: CorrectedTask) -> admin::CorrectedTask {
    let CorrectedTask { task_run_id, task_def_name, first_attempt_number, was_running } = task;
    admin::CorrectedTask { task_run_id, task_def_name, first_attempt_number, was_running }
}
