//! Tests the public interface of the machine. All tests are one program, so that their dependencies are linked once.
#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs)]

mod activations;
mod archived_parts;
mod check;
mod control;
mod correlated;
mod cron;
mod feeds;
mod large_values;
mod limits;
mod loops;
mod migrations;
mod properties;
mod reruns;
mod residence;
mod scripted;
mod scripts;
mod seeds;
mod signed_values;
mod spilled_events;
mod step_queues;
mod too_large;
mod traits;
mod value;
