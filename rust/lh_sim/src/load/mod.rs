//! Simulates clients: they start and operate runs, work on tasks and user tasks, and wait for events.

pub(super) mod clients;
pub(super) mod event_awaiters;
pub(super) mod files;
mod heartbeats;
pub(super) mod late_workers;
pub(super) mod punctual_workers;
pub(super) mod reconciling_workers;
pub(super) mod run_operators;
pub(super) mod schedules;
mod scripts;
pub(super) mod user_task_users;
pub(super) mod workers;
