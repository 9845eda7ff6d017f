//! Adds shards to a running engine, and opens and closes their replicas.

use std::{io, path::Path, sync::Arc};

use lh_machine::{MachineConfig, key::SLOTS};
use tokio::sync::oneshot;

use super::{Engine, EngineError, REPLY_TIMEOUT, running_shards::ShardAddition};
use crate::{
    ports::{CommitReplica, GroupRequest, ShardError, ShardMessage, Store, StoredReplica},
    shard,
};

impl Engine {
    /// Starts the next run shard, with its new store; `None` = only other servers store it. The data directory must
    /// have the shard already, because its records in the log would prevent the next start otherwise. Harmless if the
    /// engine has the shard.
    ///
    /// # Errors
    /// The store cannot be read, or the engine lacks a shard with a lower number.
    pub fn add_shard(&self, shard: u32, store: Option<Arc<dyn Store>>) -> Result<(), EngineError> {
        if shard >= SLOTS {
            return Err(ShardError::Unavailable(format!("a server has at most {SLOTS} shards")).into());
        }
        let replica = store.map(|store| load(MachineConfig { shard, run_shards: shard + 1 }, store)).transpose()?;
        let (reply, outcome) = oneshot::channel();
        let additions = self.lock().as_ref().ok_or(EngineError::NotRunning)?.additions.clone();
        additions.send(ShardAddition { shard, replica, reply }).map_err(|_| EngineError::NotRunning)?;
        Ok(self.run_on_engine(REPLY_TIMEOUT, |_| Box::pin(outcome))?.map_err(|_| EngineError::NotRunning)??)
    }

    /// Opens a replica of a run shard that this server does not store, with a copy of the store of another replica.
    ///
    /// `commit` records that the server stores the shard; it is called after the log has the beginning of the replica,
    /// and before the replica confirms anything.
    ///
    /// # Errors
    /// The store cannot be read, or `commit` has failed.
    pub fn open_replica(
        &self,
        shard: u32,
        store: Arc<dyn Store>,
        commit: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> Result<(), EngineError> {
        let replica = load(MachineConfig { shard, run_shards: self.run_shards()? }, store)?;
        let commit = CommitReplica(Box::new(commit));
        self.send_to_shard(shard, |reply| ShardMessage::Group(GroupRequest::OpenReplica { replica, commit, reply }))
    }

    /// Closes the replica of a run shard that this server does not lead. Its store is not used any more then.
    pub fn close_replica(&self, shard: u32) -> Result<(), EngineError> {
        self.send_to_shard(shard, |reply| ShardMessage::Group(GroupRequest::CloseReplica { reply }))
    }

    /// Syncs the tables of a store that was opened after the start while they are written, see `writeback.rs`.
    pub fn watch_store(&self, #[cfg_attr(not(target_os = "linux"), expect(unused_variables))] directory: &Path) {
        #[cfg(target_os = "linux")]
        if let Some(writeback) = self.lock().as_ref().and_then(|running| running.writeback.as_ref()) {
            writeback.watch(directory).unwrap_or_else(|error| super::writeback::warn(&error));
        }
    }
}

fn load(config: MachineConfig, store: Arc<dyn Store>) -> Result<Box<StoredReplica>, ShardError> {
    let state = shard::load(config, &store).map_err(|error| ShardError::Unavailable(error.to_string()))?;
    Ok(Box::new(StoredReplica { state, store }))
}
