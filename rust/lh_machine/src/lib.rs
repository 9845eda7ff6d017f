//! The workflow machine: `apply(state, stamp, command) -> effects`, a pure function.
//!
//! ```text
//!   command ──► apply ──► one file per command (command/) ──► run/ advances runs in passes ──► node/ one file per kind
//!                                                                 │                                  │
//!                                                                 └── value/ (resolve, mutate, compare) ◄┘
//!   operations/ has the commands with which people rescue, rerun, migrate, correct, cancel and stop a run
//!   effects ◄── consequences that the leader executes after the commit, in field order
//!   state.take_flush_set() ◄── writes to the store (records are encoded once per flush, not once per command)
//! ```
//!
//! The crate uses no clock, randomness, I/O, threads or hash-ordered maps; `clippy.toml` enforces this.
//! Leader, follower, restart and simulator run the same code. An invalid command returns a
//! [`Rejection`] and leaves the state unchanged.
#![forbid(unsafe_code)]

pub mod apply;
pub mod blobs;
mod calls;
pub mod change_feed;
pub mod check;
mod claims;
pub mod command;
pub mod cron;
pub mod effects;
pub mod extensions;
pub mod incompatible_tasks;
pub mod index;
pub mod invariants;
pub mod key;
mod legal_holds;
pub mod limits;
pub mod missing_records;
pub mod mutants;
pub mod nesting;
pub mod next_tasks;
pub mod node;
pub mod operations;
pub mod outbox;
pub mod placement;
pub mod read;
pub mod rejection;
mod request_size;
pub mod run;
pub mod salvage;
pub mod schema;
pub mod signatures;
pub mod spec;
mod spec_registry;
pub mod state;
pub mod step_queues;
pub mod trace;
pub mod value;
pub mod verify;
pub mod version;

pub use apply::apply;
pub use claims::outages::{add_outages, overdue_tasks};
pub use command::{AdmissionClass, advanced_wf_spec, continues_computation, properties};
pub use effects::{
    Effects, HeartbeatAttempt, OutboxMessage, RefusedStart, Reply, RunEnd, TaskDispatch, ThrownEvent, TimerUpdate,
};
pub use missing_records::{load_records, missing_records};
pub use node::task_heartbeats::HEARTBEAT_TIMEOUT_MS;
pub use read::{Read, ReadOutcome, read};
pub use rejection::{RefusalReason, Rejection, RejectionCode};
pub use run::activation::affinity::{QueuedActivation, queued_activations};
pub use state::{FlushSet, MachineConfig, State, Writes};
pub use version::MachineVersion;

pub use lh_proto::admin;
pub use lh_proto::internal;
pub use lh_proto::internal::{Command, Stamp};
pub use lh_proto::littlehorse as pb;
