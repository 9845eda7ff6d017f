//! Executes ClaimTask: durably assigns the head of a queue to a waiting poll, before its delivery (04/TW-20..23).
//!
//! A queue entry only refers to an attempt, and much may have happened since it was queued. So a claim first removes
//! the entry, and then checks in turn whether the thread was stopped, whether the attempt has expired or is blocked,
//! whether the worker can execute it, and whether it has its permits. If any check fails, the poll gets no task and
//! continues to wait.
//!
//! An entry is valid only while the `queue_sequence` of its task equals the entry's sequence number; 0 means that the
//! attempt is in no queue. The entry of a deleted run or a withdrawn attempt is marked as *void*. An entry with a
//! `reminder` belongs to a task that a user task has scheduled as a reminder, not to a TASK node.

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State, TaskDispatch,
    admin::{PollOrigin, WorkerFit},
    claims::{self, lost_attempts},
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    extensions::COMPUTING_TASK,
    incompatible_tasks,
    internal::{self, deadline},
    key,
    limits::{self, Requester},
    missing_records::ancestor_records,
    mutants::{self, Mutant},
    node::{task_expiry, task_heartbeats},
    pb::{self, TaskStatus},
    run::{
        self, NodeRunRef, Run, TaskRunRef, activation::blocked_tasks, control::withdrawal, inherited_variables,
        waits::deadline as run_deadline,
    },
    state::{Context, metric_windows::record},
    step_queues, trace,
    version::{AWAITED_TIMEOUTS, CLAIM_RECONCILIATION, DECLINED_TASKS, METRICS, STEP_QUEUES},
};

impl CommandBehavior for internal::ClaimTask {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ClaimTask", AdmissionClass::ExistingWork)
    }

    fn records(&self, state: &State, tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        let (queues, task_def) = (&state.queues, &self.task_def_name);
        if let Some(sequence) = self.sequence {
            let named = queues.get(tenant, task_def, sequence);
            return named.map(|entry| run_keys(tenant, &entry)).unwrap_or_default();
        }
        if self.takes_oldest || !queues.has_order(tenant, task_def) {
            let head = queues.nth_oldest(tenant, task_def, claims_before);
            return head.map(|entry| run_keys(tenant, &entry)).unwrap_or_default();
        }
        // The first claim of the batch may have taken the oldest entry instead of the first in priority order. A later
        // claim therefore gets one of two neighbouring entries, and needs the runs of both.
        let heads = queues.in_order(tenant, task_def, claims_before.saturating_sub(1));
        heads.take(1 + claims_before.min(1)).flat_map(|entry| run_keys(tenant, &entry)).collect()
    }

    /// Claims the head of the queue for the poll. The poll is returned if the queue is empty or its head is stale,
    /// because its TaskRun was deleted or has progressed. A stale head is dropped (04/TW-18).
    ///
    /// The command processes exactly one entry, the one whose run [`crate::missing_records()`] listed, so that the
    /// result does not depend on which other runs are cached. For a returned poll, the next batch contains another
    /// claim.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let Some((sequence, entry)) = find_entry(state, tenant, self) else {
            effects.returned_polls.push(self.poll_id);
            return Ok(Reply::Done);
        };
        let run_key = key::run(tenant, entry.wf_run_id.as_ref().unwrap_or(&pb::WfRunId::default()));
        assert!(state.is_run_known(&run_key), "the run at the head of a queue is fetched before a claim is applied");
        if !mutants::is_on(Mutant::DoubleClaim) {
            state.remove_from_queue(tenant, &self.task_def_name, sequence);
        }
        let (mut claimed, task_def) = (None, step_queues::task_def_of(&self.task_def_name));
        let fit = incompatible_tasks::decode(if MachineVersion::from_stamp(stamp).is_at_least(DECLINED_TASKS) {
            &self.fit[..]
        } else {
            &[]
        });
        // If the run is moving to another shard, the entry is just dropped: that shard queues the run's tasks again.
        if state.has_tree(&run_key)
            && let Some(mut run) = state.take_run(&run_key)
        {
            if self.task_def_name == COMPUTING_TASK && MachineVersion::from_stamp(stamp).is_at_least(STEP_QUEUES) {
                move_to_workflow_queue(&mut run, (sequence, &entry), &mut state.context(stamp, effects));
            } else if !withdraw_if_stopped(state, stamp, &mut run, &entry, effects)
                && !leave_if_expired(&mut run, (sequence, &entry), stamp.now_ms)
                && !blocked_tasks::block(&mut run, (sequence, task_run_ref(&entry)), (state, stamp, effects))
                && !move_aside(&mut run, (sequence, &entry), &fit, (state, stamp, effects))
                && may_start(state, stamp, &mut run, task_def, (sequence, &entry), effects)
            {
                claimed = claim(&mut run, &entry, sequence, stamp, self);
            }
            if let Some(task) = &mut claimed {
                let would_misread = !fit.reads_type_notes && run::activation::request::requires_type_notes(&run);
                // A preview lets the worker execute the workflow's next activation with the task. A quarantined task
                // (one with `apart_claim`) gets none, or a crash in the workflow's code would count against the task.
                if self.takes_preview && entry.reminder.is_none() && !would_misread && task.apart_claim.is_empty() {
                    let at = task_run_ref(&entry).node_run;
                    let preview = run::activation::early::preview(&run, at, &self.client_id, stamp, &state.definitions);
                    task.activation_preview = preview.as_ref().map(prost::Message::encode_to_vec).unwrap_or_default();
                }
                let other = |it| incompatible_tasks::other_schemas(&run, it, &fit.schemas_id, &state.definitions);
                task.expected_schemas = run.task(task_run_ref(&entry)).and_then(other).unwrap_or_default();
                task.is_entrance =
                    !fit.schemas_id.is_empty() && !crate::schema::entrances::is_own_task(&run.spec, task_def);
                if MachineVersion::from_stamp(stamp).is_at_least(METRICS) {
                    let metrics = state.metrics.task(tenant, task_def);
                    record(&mut metrics.taskattempt_scheduled_to_running, stamp.now_ms - entry.scheduled_ms);
                }
                let mut context = state.context(stamp, effects);
                task.outlasts_silence = task_heartbeats::begin(&mut run, task_run_ref(&entry), self, &mut context);
                run_deadline::update_timer(&mut run, &mut context);
                if !context.definitions.limits().is_empty() {
                    limits::permits::on_started(&run, requester(&entry, task_def), &mut context);
                }
            }
            state.put_run(run);
        }
        match claimed {
            Some(task) => {
                // `push` alone would allocate room for four tasks.
                effects.tasks.reserve_exact(1);
                effects.tasks.push(TaskDispatch { poll_id: self.poll_id, task });
            }
            None => effects.returned_polls.push(self.poll_id),
        }
        Ok(Reply::Done)
    }
}

/// Returns the entry that a claim takes, with its sequence number.
fn find_entry(state: &State, tenant: &str, claim: &internal::ClaimTask) -> Option<(u64, internal::QueueEntry)> {
    match claim.sequence {
        Some(sequence) => Some((sequence, state.queues.get(tenant, &claim.task_def_name, sequence)?)),
        None => state.queues.next(tenant, &claim.task_def_name, claim.takes_oldest),
    }
}

/// Returns the keys of the run of an entry, and of its ancestors, because an ancestor may block the attempt.
fn run_keys(tenant: &str, entry: &internal::QueueEntry) -> Vec<Vec<u8>> {
    ancestor_records(tenant, entry.wf_run_id.as_ref())
}

fn task_run_ref(entry: &internal::QueueEntry) -> TaskRunRef {
    TaskRunRef { node_run: NodeRunRef::new(entry.thread_run_number, entry.position), reminder: entry.reminder }
}

fn requester<'a>(entry: &internal::QueueEntry, task_def: &'a str) -> Requester<'a> {
    Requester::Attempt { at: task_run_ref(entry), task_def }
}

/// Moves an attempt of `python-step` from the queue that all workflows shared in earlier releases to the queue of its
/// workflow, unless the entry is stale (04/TW-80).
fn move_to_workflow_queue(run: &mut Run, (sequence, entry): (u64, &internal::QueueEntry), context: &mut Context<'_>) {
    let at = task_run_ref(entry);
    if let Some((_, state)) = run.task_mut(at).filter(|(_, state)| !entry.is_void && state.queue_sequence == sequence) {
        (state.has_workflow_queue, state.queue_sequence) = (true, 0);
        // This gives back any permit from a pool that all workflows shared, and asks the workflow's own pool instead.
        if limits::permits::request_missing(run, requester(entry, COMPUTING_TASK), false, context) {
            limits::attempt::enqueue(run, at, context);
        }
    }
}

/// Appends the attempt to a side queue (see `incompatible_tasks.rs`) if the worker has declined its WfSpec version, or
/// would misread its values (04/E-1301, E-2206). Returns whether it did.
fn move_aside(
    run: &mut Run,
    (sequence, entry): (u64, &internal::QueueEntry),
    fit: &WorkerFit,
    (state, stamp, effects): (&mut State, &Stamp, &mut Effects),
) -> bool {
    let at = task_run_ref(entry);
    let unread_notes =
        incompatible_tasks::unread_call(run, at, fit).or_else(|| incompatible_tasks::unread_type_notes(run, at, fit));
    if fit.declined.is_empty() && unread_notes.is_none() || entry.is_void {
        return false;
    }
    let Some((task_run, task_state)) = run.task_mut(at).filter(|(_, it)| it.queue_sequence == sequence) else {
        return false;
    };
    let key = incompatible_tasks::key_of(task_run);
    let declined = fit.declined.iter().find(|incompatibility| incompatibility.key == key);
    let Some(incompatibility) = unread_notes.as_ref().or(declined) else { return false };
    if task_state.has_workflow_queue {
        return false;
    }
    incompatible_tasks::set_aside(task_run, task_state, incompatibility);
    limits::attempt::enqueue(run, at, &mut state.context(stamp, effects));
    true
}

/// Withdraws an attempt that a stop before machine version 9 has left in the queue. Returns whether it did.
///
/// The thread can then finish halting. A claim never advances a run, so this function sends the run a message, and the
/// command of that message advances it.
fn withdraw_if_stopped(
    state: &mut State,
    stamp: &Stamp,
    run: &mut Run,
    entry: &internal::QueueEntry,
    effects: &mut Effects,
) -> bool {
    let at = task_run_ref(entry);
    if entry.is_void || !withdrawal::is_withheld(run, at, MachineVersion::from_stamp(stamp)) {
        return false;
    }
    let mut context = state.context(stamp, effects);
    withdrawal::enforce(run, at, &mut context);
    inherited_variables::send_recheck(&run.tenant, run.id(), &mut context);
    true
}

/// Returns whether the attempt has expired. It then stays out of the queue, until its timer ends it (04/E-1635).
fn leave_if_expired(run: &mut Run, (sequence, entry): (u64, &internal::QueueEntry), now_ms: i64) -> bool {
    let at = task_run_ref(entry);
    let is_expired = task_expiry::is_due(run, at, now_ms);
    if is_expired && let Some((_, state)) = run.task_mut(at).filter(|(_, state)| state.queue_sequence == sequence) {
        state.queue_sequence = 0;
    }
    is_expired
}

/// Returns whether the attempt has all permits that it needs. If a limit was defined after the attempt was queued, the
/// attempt leaves the queue and waits for its permits (04/L-4).
fn may_start(
    state: &mut State,
    stamp: &Stamp,
    run: &mut Run,
    task_def: &str,
    (sequence, entry): (u64, &internal::QueueEntry),
    effects: &mut Effects,
) -> bool {
    if state.definitions.limits().is_empty() {
        return true;
    }
    let at = task_run_ref(entry);
    let Some((_, task_state)) = run.task_mut(at).filter(|(_, state)| state.queue_sequence == sequence) else {
        return true;
    };
    task_state.queue_sequence = 0;
    let mut context = state.context(stamp, effects);
    let may_start = limits::permits::request_missing(run, requester(entry, task_def), false, &mut context);
    if may_start && let Some((_, task_state)) = run.task_mut(at) {
        task_state.queue_sequence = sequence;
    }
    may_start
}

/// Marks the attempt as RUNNING, sets its timeout, and returns the task for the worker. Returns `None` if the entry is
/// stale.
fn claim(
    run: &mut Run,
    entry: &internal::QueueEntry,
    sequence: u64,
    stamp: &Stamp,
    command: &internal::ClaimTask,
) -> Option<pb::ScheduledTask> {
    let now_ms = stamp.now_ms;
    let at = task_run_ref(entry);
    let node_ref = at.node_run;
    let (task_run, state) = run.task_mut(at)?;
    let is_last = task_run.attempts.len() as i64 - 1 == i64::from(entry.attempt_number);
    let attempt = task_run.attempts.last_mut()?;
    let is_queued = attempt.status() == TaskStatus::TaskScheduled && state.queue_sequence == sequence;
    if !is_last || !(is_queued || mutants::is_on(Mutant::DoubleClaim)) {
        return None;
    }
    state.queue_sequence = 0;
    attempt.set_status(TaskStatus::TaskRunning);
    attempt.start_time = Some(run::timestamp(now_ms));
    attempt.result = None;
    attempt.task_worker_id.clone_from(&command.client_id);
    attempt.task_worker_version = Some(command.task_worker_version.clone().unwrap_or_default());
    task_run.set_status(TaskStatus::TaskRunning);
    let mut task = crate::node::task::scheduled_task(task_run);
    // Only our own workers, whose polls have an origin, read this field (04/E-4610).
    task.has_retry_left = command.origin.is_some() && (task_run.attempts.len() as i32) < task_run.total_attempts;
    crate::operations::rescue::task_rescue::add_replaced(&mut task, state);
    if let Some(options) = state.attempt_options.as_deref() {
        task.attempt_options = prost::Message::encode_to_vec(options);
    }
    let due_ms = now_ms.saturating_add(i64::from(task_run.timeout_seconds) * 1000);
    let checkpoints = task_run.total_checkpoints;
    // `absence_timeout_ms` is stored with the deadline of the heartbeat check, so the claim needs no copy of it.
    let origin = command.origin.map(|origin| PollOrigin {
        absence_timeout_ms: 0,
        takes_attempt_options: false,
        reports_timeouts: origin.reports_timeouts && MachineVersion::from_stamp(stamp).is_at_least(AWAITED_TIMEOUTS),
        ..origin
    });
    task.awaits_timeout_report = origin.is_some_and(|origin| origin.reports_timeouts);
    let claim = deadline::ClaimState { origin, ..Default::default() };
    let claim = MachineVersion::from_stamp(stamp).is_at_least(CLAIM_RECONCILIATION).then_some(claim);
    if let Some(claim) = claim.filter(|claim| lost_attempts::is_quarantined(state, *claim)) {
        task.apart_claim =
            claims::describe(run, at, claim).as_ref().map(prost::Message::encode_to_vec).unwrap_or_default();
    }
    let kind =
        deadline::TaskTimeout { attempt_number: entry.attempt_number, checkpoints, reminder: at.reminder, claim };
    if !mutants::is_on(Mutant::TimeoutForgotten) {
        run_deadline::add(run, node_ref, due_ms, deadline::Kind::TaskTimeout(kind));
    }
    task.scheduled = run.history.scheduled.as_deref().map(prost::Message::encode_to_vec).unwrap_or_default();
    if entry.reminder.is_none() {
        trace::add_context(run, node_ref, &mut task);
        run::activation::request::add_to(&mut task, run, node_ref, stamp);
    }
    Some(task)
}
