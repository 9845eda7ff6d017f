//! Queues requests while the shard has no known leader. An election takes one to two seconds, so waiting is better than
//! an error.

use std::collections::VecDeque;

use tokio::time::Instant;

use crate::ports::{ShardError, ShardMessage};
use crate::shard::limits;

/// Error for callers that have waited too long, or that exceed the limit of queued requests. Clients recognize it
/// by its text.
const NO_LEADER: &str = "the shard has no leader at the moment; nothing was done";

/// Requests that wait for a leader, the oldest first.
#[derive(Default)]
pub struct LeaderlessRequests(VecDeque<(Instant, ShardMessage)>);

impl LeaderlessRequests {
    /// Queues a request that was not executed, or rejects it if too many are queued.
    pub fn push(&mut self, message: ShardMessage) {
        if self.0.len() >= limits::LEADERLESS_REQUESTS_MAX {
            return message.reject(no_leader());
        }
        self.0.push_back((Instant::now(), message));
    }

    /// Removes and returns all requests.
    pub fn drain(&mut self) -> Vec<ShardMessage> {
        std::mem::take(&mut self.0).into_iter().map(|(_, message)| message).collect()
    }

    /// Rejects expired requests, and drops those whose callers have disconnected.
    pub fn fail_expired(&mut self) {
        for (since, message) in std::mem::take(&mut self.0) {
            if since.elapsed() >= limits::LEADERLESS_TIMEOUT {
                message.reject(no_leader());
            } else if !message.is_abandoned() {
                self.0.push_back((since, message));
            }
        }
    }
}

/// Returns the error of a request that was not executed and should be retried.
pub fn no_leader() -> ShardError {
    ShardError::Exhausted(NO_LEADER.to_owned())
}
