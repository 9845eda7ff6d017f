//! Collects commands in batches and limits how many wait.

pub(super) mod accompanying_polls;
pub(super) mod admission;
pub(super) mod batch_builder;
pub(super) mod batch_pacer;
pub mod chunks;
pub(super) mod claims;
pub(super) mod expected_reports;
pub(super) mod grant_allowance;
pub(super) mod heavy_commands;
mod large_commands;
pub(super) mod missed_definitions;
pub(super) mod overload;
mod poll_search;
pub(super) mod remote_polls;
mod timeouts;
