//! Bounds what one run may use: its passes in a command, its threads and the size of its tasks.

pub(super) mod endless_loop;
pub mod loop_guard;
pub(crate) mod size_limit;
pub mod thread_limit;
