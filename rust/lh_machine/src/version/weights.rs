//! Versions the limits whose starts have weights.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a start counts as much as an input of its task says. Before version 21, each start counted as 1
    /// (04/E-5660).
    pub fn weighs_starts(self) -> bool {
        self.0 >= 21
    }
}
