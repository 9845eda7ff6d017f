//! Keeps a case from every deletion while it has a legal hold (07/E-8170). A *case* is a tree of runs.
//!
//! Everything is stored in the tree, so flushes, backups and moves between shards need to know nothing about it.
//!
//! ```text
//!   order-1                  the root, which may have been deleted; its children have the *mark* while a hold is in force
//!     /holds                 the holds in force, from which their index entries derive
//!     /held-0                a part of the history that only a hold has kept
//! ```
//!
//! The mark is a pseudo child, because every command that deletes has the root in memory anyway, and because the list
//! of children outlives both the root and its generations.
//!
//! `change` places and lifts holds · `held_history` keeps what a run drops when it continues as new.

mod change;
pub(crate) mod held_history;

use crate::{
    Rejection, RejectionCode, State,
    index::entry,
    internal::LegalHolds,
    key::{self, IndexKind},
    pb::WfRunId,
    run::Run,
};

/// The id of the mark, and the last id of the record with the holds. No run has an id with a slash.
const HOLDS_ID: &str = "/holds";

fn root_of(root: &str) -> WfRunId {
    WfRunId { id: root.to_owned(), parent_wf_run_id: None }
}

fn id_below(root: &str, id: String) -> WfRunId {
    WfRunId { id, parent_wf_run_id: Some(Box::new(root_of(root))) }
}

/// Returns whether the case with this root has a hold. The root must be in memory, and not taken out.
pub(crate) fn is_case_held(state: &State, tenant: &str, root: &str) -> bool {
    state.children(&key::run(tenant, &root_of(root))).is_some_and(|children| children.contains_key(HOLDS_ID))
}

/// Returns whether the case of a record has a hold. The record may have been taken out of the state.
pub(crate) fn is_held(state: &State, record: &Run) -> bool {
    match record.wf_run.id.as_ref().filter(|id| id.parent_wf_run_id.is_some()) {
        Some(id) => is_case_held(state, &record.tenant, key::root_id(id)),
        None => record.children.contains_key(HOLDS_ID),
    }
}

/// Refuses a deletion in the case with this root.
///
/// # Errors
/// `FAILED_PRECONDITION` if the case has a hold.
pub(crate) fn require_none(state: &State, tenant: &str, root: &str) -> Result<(), Rejection> {
    if !is_case_held(state, tenant, root) {
        return Ok(());
    }
    let text = format!("The case {root} is under a legal hold, so nothing of it can be deleted until that is lifted.");
    Err(Rejection::new(RejectionCode::FailedPrecondition, text).because("LEGAL_HOLD", &[("run", root)]))
}

/// Returns the index entries of the holds in force. Each has its whole `LegalHold` in place of an id.
pub(crate) fn index_entries(record: &Run, holds: &LegalHolds) -> Vec<(Vec<u8>, Vec<u8>)> {
    let id = record.id();
    let entries = holds.in_force.iter().map(|hold| {
        let time_ms = hold.placed.as_ref().map_or(0, |placed| placed.time_ms);
        let id_text = format!("{}/{}", key::root_id(&id), hold.number);
        (key::index(&record.tenant, IndexKind::LegalHold, &[], time_ms, &id_text), entry(hold, time_ms, None))
    });
    entries.collect()
}
