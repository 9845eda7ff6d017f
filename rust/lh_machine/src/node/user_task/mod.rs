//! Executes USER_TASK nodes: work for a person, from its assignment to its result or cancellation (03/E-470, spec 06).
//!
//! The UserTaskRun of a halted thread stays open and usable; the thread evaluates the outcome when it resumes
//! (03/E-471).
//! `assign` = user and group · `complete` = result · `trigger` = reminders, reassignment and cancellation by time ·
//! `signers` = who may answer · `owners` = hand-overs and refused answers.

pub mod assign;
mod capacities;
pub mod complete;
pub mod owners;
pub mod signers;
pub mod trigger;

use prost::Message;

use std::borrow::Cow;

use super::NodeProgress;
use crate::{
    internal::UserTaskState,
    invariants::invariant_broken,
    operations::rescue::resumable_rescue,
    pb::{self, LhStatus, UserTaskRunStatus, node::Node, node_run::NodeType, user_task_event::Event},
    run::{
        NodeRunRef, Run,
        activation::arguments,
        failure, halt, is_terminal, milliseconds,
        scope::{RunScope, masking},
        timestamp,
    },
    spec::CompiledWfSpec,
    state::{Context, RECORD_BYTES_MAX},
    value::{self, VarSubError},
    version::{HALTED_FORM_CANCELLATION, LARGE_PREFILLS, MASKED_PREFILLS, SIGNED_FORMS},
};

/// Failure name of a cancelled user task whose node defines no exception (06/U-53).
const CANCELLED: &str = "USER_TASK_CANCELLED";

/// Creates the UserTaskRun, assigns it and schedules the actions of its arrival (06/U-17..19).
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::UserTaskNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let name = &node.user_task_def_name;
    let user_task_def =
        context.definitions.user_task_def(&run.tenant, name, node.user_task_def_version).ok_or_else(|| {
            failure::technical("TASK_ERROR", format!("Appears that UserTaskDef was deleted! (UserTaskDef {name})"))
        })?;
    let unresolved = |error| failure::value_failure("VAR_SUB_ERROR", error);
    let notes = notes(run, node_ref, node, context).map_err(unresolved)?;
    let owner = assign::Assignee {
        user_id: text(run, node_ref, node.user_id.as_ref(), context).map_err(unresolved)?,
        user_group: text(run, node_ref, node.user_group.as_ref(), context).map_err(unresolved)?,
    };
    owner.check().map_err(|message| failure::technical("VAR_ERROR", message))?;
    let on_arrival = trigger::on_arrival(run, node_ref, node, context).map_err(unresolved)?;
    let node_run_id = run.node_run_id(node_ref);
    let id = pb::UserTaskRunId { wf_run_id: Some(run.id()), user_task_guid: run.with_generation(guid(node_ref)) };
    let prefill = arguments::prefill(run, node_ref);
    if let Some(rules) = prefill.signing.filter(|_| context.machine_version.is_at_least(SIGNED_FORMS)) {
        signers::begin(run, node_ref, rules, prefill.shows, prefill.watch_id, prefill.matter, context)
            .map_err(|message| failure::technical("VAR_ERROR", message))?;
    }
    let owner = signers::first_owner(run, node_ref, owner, context).map_err(|refusal| {
        failure::technical("VAR_ERROR", format!("{} It has no group that could answer instead.", refusal.message))
    })?;
    let owner = owners::returned_to(run, node_ref, prefill.refused, owner, context);
    let user_task_run = pb::UserTaskRun {
        id: Some(id.clone()),
        user_task_def_id: Some(pb::UserTaskDefId { name: name.clone(), version: user_task_def.version }),
        notes,
        results: prefill.results,
        scheduled_time: Some(timestamp(context.now_ms)),
        node_run_id: Some(node_run_id),
        ..pb::UserTaskRun::default()
    };
    let bytes = user_task_run.encoded_len() + owner.bytes();
    let is_large = !user_task_run.results.is_empty() && context.machine_version.is_at_least(LARGE_PREFILLS);
    let bytes_max = if is_large { value::bytes_max() } else { RECORD_BYTES_MAX };
    if bytes > bytes_max {
        let text = format!("RESOURCE_EXHAUSTED: the UserTaskRun would have {bytes} bytes, the limit is {bytes_max}.");
        return Err(unresolved(VarSubError::new(text)));
    }
    let is_masked = masking::is_marked(run, node_ref)
        || (prefill.is_masked && context.machine_version.is_at_least(MASKED_PREFILLS));
    let Some(record) = run.nodes.get_mut(&node_ref) else { return Ok(()) };
    record.has_masked_answer = is_masked;
    if let Some(NodeType::UserTask(shown)) = record.node_run.as_mut().and_then(|node_run| node_run.node_type.as_mut()) {
        shown.user_task_run_id = Some(id);
    }
    record.user_task_run = Some(Box::new(user_task_run));
    record.user_task_state = Some(UserTaskState::default());
    signers::on_opened(run, node_ref, context);
    assign::assign(run, node_ref, owner, context.now_ms);
    if user_task(run, node_ref).is_some_and(|task| task.user_id.is_some()) {
        trigger::on_assigned(run, node_ref, context);
    }
    trigger::add_all(run, node_ref, on_arrival);
    Ok(())
}

/// Checks whether the task was completed or cancelled, possibly while the thread was halted.
pub(super) fn progress(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> NodeProgress {
    let Some(state) = run.nodes.get(&node_ref).and_then(|record| record.user_task_state.as_ref()) else {
        return NodeProgress::Waiting;
    };
    match (&state.failure, &state.output) {
        (Some(failure), _) => NodeProgress::Failed(failure.clone()),
        (None, Some(output)) => NodeProgress::Finished { output: Some(output.clone()), end_ms: context.now_ms },
        (None, None) => NodeProgress::Waiting,
    }
}

/// Returns the guid of the UserTaskRun of a NodeRun (06/U-13).
fn guid(node_ref: NodeRunRef) -> String {
    format!("{}-{}", node_ref.thread, node_ref.position)
}

/// Parses the guid of a UserTaskRun. Only the canonical spelling is valid.
pub fn parse_guid(text: &str) -> Option<NodeRunRef> {
    let text = text.split_once('g').map_or(text, |(text, _generation)| text);
    let (thread, position) = text.split_once('-')?;
    let node_ref = NodeRunRef::new(thread.parse().ok()?, position.parse().ok()?);
    (guid(node_ref) == text).then_some(node_ref)
}

/// Returns the UserTaskRun of a NodeRun.
pub fn user_task(run: &Run, node_ref: NodeRunRef) -> Option<&pb::UserTaskRun> {
    run.nodes.get(&node_ref)?.user_task_run.as_deref()
}

/// Returns the UserTaskRun of a NodeRun as the reply to a request that has changed it.
pub fn reply(run: &Run, node_ref: NodeRunRef) -> crate::Reply {
    let task = run.nodes.get(&node_ref).and_then(|record| {
        Some(masking::public_user_task(record.user_task_run.as_deref()?.clone(), record.has_masked_answer))
    });
    task.map_or(crate::Reply::Done, |task| crate::Reply::UserTaskRun(Box::new(task)))
}

/// Returns the UserTaskRun of a NodeRun for modification.
pub fn user_task_mut(run: &mut Run, node_ref: NodeRunRef) -> Option<&mut pb::UserTaskRun> {
    run.nodes.get_mut(&node_ref)?.user_task_run.as_deref_mut()
}

/// Returns whether the task is neither DONE nor CANCELLED.
pub fn is_open(task: &pb::UserTaskRun) -> bool {
    matches!(task.status(), UserTaskRunStatus::Unassigned | UserTaskRunStatus::Assigned)
}

/// Returns whether the text is empty or has only white space.
pub fn is_blank(text: &str) -> bool {
    text.trim().is_empty()
}

/// Appends an event to the task's audit log, whose times never decrease (06/U-49).
pub fn log(task: &mut pb::UserTaskRun, at_ms: i64, event: Event) {
    let last_ms = task.events.last().and_then(|event| event.time.as_ref()).map_or(at_ms, milliseconds);
    task.events.push(pb::UserTaskEvent { time: Some(timestamp(at_ms.max(last_ms))), event: Some(event) });
    if value::bytes_max() > RECORD_BYTES_MAX {
        drop_saved_results(task);
    }
}

/// Removes earlier results from the log, the oldest first, while clients could not receive the UserTaskRun as a whole.
fn drop_saved_results(task: &mut pb::UserTaskRun) {
    let mut excess = task.encoded_len().saturating_sub(value::MESSAGE_BYTES_MAX);
    for event in &mut task.events {
        if excess == 0 {
            return;
        }
        if let Some(Event::Saved(saved)) = &mut event.event {
            let bytes = saved.encoded_len();
            saved.results.clear();
            excess = excess.saturating_sub(bytes - saved.encoded_len());
        }
    }
}

/// Returns the size of a UserTaskRun without its results and those in its log, in bytes.
pub fn bytes_without_results(task: &pb::UserTaskRun) -> usize {
    let saved = task.events.iter().filter_map(|event| match &event.event {
        Some(Event::Saved(saved)) => Some(&saved.results),
        _ => None,
    });
    let results = saved.chain([&task.results]).flat_map(|results| results.values());
    task.encoded_len() - results.map(Message::encoded_len).sum::<usize>()
}

/// Returns the failure that a cancellation causes now (06/U-53).
///
/// # Errors
/// `on_cancellation_exception_name` cannot be evaluated.
pub fn cancellation(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> Result<pb::Failure, VarSubError> {
    let node = definition(run.spec_of(node_ref.thread), run, node_ref);
    let name = node.as_deref().and_then(|node| node.on_cancellation_exception_name.as_ref());
    let name = text(run, node_ref, name, context)?.filter(|name| !is_blank(name));
    Ok(cancellation_failure(name.as_deref().unwrap_or(CANCELLED)))
}

fn cancellation_failure(name: &str) -> pb::Failure {
    failure::technical(name, "The user task was cancelled.")
}

/// Ends the UserTaskRun as CANCELLED. Its NodeRun fails with `failure` in the next step of its thread (06/U-40).
pub fn cancel(run: &mut Run, node_ref: NodeRunRef, failure: pb::Failure, at_ms: i64) {
    let Some(record) = run.nodes.get_mut(&node_ref) else { return invariant_broken("the NodeRun exists") };
    let Some(task) = record.user_task_run.as_mut() else { return invariant_broken("the UserTaskRun exists") };
    task.set_status(UserTaskRunStatus::Cancelled);
    let message = "The user task was cancelled.".to_owned();
    log(task, at_ms, Event::Cancelled(pb::user_task_event::UteCancelled { message }));
    record.user_task_state = Some(UserTaskState { output: None, failure: Some(failure) });
    trigger::clear_deadlines(run, node_ref);
}

/// Cancels the open UserTaskRuns of threads that have ended, or that are halted for a reason that neither expires nor
/// ends with a resume: their results can no longer be used (06/U-69).
pub fn cancel_orphaned(run: &mut Run, context: &Context<'_>) {
    if !run.spec.uses_user_tasks && run.migration.is_none() {
        return;
    }
    // The branches of such a run only pause (03/E-1150).
    if resumable_rescue::applies(run) && resumable_rescue::check(run).is_ok() {
        return;
    }
    let is_halted_for_good = |thread: &pb::ThreadRun| {
        halt::stays_halted(run, thread)
            || context.machine_version.is_at_least(HALTED_FORM_CANCELLATION) && halt::is_orphan(run, thread)
    };
    let is_orphaned = |thread: &&pb::ThreadRun| {
        user_task(run, NodeRunRef::current(thread)).is_some_and(is_open)
            && (run.is_cancelled()
                || is_terminal(thread.status())
                || thread.status() == LhStatus::Halted && is_halted_for_good(thread))
    };
    let orphaned: Vec<NodeRunRef> =
        run.wf_run.thread_runs.iter().filter(is_orphaned).map(NodeRunRef::current).collect();
    for node_ref in orphaned {
        // Halting succeeds even if the name of the exception cannot be evaluated (06/U-71).
        let failure = cancellation(run, node_ref, context).unwrap_or_else(|_| cancellation_failure(CANCELLED));
        cancel(run, node_ref, failure, context.now_ms);
    }
}

/// Gives a UserTaskRun the owner and the draft of a cancelled one (03/E-1575).
pub fn resume(run: &mut Run, node_ref: NodeRunRef, cancelled: pb::UserTaskRun, context: &Context<'_>) {
    let pb::UserTaskRun { user_id, user_group, results, .. } = cancelled;
    let earlier = assign::Assignee { user_id, user_group };
    let assign::Assignee { user_id, user_group } = match signers::eligible_owner(run, node_ref, &earlier, context) {
        Ok(owner) => owner,
        // The new form keeps the owner with which it has opened.
        Err(_) if user_task(run, node_ref).is_some_and(is_open) => return,
        Err(_) => earlier,
    };
    let Some(task) = user_task_mut(run, node_ref) else { return invariant_broken("the UserTaskRun exists") };
    task.results = results;
    if !is_open(task) || (&task.user_id, &task.user_group) != (&user_id, &user_group) {
        let has_user = user_id.is_some();
        assign::assign(run, node_ref, assign::Assignee { user_id, user_group }, context.now_ms);
        if has_user {
            trigger::on_assigned(run, node_ref, context);
        }
    }
}

/// Opens the UserTaskRuns again that [`cancel_orphaned`] has cancelled when a thread ended at this time (03/E-1576).
pub fn reopen_orphaned(run: &mut Run, end_ms: i64, context: &Context<'_>) {
    let halted = run.wf_run.thread_runs.iter().filter(|thread| thread.status() == LhStatus::Halted);
    for node_ref in halted.map(NodeRunRef::current).collect::<Vec<_>>() {
        let is_orphaned = |task: &&pb::UserTaskRun| {
            task.status() == UserTaskRunStatus::Cancelled
                && task.events.last().and_then(|event| event.time.as_ref()).map(milliseconds) == Some(end_ms)
                && run.node_run(node_ref).is_some_and(|node_run| !is_terminal(node_run.status()))
        };
        let Some(cancelled) = user_task(run, node_ref).filter(is_orphaned).cloned() else { continue };
        if let Some(record) = run.nodes.get_mut(&node_ref) {
            record.user_task_state = Some(UserTaskState::default());
        }
        resume(run, node_ref, cancelled, context);
        let node = definition(run.spec_of(node_ref.thread), run, node_ref);
        // Like those of an assignment, actions with an invalid delay are skipped.
        let actions = node.and_then(|node| trigger::on_arrival(run, node_ref, &node, context).ok());
        trigger::add_all(run, node_ref, actions.unwrap_or_default());
    }
}

/// Returns the USER_TASK node of a NodeRun.
fn definition<'a>(spec: &'a CompiledWfSpec, run: &Run, node_ref: NodeRunRef) -> Option<Cow<'a, pb::UserTaskNode>> {
    if let Some(Node::UserTask(node)) = arguments::chosen_node(run, node_ref) {
        return Some(Cow::Owned(node));
    }
    let node_run = run.node_run(node_ref)?;
    match &spec.node(&node_run.thread_spec_name, &node_run.node_name)?.node {
        Some(Node::UserTask(node)) => Some(Cow::Borrowed(node)),
        _ => None,
    }
}

/// Evaluates an assignment to text; `None` if it is missing, has no source or is NULL (06/U-18, U-77, U-83).
fn text(
    run: &Run,
    node_ref: NodeRunRef,
    assignment: Option<&pb::VariableAssignment>,
    context: &Context<'_>,
) -> Result<Option<String>, VarSubError> {
    let Some(assignment) = assignment.filter(|assignment| assignment.source.is_some()) else { return Ok(None) };
    let value = value::resolve::resolve(assignment, &RunScope::of(run, node_ref.thread, context))?;
    match value.value {
        None => Ok(None),
        Some(_) => value::convert::to_text(&value).map(Some),
    }
}

/// Evaluates the notes, without their masked values.
fn notes(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::UserTaskNode,
    context: &Context<'_>,
) -> Result<Option<String>, VarSubError> {
    let Some(assignment) = node.notes.as_ref().filter(|it| it.source.is_some()) else { return Ok(None) };
    let scope = RunScope::of(run, node_ref.thread, context);
    let notes = masking::evaluate_outgoing(assignment, &scope, value::mask::apply)?;
    notes.value.is_some().then(|| value::convert::to_text(&notes)).transpose()
}
