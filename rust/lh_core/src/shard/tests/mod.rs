//! Tests shards end to end in memory: batches, claims, restarts, evicted runs, full disks, failing syncs.
#![allow(clippy::unwrap_used)]

mod chunks;
mod doctor;
mod groups;
mod leadership_change;
mod missed_definitions;
mod recovery;
mod replica_roles;
mod server;
mod service;
mod timer_window;
