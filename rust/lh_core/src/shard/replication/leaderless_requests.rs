//! Queues requests while the shard has no known leader. An election takes one to two seconds, so waiting is better than
//! an error.

use std::{collections::VecDeque, time::Duration};

use lh_machine::internal::command::Kind;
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
            if since.elapsed() >= timeout_of(&message) {
                message.reject(no_leader());
            } else if !message.is_abandoned() {
                self.0.push_back((since, message));
            }
        }
    }
}

fn timeout_of(message: &ShardMessage) -> Duration {
    match message {
        ShardMessage::Propose { command, .. } if matches!(command.kind, Some(Kind::ReportTask(_))) => {
            limits::LEADERLESS_REPORT_TIMEOUT
        }
        _ => limits::LEADERLESS_TIMEOUT,
    }
}

/// Returns the error of a request that was not executed and should be retried.
pub fn no_leader() -> ShardError {
    ShardError::Exhausted(NO_LEADER.to_owned())
}

#[cfg(test)]
mod tests {
    use lh_machine::{internal::Command, pb};

    use super::*;

    /// 03/E-1855
    #[tokio::test(start_paused = true)]
    async fn reports_wait_longer_than_other_requests() {
        let mut requests = LeaderlessRequests::default();
        for kind in [Kind::StopWfRun(pb::StopWfRunRequest::default()), Kind::ReportTask(pb::ReportTaskRun::default())] {
            let command = Box::new(Command { tenant: String::new(), kind: Some(kind) });
            requests.push(ShardMessage::Propose { command, reply: None });
        }
        for (seconds, waiting) in [(6, 2), (1, 1), (2, 1), (1, 0)] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            requests.fail_expired();
            assert_eq!(requests.0.len(), waiting);
        }
    }
}
