//! Versions what the machine knows about applications.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a call of another application's task gets the options that its owner has deployed. Before
    /// version 20, it always had those of its node (04/E-4210).
    pub fn applies_owner_options(self) -> bool {
        self.0 >= 20
    }
}
