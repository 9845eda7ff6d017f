//! Executes FreezeTrees and ReleaseTrees at the source of a SlotMove, and ImportTrees and InstallDefinitions at its
//! target.

mod import_trees;
mod install_definitions;

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    index,
    internal::{FreezeTrees, ReleaseTrees, TreeMove},
    key,
    limits::permit_pools,
    outbox,
    run::{Run, deadline, related_runs::Children, task_run_ref},
};

/// Returns how far this shard is in a move. Errors: the move has ended, or does not concern this shard.
fn progress_of<'a>(state: &'a mut State, stamp: &Stamp, number: u64) -> Result<&'a mut TreeMove, Rejection> {
    if !MachineVersion::from_stamp(stamp).moves_trees() {
        return Err(empty_command());
    }
    let unknown = || Rejection::invalid(format!("Slot move {number} does not concern this shard."));
    state.tree_move(number).ok_or_else(unknown)
}

impl CommandBehavior for FreezeTrees {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("FreezeTrees", AdmissionClass::Removal)
    }

    /// Freezes the trees of the moving slots from the last released one up to a key. A repetition has no effect.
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

    fn records(&self, _state: &State, _tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        // All others are deleted without being read.
        let is_read = |key: &&Vec<u8>| key::is_run(key) || key::is_node(key) || key::is_workflow_event(key);
        self.keys.iter().filter(is_read).cloned().collect()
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
        let mut current: Option<Box<Run>> = None;
        for key in &self.keys {
            if key.first() == Some(&key::TABLE_PERMIT) {
                permit_pools::release(state, key, effects);
                continue;
            }
            if key::is_run(key) {
                current.take().into_iter().for_each(|run| delete_run(state, stamp, run, effects));
                current = state.take_record(key);
                if current.is_none() {
                    // Only the children of a deleted run remain.
                    state.mark_deleted(key, Children::new());
                }
                continue;
            }
            let entries = current.as_deref().map(|run| derived_entries(state, run, key)).unwrap_or_default();
            state.pending_writes.extend(entries.into_iter().chain([key.clone()]).map(|key| (key, None)));
        }
        current.into_iter().for_each(|run| delete_run(state, stamp, run, effects));
        outbox::send_parked(state, effects);
        Ok(Reply::Done)
    }
}

/// Returns the index entries of a record that the run has apart from its own.
fn derived_entries(state: &mut State, run: &Run, key: &[u8]) -> Vec<Vec<u8>> {
    if key::is_node(key) {
        let record = state.take_spilled(key);
        return record.iter().flat_map(|record| index::of_node(run, record)).map(|(entry, _)| entry).collect();
    }
    if key::is_workflow_event(key) {
        let event = state.take_workflow_event(key);
        return event.iter().filter_map(|event| Some(index::of_workflow_event(run, event)?.0)).collect();
    }
    Vec::new()
}

/// Deletes a run that another shard has now: its record, index entries, queued tasks and timer, and its share of the
/// counts.
fn delete_run(state: &mut State, stamp: &Stamp, mut run: Box<Run>, effects: &mut Effects) {
    for (task_run, sequence) in run.nodes.values().flat_map(|node| task_run_ref::queued_task_runs(node)) {
        let task_def = task_run.task_def_id.as_ref().map_or("", |id| &id.name);
        state.queues.invalidate(&run.tenant, task_def, sequence, &mut state.pending_writes);
    }
    deadline::cancel_timer(&mut run, &mut state.context(stamp, effects));
    // Without its archived parts, the run has the index entries of all its data.
    run.stored.archived = Default::default();
    let entries = index::of_run(&run).into_keys().chain(std::mem::take(&mut run.stored.index));
    state.pending_writes.extend(entries.map(|key| (key, None)));
    state.count_changes.change(run.stored.counted.as_ref(), None);
    state.mark_deleted(&run.key, Children::new());
}
