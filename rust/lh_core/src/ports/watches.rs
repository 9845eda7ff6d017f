//! Defines how callers watch runs: requests that the leader of a shard handles without the log.

use tokio::sync::oneshot;

use super::ShardError;

/// Sender of the reply to a [`lh_machine::internal::RunWatch`].
pub type WatchReply = oneshot::Sender<Result<Vec<u8>, ShardError>>;

/// Commands whose runs must be passed to [`super::EffectExecutor::on_runs_changed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchedCommands {
    /// None: no caller watches a run.
    None,
    /// Commands that end or delete a run.
    Ends,
    /// Commands that end or delete a run, and commands that can stop running tasks.
    Stops,
    /// All.
    All,
}

/// A run that a command has accessed, and probably changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunChange {
    /// Key of its record.
    pub run_key: Vec<u8>,
    /// What the command has done.
    pub kind: RunChangeKind,
}

/// What a command has done to a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunChangeKind {
    /// It may have stopped running tasks.
    Stop,
    /// It has ended or deleted the run, or changed one that had ended.
    End,
    /// Anything else.
    Other,
}
