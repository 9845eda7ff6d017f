//! Applies a change of definitions that the metadata group has sent to a run shard. The changes arrive in order.

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State, change_feed,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    extensions::COMPUTING_TASK,
    internal,
    key::{self, MetaKind},
    limits::permit_pools,
    outbox,
    version::{CHANGE_FEED, STEP_QUEUES},
};

impl CommandBehavior for internal::ApplyDefinitions {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DefinitionsArrived", AdmissionClass::Removal)
    }

    /// Applies the writes. Changes are numbered, and a change whose number was already applied has no effect.
    fn apply(
        &self,
        state: &mut State,
        stamp: &Stamp,
        _tenant: &str,
        effects: &mut Effects,
    ) -> Result<Reply, Rejection> {
        if self.sequence <= state.applied.definitions_sequence {
            return Ok(Reply::Done);
        }
        state.applied.definitions_sequence = self.sequence;
        for (index, write) in self.writes.iter().enumerate() {
            // Unique among all definitions, and the same on every replica.
            let uid = (self.sequence << 16) + index as u64 + 1;
            match &write.value {
                Some(value) if write.key == key::slot_table() => {
                    state.set_slot_table(value);
                    if !state.slots.slot_move().is_some_and(|it| it.is_switching) {
                        outbox::send_parked(state, effects);
                    }
                }
                Some(value) => {
                    state.definitions.put(&write.key, value, uid, &mut state.pending_writes)?;
                    if MachineVersion::from_stamp(stamp).is_at_least(CHANGE_FEED) {
                        state.definitions.put_tenant(&write.key, value, &mut state.pending_writes);
                        // All run shards receive the same change: only the first one records it.
                        if state.config.shard == 0 {
                            change_feed::record_definition(state, &write.key, value);
                        }
                    }
                }
                None => {
                    state.definitions.delete(&write.key, &mut state.pending_writes);
                    drop_worker_group(state, stamp, &write.key);
                }
            }
            if write.key.first() == Some(&(MetaKind::Limit as u8)) {
                permit_pools::on_limit_changed(state, stamp, &write.key, effects);
            }
        }
        Ok(Reply::Done)
    }
}

/// Removes the worker group of a deleted TaskDef (02/TD-4). The TaskDef `python-step` has a further group for each
/// workflow, and these groups are removed too (04/TW-81).
fn drop_worker_group(state: &mut State, stamp: &Stamp, meta_key: &[u8]) {
    if meta_key.first().and_then(|byte| MetaKind::from_byte(*byte)) != Some(MetaKind::TaskDef) {
        return;
    }
    state.worker_groups.remove(&key::with_table(key::TABLE_WORKER_GROUP, &meta_key[1..]));
    if MachineVersion::from_stamp(stamp).is_at_least(STEP_QUEUES)
        && let Some((tenant, rest)) = key::take_text(&meta_key[1..])
        && key::take_text(rest).is_some_and(|(name, _)| name == COMPUTING_TASK)
    {
        // `0` is the character after `/`, so the range covers all names of the form `python-step/WORKFLOW`.
        let [first, end] = ['/', '0'].map(|it| format!("{COMPUTING_TASK}{it}"));
        state.worker_groups.remove_range(key::worker_group(&tenant, &first)..key::worker_group(&tenant, &end));
    }
}
