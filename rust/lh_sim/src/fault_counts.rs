//! Counts each kind of fault and of recovery. A simulation proves nothing about a kind that did not occur.

use std::{
    fmt,
    ops::AddAssign,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use crate::run::Scenario;

/// A fault of a server, or a recovery from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// A process was killed.
    Killed,
    /// A server lost its power.
    PowerLost,
    /// A process ended in the middle of an operation of disk or store.
    EndedDuringOperation,
    /// An operation of disk or store failed.
    OperationFailed,
    /// A disk was full.
    DiskFull,
    /// A clock was set wrong by seconds.
    ClockSet,
    /// A bit of the log was flipped.
    BitFlipped,
    /// A process was paused.
    Paused,
    /// Some servers could not send to others.
    LinksCut,
    /// All connections of a server broke.
    ConnectionsBroken,
    /// A message never arrived.
    MessageLost,
    /// A message arrived twice.
    MessageDuplicated,
    /// A message took a hundred times as long as others.
    MessageLate,
    /// A server was absent for many seconds.
    Absent,
    /// A server was lost with its disks.
    DisksLost,
    /// A server was lost with its disks while only the leader had its latest entries, and the leader was absent.
    MajorityLost,
    /// A clock was wrong by a minute or more.
    LargeClockSkew,
    /// A server served again after its process had ended.
    Recovered,
    /// A server detected a flipped bit when it started.
    BitDetected,
    /// Leadership of a shard moved to another server.
    LeaderChanged,
    /// A new server joined with a copy of the data.
    Joined,
    /// A server was removed.
    Removed,
    /// A server that was absent for too long got a copy of a peer's data.
    Resynced,
    /// A server with a wrong clock led and used the time of its peers.
    ClusterTimeUsed,
    /// A server got a replica of a run shard.
    ReplicaCopied,
    /// Hash slots moved to another shard.
    SlotsMoved,
    /// A worker read rows that the request of its activation lacked.
    RowsRead,
    /// A worker sent a part of its rows before its report.
    RowsStaged,
    /// A task was sent on a broken connection.
    DeliveryLost,
    /// The same after its worker had reconnected.
    DeliveryLate,
    /// A worker had an attempt offered again.
    ClaimReconciled,
}

impl FaultKind {
    /// Returns whether a scenario allows this kind.
    fn fits(self, scenario: Scenario) -> bool {
        match self {
            Self::ReplicaCopied => scenario.moves_replicas,
            Self::SlotsMoved => scenario.moves_slots,
            Self::RowsRead | Self::RowsStaged => scenario.has_scripts,
            Self::MajorityLost | Self::LargeClockSkew | Self::ClusterTimeUsed => !scenario.moves_replicas,
            _ => true,
        }
    }
}

/// All kinds, with their names and the least number of servers with which they can occur.
const ALL: [(FaultKind, &str, u64); 31] = [
    (FaultKind::Killed, "killed", 1),
    (FaultKind::PowerLost, "without power", 1),
    (FaultKind::EndedDuringOperation, "ended during an operation", 1),
    (FaultKind::OperationFailed, "failed operation", 1),
    (FaultKind::DiskFull, "full disk", 1),
    (FaultKind::ClockSet, "clock set wrong", 1),
    (FaultKind::BitFlipped, "flipped bit", 1),
    (FaultKind::Paused, "standstill", 2),
    (FaultKind::LinksCut, "cut links", 2),
    (FaultKind::ConnectionsBroken, "broken connections", 2),
    (FaultKind::MessageLost, "lost message", 2),
    (FaultKind::MessageDuplicated, "doubled message", 2),
    (FaultKind::MessageLate, "late message", 2),
    (FaultKind::Absent, "long absence", 2),
    (FaultKind::DisksLost, "lost disks", 3),
    (FaultKind::MajorityLost, "lost disks while others are away", 3),
    (FaultKind::LargeClockSkew, "clock far off", 3),
    (FaultKind::Recovered, "served again", 1),
    (FaultKind::BitDetected, "noticed bit", 1),
    (FaultKind::LeaderChanged, "new leader", 2),
    (FaultKind::Joined, "new server", 2),
    (FaultKind::Removed, "removed server", 2),
    (FaultKind::Resynced, "renewed from a copy", 2),
    (FaultKind::ClusterTimeUsed, "time of the others", 3),
    (FaultKind::ReplicaCopied, "new replica", 4),
    (FaultKind::SlotsMoved, "moved slots", 1),
    (FaultKind::RowsRead, "read rows", 1),
    (FaultKind::RowsStaged, "staged rows", 1),
    (FaultKind::DeliveryLost, "lost delivery", 1),
    (FaultKind::DeliveryLate, "delivery after the reconnection", 1),
    (FaultKind::ClaimReconciled, "redelivery", 1),
];

/// Counters of a running simulation.
#[derive(Debug, Default)]
pub struct FaultCounters([AtomicU64; ALL.len()]);

/// Counts of one simulation or of many.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts([u64; ALL.len()]);

impl FaultCounters {
    /// Counts an occurrence.
    pub fn count(&self, kind: FaultKind) {
        self.0[kind as usize].fetch_add(1, Relaxed);
    }

    /// Returns the counts so far.
    pub fn counts(&self) -> FaultCounts {
        FaultCounts(std::array::from_fn(|at| self.0[at].load(Relaxed)))
    }
}

impl FaultCounts {
    /// Returns the names of kinds that can occur in this scenario and did not.
    pub fn missing(&self, scenario: Scenario) -> Vec<&'static str> {
        let possible = ALL.iter().filter(|(kind, _, servers)| *servers <= scenario.servers && kind.fits(scenario));
        let missing = possible.filter(|(kind, ..)| self.0[*kind as usize] == 0);
        missing.map(|(_, name, _)| *name).collect()
    }
}

impl AddAssign for FaultCounts {
    fn add_assign(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(count, more)| *count += more);
    }
}

impl fmt::Display for FaultCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let occurred = ALL.iter().filter(|(kind, ..)| self.0[*kind as usize] > 0);
        let named: Vec<String> = occurred.map(|(kind, name, _)| format!("{name} {}", self.0[*kind as usize])).collect();
        formatter.write_str(&named.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A kind that did not occur is listed, unless it cannot occur with this number of servers.
    #[test]
    fn what_never_happened_is_named() {
        assert!(ALL.iter().enumerate().all(|(at, (kind, ..))| *kind as usize == at), "each has its own place");
        let fault_counters = FaultCounters::default();
        ALL.iter().filter(|(kind, ..)| *kind != FaultKind::Resynced).for_each(|(kind, ..)| {
            fault_counters.count(*kind);
        });
        let mut counts = fault_counters.counts();
        assert_eq!(
            (counts.missing(Scenario::of(3)), counts.missing(Scenario::of(1))),
            (vec!["renewed from a copy"], vec![])
        );
        counts += counts;
        assert!(counts.to_string().starts_with("killed 2, "));
    }
}
