//! Selects how attempts are treated whose workers were out of contact.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether outages postpone timeouts, late words count, and evidence of a death ends an attempt. Before
    /// version 19, only timers decided (04/E-2800 to E-2822).
    pub fn outlasts_outages(self) -> bool {
        self.0 >= 19
    }
}
