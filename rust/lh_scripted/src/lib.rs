//! Plays the worker of resumable workflows (03 section 14), so that tests of the server's half need no Python.
//!
//! A workflow is a *script* of a few words, such as `task gather( task | sleep task ) undo( task else task )`. The worker
//! executes it as our Python workers execute a function: it restores its state from the rows, applies the outcomes, and
//! returns new rows and the next steps. It also checks each request, and returns a [`ProtocolError`] if the server has
//! lost rows, or delivers an outcome that it must not.
//!
//! ```text
//!   random ──► script ──► definitions ──► (server) ──► worker ──► rows: the stored state
//!                                            ▲            │
//!                                            └────────────┴─────► execution: branches, failures, cancellations
//! ```
//!
//! The crate knows the messages, but no code of the server, and it never waits. Its callers claim the tasks and send the
//! reports: the machine's tests, the simulator and the fuzzer. To add a kind of operation, add a word in `script`, its
//! node in `definitions`, and a choice in `random`.
#![forbid(unsafe_code)]

pub mod definitions;
mod execution;
mod random;
mod rows;
mod script;
mod worker;

use std::fmt;

pub use random::random_script;
pub use rows::{RowCache, RowStyle};
pub use worker::{Activation, TaskInputs, early_activation, failure_report, success_report};

/// Something in a request that a correct server never sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError(pub String);

impl fmt::Display for ProtocolError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
