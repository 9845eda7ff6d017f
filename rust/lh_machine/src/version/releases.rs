//! Versions what a new release of a program means for the runs of earlier releases and of other applications.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether the retention of the latest version also protects a run. Before version 21, only that of its
    /// own version did (03/E-5430).
    pub fn follows_latest_retention(self) -> bool {
        self.0 >= 21
    }

    /// Returns whether a parent gets the result of a child with its own field names. Before version 21, it got the
    /// result unchanged (03/E-5441).
    pub fn renames_child_results(self) -> bool {
        self.0 >= 21
    }

    /// Returns whether an exception also gets the names under which its caller knows a renamed class. Before version
    /// 21, it had only those that its worker had reported (04/E-5450).
    pub fn applies_exception_aliases(self) -> bool {
        self.0 >= 21
    }

    /// Returns whether a rescue can be confined to certain workflows. Replicas before version 21 do not read that
    /// field of the request (08/E-5422).
    pub fn confines_rescues(self) -> bool {
        self.0 >= 21
    }
}
