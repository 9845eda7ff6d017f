//! Notices that the disk of a replica hangs or is very slow (03/E-1335). Heartbeats need no disk, so Raft alone would
//! keep such a leader for ever.
//!
//! Time is counted in ticks, so a pause of the process does not count. A leader hands over only while the other
//! replicas could commit without it, and have stored its entries several times as fast, so it stays if all disks are
//! slow (03/E-1955).
//!
//! Votes and the replies of followers wait for syncs. So that a group does not take a slow disk for a dead server, a
//! replica with a slow sync shows that it is alive, and gives an election more time (03/E-1930, E-1931).

use std::mem;

use crate::ports::GroupStatus;
use crate::shard::limits;

/// How long the syncs of one replica have kept it waiting.
#[derive(Default)]
pub struct DiskWatch {
    /// The oldest sync in progress at the latest tick.
    sync: Option<u64>,
    /// Ticks for which that sync has been the oldest.
    waited_ticks: u32,
    /// End of the log at the latest tick of a sync.
    last_index: u64,
    /// Ticks for which a majority of the others has lacked the entries that this leader is waiting for.
    others_ticks: u32,
    /// Ticks in which the oldest sync, being slow, has held up entries that a majority had. They count as lost only
    /// once the others prove to be clearly faster.
    held_ticks: u32,
    /// Ticks that this leader's slow syncs have cost the shard. At [`limits::HANDOVER_TICKS`], it hands over.
    lost_ticks: u32,
    /// Ticks since `lost_ticks` has last grown.
    quiet_ticks: u32,
    /// End of the log at the first tick of the oldest sync.
    first_index: u64,
    /// Ticks for which this replica still counts as much slower than a majority.
    outpaced_ticks: u32,
    /// Ticks for which the election timeout still pauses after a slow sync.
    election_pause_ticks: u32,
}

impl DiskWatch {
    /// Counts a tick; `sync` identifies the oldest sync in progress. Returns the server that should lead instead.
    pub fn on_tick(&mut self, sync: Option<u64>, status: impl FnOnce() -> GroupStatus) -> Option<u64> {
        self.waited_ticks = if sync.is_some() && sync == self.sync { self.waited_ticks.saturating_add(1) } else { 0 };
        self.sync = sync;
        let status = sync.map(|_| status()).unwrap_or_default();
        self.time_others(&status);
        self.count_entries();
        let successor = if self.waited_ticks >= limits::SLOW_SYNC_TICKS { successor(&status) } else { None };
        self.held_ticks = if successor.is_some() { self.held_ticks + 1 } else { 0 };
        if successor.is_some() && self.are_others_faster() {
            self.lost_ticks += mem::take(&mut self.held_ticks);
            self.quiet_ticks = 0;
        } else if self.quiet_ticks < limits::DISK_RECOVERY_TICKS {
            self.quiet_ticks += 1;
        } else {
            self.lost_ticks = 0;
        }
        if self.lost_ticks < limits::HANDOVER_TICKS {
            return None;
        }
        self.lost_ticks = 0;
        successor
    }

    /// Counts the tick if a majority of the other replicas still lacks the latest entries. The count is not reset for
    /// entries that were appended behind unapplied entries, because the other replicas began to store them before their
    /// sync became the oldest here.
    fn time_others(&mut self, status: &GroupStatus) {
        if status.progress.is_empty() || status.applied_index >= self.last_index {
            self.others_ticks = 0;
        }
        self.last_index = status.last_index;
        let voters = status.progress.iter().filter(|peer| status.voters.contains(&peer.id));
        let complete = voters.filter(|peer| peer.matched >= status.last_index).count();
        if !status.progress.is_empty() && 2 * complete <= status.voters.len() {
            self.others_ticks = self.others_ticks.saturating_add(1);
        }
    }

    /// Notes whether several entries have arrived during one slow sync. A leader commits each batch before it sends the
    /// next, so a majority has then synced several times meanwhile.
    fn count_entries(&mut self) {
        if self.waited_ticks == 0 {
            self.first_index = self.last_index;
        }
        let is_outpaced = self.waited_ticks >= limits::SLOW_SYNC_TICKS
            && self.last_index >= self.first_index + u64::from(limits::SLOWER_DISK_FACTOR);
        self.outpaced_ticks = if is_outpaced { limits::HANDOVER_TICKS } else { self.outpaced_ticks.saturating_sub(1) };
    }

    /// Returns whether the oldest sync has taken too long for a disk like those of the others.
    fn are_others_faster(&self) -> bool {
        self.waited_ticks
            >= self.others_ticks.saturating_mul(limits::SLOWER_DISK_FACTOR).min(limits::SYNC_PATIENCE_TICKS)
    }

    /// Returns whether the peer that waits for this replica should be told now that it lives.
    pub fn is_keep_alive_due(&self) -> bool {
        (1..=limits::SYNC_PATIENCE_TICKS).contains(&self.waited_ticks)
            && self.waited_ticks.is_multiple_of(limits::DELAYING_SYNC_TICKS)
    }

    /// Returns whether the election timeout pauses in this tick. Without a leader it does so during a slow sync, and
    /// twice as long afterwards: the voters sync next, and their disks may be as slow.
    pub fn pauses_election(&mut self, has_leader: bool) -> bool {
        self.election_pause_ticks = if has_leader {
            0
        } else if self.waited_ticks >= limits::DELAYING_SYNC_TICKS {
            self.waited_ticks.saturating_mul(2).min(limits::SYNC_PATIENCE_TICKS)
        } else {
            self.election_pause_ticks.saturating_sub(1)
        };
        self.election_pause_ticks > 0
    }

    /// Returns whether callers should use another server: a sync hangs, or the others are much faster. A search waits
    /// for several syncs of a follower.
    pub fn delays_callers(&self) -> bool {
        self.waited_ticks >= limits::HANDOVER_TICKS || self.outpaced_ticks > 0
    }
}

/// Returns the voter with the longest log, if a majority without the leader has entries that the leader cannot apply.
/// Only a leader knows the progress of others.
fn successor(status: &GroupStatus) -> Option<u64> {
    let voters = status.progress.iter().filter(|peer| peer.recent_active && status.voters.contains(&peer.id));
    let ahead: Vec<_> = voters.filter(|peer| peer.matched > status.applied_index).collect();
    let best = ahead.iter().max_by_key(|peer| peer.matched).map(|peer| peer.id);
    best.filter(|_| 2 * ahead.len() > status.voters.len())
}

#[cfg(test)]
#[path = "../tests/disk_watch.rs"]
mod tests;
