//! Versions how the machine passes on Python calls.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a task gets its spelling, and the marks of omitted arguments. Before version 19, it got only the
    /// inputs of its TaskDef (04/E-3300).
    pub fn keeps_calls(self) -> bool {
        self.0 >= 19
    }
}
