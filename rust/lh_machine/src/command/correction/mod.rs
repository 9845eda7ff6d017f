//! Commands with which clients correct runs.

mod cancel_wf_run;
mod end_backoff;
pub(crate) mod forced_changes;
mod repeats;
pub mod rerun_wf_run;
pub mod set_variable;
