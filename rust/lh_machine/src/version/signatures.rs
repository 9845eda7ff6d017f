//! Versions the forms that record and restrict who answers them.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether the forms of `ask_signed` can open. Before version 20, their steps fail (06/E-4706).
    pub fn has_signed_forms(self) -> bool {
        self.0 >= 20
    }
}
