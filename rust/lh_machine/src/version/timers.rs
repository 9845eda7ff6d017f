//! Versions how timers are stored and fired.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether the timers of permit pools are also listed in a table of their own. Before version 20, a shard
    /// had to read all timers to find them (08/E-4000).
    pub fn lists_pool_timers(self) -> bool {
        self.0 >= 20
    }

    /// Returns whether a finished run outlasts a timer that fires before the end of its retention. Before version 20,
    /// a clock that was set back deleted it (08/E-4001).
    pub fn retains_runs_until_due(self) -> bool {
        self.0 >= 20
    }
}
