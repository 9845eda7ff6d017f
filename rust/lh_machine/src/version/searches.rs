//! Versions the indexes that searches read.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether the values of thread 0 are indexed by the start of their run. Before version 21, they are
    /// indexed by the creation of their Variables, like those of other threads (07/E-5201).
    pub fn indexes_values_by_start(self) -> bool {
        self.0 >= 21
    }
}
