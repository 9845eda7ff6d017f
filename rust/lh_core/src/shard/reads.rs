//! Serves reads of run data from memory and fetched records, after a read index is confirmed (`read_index.rs`).

use lh_machine::{Read, ReadOutcome, read, read::FetchedRecords, state::tree_location::TreeLocation};
use tokio::sync::oneshot;

use super::{
    leader::{FetchPurpose, Leader},
    moving_trees,
    replica_core::ReplicaCore,
    store_jobs::fetch::FetchReply,
};
use crate::ports::{ShardError, ShardMessage};

/// A read that waits for records.
pub struct PendingRead {
    tenant: String,
    read: Read,
    reply: oneshot::Sender<Result<Vec<u8>, ShardError>>,
    records: FetchedRecords,
    is_restarted: bool,
}

impl PendingRead {
    /// Creates a read without fetched records.
    pub fn new(tenant: String, read: Read, reply: oneshot::Sender<Result<Vec<u8>, ShardError>>) -> Self {
        Self { tenant, read, reply, records: FetchedRecords::new(), is_restarted: false }
    }

    /// Returns whether it has begun again, because its records were stale.
    pub fn is_restarted(&self) -> bool {
        self.is_restarted
    }

    /// Returns the read as the message that requested it.
    pub fn into_message(self) -> ShardMessage {
        ShardMessage::Read { tenant: self.tenant, read: self.read, reply: self.reply }
    }

    /// Sends the reply.
    pub fn finish(self, outcome: Result<Vec<u8>, ShardError>) {
        // The receiver may have been dropped.
        let _ = self.reply.send(outcome);
    }
}

impl Leader {
    /// Serves a read, now or when its records are fetched.
    pub(super) fn read<C>(&mut self, core: &mut ReplicaCore<C>, pending: PendingRead) {
        self.try_read(core, pending);
    }

    /// Continues a read with fetched records. If runs were evicted meanwhile, the records may be older than the state
    /// that the read has seen, so it restarts.
    pub(super) fn resume_read<C>(
        &mut self,
        core: &mut ReplicaCore<C>,
        mut pending: PendingRead,
        values: FetchReply,
        stale: bool,
    ) {
        if stale {
            pending.records.clear();
            pending.is_restarted = true;
        } else {
            pending.records.extend(values);
        }
        self.try_read(core, pending);
    }

    fn try_read<C>(&mut self, core: &mut ReplicaCore<C>, mut pending: PendingRead) {
        // The tree may have left since the request arrived.
        if core.parts.state.locate_read(&pending.tenant, &pending.read) != TreeLocation::Here {
            moving_trees::keep_or_send_on(core, pending.into_message());
            return;
        }
        let now_ms = core.parts.clock.wall_ms();
        if let Read::TaskAttempt(id) = &mut pending.read {
            // Otherwise a worker would end its function after a jump of the clock, before the run's timer has fired.
            id.outages = core.note_leader().to_vec();
        }
        match read(&core.parts.state, &pending.tenant, &pending.read, &pending.records, now_ms) {
            ReadOutcome::Done(mut outcome) => {
                if let Read::TaskAttempt(id) = &pending.read
                    && id.is_heartbeat
                {
                    let now_ns = core.parts.clock.monotonic_ns();
                    outcome = outcome.map(|state| self.heartbeats.on_heartbeat(&pending.tenant, id, state, now_ns));
                }
                pending.finish(outcome.map_err(ShardError::from));
            }
            ReadOutcome::Fetch(keys) => self.fetch(core, keys, FetchPurpose::Read(Box::new(pending))),
        }
    }
}
