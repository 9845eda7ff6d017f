//! Executes MetaWrite: a compare-and-write on the metadata group.
//!
//! The changes go to every run shard through the outbox, in order.

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{self, command::Kind},
    key::{self, MetaKind},
    outbox,
    run::encoding::record,
    state::MetaValue,
    version::LIMITS,
};

/// Returns the class of a write by its purpose, which follows from the kind of its entry (08/E-6710).
fn admission_class(write: &internal::meta_write::Write) -> AdmissionClass {
    use MetaKind::*;
    match write.key.first().copied().and_then(MetaKind::from_byte) {
        _ if write.value.is_none() => AdmissionClass::Removal,
        // These small entries delete runs, take rights away, let a server start or leave, and end an archive that keeps
        // the log.
        Some(BulkJob | Erasure | Principal | Application | Quota | Server | Archive) => AdmissionClass::Removal,
        // Repairs erase runs too, and a channel stores which problems it has sent, of which a full disk is one.
        Some(Repair | RepairResults | NotificationChannel) => AdmissionClass::Removal,
        Some(Limit | Webhook | Acknowledgement) => AdmissionClass::ExistingWork,
        // Open runs need their forms answered.
        Some(Person | Absence | SignIn | Mailbox) => AdmissionClass::ExistingWork,
        _ => AdmissionClass::Definition,
    }
}

impl CommandBehavior for internal::MetaWrite {
    fn properties(&self) -> CommandProperties<'_> {
        let has = |class| self.writes.iter().any(|write| admission_class(write) == class);
        let strictest =
            [AdmissionClass::Definition, AdmissionClass::ExistingWork].into_iter().find(|class| has(*class));
        let class = strictest.unwrap_or(AdmissionClass::Removal);
        CommandProperties::new("MetaWrite", class)
    }

    /// Applies all writes, or none: `Aborted` if an expected version differs, `FailedPrecondition` for a kind that a
    /// server of the cluster does not know.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let is_limit = |write: &internal::meta_write::Write| write.key.first() == Some(&(MetaKind::Limit as u8));
        if MachineVersion::from_stamp(stamp).is_before(LIMITS) && self.writes.iter().any(is_limit) {
            let text = "A server of the cluster has an older release, which does not support limits: update it first.";
            return Err(Rejection::new(RejectionCode::FailedPrecondition, text));
        }
        let is_as_read = |expect: &internal::meta_write::Expect| {
            state.meta.get(&expect.key).map_or(0, |entry| entry.version) == expect.version
        };
        let is_latest = self.expected_sequence.is_none_or(|sequence| sequence == state.applied.outbox_sequence);
        if !is_latest || !self.expects.iter().all(is_as_read) {
            let text = "Another client has changed the metadata in the meantime.";
            return Err(Rejection::new(RejectionCode::Aborted, text));
        }
        state.applied.outbox_sequence += 1;
        let sequence = state.applied.outbox_sequence;
        for write in &self.writes {
            let stored = key::with_table(key::TABLE_META, &write.key);
            match &write.value {
                Some(value) => {
                    if write.key == key::slot_table() {
                        state.set_slot_table(value);
                    }
                    let entry = MetaValue { version: sequence, value: value.clone().into() };
                    let record = internal::MetaEntry { version: sequence, value: value.clone() };
                    state.meta.insert(write.key.clone(), entry);
                    state.pending_writes.insert(stored, Some(record::with_format(&record)));
                }
                None => {
                    state.meta.remove(&write.key);
                    state.pending_writes.insert(stored, None);
                }
            }
        }
        let is_source = |write: &&internal::meta_write::Write| {
            let kind = write.key.first().copied().and_then(MetaKind::from_byte);
            matches!(kind, Some(MetaKind::WfSpecSource | MetaKind::WfSpecCode))
        };
        let writes: Vec<_> = self.writes.iter().filter(|write| !is_source(write)).cloned().collect();
        for target_shard in 0..state.slots.shards() {
            let arrived = internal::ApplyDefinitions { sequence, writes: writes.clone() };
            let command = internal::Command { tenant: tenant.to_owned(), kind: Some(Kind::ApplyDefinitions(arrived)) };
            outbox::enqueue(state, target_shard, sequence, command, effects);
        }
        Ok(Reply::MetaWritten { sequence })
    }
}
