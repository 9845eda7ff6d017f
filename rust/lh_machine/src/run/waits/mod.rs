//! Stores what a run waits for: deadlines, events and correlation keys.

pub mod clock_set_back;
pub mod correlation;
pub mod deadline;
pub(crate) mod early_events;
pub mod events;
