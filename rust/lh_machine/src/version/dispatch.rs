//! Versions how activations reach their workers and return from them.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a claim can name its entry. Replicas before version 20 would take the first entry (04/E-4900).
    pub fn claims_named_entries(self) -> bool {
        self.0 >= 20
    }

    /// Returns whether a result that cannot be decoded has its own error message, which it has since version 20.
    pub fn names_undecodable_results(self) -> bool {
        self.0 >= 20
    }
}
