//! Executes the consequences of a batch after its commit: timers, tasks and outbox on the leader; waiting calls and the
//! metadata listener on every server. The shard itself sends the replies, last.
//!
//! Effects act on a shard only through new commands: `FireTimer`, `UnclaimTask`, `OutboxAcknowledged`.

pub mod dispatcher;
pub mod effect_services;
pub mod event_waits;
mod leadership_epochs;
mod limits;
pub mod outbox;
mod progress_log;
pub mod run_watches;
pub mod shard_registry;
pub mod timers;
mod waiting_shards;

pub use effect_services::EffectServices;
