//! Reads single objects: WfRun, NodeRun, TaskRun with its checkpoints, UserTaskRun, Variable, ScheduledWfRun.

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    node_run::public_node_run,
    pieced_variables::whole_variable,
    response_size::{fit, fit_wf_run},
    view::{
        ReadView, auxiliary_record, corrupt, latest_value, nodes_at, not_found, read_wf_run, visited_node_runs,
        with_run,
    },
};
use crate::{
    Rejection, RejectionCode, State,
    command::scheduled_wf_run,
    internal, key,
    node::{task, user_task},
    pb,
    run::scope::masking::{self, public_user_task},
    run::{NodeRunRef, Run, TaskRunRef, encoding::record, task_run_ref},
    state::CorruptRecord,
    value::mask,
};

pub(super) fn wf_run(
    state: &State,
    tenant: &str,
    id: &pb::WfRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let mut wf_run = read_wf_run(state, tenant, id, fetched)?;
    if let (Some(trigger), Some(parent)) = (&mut wf_run.parent_trigger, &id.parent_wf_run_id) {
        trigger.waiting_node_run = waiting_node_run(state, tenant, parent, &id.id, fetched)?;
    }
    Ok(fit_wf_run(wf_run).encode_to_vec())
}

/// Returns a schedule (07/SC-12).
pub(super) fn scheduled_wf_run(
    state: &State,
    tenant: &str,
    id: &pb::ScheduledWfRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let schedule = schedule(state, tenant, id, fetched)?.ok_or_else(|| not_found("ScheduledWfRun", &id.id))?;
    Ok(scheduled_wf_run::masked_schedule(&schedule).encode_to_vec())
}

/// Returns a schedule with its options and starts.
pub(super) fn schedule_details(
    state: &State,
    tenant: &str,
    id: &pb::ScheduledWfRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let record_key = scheduled_wf_run::record_key(tenant, &id.id);
    let in_memory = |record: &Run| Some(scheduled_wf_run::details(record.kind.schedule()?, &record.deadlines));
    let stored = |record: internal::RunRecord| Some(scheduled_wf_run::details(&record.schedule?, &record.deadlines));
    let found = auxiliary_record(state, record_key, fetched, in_memory, stored)?;
    Ok(found.ok_or_else(|| not_found("ScheduledWfRun", &id.id))?.encode_to_vec())
}

/// Returns the latest refused start of a schedule (07/SC-3).
pub(super) fn refused_start(
    state: &State,
    tenant: &str,
    id: &pb::ScheduledWfRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let refused = schedule(state, tenant, id, fetched)?.and_then(|schedule| schedule.refused);
    Ok(refused.map(|refused| refused.encode_to_vec()).unwrap_or_default())
}

fn schedule(
    state: &State,
    tenant: &str,
    id: &pb::ScheduledWfRunId,
    fetched: &FetchedRecords,
) -> Result<Option<internal::Schedule>, ReadInterrupt> {
    let record_key = scheduled_wf_run::record_key(tenant, &id.id);
    let in_memory = |record: &Run| record.kind.schedule().cloned();
    auxiliary_record(state, record_key, fetched, in_memory, |stored| stored.schedule)
}

/// Returns a thread that is not in the WfRun's record: completed and archived, or queued (03/E-923).
pub(super) fn inactive_thread_run(
    state: &State,
    tenant: &str,
    id: &pb::InactiveThreadRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    use pb::inactive_thread_run::InactiveReason;
    let wf_run_id = id.wf_run_id.as_ref().ok_or_else(|| missing("wf_run_id"))?;
    let number = id.thread_run_number;
    with_run(state, tenant, wf_run_id, fetched, |view| {
        let archived = view
            .archived
            .iter()
            .find(|thread| thread.number == number)
            .map(|thread| ((*thread).clone(), InactiveReason::Archived(pb::ArchivedThreadRunInfo {})));
        let queued = view.queued.iter().find_map(|queued| {
            let thread = queued.thread.as_ref().filter(|thread| thread.number == number)?;
            let mut input_vars = queued.inputs.clone();
            input_vars.values_mut().for_each(mask::mask_structs);
            for name in &queued.masked {
                input_vars.insert(name.clone(), mask::mask_value());
            }
            let info = pb::QueuedThreadRunInfo { input_vars };
            Some((thread.clone(), InactiveReason::Queued(info)))
        });
        let id_text = || format!("{}/{number}", key::path(wf_run_id).join("_"));
        let (mut thread, reason) = archived.or(queued).ok_or_else(|| not_found("InactiveThreadRun", &id_text()))?;
        view.mask_thread(&mut thread);
        let inactive =
            pb::InactiveThreadRun { thread_run: Some(thread), inactive_reason: Some(reason), id: Some(id.clone()) };
        Ok(fit(inactive).encode_to_vec())
    })
}

/// Returns the NodeRun of the parent that waits or waited for a child, from the record of the parent (03/E-490).
fn waiting_node_run(
    state: &State,
    tenant: &str,
    parent: &pb::WfRunId,
    child: &str,
    fetched: &FetchedRecords,
) -> Result<Option<pb::NodeRunId>, ReadInterrupt> {
    let waiting = with_run(state, tenant, parent, fetched, |view| {
        Ok(view.children.get(child).and_then(|child| child.waiting).map(|node_ref| pb::NodeRunId {
            wf_run_id: Some(parent.clone()),
            thread_run_number: node_ref.thread_run_number,
            position: node_ref.position,
        }))
    });
    match waiting {
        Err(ReadInterrupt::Rejected(rejection)) if rejection.code == RejectionCode::NotFound => Ok(None),
        other => other,
    }
}

pub(super) fn node_run(
    state: &State,
    tenant: &str,
    id: &pb::NodeRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let node_ref = NodeRunRef::new(id.thread_run_number, id.position);
    let wf_run_id = id.wf_run_id.as_ref().ok_or_else(|| missing("wf_run_id"))?;
    with_run(state, tenant, wf_run_id, fetched, |view| {
        let record = record_in(&view, tenant, node_ref, "NodeRun", fetched)?;
        Ok(fit(public_node_run(&view, record)).encode_to_vec())
    })
}

pub(super) fn task_run(
    state: &State,
    tenant: &str,
    id: &pb::TaskRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let wf_run_id = id.wf_run_id.as_ref().ok_or_else(|| missing("wf_run_id"))?;
    let unknown = || not_found("TaskRun", &id.task_guid);
    let at = TaskRunRef::parse(&id.task_guid).ok_or_else(unknown)?;
    with_run(state, tenant, wf_run_id, fetched, |view| {
        let record = record_in(&view, tenant, at.node_run, "TaskRun", fetched)?;
        let task_run = at.find(&record).filter(|task_run| task_run.id.as_ref() == Some(id)).ok_or_else(unknown)?;
        Ok(fit(view.public_task_run(task_run)).encode_to_vec())
    })
}

/// Returns a checkpoint, which has a record of its own: among the writes of the next flush, or to be fetched.
pub(super) fn checkpoint(
    state: &State,
    tenant: &str,
    id: &pb::CheckpointId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let task_run = id.task_run.as_ref().ok_or_else(|| missing("task_run"))?;
    let wf_run_id = task_run.wf_run_id.as_ref().ok_or_else(|| missing("wf_run_id"))?;
    let key = key::checkpoint(tenant, wf_run_id, &task_run.task_guid, id.checkpoint_number);
    let stored = match latest_value(state, &key, fetched) {
        None => return Err(ReadInterrupt::Fetch(vec![key])),
        Some(None) => {
            let id_text = format!("{}/{}", task_run.task_guid, id.checkpoint_number);
            return Err(not_found("Checkpoint", &id_text));
        }
        Some(Some(stored)) => stored,
    };
    let stored = record::payload(&stored).map_err(corrupt)?;
    let mut checkpoint = pb::Checkpoint::decode(stored).map_err(|error| corrupt(CorruptRecord(error.to_string())))?;
    if hides_checkpoints(state, tenant, task_run, fetched)? {
        masking::mask_checkpoint(&mut checkpoint);
    }
    if let Some(value) = checkpoint.value.as_mut().filter(|value| crate::value::type_notes::have_secret(value))
        && !with_run(state, tenant, wf_run_id, fetched, |view| {
            let is_journal = value.type_notes.starts_with(JOURNAL_NOTES);
            Ok(view.nodes.values().any(|node| retries(node, task_run) || is_journal && has_running_task(node)))
        })?
    {
        mask::mask_structs(value);
    }
    Ok(checkpoint.encode_to_vec())
}

/// Start of the notes in which the journal of an agent has its secrets. Each later task of the run needs them
/// (11/E-6601).
const JOURNAL_NOTES: &[u8] = br#"s{"journal":"#;

fn has_running_task(node: &internal::NodeRecord) -> bool {
    node.task_run.iter().any(|task_run| task_run.status() == pb::TaskStatus::TaskRunning)
}

/// Returns whether a node is executing a retry of a task, which needs the secrets in its checkpoints (09/E-3102).
fn retries(node: &internal::NodeRecord, id: &pb::TaskRunId) -> bool {
    let mut replaced = node.task_state.iter().flat_map(|task_state| &task_state.replaced);
    let is_rescue = replaced.any(|earlier| earlier.task_run.as_ref() == Some(id));
    let mut running = node.task_run.iter().filter(|task_run| task_run.status() == pb::TaskStatus::TaskRunning);
    running.any(|task_run| is_rescue || (task_run.id.as_ref() == Some(id) && task_run.attempts.len() > 1))
}

/// Returns whether the value of a checkpoint is hidden. For a task with a masked output, it is hidden once the task has
/// ended, unless the task of a rescue is open in its place, or an agent runs its next task. Until then, a worker
/// reads the checkpoints, and the frontend hides them from other clients (04/TW-61, TW-68, E-1802).
fn hides_checkpoints(
    state: &State,
    tenant: &str,
    id: &pb::TaskRunId,
    fetched: &FetchedRecords,
) -> Result<bool, ReadInterrupt> {
    let Some((wf_run_id, at)) = id.wf_run_id.as_ref().zip(TaskRunRef::parse(&id.task_guid)) else { return Ok(false) };
    let record = record_at(state, tenant, wf_run_id, at.node_run, "TaskRun", fetched)?;
    let Some((task_run, task_state)) = at.find(&record).zip(at.find_state(&record)) else { return Ok(false) };
    if task_run_ref::is_open(task_run.status()) || !task::is_masked(task_state) {
        return Ok(false);
    }
    let continues_it = |node: &&internal::NodeRecord| {
        node.task_run.iter().any(|it| task_run_ref::is_open(it.status()))
            && node.task_state.iter().flat_map(|it| &it.replaced).any(|it| it.task_run.as_ref() == Some(id))
    };
    let repeats_it = |node: &&internal::NodeRecord| {
        has_running_task(node) && node.task_run.iter().any(|it| it.task_def_id == task_run.task_def_id)
    };
    with_run(state, tenant, wf_run_id, fetched, |view| {
        let may_be_agent = task_state.masks_output && !view.has_activations();
        Ok(!view.nodes.values().any(|node| continues_it(node) || may_be_agent && repeats_it(node)))
    })
}

pub(super) fn user_task_run(
    state: &State,
    tenant: &str,
    id: &pb::UserTaskRunId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let wf_run_id = id.wf_run_id.as_ref().ok_or_else(|| missing("wf_run_id"))?;
    let unknown = || not_found("UserTaskRun", &id.user_task_guid);
    let node_ref = user_task::parse_guid(&id.user_task_guid).ok_or_else(unknown)?;
    let record = record_at(state, tenant, wf_run_id, node_ref, "UserTaskRun", fetched)?;
    let task = record.user_task_run.filter(|task| task.id.as_ref() == Some(id)).ok_or_else(unknown)?;
    Ok(fit(public_user_task(*task, record.has_masked_answer)).encode_to_vec())
}

pub(super) fn variable(
    state: &State,
    tenant: &str,
    id: &pb::VariableId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let wf_run_id = id.wf_run_id.as_ref().ok_or_else(|| missing("wf_run_id"))?;
    with_run(state, tenant, wf_run_id, fetched, |view| {
        let found = view.variables.iter().find(|variable| variable.id.as_ref() == Some(id));
        let variable = found.ok_or_else(|| not_found("Variable", &id.name))?;
        Ok(public_variable(whole_variable(&view, tenant, variable, fetched)?).encode_to_vec())
    })
}

/// Returns the public form of a Variable (01/MSK-2).
pub(crate) fn public_variable(mut variable: pb::Variable) -> pb::Variable {
    variable.value.iter_mut().for_each(|value| mask::apply(value, variable.masked));
    variable
}

fn record_at(
    state: &State,
    tenant: &str,
    wf_run_id: &pb::WfRunId,
    node_ref: NodeRunRef,
    what: &str,
    fetched: &FetchedRecords,
) -> Result<internal::NodeRecord, ReadInterrupt> {
    with_run(state, tenant, wf_run_id, fetched, |view| record_in(&view, tenant, node_ref, what, fetched))
}

pub(super) fn record_in(
    view: &ReadView<'_>,
    tenant: &str,
    node_ref: NodeRunRef,
    what: &str,
    fetched: &FetchedRecords,
) -> Result<internal::NodeRecord, ReadInterrupt> {
    let unknown = || {
        let run = view.wf_run.id.as_ref().map(|id| key::path(id).join("_")).unwrap_or_default();
        not_found(what, &format!("{run}/{}/{}", node_ref.thread, node_ref.position))
    };
    if visited_node_runs(view, Some(node_ref.thread), node_ref).next() != Some(node_ref) {
        return Err(unknown());
    }
    nodes_at(view, tenant, &[node_ref], fetched)?.pop().ok_or_else(unknown)
}

fn missing(field: &str) -> ReadInterrupt {
    ReadInterrupt::Rejected(Rejection::invalid(format!("Missing required field {field}.")))
}
