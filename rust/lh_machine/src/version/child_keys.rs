//! Versions what the key of a child run means.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a Python workflow that repeats the key of a child waits for the first child. Before version 21,
    /// the repeated call failed (03/E-5100).
    pub fn joins_keyed_children(self) -> bool {
        self.0 >= 21
    }
}
