//! Versions the order in which a Python workflow sees its events and its cancellation.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether an event precedes the outcomes that are younger. Before version 19, it followed all outcomes that
    /// had arrived when a node claimed it (03/E-2900).
    pub fn orders_events_by_arrival(self) -> bool {
        self.0 >= 19
    }

    /// Returns whether a workflow can postpone the cancellation of its run, even beyond its end. Before version 19, the
    /// server cancelled its operations at once, and the run always ended as cancelled (03/E-2902, E-2903).
    pub fn postpones_cancellations(self) -> bool {
        self.0 >= 19
    }
}
