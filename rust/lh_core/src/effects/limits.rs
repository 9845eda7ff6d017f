//! Defines the limits of the effects, each with its reason.
//!
//! A *follower* here is a client that follows a run with `FollowWfRun`, not a replica.

use std::time::Duration;

/// Unanswered polls per stream: published clients keep one poll open, and each poll costs memory.
pub const MAX_WAITING_POLLS_PER_STREAM: usize = 10_000;

/// Bytes that a waiting poll uses in addition to its texts.
pub const POLL_BYTES: usize = 256;

/// Bytes of tasks that a stream may leave unread before it gets no more: several tasks of the largest size.
pub const MAX_UNREAD_TASK_BYTES: usize = 4 * 1024 * 1024;

/// Difference between the progress of the wall clock and of the monotonic one, in ms, above which the clock was set or
/// the machine was suspended.
pub const CLOCK_JUMP_MS: i64 = 10_000;

/// How long a claim for a waiting poll may take before its stream is closed (04/TW-25).
pub const CLAIM_DEADLINE: Duration = Duration::from_secs(10);

/// Interval of checks for claims that take too long, and for polls that are reserved for a shard that does not claim
/// them.
pub const CLAIM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How much longer tasks of other servers must have waited, in ms, to get a poll for which a local task waits:
/// forwarding a poll costs both servers more than the task.
pub const LOCAL_TASKS_ADVANTAGE_MS: i64 = 1_000;

/// How long a reported backlog of another server is valid. It is reported twice a second.
pub const REMOTE_BACKLOG_TTL: Duration = Duration::from_secs(3);

/// How long a new poll waits for a local task before another server gets it: about one batch of a busy shard.
pub const KEPT_POLL_TIME: Duration = Duration::from_millis(5);

/// Progress of a run that is kept for its followers, in bytes. Half of it holds a language model's answer of 128,000
/// tokens.
pub const RUN_PROGRESS_BYTES: usize = 16 * 1024 * 1024;

/// Progress other than text that a new follower gets, in bytes.
pub const RECENT_PROGRESS_BYTES: usize = 64 * 1024;

/// Size from which a response to a follower takes no more progress, in bytes: half of what gRPC clients accept.
pub const PROGRESS_PAGE_BYTES: usize = 2 * 1024 * 1024;

/// Progress of all runs, in bytes: a thousand tasks with much text.
pub const ALL_PROGRESS_BYTES: usize = 64 * 1024 * 1024;

/// How long progress is kept after the last message. Afterwards, few users still open the page of the run.
pub const PROGRESS_TTL: Duration = Duration::from_secs(3600);

/// How long changes of a run are counted after the last call of a follower. Followers call again at once.
pub const FOLLOWER_TTL: Duration = Duration::from_secs(60);

/// Interval at which disconnected callers are removed.
pub const WATCH_CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
