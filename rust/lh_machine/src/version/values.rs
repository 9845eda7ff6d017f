//! Selects how values are masked.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a mask can cover single fields of JSON. Before version 19, it covered a whole value (03/E-3110).
    pub fn masks_fields(self) -> bool {
        self.0 >= 19
    }
}
