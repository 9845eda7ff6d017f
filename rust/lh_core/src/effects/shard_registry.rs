//! Provides the handles of all shards to the effects. They are set after the shards have opened, but the first effects
//! occur earlier.

use lh_machine::{Command, MachineConfig};
use tokio::sync::{SetOnce, oneshot};

use crate::ports::{RunShards, ShardError, ShardHandle, ShardMessage};

/// Handles of the run shards by number, and of the metadata group.
#[derive(Debug)]
pub struct ShardHandles {
    /// The run shards.
    pub run: RunShards,
    /// The metadata group.
    pub meta: ShardHandle,
}

/// Handles that are set once, when the shards have opened; earlier effects wait for them.
#[derive(Debug, Default)]
pub struct ShardRegistry {
    handles: SetOnce<ShardHandles>,
}

impl ShardRegistry {
    /// Makes the shards reachable. Only the first call has an effect.
    pub fn set_handles(&self, handles: ShardHandles) {
        let first = self.handles.set(handles).is_ok();
        debug_assert!(first, "shard handles are set once");
    }

    /// Returns the run shards, or none before [`ShardRegistry::set_handles`].
    pub fn run(&self) -> impl Iterator<Item = &ShardHandle> {
        self.handles.get().into_iter().flat_map(|handles| handles.run.iter())
    }

    /// Waits for [`ShardRegistry::set_handles`].
    pub async fn wait_ready(&self) -> &ShardHandles {
        self.handles.wait().await
    }

    /// Returns the handle of a shard; `None` if this server lacks it, or before [`ShardRegistry::set_handles`].
    pub fn get(&self, shard: u32) -> Option<&ShardHandle> {
        let handles = self.handles.get()?;
        if shard == MachineConfig::META_SHARD { Some(&handles.meta) } else { handles.run.get(shard as usize) }
    }

    /// Sends a message; returns false if the shard is unknown or has stopped.
    pub fn send(&self, shard: u32, message: ShardMessage) -> bool {
        self.get(shard).is_some_and(|handle| handle.inbox.send(message).is_ok())
    }

    /// Proposes a command. The receiver gets the outcome, or is closed if the shard has stopped.
    pub fn propose(&self, shard: u32, command: Command) -> oneshot::Receiver<Result<lh_machine::Reply, ShardError>> {
        let (sender, receiver) = oneshot::channel();
        self.send(shard, ShardMessage::Propose { command: Box::new(command), reply: Some(sender.into()) });
        receiver
    }
}
