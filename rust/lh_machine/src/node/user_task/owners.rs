//! Records who has handed a task to a colleague, and returns refused answers to their authors (06/E-5750, E-5755).
//!
//! In a *hand-over*, a user (the sender) assigns a user task to a colleague (the recipient). An answer is *refused* if
//! the workflow does not accept it and opens the form again.

use std::collections::BTreeMap;

use super::{assign::Assignee, is_blank, is_open, signers, user_task};
use crate::{
    MachineVersion,
    admin::{AnswerAuthor, HandOver},
    pb::{UserTaskRun, VariableValue, user_task_event::Event},
    run::{NodeRunRef, Run, activation::arguments},
    state::Context,
    version::{PRIVATE_DRAFTS, RETURNED_ANSWERS},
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

/// Returns whether a form has returned to the author of a refused answer, who has not worked on it since. A member of
/// its group may then take it over (06/E-6530).
pub fn is_returned(run: &Run, node_ref: NodeRunRef, version: MachineVersion) -> bool {
    let is_untouched = |task: &&UserTaskRun| is_open(task) && task.epoch == 1 && latest_saver(task).is_none();
    let Some(task) = user_task(run, node_ref).filter(is_untouched).filter(|task| task.user_group.is_some()) else {
        return false;
    };
    version.is_at_least(PRIVATE_DRAFTS)
        && task.user_id.is_some()
        && arguments::prefill(run, node_ref).refused.is_some_and(|author| author.user == task.user_id())
}

/// Returns the results to which the answer of `user` is added. In a signed form, another person's draft is left out, and
/// so is a refused answer (06/E-6531).
pub(super) fn results_before_answer(
    run: &Run,
    node_ref: NodeRunRef,
    user: &str,
    version: MachineVersion,
) -> BTreeMap<String, VariableValue> {
    let Some(task) = user_task(run, node_ref) else { return BTreeMap::new() };
    // The inbox empties the results first, because its answers are complete.
    if version.is_before(PRIVATE_DRAFTS) || signers::signing(run, node_ref).is_none() || task.results.is_empty() {
        return task.results.clone();
    }
    let prefill = arguments::prefill(run, node_ref);
    let author = latest_saver(task).or(prefill.refused.as_ref().map(|author| author.user.as_str()));
    match (author == Some(user), &prefill.refused) {
        (true, _) => task.results.clone(),
        (false, None) => prefill.results,
        (false, Some(_)) => BTreeMap::new(),
    }
}

fn latest_saver(task: &UserTaskRun) -> Option<&str> {
    task.events.iter().rev().find_map(|entry| match &entry.event {
        Some(Event::Saved(saved)) => Some(saved.user_id.as_str()),
        _ => None,
    })
}

/// Returns the first owner of a form: the author of the `refused` answer if that user may answer, or else `owner`.
pub(super) fn returned_to(
    run: &Run,
    node_ref: NodeRunRef,
    refused: Option<AnswerAuthor>,
    owner: Assignee,
    context: &Context<'_>,
) -> Assignee {
    let author =
        refused.filter(|author| context.machine_version.is_at_least(RETURNED_ANSWERS) && !is_blank(&author.user));
    let Some(author) = author else { return owner };
    let returned = Assignee { user_id: Some(author.user), user_group: None };
    match signers::eligible_owner(run, node_ref, &returned, context) {
        Ok(returned) => Assignee { user_group: owner.user_group, ..returned },
        Err(_) => owner,
    }
}
