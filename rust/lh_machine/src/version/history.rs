//! Selects what a run records about its past.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a rerun records that it has begun among steps that were chosen together. Before version 19, a
    /// further rerun from an earlier one of them never started the others (03/E-1153).
    pub fn marks_split_decisions(self) -> bool {
        self.0 >= 19
    }

    /// Returns whether a run records its rescues, migrations and cancellations. Before version 19, it recorded only
    /// corrections (03/E-3400).
    pub fn records_interventions(self) -> bool {
        self.0 >= 19
    }

    /// Returns whether an activation that fails its run keeps its call trace. Before version 19, it did not (03/E-3401).
    pub fn traces_failed_activations(self) -> bool {
        self.0 >= 19
    }
}
