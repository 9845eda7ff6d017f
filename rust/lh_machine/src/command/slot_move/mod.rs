//! Executes the commands that move trees from one shard, the source, to another, the target (decision 036).
//!
//! Trees move in parts, in the order of their keys. For each part, FreezeTrees stops all changes at the source,
//! ImportTrees adds the records at the target, and ReleaseTrees deletes them at the source. InstallDefinitions gives a
//! new target its definitions beforehand.

mod import_trees;
mod install_definitions;

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, delete_wf_run::all_spilled_keys, empty_command},
    index,
    internal::{FreezeTrees, ReleaseTrees, TreeMove},
    key,
    limits::permit_pools,
    outbox,
    run::{Run, related_runs::Children, task_run_ref, waits::deadline},
    version::TREE_MOVES,
};

/// Returns how far this shard is in a move. Errors: the move has ended, or does not concern this shard.
fn progress_of<'a>(state: &'a mut State, stamp: &Stamp, number: u64) -> Result<&'a mut TreeMove, Rejection> {
    if MachineVersion::from_stamp(stamp).is_before(TREE_MOVES) {
        return Err(empty_command());
    }
    let unknown = || Rejection::invalid(format!("Slot move {number} does not concern this shard."));
    state.tree_move(number).ok_or_else(unknown)
}

impl CommandBehavior for FreezeTrees {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("FreezeTrees", AdmissionClass::Removal)
    }

    /// Freezes the trees of the moving slots from the last released tree up to a key. A repetition has no effect.
    fn apply(
        &self,
        state: &mut State,
        stamp: &Stamp,
        _tenant: &str,
        _effects: &mut Effects,
    ) -> Result<Reply, Rejection> {
        let progress = progress_of(state, stamp, self.r#move)?;
        if progress.frozen_until <= progress.moved_until {
            progress.frozen_until.clone_from(&self.until);
        }
        Ok(Reply::Done)
    }
}

impl CommandBehavior for ReleaseTrees {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ReleaseTrees", AdmissionClass::Removal).deferrable()
    }

    fn records(&self, state: &State, _tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        // Only runs and their spilled records are needed. All other records are deleted without being read.
        let runs = self.keys.iter().filter(|key| key::is_run(key));
        runs.clone().filter_map(|key| state.record(key)).flat_map(all_spilled_keys).chain(runs.cloned()).collect()
    }

    /// Deletes frozen trees, with all that is derived from them, and sends the messages on that have waited for them.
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
        progress.moved_until.clone_from(&self.until);
        for key in &self.keys {
            if key.first() == Some(&key::TABLE_PERMIT) {
                permit_pools::release(state, key, effects);
            } else if !key::is_run(key) {
                state.pending_writes.insert(key.clone(), None);
            } else if let Some(run) = state.take_record(key) {
                delete_separate_records(state, &run);
                delete_run(state, stamp, run, effects);
            } else {
                // Only the children of a deleted run remain.
                state.mark_deleted(key, Children::new());
            }
        }
        outbox::send_parked(state, effects);
        Ok(Reply::Done)
    }
}

/// Deletes the records that a run has besides its own record, with their index entries. The keys in the command are not
/// sufficient: they were read from one replica, and each replica spills different records, depending on when it
/// flushes.
fn delete_separate_records(state: &mut State, run: &Run) {
    let mut keys = all_spilled_keys(run);
    let mut entries = Vec::new();
    for key in &keys {
        if let Some(record) = state.take_spilled(key) {
            entries.extend(index::of_node(run, &record));
        } else if let Some(event) = state.take_workflow_event(key) {
            entries.extend(index::of_workflow_event(run, &event));
        }
    }
    keys.extend(entries.into_iter().map(|(entry, _)| entry));
    keys.extend(run.stored.archived.keys(&run.key).chain(run.stored.large_values.keys(&run.key)));
    state.pending_writes.extend(keys.into_iter().map(|key| (key, None)));
}

/// Deletes a run that another shard has now: its record, index entries, queued tasks and timer, and its share of the
/// counts.
fn delete_run(state: &mut State, stamp: &Stamp, mut run: Box<Run>, effects: &mut Effects) {
    for queued in run.nodes.values().flat_map(|node| task_run_ref::queued_task_runs(node)) {
        state.queues.invalidate(&run.tenant, &queued.queue, queued.sequence, &mut state.pending_writes);
    }
    deadline::cancel_timer(&mut run, &mut state.context(stamp, effects));
    // `of_run` omits the index entries of archived parts. Once the list of parts is empty, it returns all entries.
    run.stored.archived = Default::default();
    let entries = index::of_run(&run).into_keys().chain(std::mem::take(&mut run.stored.index));
    state.pending_writes.extend(entries.map(|key| (key, None)));
    state.count_changes.change(run.stored.counted.as_ref(), None);
    state.mark_deleted(&run.key, Children::new());
}
