//! Versions how the server waits for a workflow's decisions, and how it guards reruns.

use super::BehaviorChange;

/// `reassign_to` also takes a form from its group, or from a user who has claimed it (06/E-4708).
pub const FORM_ESCALATION: BehaviorChange = BehaviorChange::since(20);

/// Only a workflow cancels its work, and attempts and answers wait while it lags. Before version 20,
/// the server guessed what a cancellation would reach, and ignored timeouts (03/E-4400 to E-4405).
pub const BLOCKED_TASKS: BehaviorChange = BehaviorChange::since(20);

/// Any rerun that drops a cleanup needs force, and a rerun can be dry. Before version 20, only a
/// rerun from the failed task or child run was checked (03/E-4410, E-4411).
pub const CLEANUP_CHECK: BehaviorChange = BehaviorChange::since(20);
