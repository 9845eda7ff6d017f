//! Records which runs a run key has had, and which requests have arrived for it (03/E-1661).
//!
//! A *key* here is a name that the caller of a start chooses, such as `order-17`, and under which several runs may
//! follow each other. (`record_key`, `run_key` and the module `key` refer to keys of the store instead.) The key
//! remembers its latest starts and events, so that a repeated request finds the run that the first request reached.
//!
//! The first run of a key has the key as its id; later runs and reruns have other ids of the same slot. The requests
//! are stored as a pseudo child, with the id `/`, in the record of that first id. Every start reads this record anyway,
//! and its list of children outlives the first run. The pseudo child is removed with the latest run, which is the only
//! run of the key that can be open.

use std::collections::BTreeSet;

use crate::{
    State,
    internal::{ChildRun, KeyRequest},
    key,
    operations::cancel::cancellation,
    pb::WfRunId,
    placement,
    run::{Run, activation::unfinished_events, waits::early_events::change_any_children},
};

/// Id of the pseudo child. No run has an id with a slash.
const ENTRY: &str = "/";

/// Number of the latest starts that a key remembers, and of the latest events that have found a run.
const REQUESTS_MAX: usize = 100;

/// Returns the id of a run without a parent.
pub(super) fn root(id: &str) -> WfRunId {
    WfRunId { id: id.to_owned(), parent_wf_run_id: None }
}

/// Returns the requests that a key remembers, the oldest first. `record_key` is the store key of the first run.
pub(super) fn requests<'a>(state: &'a State, record_key: &[u8]) -> &'a [KeyRequest] {
    state.children(record_key).and_then(|children| children.get(ENTRY)).map_or(&[], |entry| &entry.key_requests)
}

/// Returns the id of the run that was started last for a key, if the key remembers any start.
pub(super) fn latest<'a>(state: &'a State, record_key: &[u8]) -> Option<&'a str> {
    requests(state, record_key).iter().rfind(|it| it.is_start).map(|it| it.wf_run_id.as_str())
}

/// Returns the id of the latest run of the key `id`; `id` itself if it is no such key.
pub(crate) fn latest_id(state: &State, tenant: &str, id: &WfRunId) -> WfRunId {
    latest(state, &key::run(tenant, id)).map_or_else(|| id.clone(), root)
}

/// Returns the id of the latest run of the key `id` if only reruns have followed its first run; else `id` itself.
pub(crate) fn rerun_id(state: &State, tenant: &str, id: &WfRunId) -> WfRunId {
    let is_other = |it: &KeyRequest| it.is_start && !it.is_rerun && it.wf_run_id != id.id;
    if requests(state, &key::run(tenant, id)).iter().any(is_other) { id.clone() } else { latest_id(state, tenant, id) }
}

/// Returns the ids of the runs that were started for a key, the oldest first. `children` are those of its first run.
pub(crate) fn ids<'a>(children: impl IntoIterator<Item = &'a ChildRun>) -> Vec<WfRunId> {
    let requests = children.into_iter().flat_map(|child| &child.key_requests);
    requests.filter(|it| it.is_start).map(|it| root(&it.wf_run_id)).collect()
}

/// Adds a request, and forgets the oldest one of its kind if there are too many.
pub(super) fn add(state: &mut State, record_key: &[u8], request: KeyRequest) {
    change_any_children(state, record_key, |children| {
        // `is_deleted` keeps other code from treating the pseudo child as a child run that exists.
        let entry = || ChildRun { id: ENTRY.to_owned(), is_deleted: true, ..Default::default() };
        let requests = &mut children.entry(ENTRY.to_owned()).or_insert_with(entry).key_requests;
        let same_kind: Vec<usize> =
            (0..requests.len()).filter(|at| requests[*at].is_start == request.is_start).collect();
        if same_kind.len() >= REQUESTS_MAX {
            requests.remove(same_kind[0]);
        }
        requests.push(request);
    });
}

/// Marks events as lost, because the run `wf_run_id` is replaced before it has read them. `ids` are the ids of their
/// requests. A repetition of such a request may then reach a later run of the key.
pub(super) fn mark_lost(state: &mut State, record_key: &[u8], wf_run_id: &str, ids: &[String]) {
    let is_lost = |request: &KeyRequest| request.wf_run_id == wf_run_id && ids.contains(&request.id);
    if requests(state, record_key).iter().any(is_lost) {
        change_any_children(state, record_key, |children| {
            let requests = children.get_mut(ENTRY).into_iter().flat_map(|entry| &mut entry.key_requests);
            requests.filter(|request| is_lost(request)).for_each(|request| request.is_lost = true);
        });
    }
}

/// Returns the key that a run without a parent has, or has had.
pub(super) fn key_of(run: &Run) -> WfRunId {
    if run.history.key.is_empty() { run.id() } else { root(&run.history.key) }
}

/// Returns new requests for the events that the earlier run has not taken and that `successor` has inherited. They name
/// `successor`, so that a repetition of such an event finds that run.
pub(super) fn inherited_requests(
    state: &State,
    record_key: &[u8],
    earlier_key: &[u8],
    successor: &Run,
) -> Vec<KeyRequest> {
    let Some(earlier) = state.run(earlier_key) else { return Vec::new() };
    let is_inherited = |request: &&KeyRequest| {
        request.id.split_once('/').is_some_and(|(name, guid)| {
            unfinished_events::is_taken(earlier, name, guid) == Some(false)
                && successor.events.external(name, guid).is_some()
        })
    };
    let ids: BTreeSet<_> = requests(state, record_key).iter().filter(is_inherited).map(|it| it.id.clone()).collect();
    ids.into_iter().map(|id| KeyRequest { id, wf_run_id: successor.id().id, ..Default::default() }).collect()
}

/// Gives a new rerun the key of its failed origin, if it has taken over from the run that has the key (03/E-1669).
pub(crate) fn on_rerun(state: &mut State, origin_key: &[u8], rerun: &mut Run) {
    let Some(origin) = state.run(origin_key) else { return };
    let (first, id) = (key_of(origin), rerun.id());
    let record_key = key::run(&rerun.tenant, &first);
    let holder_key = key::run(&rerun.tenant, &latest_id(state, &rerun.tenant, &first));
    let is_taken_over = |holder: &Run| holder.history.taken_over_by.as_deref() == Some(&id);
    let is_successor = holder_key == origin_key || state.run(&holder_key).is_some_and(is_taken_over);
    if !is_successor || first == id || !placement::have_same_slot(&rerun.tenant, &first.id, &id.id) {
        return;
    }
    rerun.history.key = first.id;
    rerun.history.given_key.clone_from(&origin.history.given_key);
    let start = KeyRequest { wf_run_id: id.id, is_start: true, is_rerun: true, ..Default::default() };
    for request in inherited_requests(state, &record_key, &holder_key, rerun).into_iter().chain([start]) {
        add(state, &record_key, request);
    }
}

/// Returns the keys of the further records that a rerun or the deletion of the run in memory under `run_key` needs.
pub(crate) fn records_of(state: &State, run_key: Option<&Vec<u8>>) -> Vec<Vec<u8>> {
    let Some(run) = run_key.and_then(|run_key| state.run(run_key)) else { return Vec::new() };
    let first = (!run.history.key.is_empty()).then(|| key::run(&run.tenant, &root(&run.history.key)));
    let holder = latest(state, first.as_ref().unwrap_or(&run.key)).map(|id| key::run(&run.tenant, &root(id)));
    first.into_iter().chain(holder).collect()
}

/// Makes a key forget its requests when its latest run is deleted.
///
/// The key also forgets them when its first run is deleted, if it remembers only reruns and the latest rerun has ended
/// for good. No caller has then used the id as a key, so the id must become free like that of any deleted run.
pub(crate) fn on_deleted(state: &mut State, run: &Run) {
    let first = key_of(run);
    let (record_key, holder) = (key::run(&run.tenant, &first), latest_id(state, &run.tenant, &first));
    let known = requests(state, &record_key);
    let has_ended = || state.run(&key::run(&run.tenant, &holder)).is_some_and(cancellation::has_ended_for_good);
    let is_done = || first == run.id() && known.iter().all(|it| it.is_rerun) && has_ended();
    if !known.is_empty() && (holder == run.id() || is_done()) {
        change_any_children(state, &record_key, |children| drop(children.remove(ENTRY)));
    }
}
