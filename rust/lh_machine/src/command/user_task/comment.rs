//! Adds, edits and deletes comments on a UserTaskRun (06 section 5.5).
//!
//! Comments are entries of the task's audit log, and are allowed in every status.

use super::{failed_precondition, is_blank, user_task};
use crate::{
    Rejection, Reply,
    pb::{
        self,
        user_task_event::{Event, UteCommentDeleted, UteCommented},
    },
    run::{NodeRunRef, Run},
};

pub(super) fn check_put(request: &pb::PutUserTaskRunCommentRequest) -> Result<(), Rejection> {
    check_text(&request.user_id, &request.comment)
}

pub(super) fn check_edit(request: &pb::EditUserTaskRunCommentRequest) -> Result<(), Rejection> {
    check_id(request.user_comment_id)?;
    check_text(&request.user_id, &request.comment)
}

pub(super) fn check_delete(request: &pb::DeleteUserTaskRunCommentRequest) -> Result<(), Rejection> {
    check_id(request.user_comment_id)?;
    if is_blank(&request.user_id) { Err(failed_precondition("UserId can't be empty")) } else { Ok(()) }
}

fn check_id(id: i32) -> Result<(), Rejection> {
    if id == 0 { Err(failed_precondition("Missing required field user_comment_id.")) } else { Ok(()) }
}

fn check_text(user_id: &str, comment: &str) -> Result<(), Rejection> {
    if is_blank(user_id) {
        return Err(Rejection::invalid("UserId can't be empty"));
    }
    if is_blank(comment) { Err(Rejection::invalid("Comment can't be empty")) } else { Ok(()) }
}

pub(super) fn put(
    run: &mut Run,
    node_ref: NodeRunRef,
    request: &pb::PutUserTaskRunCommentRequest,
    now_ms: i64,
) -> Result<Reply, Rejection> {
    let (user_id, comment) = (request.user_id.clone(), request.comment.clone());
    append(run, node_ref, now_ms, |task| {
        let added = task.events.iter().filter(|event| matches!(event.event, Some(Event::CommentAdded(_)))).count();
        Ok(Event::CommentAdded(UteCommented { user_comment_id: added as i32 + 1, user_id, comment }))
    })
}

pub(super) fn edit(
    run: &mut Run,
    node_ref: NodeRunRef,
    request: &pb::EditUserTaskRunCommentRequest,
    now_ms: i64,
) -> Result<Reply, Rejection> {
    let (user_comment_id, user_id, comment) =
        (request.user_comment_id, request.user_id.clone(), request.comment.clone());
    append(run, node_ref, now_ms, |task| {
        require(task, user_comment_id)?;
        Ok(Event::CommentEdited(UteCommented { user_comment_id, user_id, comment }))
    })
}

pub(super) fn delete(
    run: &mut Run,
    node_ref: NodeRunRef,
    request: &pb::DeleteUserTaskRunCommentRequest,
    now_ms: i64,
) -> Result<Reply, Rejection> {
    let (user_comment_id, user_id) = (request.user_comment_id, request.user_id.clone());
    append(run, node_ref, now_ms, |task| {
        require(task, user_comment_id)?;
        Ok(Event::CommentDeleted(UteCommentDeleted { user_comment_id, user_id }))
    })
}

fn append(
    run: &mut Run,
    node_ref: NodeRunRef,
    now_ms: i64,
    make: impl FnOnce(&pb::UserTaskRun) -> Result<Event, Rejection>,
) -> Result<Reply, Rejection> {
    let Some(task) = user_task::user_task_mut(run, node_ref) else { return Ok(Reply::Done) };
    let event = make(task)?;
    user_task::log(task, now_ms, event);
    Ok(user_task::reply(run, node_ref))
}

/// Checks that the comment exists and was not deleted (06/U-43).
fn require(task: &pb::UserTaskRun, id: i32) -> Result<(), Rejection> {
    let has = |wanted: fn(&Event) -> Option<i32>| {
        task.events.iter().filter_map(|event| event.event.as_ref()).any(|event| wanted(event) == Some(id))
    };
    let added = |event: &Event| match event {
        Event::CommentAdded(comment) => Some(comment.user_comment_id),
        _ => None,
    };
    let deleted = |event: &Event| match event {
        Event::CommentDeleted(comment) => Some(comment.user_comment_id),
        _ => None,
    };
    if !has(added) {
        return Err(Rejection::not_found(format!("The user task has no comment {id}.")));
    }
    if has(deleted) { Err(failed_precondition(format!("Comment {id} was deleted."))) } else { Ok(()) }
}
