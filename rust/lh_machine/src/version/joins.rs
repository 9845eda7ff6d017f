//! Versions how the server waits for the branches of Python workflows.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether the result of an activation can have joins. Before version 19, every outcome caused an
    /// activation (03/E-2700).
    pub fn has_joins(self) -> bool {
        self.0 >= 19
    }

    /// Returns whether an early activation ends the joins of its run, and can have their results. Before version 21, it
    /// had only the result of its own report (03/E-5080).
    pub fn ends_joins_early(self) -> bool {
        self.0 >= 21
    }
}
