//! Lists the NodeRuns, TaskRuns, UserTaskRuns and Variables of one WfRun, in pages (07/S-1..S-3, O-8).
//!
//! A bookmark names the next entry. It consists of a marker byte for the list, followed by thread and position (or
//! name). For TaskRuns, the index among the TaskRuns of the NodeRun follows.

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    get::public_variable,
    node_run::public_node_run,
    pieced_variables::whole_variable,
    response_size::{Page, groups},
    view::{ReadView, nodes_at, visited_node_runs, with_run},
};
use crate::{
    Rejection, State, internal, pb,
    run::scope::masking::public_user_task,
    run::{NodeRunRef, VariableRef, task_run_ref},
};

/// Page size if the request has no limit (07/S-2).
const LIMIT_DEFAULT: usize = 100;
/// Maximum number of entries of a page. A page that is cut off by it has a bookmark.
const LIMIT_MAX: usize = 1_000;

/// The first byte of a bookmark. Each list has its own, so that it can refuse the bookmarks of the others.
#[derive(Clone, Copy)]
pub(super) enum BookmarkKind {
    NodeRuns = 1,
    TaskRuns = 2,
    Variables = 3,
    ExternalEvents = 4,
    WorkflowEvents = 5,
    UserTaskRuns = 6,
}

pub(super) fn node_runs(
    state: &State,
    tenant: &str,
    request: &pb::ListNodeRunsRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let limit = limit(request.limit)?;
    let from = node_run_bookmark(request.bookmark.as_deref(), BookmarkKind::NodeRuns)?;
    let id = run_id(request.wf_run_id.as_ref())?;
    let page = with_run(state, tenant, id, fetched, |view| {
        let wanted = visited_node_runs(&view, request.thread_run_number, from).take(limit + 1);
        let mut page = Page::new(limit);
        for group in groups(wanted, limit) {
            for record in nodes_at(&view, tenant, &group, fetched)? {
                let node_ref = node_run_ref(&record).unwrap_or_default();
                if !page.add(public_node_run(&view, record)) {
                    let bookmark = Some(bookmark(BookmarkKind::NodeRuns, node_ref));
                    return Ok(pb::NodeRunList { results: page.results, bookmark });
                }
            }
        }
        Ok(pb::NodeRunList { results: page.results, bookmark: None })
    });
    empty_if_unknown(page)
}

pub(super) fn task_runs(
    state: &State,
    tenant: &str,
    request: &pb::ListTaskRunsRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let limit = limit(request.limit)?;
    let from = task_bookmark(request.bookmark.as_deref())?;
    let id = run_id(request.wf_run_id.as_ref())?;
    let page = with_run(state, tenant, id, fetched, |view| task_page(&view, tenant, from, limit, fetched));
    empty_if_unknown(page)
}

/// Reads NodeRuns in order until the page is full. NodeRuns in the run's record that have no TaskRun are skipped;
/// spilled ones are fetched in chunks.
fn task_page(
    view: &ReadView<'_>,
    tenant: &str,
    from: (NodeRunRef, usize),
    limit: usize,
    fetched: &FetchedRecords,
) -> Result<pb::TaskRunList, ReadInterrupt> {
    let mut page = Page::new(limit);
    let wanted = visited_node_runs(view, None, from.0)
        .filter(|node_ref| view.nodes.get(node_ref).is_none_or(|record| task_run_ref::all(record).next().is_some()));
    for group in groups(wanted, limit) {
        for record in nodes_at(view, tenant, &group, fetched)? {
            let node_ref = node_run_ref(&record).unwrap_or_default();
            let seen = if node_ref == from.0 { from.1 } else { 0 };
            for (number, task_run) in task_run_ref::all(&record).enumerate().skip(seen) {
                if !page.add(view.public_task_run(task_run)) {
                    let mut bytes = bookmark(BookmarkKind::TaskRuns, node_ref);
                    bytes.extend_from_slice(&(number as u32).to_be_bytes());
                    return Ok(pb::TaskRunList { results: page.results, bookmark: Some(bytes) });
                }
            }
        }
    }
    Ok(pb::TaskRunList { results: page.results, bookmark: None })
}

pub(super) fn user_task_runs(
    state: &State,
    tenant: &str,
    request: &pb::ListUserTaskRunRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let limit = limit(request.limit)?;
    // Release 0.4.0 gave this list the byte of external events, whose bookmarks never continue with a zero.
    let is_former = request.bookmark().starts_with(&[BookmarkKind::ExternalEvents as u8, 0]);
    let kind = if is_former { BookmarkKind::ExternalEvents } else { BookmarkKind::UserTaskRuns };
    let from = node_run_bookmark(request.bookmark.as_deref(), kind)?;
    let id = run_id(request.wf_run_id.as_ref())?;
    let page = with_run(state, tenant, id, fetched, |view| {
        let mut page = Page::new(limit);
        let is_wanted = |record: &&internal::NodeRecord| record.user_task_run.is_some();
        let wanted =
            visited_node_runs(&view, None, from).filter(|node_ref| view.nodes.get(node_ref).is_none_or(is_wanted));
        for group in groups(wanted, limit) {
            let records = nodes_at(&view, tenant, &group, fetched)?;
            for record in records {
                let (Some(node_ref), Some(task)) = (node_run_ref(&record), record.user_task_run) else { continue };
                if !page.add(public_user_task(*task, record.has_masked_answer)) {
                    let bookmark = Some(bookmark(BookmarkKind::UserTaskRuns, node_ref));
                    return Ok(pb::UserTaskRunList { results: page.results, bookmark });
                }
            }
        }
        Ok(pb::UserTaskRunList { results: page.results, bookmark: None })
    });
    empty_if_unknown(page)
}

fn node_run_ref(record: &internal::NodeRecord) -> Option<NodeRunRef> {
    let id = record.node_run.as_ref()?.id.as_ref()?;
    Some(NodeRunRef::new(id.thread_run_number, id.position))
}

pub(super) fn variables(
    state: &State,
    tenant: &str,
    request: &pb::ListVariablesRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let limit = limit(request.limit)?;
    let from = variable_bookmark(request.bookmark.as_deref())?;
    let id = run_id(request.wf_run_id.as_ref())?;
    let page = with_run(state, tenant, id, fetched, |view| {
        let variable_ref = |variable: &pb::Variable| {
            variable.id.as_ref().map(|id| VariableRef::new(id.thread_run_number, &*id.name)).unwrap_or_default()
        };
        let mut page = Page::new(limit);
        let mut next = None;
        for variable in view.variables.iter().filter(|variable| variable_ref(variable) >= from) {
            if !page.add(public_variable(whole_variable(&view, tenant, variable, fetched)?)) {
                next = Some(variable);
                break;
            }
        }
        let bookmark = next.map(|variable| {
            let VariableRef { thread, name } = variable_ref(variable);
            let mut bytes = vec![BookmarkKind::Variables as u8];
            bytes.extend_from_slice(&(thread as u32).to_be_bytes());
            bytes.extend_from_slice(name.as_bytes());
            bytes
        });
        Ok(pb::VariableList { results: page.results, bookmark })
    });
    empty_if_unknown(page)
}

fn run_id(id: Option<&pb::WfRunId>) -> Result<&pb::WfRunId, ReadInterrupt> {
    id.filter(|id| !id.id.is_empty()).ok_or_else(|| Rejection::invalid("Missing required field wf_run_id.").into())
}

/// Returns an empty list for an unknown WfRun (07/S-1).
fn empty_if_unknown<M: Message + Default>(page: Result<M, ReadInterrupt>) -> Result<Vec<u8>, ReadInterrupt> {
    match page {
        Ok(page) => Ok(page.encode_to_vec()),
        Err(ReadInterrupt::Rejected(rejection)) if rejection.code == crate::RejectionCode::NotFound => {
            Ok(M::default().encode_to_vec())
        }
        Err(stop) => Err(stop),
    }
}

pub(super) fn limit(limit: Option<i32>) -> Result<usize, ReadInterrupt> {
    match limit.unwrap_or(0) {
        0 => Ok(LIMIT_DEFAULT),
        limit if limit < 0 => Err(Rejection::invalid("The limit must not be negative.").into()),
        limit => Ok((limit as usize).min(LIMIT_MAX)),
    }
}

fn bookmark(mark: BookmarkKind, node_ref: NodeRunRef) -> Vec<u8> {
    let mut bytes = vec![mark as u8];
    bytes.extend_from_slice(&(node_ref.thread as u32).to_be_bytes());
    bytes.extend_from_slice(&(node_ref.position as u32).to_be_bytes());
    bytes
}

/// Parses a bookmark. An empty one means "from the beginning" (07/S-3).
fn node_run_bookmark(bytes: Option<&[u8]>, mark: BookmarkKind) -> Result<NodeRunRef, ReadInterrupt> {
    let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok(NodeRunRef::default()) };
    let (thread, rest) = split_bookmark(bytes, mark)?;
    let position: [u8; 4] = rest.try_into().map_err(|_| malformed())?;
    Ok(NodeRunRef::new(thread, i32::try_from(u32::from_be_bytes(position)).map_err(|_| malformed())?))
}

fn task_bookmark(bytes: Option<&[u8]>) -> Result<(NodeRunRef, usize), ReadInterrupt> {
    let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok((NodeRunRef::default(), 0)) };
    let (node_ref, number) = bytes.split_last_chunk().filter(|(start, _)| !start.is_empty()).ok_or_else(malformed)?;
    let node_ref = node_run_bookmark(Some(node_ref), BookmarkKind::TaskRuns)?;
    Ok((node_ref, u32::from_be_bytes(*number) as usize))
}

fn variable_bookmark(bytes: Option<&[u8]>) -> Result<VariableRef, ReadInterrupt> {
    let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { return Ok(VariableRef::default()) };
    let (thread, rest) = split_bookmark(bytes, BookmarkKind::Variables)?;
    Ok(VariableRef::new(thread, String::from_utf8(rest.to_vec()).map_err(|_| malformed())?))
}

fn split_bookmark(bytes: &[u8], mark: BookmarkKind) -> Result<(i32, &[u8]), ReadInterrupt> {
    match (bytes.first(), bytes.get(1..5), bytes.get(5..)) {
        (Some(first), Some(thread), Some(rest)) if *first == mark as u8 => {
            let thread: [u8; 4] = thread.try_into().map_err(|_| malformed())?;
            Ok((i32::try_from(u32::from_be_bytes(thread)).map_err(|_| malformed())?, rest))
        }
        _ => Err(malformed()),
    }
}

pub(super) fn malformed() -> ReadInterrupt {
    Rejection::invalid("The bookmark does not belong to this list.").into()
}
