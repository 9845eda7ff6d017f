//! Records which runs a key has had, and which requests have arrived for it (03/E-1661).
//!
//! The first run of a key has the key as its id; later ones have other ids of the same slot. The record is an entry
//! among the children of the key's id. So every start has it without another read, and it outlives the first run. It is
//! removed with the latest run, which is the only one that can be open.

use crate::{
    State,
    internal::{ChildRun, KeyRequest},
    key,
    pb::WfRunId,
    run::{Run, early_events, related_runs::Children},
};

/// Id of the entry. No run has an id with a slash.
const ENTRY: &str = "/";

/// Number of the latest starts that a key remembers, and of the latest events that have found a run.
const REQUESTS_MAX: usize = 100;

/// Returns the id of a run without a parent.
pub(super) fn root(id: &str) -> WfRunId {
    WfRunId { id: id.to_owned(), parent_wf_run_id: None }
}

/// Returns the requests that a key remembers, the oldest first. `record_key` is that of the key's id.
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

/// Returns the ids of the runs that were started for the key with these children, the oldest first.
pub(crate) fn ids<'a>(children: impl IntoIterator<Item = &'a ChildRun>) -> Vec<WfRunId> {
    let requests = children.into_iter().flat_map(|child| &child.key_requests);
    requests.filter(|it| it.is_start).map(|it| root(&it.wf_run_id)).collect()
}

/// Adds a request, and forgets the oldest one of its kind if there are too many.
pub(super) fn add(state: &mut State, record_key: &[u8], request: KeyRequest) {
    change(state, record_key, |children| {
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

/// Returns the key of the further record that the deletion of the run in memory under `run_key` changes.
pub(crate) fn record_of(state: &State, run_key: Option<&Vec<u8>>) -> Option<Vec<u8>> {
    let run = state.run(run_key?).filter(|run| !run.history.key.is_empty())?;
    Some(key::run(&run.tenant, &root(&run.history.key)))
}

/// Frees the key of a run that has been deleted, unless the key has a later one.
pub(crate) fn on_deleted(state: &mut State, run: &Run) {
    let id = run.id();
    let record_key =
        if run.history.key.is_empty() { run.key.clone() } else { key::run(&run.tenant, &root(&run.history.key)) };
    if !requests(state, &record_key).is_empty() && latest(state, &record_key).unwrap_or(&id.id) == id.id {
        change(state, &record_key, |children| drop(children.remove(ENTRY)));
    }
}

fn change(state: &mut State, record_key: &[u8], apply: impl FnOnce(&mut Children)) {
    let Some(mut run) = state.take_run(record_key) else {
        return early_events::change_children(state, record_key, apply);
    };
    apply(&mut run.children);
    state.put_run(run);
}
