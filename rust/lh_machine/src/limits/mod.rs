//! Applies the limits of tenants, which order waiting work and bound how many tasks or runs are active at a time.
//!
//! ```text
//!   scheduled ──RequestPermit──► permit pool ──PermitDecision──► task queue ──claim──► ended ──ReturnPermit──► pool
//!   (attempt.rs)                 (permit_pool.rs, in the shard that the hash of limit and value selects)
//!   (run_start.rs)                           ──PermitDecision──► running ───────────► ended ──ReturnPermit──► pool
//! ```
//!
//! An attempt without a limit goes to its queue at once, and a run without one starts at once. `permits.rs` requests
//! the permits of both, `limit_key.rs` names their pools, and `work_order.rs` orders both queues and pools. A rescue
//! waits for permits in `rescue/delayed_rescue.rs`.
//!
//! # Work that began before its limit
//!
//! Runs may be in the store only, so the machine cannot find them. The server (`jobs/limit_counter.py`) stores a new
//! limit, or one with another subject, `by` or `when_full`, in three steps:
//!
//! 1. It stores the limit with `is_counting` and `has_hashed_keys`. Its pools accept requests, but decide none.
//! 2. Once all shards have that definition, it proposes `CountWork` (`count_work.rs`) for each run of the WfSpec that
//!    has not ended, or each run with a running task of the TaskDef. The command is harmless for any other run, and
//!    when it is repeated. The work gets its permits without asking (`counting.rs`).
//! 3. Once their messages have arrived, it stores the limit without `is_counting`. Timers that are due at once let the
//!    pools decide.
//!
//! The pause of a task takes the same steps with its scheduled attempts, which give their permits back.
//!
//! A limit without `has_hashed_keys` is one of an older release. It keeps the keys of machine version 8 until the
//! server has passed it through the same steps.

pub mod attempt;
mod count_work;
pub mod counting;
mod limit_index;
pub mod limit_key;
mod permit_pool;
pub mod permit_pools;
pub mod permits;
pub mod requester;
mod resident_pool;
pub mod run_start;
mod schedule_limit;
mod work_order;

pub use limit_index::{ApplicableLimits, DefinedLimit, LimitIndex};
pub use permit_pool::{GRANTS_MAX, PoolUse};
pub use permit_pools::PermitPools;
pub use requester::Requester;
pub use work_order::{Priority, WorkOrder};
