//! Reads and writes a shard's store in background jobs, so that the shard never waits for it.

pub(super) mod fetch;
pub(super) mod flush;
pub(super) mod flush_scheduler;
pub(super) mod job_sender;
pub(super) mod retry_cache;
