//! Versions how the server waits for a workflow's decisions, and how it guards reruns.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether `reassign_to` also takes a form from its group, or from a user who has claimed it (06/E-4708).
    pub fn escalates_open_forms(self) -> bool {
        self.0 >= 20
    }

    /// Returns whether only a workflow cancels its work, and attempts and answers wait while it lags. Before version 20,
    /// the server guessed what a cancellation would reach, and ignored timeouts (03/E-4400 to E-4405).
    pub fn waits_for_workflows(self) -> bool {
        self.0 >= 20
    }

    /// Returns whether any rerun that drops a cleanup needs force, and a rerun can be dry. Before version 20, only a
    /// rerun from the failed task or child run was checked (03/E-4410, E-4411).
    pub fn guards_cleanups(self) -> bool {
        self.0 >= 20
    }
}
