//! Executes ImportTrees at the target of a SlotMove: adds the records of trees, and derives the rest from them.

use std::collections::BTreeMap;

use super::progress_of;
use crate::{
    Effects, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    index,
    internal::{ImportTrees, StoredRecord, changes::FeedPosition, correlation, import_trees::FeedEnd},
    key,
    limits::permit_pools,
    mutants::{self, Mutant},
    node::task,
    run::{
        Run, TaskRunRef,
        encoding::{archived_parts::PrecedingParts, large_values::whole_entry, record},
        related_runs::{self, Children},
        task_run_ref,
        waits::deadline,
    },
    state::CorruptRecord,
};

/// A run that arrives from another shard.
struct ImportedRun {
    /// `None` if the run was deleted, and only its children remain.
    run: Option<Box<Run>>,
    key: Vec<u8>,
    children: Children,
    /// Its archived parts, and the index entries of its own record and of those parts.
    writes: Vec<(Vec<u8>, Vec<u8>)>,
    /// Its other records, and their index entries.
    separate_writes: Vec<(Vec<u8>, Vec<u8>)>,
}

impl CommandBehavior for ImportTrees {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ImportTrees", AdmissionClass::Removal).deferrable()
    }

    /// Adds the trees. They are active at once: their timers run, and their tasks are queued. A repetition has no
    /// effect.
    fn apply(
        &self,
        state: &mut State,
        stamp: &Stamp,
        _tenant: &str,
        effects: &mut Effects,
    ) -> Result<Reply, Rejection> {
        let progress = progress_of(state, stamp, self.r#move)?;
        if self.until <= progress.moved_until {
            return Ok(Reply::Done);
        }
        let damaged = |corrupt: CorruptRecord| Rejection::new(RejectionCode::Internal, corrupt.0);
        let is_permit = |record: &StoredRecord| record.key.first() == Some(&key::TABLE_PERMIT);
        let (permits, records): (Vec<_>, Vec<_>) = self.records.iter().cloned().partition(is_permit);
        let mut runs = read_runs(state, &records).map_err(damaged)?;
        if self.is_partial {
            runs.into_iter().for_each(|run| write(state, run.separate_writes));
            return Ok(Reply::Done);
        }
        permit_pools::import(state, stamp, &permits, effects).map_err(damaged)?;
        queue_tasks(state, &mut runs);
        runs.into_iter().for_each(|run| add(state, stamp, run, effects));
        if let Some(progress) = state.tree_move(self.r#move) {
            progress.moved_until.clone_from(&self.until);
        }
        state.applied.last_stamp_ms = state.applied.last_stamp_ms.max(self.last_stamp_ms);
        let source = state.slots.slot_move().map(|slot_move| slot_move.source).unwrap_or_default();
        for FeedEnd { tenant, next } in &self.feeds {
            state.change_feeds.follow(tenant, FeedPosition { shard: source, number: *next });
        }
        Ok(Reply::Done)
    }
}

/// Groups the records by run.
fn read_runs(state: &State, records: &[StoredRecord]) -> Result<Vec<ImportedRun>, CorruptRecord> {
    let mut runs: Vec<ImportedRun> = Vec::new();
    let mut preceding = PrecedingParts::default();
    let mut parts = Vec::new();
    let by_key: BTreeMap<&[u8], &[u8]> = records.iter().map(|it| (it.key.as_slice(), it.value.as_slice())).collect();
    let get_many = |keys: &[Vec<u8>]| {
        Ok::<_, CorruptRecord>(keys.iter().map(|key| Some(by_key.get(key.as_slice())?.to_vec())).collect())
    };
    for StoredRecord { key, value } in records {
        let whole = whole_entry(key, value, get_many)?;
        let Some(joined) = preceding.join(key, &whole) else {
            parts.push((key.clone(), value.clone()));
            continue;
        };
        if key::is_run(key) {
            runs.push(ImportedRun::read(state, key, value.len(), &joined, std::mem::take(&mut parts))?);
        } else if let Some(imported) = runs.last_mut() {
            imported.add_record(key, value, &whole)?;
        }
    }
    Ok(runs)
}

impl ImportedRun {
    /// Reads a run. `bytes` is the size of its record, and `joined` the record with all archived parts.
    fn read(
        state: &State,
        key: &[u8],
        bytes: usize,
        joined: &[u8],
        parts: Vec<(Vec<u8>, Vec<u8>)>,
    ) -> Result<Self, CorruptRecord> {
        let (record, archived) = record::decode_with_parts(joined)?;
        if record.wf_run.is_none() {
            let children = related_runs::by_id(record.children);
            return Ok(Self { run: None, key: key.to_vec(), children, writes: parts, separate_writes: Vec::new() });
        }
        let mut run = Box::new(state.bind(key, record, bytes)?);
        // This must precede `set_archived_parts`, after which `of_run` omits the index entries of the parts.
        let writes = parts.into_iter().chain(index::of_run(&run)).collect();
        run.set_archived_parts(archived);
        Ok(Self { run: Some(run), key: key.to_vec(), children: Children::new(), writes, separate_writes: Vec::new() })
    }

    /// Adds another record of the run. `whole` is `value` with its large values inserted.
    fn add_record(&mut self, key: &[u8], value: &[u8], whole: &[u8]) -> Result<(), CorruptRecord> {
        if let Some(run) = &self.run {
            if key::is_node(key) {
                self.separate_writes.extend(index::of_node(run, &record::decode_node(whole)?));
            } else if key::is_workflow_event(key) {
                self.separate_writes.extend(index::of_workflow_event(run, &record::decode_workflow_event(whole)?));
            }
        }
        self.separate_writes.push((key.to_vec(), value.to_vec()));
        Ok(())
    }
}

/// Queues the tasks that wait for a worker, in the order that they had in the queues of the former shard.
fn queue_tasks(state: &mut State, imported: &mut [ImportedRun]) {
    struct WaitingAttempt {
        old_sequence: u64,
        run_index: usize,
        at: TaskRunRef,
    }
    let mut waiting = Vec::new();
    for (run_index, run) in imported.iter().enumerate() {
        let nodes = run.run.iter().flat_map(|run| run.nodes.values());
        for queued in nodes.flat_map(|node| task_run_ref::queued_task_runs(node)) {
            let at = queued.task_run.id.as_ref().and_then(|id| TaskRunRef::parse(&id.task_guid));
            waiting.extend(at.map(|at| WaitingAttempt { old_sequence: queued.sequence, run_index, at }));
        }
    }
    if mutants::is_on(Mutant::QueueLostByMove) {
        waiting.clear();
    }
    waiting.sort_unstable_by_key(|attempt| (attempt.old_sequence, attempt.run_index));
    for WaitingAttempt { run_index, at, .. } in waiting {
        let Some(run) = &mut imported[run_index].run else { continue };
        let (id, tenant) = (run.id(), run.tenant.clone());
        let Some((task_run, task_state)) = run.task_mut(at) else { continue };
        let queue = crate::step_queues::of_attempt(task_run, task_state);
        if let Some(order) = task_state.limits.as_mut().and_then(|limits| limits.order.as_mut()) {
            state.queues.set_next_round(&tenant, &queue, order);
        }
        let entry = task::queue_entry(id, at, &task_run.attempts, task_state);
        task_state.queue_sequence = state.queues.push(&tenant, &queue, entry, &mut state.pending_writes);
    }
}

fn write(state: &mut State, writes: Vec<(Vec<u8>, Vec<u8>)>) {
    state.add_pending_bytes(writes.iter().map(|(_, value)| value.len()).sum());
    for (key, value) in writes {
        state.forget_fetched(&key);
        state.pending_writes.insert(key, Some(value));
    }
}

fn add(state: &mut State, stamp: &Stamp, imported: ImportedRun, effects: &mut Effects) {
    let ImportedRun { run, key, children, writes, separate_writes } = imported;
    write(state, writes);
    write(state, separate_writes);
    // Only the children of a deleted run have arrived. They stay in memory until the store has them.
    let Some(mut run) = run else { return state.mark_deleted(&key, children) };
    state.count_changes.change(None, run.stored.counted.as_ref());
    if let Some(correlation) = run.kind.correlation_mut() {
        // These messages of the former shard were delivered before the tree left it, so their numbers are reset.
        correlation.sent.iter_mut().for_each(|sent| *sent = correlation::Message::default());
    }
    run.armed_ms = 0;
    run.stored.is_timer_stored = false;
    if !mutants::is_on(Mutant::TimerLostByMove) {
        deadline::update_timer(&mut run, &mut state.context(stamp, effects));
    }
    state.put_run(run);
}
