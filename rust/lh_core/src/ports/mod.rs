//! Defines the interfaces between frontend, shards, effects, peers and Python: the only folder that all of them import.
//!
//! ```text
//!   frontend ──ShardMessage──► shard ──EffectExecutor──► effects (timers, tasks, outbox)
//!                                │  ▲
//!                                │  └──ClaimSource── effects (waiting polls)
//!                                ├──Store──► Python (rocksdict)       Environment = clock, entropy, disk, jobs
//!                                └──PeerNetwork──► peers ──PeerInbox──► the same shard on other servers
//! ```

mod disk_space;
mod effects;
mod environment;
mod failure;
mod memory;
mod metrics;
mod peers;
mod polls;
mod refusals;
mod run_shards;
mod shard;
mod slots;
mod watches;

pub use disk_space::{DiskSpace, SharedDiskSpace};
pub use effects::{Activity, EffectExecutor, EventWaitRegistry};
pub use environment::{
    BackgroundJob, Clock, Disk, DiskFile, Entropy, Environment, JobHandle, JobSpawner, MovableClock, NextRun, Store,
    TimerPrecision, is_disk_full,
};
pub use failure::{FailureHandler, FailureKind, ServerFailure};
pub use memory::{RunMemoryLimit, RunMemoryShare};
pub use metrics::{LOG_WRITE_BUCKETS_NS, LogWriteMetrics, ServerMetrics, ShardMetrics, SlotLoad};
pub use peers::{
    ClusterMachineVersion, GroupStatus, MemberChange, PeerHosts, PeerInbox, PeerNetwork, PeerProgress, ServerCall,
    ServerCallHandler, SharedLeader, supported_machine_version,
};
pub use polls::{ClaimSource, Delivery, ForwardedPoll, ForwardedPollResult, PollDemand, PollService, TaskBacklog};
pub use refusals::RefusedReports;
pub use run_shards::RunShards;
pub use shard::{
    CommitReplica, GroupRequest, MetaSnapshot, NewRunGate, QueueActivity, ReplySender, ShardActivity, ShardError,
    ShardHandle, ShardMessage, StoredReplica, TaskDefLoad, shard_name,
};
pub use slots::SharedSlotTable;
pub use watches::{RunChange, RunChangeKind, WatchReply, WatchedCommands};

/// Beginning of the user agent of our own clients and workers, which read blobs themselves (03/E-9406).
pub const USER_AGENT: &str = "littlehorse-engine";
