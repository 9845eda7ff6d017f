//! Handles the RPCs with which operators change a run. `lh_machine::operations` executes them.

pub mod apply_workflow_migration_plan;
pub mod correction;
pub mod rescue_thread_run;
pub mod resume_wf_run;
pub mod stop_wf_run;
