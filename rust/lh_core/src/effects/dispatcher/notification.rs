//! Notifies shards that a poll waits. Only shards that have requested polls in vain are notified, each of them once, so
//! that the cost of a poll does not grow with the number of shards.

use std::sync::Arc;

use super::Dispatcher;
use crate::ports::ShardMessage;

/// The shards that must be notified of the next poll of a queue.
#[derive(Debug, Default)]
pub enum Subscribers {
    /// The queue is new, so earlier requests for its polls are not recorded.
    #[default]
    All,
    /// The shards that got fewer polls than they could use since their last notification.
    Only(Vec<u32>),
}

impl Subscribers {
    /// Adds a shard.
    pub fn add(&mut self, shard: u32) {
        if let Self::Only(shards) = self
            && !shards.contains(&shard)
        {
            shards.push(shard);
        }
    }

    /// Returns the subscribers and clears the list, so that each shard is notified once.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Only(Vec::new()))
    }
}

/// A queue with waiting polls, and the shards to notify when the lock of the dispatcher is released.
pub struct PollNotification {
    pub tenant: Arc<str>,
    pub task_def: Arc<str>,
    pub subscribers: Subscribers,
}

impl Dispatcher {
    /// Forwards the polls of a queue if other servers need them, and notifies the subscribers.
    pub(super) fn notify(&self, PollNotification { tenant, task_def, subscribers }: PollNotification) {
        self.forward_polls(&tenant, &task_def);
        // A stopped shard has no tasks, so it needs no message.
        let send = |shard: u32| {
            self.shards.send(shard, poll_waiting(&tenant, &task_def));
        };
        match subscribers {
            Subscribers::All => self.shards.run().for_each(|handle| send(handle.shard)),
            Subscribers::Only(shards) => shards.into_iter().for_each(send),
        }
    }
}

/// Returns the message that notifies a shard of a poll.
pub fn poll_waiting(tenant: &str, task_def: &str) -> ShardMessage {
    ShardMessage::PollWaiting { tenant: tenant.into(), task_def: task_def.into() }
}
