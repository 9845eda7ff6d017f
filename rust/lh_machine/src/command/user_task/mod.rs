//! Executes the requests of users on UserTaskRuns: assign, complete, save, cancel, comment (06 section 5).

mod comment;
mod inbox;

use crate::{
    Effects, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{UserTaskCommand, user_task_command::Request},
    key,
    missing_records::{ancestor_records, spilled_node_record},
    node::user_task::{
        self, assign, complete, is_blank, is_open,
        signers::{self, RequestSender},
        trigger,
    },
    pb::{self, save_user_task_run_progress_request::SaveUserTaskRunAssignmentPolicy, user_task_event::Event},
    request_size,
    run::{NodeRunRef, Run, advance, edge},
    state::{Context, RECORD_BYTES_MAX},
    value,
};
use prost::Message;
use std::collections::BTreeMap;

impl CommandBehavior for UserTaskCommand {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("UserTask", AdmissionClass::ExistingWork).deferrable().advancing(wf_run_id(self))
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        records_of(state, tenant, self.request.as_ref().and_then(id_of))
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        let form = self.request.as_ref().and_then(id_of).and_then(|id| locate(tenant, id));
        let run = form.and_then(|form| Some((state.run(&form.run_key)?, form.node_ref)));
        run.map_or_else(Vec::new, |(run, node_ref)| edge::next_queues(run, node_ref))
    }

    /// Checks and applies one request, then advances the run in the same command (06/U-74).
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let request = self.request.as_ref().ok_or_else(|| Rejection::invalid("The request is empty."))?;
        check_request(request)?;
        let id = id_of(request).ok_or_else(|| Rejection::invalid("Missing required field user_task_run_id."))?;
        with_task(state, stamp, (tenant, id), effects, |run, node_ref, context| {
            check_size(run, node_ref, request)?;
            let sender = RequestSender::new(&self.actor, self.account.as_deref(), context);
            check_signer(run, node_ref, request, sender, context)?;
            perform(run, node_ref, request, sender, context)
        })
    }
}

/// Lets `change` work on a UserTaskRun, and advances its run if the reply is `Reply::Done`.
fn with_task(
    state: &mut State,
    stamp: &Stamp,
    (tenant, id): (&str, &pb::UserTaskRunId),
    effects: &mut Effects,
    change: impl FnOnce(&mut Run, NodeRunRef, &mut Context<'_>) -> Result<Reply, Rejection>,
) -> Result<Reply, Rejection> {
    let (mut run, node_ref) = take(state, tenant, id)?;
    let mut context = state.context_with_ancestors(tenant, &run.id(), stamp, effects);
    let outcome = change(&mut run, node_ref, &mut context);
    if outcome == Ok(Reply::Done) {
        run = advance::advance(run, &mut context);
    }
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
    outcome
}

/// Returns the keys of the records that a command for this UserTaskRun accesses.
fn records_of(state: &State, tenant: &str, id: Option<&pb::UserTaskRunId>) -> Vec<Vec<u8>> {
    let Some(FormLocation { run_key, wf_run_id, node_ref }) = id.and_then(|id| locate(tenant, id)) else {
        return Vec::new();
    };
    let node = spilled_node_record(state.run(&run_key), node_ref);
    node.into_iter().chain(ancestor_records(tenant, Some(wf_run_id))).collect()
}

/// The run and the NodeRun that store a UserTaskRun.
struct FormLocation<'a> {
    run_key: Vec<u8>,
    wf_run_id: &'a pb::WfRunId,
    node_ref: NodeRunRef,
}

fn locate<'a>(tenant: &str, id: &'a pb::UserTaskRunId) -> Option<FormLocation<'a>> {
    let wf_run_id = id.wf_run_id.as_ref()?;
    let node_ref = user_task::parse_guid(&id.user_task_guid)?;
    Some(FormLocation { run_key: key::run(tenant, wf_run_id), wf_run_id, node_ref })
}

/// Returns the id of the run that the request concerns.
pub fn wf_run_id(command: &UserTaskCommand) -> Option<&pb::WfRunId> {
    id_of(command.request.as_ref()?)?.wf_run_id.as_ref()
}

fn id_of(request: &Request) -> Option<&pb::UserTaskRunId> {
    match request {
        Request::Assign(request) => request.user_task_run_id.as_ref(),
        Request::Complete(request) => request.user_task_run_id.as_ref(),
        Request::Cancel(request) => request.user_task_run_id.as_ref(),
        Request::Save(request) => request.user_task_run_id.as_ref(),
        Request::PutComment(request) => request.user_task_run_id.as_ref(),
        Request::EditComment(request) => request.user_task_run_id.as_ref(),
        Request::DeleteComment(request) => request.user_task_run_id.as_ref(),
    }
}

/// Checks the request without the state of the task.
fn check_request(request: &Request) -> Result<(), Rejection> {
    match request {
        Request::Assign(request) => {
            if request.user_id.as_deref().is_some_and(is_blank) {
                return Err(Rejection::invalid("UserId can't be empty"));
            }
            if request.user_group.as_deref().is_some_and(is_blank) {
                return Err(Rejection::invalid("UserGroup can't be empty"));
            }
            if request.user_id.is_none() && request.user_group.is_none() {
                return Err(Rejection::invalid("Must provide user_id, user_group or both"));
            }
            Ok(())
        }
        Request::PutComment(request) => comment::check_put(request),
        Request::EditComment(request) => comment::check_edit(request),
        Request::DeleteComment(request) => comment::check_delete(request),
        Request::Complete(_) | Request::Cancel(_) | Request::Save(_) => Ok(()),
    }
}

/// Takes the run with the NodeRun in it. A NodeRun with a record of its own returns to the record of the run.
///
/// # Errors
/// `NOT_FOUND` for an unknown task, or one of a run that is being deleted.
fn take(state: &mut State, tenant: &str, id: &pb::UserTaskRunId) -> Result<(Box<Run>, NodeRunRef), Rejection> {
    let unknown = || Rejection::not_found(format!("Couldn't find UserTaskRun {}.", id.user_task_guid));
    let wf_run_id = id.wf_run_id.as_ref().ok_or_else(unknown)?;
    let node_ref = user_task::parse_guid(&id.user_task_guid).ok_or_else(unknown)?;
    let run_key = key::run(tenant, wf_run_id);
    let run = state.run(&run_key).filter(|run| !run.is_being_deleted()).ok_or_else(unknown)?;
    if !run.nodes.contains_key(&node_ref) {
        let node_key = run.node_key(node_ref);
        state.spilled(&node_key).filter(|record| record.user_task_run.is_some()).ok_or_else(unknown)?;
        let record = state.take_spilled(&node_key).ok_or_else(unknown)?;
        let mut run = state.take_run(&run_key).ok_or_else(unknown)?;
        run.nodes.insert(node_ref, Box::new(record));
        state.put_run(run);
        state.pending_writes.insert(node_key, None);
    }
    let run = state.run(&run_key).ok_or_else(unknown)?;
    user_task::user_task(run, node_ref).filter(|task| task.id.as_ref() == Some(id)).ok_or_else(unknown)?;
    Ok((state.take_run(&run_key).ok_or_else(unknown)?, node_ref))
}

/// Checks the size of the UserTaskRun after the request, whose data is stored at most twice:
/// in the object and in its audit log.
fn check_size(run: &Run, node_ref: NodeRunRef, request: &Request) -> Result<(), Rejection> {
    let added = match request {
        Request::Assign(request) => request.encoded_len(),
        Request::Complete(request) => request.encoded_len(),
        Request::Cancel(request) => request.encoded_len(),
        Request::Save(request) => 2 * request.encoded_len(),
        Request::PutComment(request) => request.encoded_len(),
        Request::EditComment(request) => request.encoded_len(),
        Request::DeleteComment(request) => request.encoded_len(),
    };
    let task = user_task::user_task(run, node_ref);
    if value::bytes_max() > RECORD_BYTES_MAX {
        return task.map_or(Ok(()), |task| check_results(task, request));
    }
    let bytes = task.map_or(0, Message::encoded_len) + added;
    if bytes <= RECORD_BYTES_MAX {
        return Ok(());
    }
    let text = format!("The UserTaskRun would have {bytes} bytes; a stored object can have {RECORD_BYTES_MAX}.");
    Err(Rejection::new(RejectionCode::ResourceExhausted, text))
}

/// Checks the values of a request, and that clients can still receive the UserTaskRun as a whole. Its log contains
/// earlier results as long as there is space for them.
fn check_results(task: &pb::UserTaskRun, request: &Request) -> Result<(), Rejection> {
    let (results, is_replaced) = match request {
        Request::Complete(request) => (&request.results, false),
        Request::Save(request) => (&request.results, true),
        _ => (&BTreeMap::new(), false),
    };
    let stays = |name: &str| !is_replaced && !results.contains_key(name);
    let kept = task.results.iter().filter(|(name, _)| stays(name)).map(|(_, value)| value.encoded_len()).sum::<usize>();
    let bytes = kept + results.values().map(Message::encoded_len).sum::<usize>();
    let values = results.iter().map(|(name, value)| (format!("Result {name}"), value));
    request_size::check("UserTaskRun", bytes + user_task::bytes_without_results(task), values)
}

/// Checks that a signed form is for the person who would hold it, fill it in or answer it (06/E-4701).
fn check_signer(
    run: &Run,
    node_ref: NodeRunRef,
    request: &Request,
    sender: RequestSender<'_>,
    context: &Context<'_>,
) -> Result<(), Rejection> {
    let is_signed = signers::signing(run, node_ref).is_some();
    let Some(task) = user_task::user_task(run, node_ref).filter(|_| is_signed) else { return Ok(()) };
    match request {
        // The contract drops a late answer with OK, which the audit log would show as a signature.
        Request::Complete(answer) if !is_open(task) => {
            let is_repeated = task.status() == pb::UserTaskRunStatus::Done
                && task.user_id() == answer.user_id
                && answer.results.iter().all(|(name, value)| task.results.get(name) == Some(value));
            if is_repeated { Ok(()) } else { Err(unavailable(task)) }
        }
        Request::Complete(answer) => {
            signers::require_eligible(run, node_ref, &answer.user_id, sender, context)?;
            let is_free = task.user_id.as_ref().is_none_or(|holder| *holder == answer.user_id);
            if is_free { Ok(()) } else { Err(unavailable(task)) }
        }
        Request::Save(pb::SaveUserTaskRunProgressRequest { user_id, .. })
        | Request::Assign(pb::AssignUserTaskRunRequest { user_id: Some(user_id), .. }) => {
            signers::require_eligible(run, node_ref, user_id, sender, context)
        }
        _ => Ok(()),
    }
}

/// Applies the request. Returns `Reply::Done` if it can advance the run; the other requests only affect the task.
fn perform(
    run: &mut Run,
    node_ref: NodeRunRef,
    request: &Request,
    sender: RequestSender<'_>,
    context: &mut Context<'_>,
) -> Result<Reply, Rejection> {
    match request {
        Request::Assign(request) => assign(run, node_ref, request, context)?,
        Request::Complete(request) => complete::complete(run, node_ref, request, sender, context)?,
        Request::Cancel(_) => cancel(run, node_ref, context)?,
        Request::Save(request) => return save(run, node_ref, request, context.now_ms),
        Request::PutComment(request) => return comment::put(run, node_ref, request, context.now_ms),
        Request::EditComment(request) => return comment::edit(run, node_ref, request, context.now_ms),
        Request::DeleteComment(request) => return comment::delete(run, node_ref, request, context.now_ms),
    }
    Ok(Reply::Done)
}

fn failed_precondition(message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionCode::FailedPrecondition, message)
}

/// Returns the rejection for a task that has ended, or that another user has.
fn unavailable(task: &pb::UserTaskRun) -> Rejection {
    failed_precondition(match task.status() {
        pb::UserTaskRunStatus::Cancelled => "The user task was cancelled.".to_owned(),
        pb::UserTaskRunStatus::Done => format!("The user task was already completed by {}.", task.user_id()),
        _ => format!("The user task is claimed by {}.", task.user_id()),
    })
}

/// Assigns the task (06/U-25..27).
fn assign(
    run: &mut Run,
    node_ref: NodeRunRef,
    request: &pb::AssignUserTaskRunRequest,
    context: &mut Context<'_>,
) -> Result<(), Rejection> {
    let Some(task) = user_task::user_task(run, node_ref) else { return Ok(()) };
    let may_take = request.override_claim || user_task::owners::is_returned(run, node_ref, context.machine_version);
    if let Some(user) = task.user_id.as_ref().filter(|_| !may_take) {
        return Err(failed_precondition(format!(
            "The user task is claimed by user {user}; override_claim was not set."
        )));
    }
    if !is_open(task) {
        return Err(failed_precondition(format!("The user task is {} already.", task.status().as_str_name())));
    }
    user_task::owners::set_hand_over(run, node_ref, None);
    let owner = assign::Assignee { user_id: request.user_id.clone(), user_group: request.user_group.clone() };
    if assign::assign(run, node_ref, owner, context.now_ms) {
        trigger::on_assigned(run, node_ref, context);
    }
    Ok(())
}

/// Cancels the task (06/U-40..42). Repeating a cancellation is allowed, cancelling a completed task is not.
fn cancel(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> Result<(), Rejection> {
    match user_task::user_task(run, node_ref).map(pb::UserTaskRun::status) {
        Some(pb::UserTaskRunStatus::Done) => return Err(failed_precondition("The user task is DONE already.")),
        Some(pb::UserTaskRunStatus::Cancelled) | None => return Ok(()),
        Some(_) => {}
    }
    let failure = user_task::cancellation(run, node_ref, context).map_err(|error| {
        Rejection::invalid(format!("The name of the cancellation exception cannot be evaluated: {}", error.message))
    })?;
    user_task::cancel(run, node_ref, failure, context.now_ms);
    Ok(())
}

/// Saves the progress of the task (06/U-36..38).
fn save(
    run: &mut Run,
    node_ref: NodeRunRef,
    request: &pb::SaveUserTaskRunProgressRequest,
    now_ms: i64,
) -> Result<Reply, Rejection> {
    let Some(task) = user_task::user_task_mut(run, node_ref) else { return Ok(Reply::Done) };
    let ignores_claim = request.policy() == SaveUserTaskRunAssignmentPolicy::IgnoreClaim;
    if !ignores_claim && task.user_id.as_ref().is_some_and(|user| *user != request.user_id) {
        return Err(failed_precondition("The user task is claimed by another user."));
    }
    if !is_open(task) {
        return Err(failed_precondition(format!("The user task is {} already.", task.status().as_str_name())));
    }
    task.results.clone_from(&request.results);
    let (user_id, results) = (request.user_id.clone(), request.results.clone());
    user_task::log(task, now_ms, Event::Saved(pb::user_task_event::UteSaved { user_id, results }));
    run.add_grown_bytes(prost::Message::encoded_len(request));
    Ok(user_task::reply(run, node_ref))
}
