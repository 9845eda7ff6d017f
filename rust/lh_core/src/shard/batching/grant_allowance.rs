//! Limits the rights that a full disk admits, so that its last space remains for deletions (08/E-6712).
//!
//! One kind of write both grants and revokes. It counts as a *grant* unless it makes its entry smaller. A few grants
//! pass, because an operator may need the right to delete, and fewer rights can take more bytes.

use lh_machine::{
    Command, State,
    internal::{command::Kind, meta_write::Write},
    key::MetaKind,
};

use crate::{
    ports::{DiskSpace, ShardError},
    shard::limits,
};

/// The grants that a leader has admitted since its disk became full.
#[derive(Default)]
pub struct GrantAllowance {
    used_bytes: usize,
}

impl GrantAllowance {
    /// Counts the grants of a command for a full disk. Returns an error instead if they exceed the allowance.
    pub fn charge(&mut self, command: &Command, state: &State) -> Option<ShardError> {
        let Some(Kind::MetaWrite(write)) = &command.kind else { return None };
        let used_bytes = self.used_bytes + write.writes.iter().map(|it| granted_bytes(it, state)).sum::<usize>();
        if used_bytes > limits::FULL_DISK_GRANT_BYTES {
            let text = "the disk of the server is full; it grants no further rights until an operator frees space";
            return Some(ShardError::DiskFull(text.to_owned()));
        }
        self.used_bytes = used_bytes;
        None
    }

    /// Renews the allowance if the disk has space.
    pub fn on_tick(&mut self, disk_space: DiskSpace) {
        if disk_space < DiskSpace::Full {
            self.used_bytes = 0;
        }
    }
}

/// Returns the size of a write if it is a grant, and otherwise 0.
fn granted_bytes(write: &Write, state: &State) -> usize {
    let kind = write.key.first().copied().and_then(MetaKind::from_byte);
    let has_rights = matches!(kind, Some(MetaKind::Principal | MetaKind::Application | MetaKind::Quota));
    let Some(value) = write.value.as_ref().filter(|_| has_rights) else { return 0 };
    let is_smaller = state.meta().get(&write.key).is_some_and(|stored| value.len() < stored.value.len());
    if is_smaller { 0 } else { write.key.len() + value.len() }
}
