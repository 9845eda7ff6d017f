//! Versions what deployments declare about schedules, retention and titles.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a schedule keeps the module that has declared it. Before version 19, it did not (07/E-3211).
    pub fn knows_declared_schedules(self) -> bool {
        self.0 >= 19
    }

    /// Returns whether a child can inherit the retention period of its parent. Before version 19, such a child was
    /// kept forever (03/E-3221).
    pub fn inherits_retention(self) -> bool {
        self.0 >= 19
    }

    /// Returns whether the title of a searchable record has values of the records in it. Before version 19, it had
    /// them only if the record had no values of its own (07/E-3240).
    pub fn has_nested_titles(self) -> bool {
        self.0 >= 19
    }
}
