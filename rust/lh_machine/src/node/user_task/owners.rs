//! Records who has handed a task to a colleague, and returns refused answers to their authors (06/E-5750, E-5755).
//!
//! In a *hand-over*, a user (the sender) assigns a user task to a colleague (the recipient). An answer is *refused* if
//! the workflow does not accept it and opens the form again.

use super::{assign::Assignee, is_blank, is_open, signers, user_task};
use crate::{
    MachineVersion,
    admin::{AnswerAuthor, HandOver},
    run::{NodeRunRef, Run},
    version::RETURNED_ANSWERS,
};

/// Returns the hand-over of an open task that is still with its recipient.
pub fn hand_over(run: &Run, node_ref: NodeRunRef) -> Option<&HandOver> {
    let task = user_task(run, node_ref).filter(|task| is_open(task))?;
    let hand_over = run.nodes.get(&node_ref)?.hand_over.as_deref();
    hand_over.filter(|hand_over| task.user_id() == hand_over.recipient)
}

/// Stores or removes the hand-over of a task.
pub fn set_hand_over(run: &mut Run, node_ref: NodeRunRef, hand_over: Option<HandOver>) {
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        record.hand_over = hand_over.map(Box::new);
    }
}

/// Returns who has answered the form of a completed NodeRun; `None` for other nodes.
pub fn author(run: &Run, node_ref: NodeRunRef) -> Option<AnswerAuthor> {
    let task = user_task(run, node_ref)?;
    Some(AnswerAuthor { user: task.user_id.clone()?, task_guid: task.id.as_ref()?.user_task_guid.clone() })
}

/// Returns the first owner of a form: the author of the `refused` answer if that user may answer, or else `owner`.
pub(super) fn returned_to(
    run: &Run,
    node_ref: NodeRunRef,
    refused: Option<AnswerAuthor>,
    owner: Assignee,
    version: MachineVersion,
) -> Assignee {
    let author = refused.filter(|author| version.is_at_least(RETURNED_ANSWERS) && !is_blank(&author.user));
    let Some(author) = author else { return owner };
    let returned = Assignee { user_id: Some(author.user), user_group: None };
    match signers::eligible_owner(run, node_ref, &returned) {
        Ok(returned) => Assignee { user_group: owner.user_group, ..returned },
        Err(_) => owner,
    }
}
