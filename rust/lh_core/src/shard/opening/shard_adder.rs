//! Adds a run shard while the others run (decision 036).

use std::sync::Arc;

use tokio::sync::mpsc::UnboundedSender;

use crate::ports::{PeerInbox, ShardHandle, StoredReplica};
use crate::shard::{
    OpenError,
    log::RecoveredShard,
    opening::replica_opener::{self, ReplicaOpener},
    replication::{consensus::Consensus, raft::Raft},
    shard_host::ShardHost,
};

/// Opens further run shards, and passes them to [`crate::shard::Shards::run_on`].
pub struct ShardAdder<C = Raft> {
    pub(in crate::shard) opener: Arc<ReplicaOpener<C>>,
    pub(in crate::shard) hosts: UnboundedSender<ShardHost<C>>,
}

impl<C: Consensus> ShardAdder<C> {
    /// Starts a shard of which the log has no record. Without a `replica`, only other servers store it. `register` makes
    /// the shard reachable before it runs.
    ///
    /// # Errors
    /// The store is not that of a new shard, or a thread cannot be started.
    pub fn add(
        &self,
        shard: u32,
        replica: Option<Box<StoredReplica>>,
        register: impl FnOnce(ShardHandle, Arc<dyn PeerInbox>),
    ) -> Result<(), OpenError> {
        let (ReplicaOpener { config, wrap, .. }, empty_log) = (&*self.opener, RecoveredShard::default());
        let checked = match replica {
            Some(replica) => Ok(replica_opener::check(replica.state, replica.store, empty_log, config, wrap)?),
            None => Err(empty_log),
        };
        let host = ShardHost::new(&self.opener, shard, checked);
        let host = host.inspect_err(|_| config.metrics.unregister_shard(shard))?;
        register(host.handle.clone(), host.peer_inbox.clone());
        // The receiver is gone only if all shards have failed.
        let _ = self.hosts.send(host);
        Ok(())
    }
}
