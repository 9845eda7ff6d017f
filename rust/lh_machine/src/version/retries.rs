//! Versions what helps operators through the outage of a service that tasks call.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether `EndBackoff` exists, which it does since version 20 (04/E-4810).
    pub fn ends_backoffs(self) -> bool {
        self.0 >= 20
    }

    /// Returns whether a failed run can have a longer retention. Replicas before version 20 do not read that field of
    /// a policy (03/E-4820).
    pub fn retains_failed_runs_longer(self) -> bool {
        self.0 >= 20
    }
}
