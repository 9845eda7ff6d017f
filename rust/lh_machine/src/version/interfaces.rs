//! Selects how requests from other interfaces and languages than Python's client are understood.

use super::MachineVersion;

impl MachineVersion {
    /// Returns whether a time that is converted to a TIMESTAMP keeps its offset. Before version 21, it arrived in UTC
    /// (03/E-5300).
    pub fn keeps_offsets(self) -> bool {
        self.0 >= 21
    }

    /// Returns whether the repetition of a masked answer may omit fields. Before version 21, it needed all (06/U-92).
    pub fn repeats_partial_answers(self) -> bool {
        self.0 >= 21
    }

    /// Returns whether the failure of a task has the first frames of a stack trace. Before version 21, it had only the
    /// first line (04/E-5330).
    pub fn keeps_first_frames(self) -> bool {
        self.0 >= 21
    }

    /// Returns whether a rescue can supply the result of a task in any thread. Before version 21, that needed a run with
    /// activations (03/E-5331).
    pub fn supplies_results_to_threads(self) -> bool {
        self.0 >= 21
    }

    /// Returns whether an interval of whole days keeps its local time. Before version 21, a day had 24 hours (07/E-5340).
    pub fn counts_calendar_days(self) -> bool {
        self.0 >= 21
    }
}
