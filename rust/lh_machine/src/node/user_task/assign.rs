//! Assigns UserTaskRuns to a user or a group. Every assignment increments the epoch (06/U-15, U-16, U-27).
//!
//! The *epoch* counts the assignments of a task. A deadline stores the epoch at which it was set, and can thus tell
//! whether the task has been reassigned since.

use super::{is_blank, log, signers, user_task_mut};
use crate::{
    pb::{self, UserTaskRunStatus, user_task_event::Event},
    run::{NodeRunRef, Run},
};

/// The user, the group, or both, to which a task is assigned.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Assignee {
    /// Id of the user; `None` if only a group is assigned.
    pub user_id: Option<String>,
    /// Name of the group, if there is one.
    pub user_group: Option<String>,
}

impl Assignee {
    /// Rejects blank names and an empty assignment, with the texts that clients compare (06/U-18).
    ///
    /// # Errors
    /// The message of the failure.
    pub fn check(&self) -> Result<(), &'static str> {
        match (&self.user_id, &self.user_group) {
            (None, None) => Err("Invalid user task assignment"),
            (Some(user), _) if is_blank(user) => Err("Invalid user task assignment. UserId can't be empty"),
            (_, Some(group)) if is_blank(group) => Err("Invalid group task assignment. UserGroup can't be empty"),
            _ => Ok(()),
        }
    }

    /// Removes blank names (06/U-62).
    pub fn without_blanks(self) -> Self {
        let named = |name: &String| !is_blank(name);
        Self { user_id: self.user_id.filter(named), user_group: self.user_group.filter(named) }
    }

    /// Returns the approximate size in the audit log and in the object, in bytes.
    pub fn bytes(&self) -> usize {
        let length = |name: &Option<String>| name.as_ref().map_or(0, String::len);
        2 * (length(&self.user_id) + length(&self.user_group))
    }
}

/// Replaces user and group without scheduling the actions of the assignment hook. Returns whether the task has got a
/// new user (06/U-56).
pub fn assign(run: &mut Run, node_ref: NodeRunRef, owner: Assignee, at_ms: i64) -> bool {
    let Some(task) = user_task_mut(run, node_ref) else { return false };
    let old_user_id = std::mem::replace(&mut task.user_id, owner.user_id.clone());
    let old_user_group = std::mem::replace(&mut task.user_group, owner.user_group.clone());
    task.set_status(match task.user_id {
        Some(_) => UserTaskRunStatus::Assigned,
        None => UserTaskRunStatus::Unassigned,
    });
    task.epoch += 1;
    let is_new_user = owner.user_id.is_some() && owner.user_id != old_user_id;
    let assigned = pb::user_task_event::UteAssigned {
        old_user_id,
        old_user_group,
        new_user_id: owner.user_id,
        new_user_group: owner.user_group,
    };
    log(task, at_ms, Event::Assigned(assigned));
    signers::set_barred_successor(run, node_ref, String::new());
    is_new_user
}
