//! Replicates the log of a shard with Raft: elections, membership, storage of entries, and the read index.

pub(super) mod compatibility;
pub mod consensus;
pub(super) mod disk_watch;
mod divergence;
pub(super) mod leaderless_requests;
pub(super) mod membership;
pub(super) mod outage_log;
mod peer_id;
pub mod raft;
pub(super) mod raft_storage;
pub(super) mod read_index;
pub mod stored_commit;
pub mod ticks;
pub mod vote_transfer;
