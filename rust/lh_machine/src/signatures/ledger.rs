//! Stores the kept signatures of a tree, and deletes them when their time is over (06/E-6520, E-6521).
//!
//! They stay as long as any run of the tree is stored. A run that a client deletes counts until its retention would have
//! ended. The *ledger* of the tree has that time, the only timer, and the operators' changes that no run has any more.
//!
//! Replicas differ in what they have in memory. So a command may touch a ledger only if its `records` name it, which
//! [`key_for_deletion`] ensures for each run that [`concerns`] can accept.

use super::kept;
use crate::{
    Effects, MachineVersion, Stamp, State,
    internal::{
        ChildRun, KeptChanges, NodeRecord, SignatureLedger,
        deadline::{Kind, Retention},
    },
    key, legal_holds,
    pb::WfRunId,
    run::{
        Run, TreeRecord, control::retention, encoding::tree_record::new_auxiliary, history::signed_values::lineage_ids,
        milliseconds, related_runs::Children, waits::deadline,
    },
    version::LASTING_SIGNATURES,
};

/// The last id of a ledger, and the start of those of signatures. No run has an id with a slash.
pub(super) const LEDGER_ID: &str = "/signatures";
pub(super) const SIGNATURE_ID_PREFIX: &str = "/signature-";

/// Maximum number of signatures that one timer deletes. Each may have files of 4 MiB, and must be read for its index keys.
const EXPIRED_RECORDS_MAX: u64 = 16;

/// Time after which a ledger checks again whether its tree exists, in milliseconds. That matters only if the deletion of
/// the last run could not know of the ledger, for example because the id of the root was used again.
const REVIEW_MS: i64 = 30 * 86_400_000;

fn root_of(root: &str) -> WfRunId {
    WfRunId { id: root.to_owned(), parent_wf_run_id: None }
}

fn id_below(root: &str, id: String) -> WfRunId {
    WfRunId { id, parent_wf_run_id: Some(Box::new(root_of(root))) }
}

/// Returns the key of the ledger or a signature of a tree, given its last id.
pub(super) fn record_key(tenant: &str, root: &str, id: &str) -> Vec<u8> {
    key::run(tenant, &id_below(root, id.to_owned()))
}

/// Returns the key of the ledger of a tree.
pub(crate) fn key(tenant: &str, root: &str) -> Vec<u8> {
    record_key(tenant, root, LEDGER_ID)
}

/// Returns the key of the ledger if the deletion of this run may need it.
pub(crate) fn key_for_deletion(run: &Run) -> Option<Vec<u8>> {
    let id = run.wf_run.id.as_ref()?;
    let is_needed = id.parent_wf_run_id.is_some() || run.spec.uses_user_tasks || run.history.signed_values.is_some();
    is_needed.then(|| key(&run.tenant, key::root_id(id)))
}

/// Returns the keys of the signatures that the next timer of a record deletes, if that record is a ledger.
pub(crate) fn expired_keys(state: &State, record_key: Option<&Vec<u8>>) -> Vec<Vec<u8>> {
    let Some(record) = record_key.and_then(|key| state.record(key)) else { return Vec::new() };
    let TreeRecord::SignatureLedger(content) = &record.kind else { return Vec::new() };
    next_expired(&record.tenant, key::root_id(&record.id()), content)
}

fn next_expired(tenant: &str, root: &str, content: &SignatureLedger) -> Vec<Vec<u8>> {
    let end = content.expired_before.min(content.first_number + EXPIRED_RECORDS_MAX);
    (content.first_number..end)
        .map(|number| record_key(tenant, root, &format!("{SIGNATURE_ID_PREFIX}{number}")))
        .collect()
}

/// Yields the existing ancestors of a run.
fn ancestors<'a>(state: &'a State, run: &'a Run) -> impl Iterator<Item = &'a Run> {
    let above = run.wf_run.id.iter().flat_map(lineage_ids).skip(1);
    above.filter_map(|id| state.run(&key::run(&run.tenant, id)))
}

/// Returns whether the tree of a run that is being deleted may have signatures. Without its root, only the ledger knows.
fn concerns(state: &State, stamp: &Stamp, run: &Run) -> bool {
    if MachineVersion::from_stamp(stamp).is_before(LASTING_SIGNATURES) {
        return false;
    }
    let Some(ledger_key) = key_for_deletion(run) else { return false };
    run.history.signed_values.is_some()
        || ancestors(state, run).any(|ancestor| ancestor.history.signed_values.is_some())
        || state.record(&ledger_key).is_some()
}

/// A ledger that was taken out of the state. [`Ledger::put_back`] or [`Ledger::settle`] must follow.
#[must_use]
pub(super) struct Ledger {
    record: Box<Run>,
    root: String,
    pub(super) content: SignatureLedger,
}

impl Ledger {
    fn of_record(mut record: Box<Run>) -> Self {
        let content = match std::mem::replace(&mut record.kind, TreeRecord::EarlyEvents) {
            TreeRecord::SignatureLedger(content) => *content,
            _ => SignatureLedger::default(),
        };
        Self { root: key::root_id(&record.id()).to_owned(), record, content }
    }

    /// Takes the ledger of a tree, if it has one.
    pub(super) fn take(state: &mut State, tenant: &str, root: &str) -> Option<Self> {
        state.take_auxiliary(&key(tenant, root)).map(Self::of_record)
    }

    fn take_or_create(state: &mut State, run: &Run) -> Self {
        let id = run.id();
        let root = key::root_id(&id);
        Self::take(state, &run.tenant, root).unwrap_or_else(|| {
            let record = new_auxiliary(&run.tenant, &id_below(root, LEDGER_ID.to_owned()), Children::new());
            Self::of_record(Box::new(record))
        })
    }

    /// Deletes the signature with this key, if it exists.
    pub(super) fn delete_signature(&mut self, state: &mut State, key: &[u8]) {
        if let Some(record) = state.take_auxiliary(key) {
            self.content.count -= 1;
            discard(state, &record);
        }
    }

    /// Returns the ledger to the state while a run of its tree exists.
    fn put_back(self, state: &mut State, stamp: &Stamp, effects: &mut Effects) {
        let due_ms = self.record.deadlines.first().map_or(stamp.now_ms + REVIEW_MS, |deadline| deadline.due_ms);
        self.store(state, stamp, Some(due_ms), effects);
    }

    /// Returns the ledger to the state with the timer that its tree calls for, or deletes it if nothing needs it.
    pub(super) fn settle(mut self, state: &mut State, stamp: &Stamp, effects: &mut Effects) {
        let is_held = legal_holds::is_case_held(state, &self.record.tenant, &self.root);
        if is_held {
            self.content.expired_before = self.content.first_number;
        }
        let is_tree_stored = is_held || is_tree_stored(state, &self.record.tenant, &self.root);
        if !is_tree_stored && self.content.count == 0 {
            deadline::cancel_timer(&mut self.record, &mut state.context(stamp, effects));
            return discard(state, &self.record);
        }
        if !is_tree_stored && self.content.kept_until_ms <= stamp.now_ms {
            self.content.expired_before = self.content.next_number;
        }
        let due_ms = if self.content.first_number < self.content.expired_before {
            Some(stamp.now_ms)
        } else if is_tree_stored {
            Some(stamp.now_ms + REVIEW_MS)
        } else {
            Some(self.content.kept_until_ms).filter(|until_ms| *until_ms != i64::MAX)
        };
        self.store(state, stamp, due_ms, effects);
    }

    fn store(mut self, state: &mut State, stamp: &Stamp, due_ms: Option<i64>, effects: &mut Effects) {
        let mut context = state.context(stamp, effects);
        self.record.deadlines.clear();
        if due_ms != Some(self.record.armed_ms) {
            deadline::cancel_timer(&mut self.record, &mut context);
        }
        if let Some(due_ms) = due_ms {
            deadline::add(&mut self.record, deadline::RUN_LEVEL, due_ms, Kind::Retention(Retention {}));
            deadline::update_timer(&mut self.record, &mut context);
        }
        self.record.kind = TreeRecord::SignatureLedger(Box::new(self.content));
        state.put_run(self.record);
    }
}

/// Returns whether any run of a tree exists.
pub(crate) fn is_tree_stored(state: &State, tenant: &str, root: &str) -> bool {
    fn is_or_has_run(child: &ChildRun) -> bool {
        !child.is_deleted || child.children.iter().any(is_or_has_run)
    }
    let root_key = key::run(tenant, &root_of(root));
    state.has_run(&root_key) || state.children(&root_key).is_some_and(|all| all.values().any(is_or_has_run))
}

/// Sets the timer of a tree's ledger again, because a legal hold was placed or lifted.
pub(crate) fn review(state: &mut State, stamp: &Stamp, tenant: &str, root: &str, effects: &mut Effects) {
    if let Some(ledger) = Ledger::take(state, tenant, root) {
        ledger.settle(state, stamp, effects);
    }
}

/// Deletes a record below a root that was taken out of the state, with its index entries.
pub(crate) fn discard(state: &mut State, record: &Run) {
    for entry in &record.stored.index {
        state.pending_writes.insert(entry.clone(), None);
    }
    state.mark_deleted(&record.key, Children::new());
}

/// Gives records of their own to the signatures among `forms`, the signed forms of a run that a command deletes.
pub(crate) fn keep_signatures(
    state: &mut State,
    stamp: &Stamp,
    run: &Run,
    forms: &[NodeRecord],
    effects: &mut Effects,
) {
    // A run from before machine version 21 may have moved to a version without forms. Nothing then names its ledger.
    if forms.is_empty()
        || MachineVersion::from_stamp(stamp).is_before(LASTING_SIGNATURES)
        || key_for_deletion(run).is_none()
    {
        return;
    }
    let mut ledger = Ledger::take_or_create(state, run);
    for kept in kept::of_forms(run, forms, stamp.now_ms) {
        let id = id_below(&ledger.root, format!("{SIGNATURE_ID_PREFIX}{}", ledger.content.next_number));
        ledger.content.next_number += 1;
        ledger.content.count += 1;
        let mut record = new_auxiliary(&run.tenant, &id, Children::new());
        record.add_grown_bytes(prost::Message::encoded_len(&kept));
        record.kind = TreeRecord::KeptSignature(Box::new(kept));
        state.put_run(record);
    }
    ledger.put_back(state, stamp, effects);
}

/// Makes the signatures of a tree stay for as long as a run would have stayed, which a client deletes now.
pub(crate) fn keep_for_retention_of(state: &mut State, stamp: &Stamp, run: &Run, effects: &mut Effects) {
    let version = MachineVersion::from_stamp(stamp);
    // Forms from before machine version 21 have not set `signed_values`. A ledger that stays empty is dropped again.
    let may_have_old_forms =
        run.spec.uses_user_tasks && run.spec.is_resumable && version.is_at_least(LASTING_SIGNATURES);
    if concerns(state, stamp, run) || may_have_old_forms {
        let mut ledger = Ledger::take_or_create(state, run);
        let until_ms = retention::end_ms(state, run, stamp.now_ms, version);
        ledger.content.kept_until_ms = ledger.content.kept_until_ms.max(until_ms);
        ledger.put_back(state, stamp, effects);
    }
}

/// Keeps the changes by operators that would be lost with a run, or with its present generation. If the run has an
/// ancestor, that has them too.
pub(crate) fn keep_changes(state: &mut State, stamp: &Stamp, run: &Run, effects: &mut Effects) {
    if !concerns(state, stamp, run) || ancestors(state, run).next().is_some() {
        return;
    }
    let early = run.history.early_changes.iter().filter(|_| run.history.renewal.is_none());
    let early = early.map(|change| kept::with_present_masks(run, change.clone()));
    let forced = run.history.signed_values.iter().flat_map(|signed| signed.forced_changes.iter().cloned());
    let changes: Vec<_> = early.chain(forced).collect();
    if !changes.is_empty() {
        let mut ledger = Ledger::take_or_create(state, run);
        let start_ms = run.wf_run.start_time.as_ref().map_or(0, milliseconds);
        ledger.content.changes.push(KeptChanges { start_ms, kept_ms: stamp.now_ms, changes });
        ledger.put_back(state, stamp, effects);
    }
}

/// Lets the signatures of a tree expire if the run that was just deleted was its last one.
pub(crate) fn on_run_deleted(state: &mut State, stamp: &Stamp, run: &Run, effects: &mut Effects) {
    if concerns(state, stamp, run)
        && ancestors(state, run).next().is_none()
        && let Some(ledger) = Ledger::take(state, &run.tenant, key::root_id(&run.id()))
    {
        ledger.settle(state, stamp, effects);
    }
}

/// Deletes the next signatures that have expired, and sets the next timer. Those that expire only now are left to that
/// timer, because their records have not been loaded.
pub(crate) fn on_timer(state: &mut State, stamp: &Stamp, record: Box<Run>, effects: &mut Effects) {
    let mut ledger = Ledger::of_record(record);
    for key in next_expired(&ledger.record.tenant, &ledger.root, &ledger.content) {
        ledger.delete_signature(state, &key);
        ledger.content.first_number += 1;
    }
    ledger.settle(state, stamp, effects);
}
