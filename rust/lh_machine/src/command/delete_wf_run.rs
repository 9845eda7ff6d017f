//! Executes DeleteWfRun: deletes a run with its records and index entries, in parts if it is large (03/E-941..944).
//!
//! `delete` removes NodeRuns in the order of thread and position, and then WorkflowEvents. If some may be left, the run
//! stays with a single `Delete` deadline, whose thread and position say where `fire_timer.rs` continues. The last part
//! deletes the run itself. The end of a retention period takes the same route.
//!
//! So does a run that continues as new, which has `history.renewal` set. It keeps its permits, its children and its
//! WorkflowEvents, and after the last part it begins again instead of disappearing. DeleteWfRun clears `renewal` to
//! prevent that.
//!
//! The signatures of deleted NodeRuns move to records of their own (see `signatures/`). A legal hold refuses a
//! deletion, and keeps the history of a run that continues as new (see `legal_holds/`).

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    admin::HeldItem,
    command::{AdmissionClass, CommandBehavior, CommandProperties, run_wf::key_runs},
    index,
    internal::{ChildRun, Deadline, NodeRecord, Renewal, deadline::Kind},
    invariants::invariant_broken,
    key,
    legal_holds::{self, held_history},
    limits,
    missing_records::ancestor_records,
    mutants::{self, Mutant},
    operations::cancel::succession,
    pb::{self, LhStatus},
    read,
    run::{
        NodeRunRef, Run, TaskRunRef,
        activation::{renewal, unread_key_events},
        advance, is_terminal,
        related_runs::{self, Children},
        task_run_ref,
        waits::correlation,
        waits::deadline,
        waits::early_events,
        waits::events,
    },
    signatures::ledger,
    trace,
    version::DELETED_RUN_COUNTS,
};

/// Maximum number of NodeRuns and WorkflowEvents that one command deletes. A timer that is
/// due at once deletes the next part.
pub const DELETES_MAX: usize = 1000;

/// Start of a deletion: the first NodeRun.
pub const FIRST: NodeRunRef = NodeRunRef::new(0, 0);

/// Thread number that stands for WorkflowEvents, which are deleted after the NodeRuns of all threads. Their position is
/// their index among the thrown events.
const WORKFLOW_EVENTS: i32 = i32::MAX;

impl CommandBehavior for pb::DeleteWfRunRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DeleteWfRun", AdmissionClass::Removal)
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let mut keys = ancestor_records(tenant, self.id.as_ref());
        if let Some(run) = keys.first().and_then(|key| state.run(key)) {
            // This also deletes the events that a run would pass on to its next generation.
            let all = positions(run, FIRST, run.events.workflow_event_count());
            keys.extend(keys_if_spilled(run, all.take(DELETES_MAX)));
        }
        keys.extend(key_runs::records_of(state, keys.first()));
        keys.extend(self.id.as_ref().map(|id| ledger::key(tenant, key::root_id(id))));
        keys
    }

    /// Deletes the run, whatever its status. It need not exist (03/E-941).
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if let Some(id) = self.id.as_ref().filter(|id| state.has_run(&key::run(tenant, id))) {
            legal_holds::require_none(state, tenant, key::root_id(id))?;
        }
        let Some(mut run) = self.id.as_ref().and_then(|id| state.take_run(&key::run(tenant, id))) else {
            return Ok(Reply::Done);
        };
        run.history.renewal = None;
        ledger::keep_for_retention_of(state, stamp, &run, effects);
        delete(state, stamp, run, FIRST, effects);
        Ok(Reply::Done)
    }
}

/// Returns the position from which the timer `due_ms` deletes the run: its retention period has
/// ended, or its deletion continues.
pub fn due(run: &Run, due_ms: i64) -> Option<NodeRunRef> {
    if run.armed_ms != due_ms {
        return None;
    }
    let due = run.deadlines.iter().filter(|deadline| deadline.due_ms <= due_ms);
    due.filter_map(|deadline| match deadline.kind {
        Some(Kind::Retention(_)) if run.is_terminal() => Some(FIRST),
        Some(Kind::Delete(_)) => Some(NodeRunRef::new(deadline.thread_run_number, deadline.position)),
        _ => None,
    })
    .max()
}

/// Returns the keys of the records that the next deletion needs and that are not part of the run's own record.
pub fn spilled_keys(run: &Run, from: NodeRunRef) -> Vec<Vec<u8>> {
    keys_if_spilled(run, positions(run, from, deleted_event_count(run)).take(DELETES_MAX))
}

/// Returns the keys of all NodeRuns and WorkflowEvents that have records of their own on this replica.
pub(super) fn all_spilled_keys(run: &Run) -> Vec<Vec<u8>> {
    keys_if_spilled(run, positions(run, FIRST, run.events.workflow_event_count()))
}

fn keys_if_spilled(run: &Run, positions: impl Iterator<Item = NodeRunRef>) -> Vec<Vec<u8>> {
    let id = run.id();
    let spilled = |node_ref: NodeRunRef| {
        if node_ref.thread != WORKFLOW_EVENTS {
            return (!run.nodes.contains_key(&node_ref)).then(|| key::node(&run.tenant, &id, node_ref));
        }
        let (definition, number) = run.events.workflow_event_at(node_ref.position)?;
        let is_kept = run.events.workflow(definition, number).is_some();
        (!is_kept).then(|| key::workflow_event(&run.tenant, &id, definition, number))
    };
    positions.filter_map(spilled).collect()
}

/// Returns the number of the WorkflowEvents that are deleted with the NodeRuns.
fn deleted_event_count(run: &Run) -> usize {
    let are_kept = run.history.renewal.is_some() && run.has_lasting_workflow_events();
    if are_kept { 0 } else { run.events.workflow_event_count() }
}

/// Returns the positions from `from` onwards, in the order of a deletion, with this number of `events`. They do not
/// depend on which NodeRuns have records of their own, because that differs between replicas.
fn positions(run: &Run, from: NodeRunRef, events: usize) -> impl Iterator<Item = NodeRunRef> + use<> {
    let mut threads: Vec<NodeRunRef> = run.every_thread().map(NodeRunRef::current).collect();
    threads.sort_unstable();
    let thrown = if from.thread == WORKFLOW_EVENTS { from.position } else { 0 }..events as i32;
    let rest = threads.into_iter().filter(move |last| last.thread >= from.thread);
    rest.flat_map(move |last| {
        let first = if last.thread == from.thread { from.position } else { 0 };
        (first..=last.position).map(move |position| NodeRunRef { position, ..last })
    })
    .chain(thrown.map(|position| NodeRunRef::new(WORKFLOW_EVENTS, position)))
}

/// Deletes the run from a position on, up to the maximum for one command. A run that continues as new is deleted in the
/// same way, and begins again after the last part.
pub(super) fn delete(state: &mut State, stamp: &Stamp, mut run: Box<Run>, from: NodeRunRef, effects: &mut Effects) {
    trace::end_deleted(&mut run, stamp.now_ms, &mut state.ended_spans);
    state.ended_runs.push(run.key.clone());
    crate::run::activation::blocked_tasks::release_descendants(&mut run, &mut state.context(stamp, effects));
    if run.history.renewal.is_none() && !run.events.is_empty() {
        unread_key_events::return_all(&mut run, &mut state.context(stamp, effects));
    }
    if from == FIRST && !run.events.is_empty() {
        unread_key_events::release_used(&run, &mut state.context(stamp, effects));
    }
    let id = run.id();
    let node_refs: Vec<NodeRunRef> = positions(&run, from, deleted_event_count(&run)).take(DELETES_MAX).collect();
    let held_steps = delete_records(state, stamp, &mut run, &node_refs, effects);
    if let Some(last) = node_refs.last().filter(|_| node_refs.len() == DELETES_MAX) {
        let next = NodeRunRef { position: last.position + 1, ..*last };
        schedule_next_part(&mut run, next, stamp.now_ms);
        let mut context = state.context(stamp, effects);
        // The timer that triggered this command has fired, although the run still has it as armed.
        deadline::cancel_timer(&mut run, &mut context);
        deadline::update_timer(&mut run, &mut context);
        let tenant = run.tenant.clone();
        state.put_run(run);
        return held_history::keep(state, &tenant, held_steps);
    }
    let mut context = state.context(stamp, effects);
    deadline::cancel_timer(&mut run, &mut context);
    correlation::unregister_all(&mut run, &mut context);
    // A refused run has never begun, and one that continues as new does not end.
    let counts_as_deleted = run.history.renewal.is_none() && !limits::run_start::is_undecided(&run);
    if run.history.renewal.is_none() {
        limits::run_start::return_permits(&mut run, &mut context);
        super::scheduled_wf_run::report_end(&mut run, &mut context);
        succession::release_successor(&mut run, &mut context);
    }
    let leaves_index = mutants::is_on(Mutant::IndexLeftByDelete);
    for entry in run.stored.index.iter().filter(|_| !leaves_index) {
        context.writes.insert(entry.clone(), None);
    }
    let archived = std::mem::take(&mut run.stored.archived);
    if !archived.is_empty() {
        // `run.stored.index` lacks the index entries of archived parts. Now that the parts are taken out of the run,
        // `of_run` returns these entries too.
        let entries = index::of_run(&run).into_keys().filter(|_| !leaves_index);
        context.writes.extend(entries.chain(archived.keys(&run.key)).map(|key| (key, None)));
    }
    context.writes.extend(run.stored.large_values.keys(&run.key).map(|key| (key, None)));
    state.count_changes.change(run.stored.counted.as_ref(), None);
    if counts_as_deleted && MachineVersion::from_stamp(stamp).is_at_least(DELETED_RUN_COUNTS) {
        state.count_changes.add_deleted(&run, stamp.now_ms);
    }
    ledger::keep_changes(state, stamp, &run, effects);
    if let Some(next) = run.history.renewal.take() {
        return renew(state, stamp, (run, *next), held_steps, effects);
    }
    // The children outlive the run. Their list moves to an ancestor, or stays behind under the id of a deleted root.
    let left: Vec<ChildRun> = std::mem::take(&mut run.children).into_values().collect();
    if id.parent_wf_run_id.is_some() {
        state.mark_deleted(&run.key, Children::new());
        detach_from_parent(state, stamp, &run.tenant, &id, left, effects);
    } else {
        state.mark_deleted(&run.key, related_runs::by_id(left));
        key_runs::on_deleted(state, &run);
    }
    ledger::on_run_deleted(state, stamp, &run, effects);
}

/// Begins the next generation of a run whose records were deleted. `held` has what a legal hold keeps of the last ones.
fn renew(
    state: &mut State,
    stamp: &Stamp,
    (old, next): (Box<Run>, Renewal),
    mut held: Vec<HeldItem>,
    effects: &mut Effects,
) {
    let (tenant, id) = (old.tenant.clone(), old.id());
    if legal_holds::is_held(state, &old) {
        held.extend(read::held_items::of_generation(state, &old));
    }
    let mut context = state.context_with_ancestors(&tenant, &id, stamp, effects);
    let run = renewal::next_generation(old, next, &mut context);
    // The next generation has the latest events itself.
    held.retain(|item| {
        let names = item.external_event.as_ref().and_then(|event| event.id.as_ref()).map(events::names);
        names.is_none_or(|(name, guid)| run.events.external(&name, &guid).is_none())
    });
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
    held_history::keep(state, &tenant, held);
}

/// Deletes the NodeRuns and WorkflowEvents at these positions. If the run continues as new, the clients that follow its
/// progress are sent the deleted steps, which they can no longer read. Returns what a legal hold keeps of them.
fn delete_records(
    state: &mut State,
    stamp: &Stamp,
    run: &mut Run,
    node_refs: &[NodeRunRef],
    effects: &mut Effects,
) -> Vec<HeldItem> {
    let id = run.id();
    let mut held_nodes = (run.history.renewal.is_some() && legal_holds::is_held(state, run)).then(Vec::new);
    let mut steps = Vec::new();
    let mut signed_forms = Vec::new();
    for node_ref in node_refs {
        if node_ref.thread == WORKFLOW_EVENTS {
            delete_workflow_event(state, run, node_ref.position);
            continue;
        }
        let record = match run.nodes.remove(node_ref) {
            // Its index entries are in `run.stored.index`, and are deleted with the run.
            Some(record) => *record,
            None => {
                let key = key::node(&run.tenant, &id, *node_ref);
                let Some(record) = state.take_spilled(&key) else { continue };
                for (entry, _) in index::of_node(run, &record) {
                    state.pending_writes.insert(entry, None);
                }
                state.pending_writes.insert(key, None);
                record
            }
        };
        if run.history.renewal.is_some() {
            steps.extend(read::removed_step(run, &record));
        }
        if record.signing.is_some() {
            signed_forms.push(record.clone());
        }
        if let Some(held_nodes) = &mut held_nodes {
            held_nodes.push(record.clone());
        }
        delete_tasks(state, stamp, run, record, effects);
    }
    ledger::keep_signatures(state, stamp, run, &signed_forms, effects);
    if !steps.is_empty() {
        effects.removed_steps.push((run.key.clone(), steps));
    }
    held_nodes.map(|records| read::held_items::of_nodes(state, run, records)).unwrap_or_default()
}

/// Removes the run from the children of its nearest existing ancestor. A node that waits for the run fails (03/E-491).
fn detach_from_parent(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    id: &pb::WfRunId,
    left: Vec<ChildRun>,
    effects: &mut Effects,
) {
    let Some((above, depth)) = early_events::nearest_existing_ancestor(state, tenant, id) else { return };
    let ids = key::path(id);
    let above_key = key::run(tenant, above);
    let Some(mut ancestor) = state.take_run(&above_key) else {
        return early_events::change_children(state, &above_key, |children| {
            related_runs::remove_child(children, &ids[depth..], left)
        });
    };
    let mut children = std::mem::take(&mut ancestor.children);
    related_runs::remove_child(&mut children, &ids[depth..], left);
    ancestor.adopt(children);
    let mut context = state.context_with_ancestors(tenant, above, stamp, effects);
    let ancestor = advance::advance(ancestor, &mut context);
    let related_runs = context.related_runs;
    state.put_back(ancestor, related_runs);
}

/// Deletes the WorkflowEvent with this index among the thrown ones.
fn delete_workflow_event(state: &mut State, run: &mut Run, ordinal: i32) {
    let Some((definition, number)) = run.events.workflow_event_at(ordinal) else {
        return invariant_broken("the run has thrown that many events");
    };
    let (definition, id) = (definition.to_owned(), run.id());
    if run.events.remove_workflow_event(&definition, number).is_some() {
        // Its index entry is in `run.stored.index`, and is deleted with the run.
        return;
    }
    let key = key::workflow_event(&run.tenant, &id, &definition, number);
    let Some(event) = state.take_workflow_event(&key) else { return };
    if let Some((entry, _)) = index::of_workflow_event(run, &event) {
        state.pending_writes.insert(entry, None);
    }
    state.pending_writes.insert(key, None);
}

/// Deletes the checkpoints of a NodeRun's tasks (04/TW-67), voids their queue entries (07/D-2), and returns their
/// permits. A worker may still execute a running task, so that task keeps its permit until its timeout (04/L-5).
fn delete_tasks(state: &mut State, stamp: &Stamp, run: &Run, mut node: NodeRecord, effects: &mut Effects) {
    let id = run.id();
    let limited = task_run_ref::all_mut(&mut node).filter(|task| task.state.limits.is_some());
    for task_run_ref::TaskRunMut { at, task_run, state: task_state } in limited {
        let is_running = task_run.status() == pb::TaskStatus::TaskRunning;
        let hold_ms = if is_running { remaining_ms(run, at, task_run, stamp.now_ms) } else { 0 };
        let messages = limits::permits::return_messages(task_run, task_state, at, hold_ms);
        limits::permits::send(&run.tenant, messages, &state.slots, effects);
    }
    let node = &node;
    for queued in task_run_ref::queued_task_runs(node) {
        state.queues.invalidate(&run.tenant, &queued.queue, queued.sequence, &mut state.pending_writes);
    }
    for task_run in task_run_ref::all(node) {
        let guid = task_run.id.as_ref().map_or("", |id| &id.task_guid);
        for number in 0..task_run.total_checkpoints {
            state.pending_writes.insert(key::checkpoint(&run.tenant, &id, guid, number), None);
        }
    }
}

/// Returns the time until a running task times out. After the first part of a deletion, the run has lost its deadlines,
/// so the whole timeout is assumed.
fn remaining_ms(run: &Run, at: TaskRunRef, task_run: &pb::TaskRun, now_ms: i64) -> i64 {
    let is_timeout = |deadline: &&Deadline| {
        NodeRunRef::new(deadline.thread_run_number, deadline.position) == at.node_run
            && matches!(&deadline.kind, Some(Kind::TaskTimeout(timeout)) if timeout.reminder == at.reminder)
    };
    let due_ms = run.deadlines.iter().find(is_timeout).map(|deadline| deadline.due_ms);
    due_ms.map_or(i64::from(task_run.timeout_seconds) * 1000, |due_ms| due_ms - now_ms)
}

/// Schedules the next part of a deletion, and halts all threads, so that no NodeRuns are added to the deleted part.
fn schedule_next_part(run: &mut Run, next: NodeRunRef, now_ms: i64) {
    for thread in &mut run.wf_run.thread_runs {
        if !is_terminal(thread.status()) && run.history.renewal.is_none() {
            thread.set_status(LhStatus::Halted);
            let reason = pb::thread_halt_reason::Reason::ManualHalt(pb::ManualHalt { meaning_of_life: true });
            thread.halt_reasons = vec![pb::ThreadHaltReason { reason: Some(reason) }];
        }
    }
    run.queued_threads.clear();
    run.wf_run.thread_run_queue.clear();
    run.deadlines.clear();
    let kind = Some(Kind::Delete(crate::internal::deadline::Delete {}));
    run.deadlines.push(Deadline { due_ms: now_ms, thread_run_number: next.thread, position: next.position, kind });
}
