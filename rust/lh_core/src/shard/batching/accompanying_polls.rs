//! Lets a poll travel to the leader with the report that will add its task (04/E-6101).
//!
//! Without that, the leader would commit the report, ask the follower for a poll, and commit the claim: two more round
//! trips and another sync. A follower has the run too, so it predicts the task as the leader does, and sends the poll
//! just before the report. The leader holds the poll for the batch of that report, and returns it if it is not needed.

use lh_machine::{Command, internal::command::Kind, pb};

use crate::ports::{ForwardedPoll, ShardMessage};
use crate::shard::replica_core::ReplicaCore;

/// Forwards the polls that the tasks after a report will need. The caller forwards the report next.
pub fn forward_before<C>(core: &ReplicaCore<C>, leader: u64, command: &Command) {
    let (shard, polls) = (core.parts.shard, &core.parts.polls);
    if !matches!(command.kind, Some(Kind::ReportTask(_))) || !polls.has_waiting_polls() {
        return;
    }
    for (tenant, task_def) in core.parts.state.feedable_queues(command) {
        if let Some((poll, forwarded_poll)) = polls.take_accompanying_poll(shard, tenant, task_def) {
            let message = ShardMessage::ForwardPoll { tenant: tenant.to_owned(), poll, forwarded_poll };
            core.parts.network.forward_request(shard, leader, message);
        }
    }
}

/// A poll that has reached the leader before its task. Dropping it returns it to its server.
pub struct AccompanyingPoll {
    pub tenant: String,
    pub poll: pb::PollTaskRequest,
    pub forwarded_poll: ForwardedPoll,
}

/// The polls that a leader holds.
#[derive(Default)]
pub struct AccompanyingPolls {
    /// In the order of their arrival.
    polls: Vec<AccompanyingPoll>,
    /// Number of the first polls after which a command has arrived.
    followed: usize,
    /// Whether the latest tick has found polls, and no batch has taken any since.
    is_stale: bool,
}

impl AccompanyingPolls {
    /// Holds a poll whose report follows.
    pub fn hold(&mut self, poll: AccompanyingPoll) {
        self.polls.push(poll);
    }

    /// Records that a command has arrived.
    pub fn on_command(&mut self) {
        self.followed = self.polls.len();
    }

    /// Takes the polls for a batch that is closed now.
    pub fn take(&mut self) -> Vec<AccompanyingPoll> {
        if self.followed == 0 {
            return Vec::new();
        }
        self.is_stale = false;
        self.polls.drain(..std::mem::take(&mut self.followed)).collect()
    }

    /// Returns polls to their servers if no batch has followed for a whole tick, as when their report was refused.
    pub fn on_tick(&mut self) {
        if self.is_stale {
            *self = Self::default();
        }
        self.is_stale = !self.polls.is_empty();
    }
}
