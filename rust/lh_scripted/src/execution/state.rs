//! Defines what a run of a script stores between its activations.

use std::collections::{BTreeMap, BTreeSet};

use serde_derive::{Deserialize, Serialize};
use serde_json::json;

/// The branch of the workflow function.
pub(super) const MAIN_BRANCH: u64 = 1;

/// The state of a run. It has no branches before its first activation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RunState {
    pub(super) input: i64,
    /// The results of its tasks.
    pub(super) trail: Vec<String>,
    pub(super) branches: BTreeMap<u64, Branch>,
    /// Sleeps and events that were cancelled. The server may still deliver one outcome of each.
    pub(super) left_operations: BTreeSet<u64>,
    operation_count: u64,
    fork_count: u64,
}

impl RunState {
    pub(super) fn new_operation(&mut self) -> u64 {
        self.operation_count += 1;
        self.operation_count
    }

    /// Adds a branch, and returns its id.
    pub(super) fn add_branch(&mut self, parent: u64, place: usize) -> u64 {
        self.fork_count += 1;
        let id = MAIN_BRANCH + self.fork_count;
        self.branches.insert(id, Branch { place, parent: Some(parent), ..Branch::default() });
        id
    }

    /// Returns the branches that a branch has started, and that have not ended.
    pub(super) fn children(&self, parent: u64) -> Vec<u64> {
        self.branches.iter().filter(|(_, branch)| branch.parent == Some(parent)).map(|(id, _)| *id).collect()
    }
}

/// The equivalent of an asyncio task.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Branch {
    /// The instruction at which it is.
    pub(super) place: usize,
    pub(super) parent: Option<u64>,
    pub(super) wait: Wait,
    /// The blocks and handlers around that instruction, outermost first.
    pub(super) frames: Vec<Frame>,
    /// It was cancelled while it waited for work that may still succeed. Its next wait then raises the cancellation.
    pub(super) must_cancel: bool,
}

/// What a branch waits for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Wait {
    /// It is being executed, or has not begun.
    #[default]
    Nothing,
    Operation(u64),
    /// Its children. It has their first failure.
    Children(Option<RaisedFailure>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Frame {
    Block { handler: usize, is_undo: bool },
    Handler(Exception),
}

/// The equivalent of an exception.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Exception {
    Failure(RaisedFailure),
    Cancellation,
}

impl Exception {
    /// Returns the object with which it ends a run (03/E-1002).
    pub(super) fn to_json(&self) -> String {
        match self {
            Self::Failure(failure) => failure.to_json(),
            Self::Cancellation => json!({"name": "cancelled"}).to_string(),
        }
    }
}

/// The failure of an operation, with the NodeRun that has failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RaisedFailure {
    pub(super) name: String,
    pub(super) operation: u64,
    pub(super) node_name: String,
    pub(super) thread: i32,
    pub(super) position: i32,
    /// It has ended a race, so the order of the outcomes matters after a rescue (03/E-1574).
    pub(super) has_rivals: bool,
}

impl RaisedFailure {
    /// Returns whether it is a technical error, which can be rescued. Only these have names in capitals.
    pub(super) fn is_error(&self) -> bool {
        self.name.starts_with(|first: char| first.is_ascii_uppercase())
    }

    pub(super) fn to_json(&self) -> String {
        let origin = json!({"node": self.node_name, "thread": self.thread, "position": self.position});
        json!({"name": self.name, "origin": origin}).to_string()
    }
}
