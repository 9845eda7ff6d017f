//! Records that a signed form has opened, and which accounts have signed (06/E-5701, E-5710).
//!
//! A signed form is a user task with rules about who may answer it (see `node/user_task/signers.rs`). Its *place* in a
//! run is its own NodeRun, or the NodeRun that started the child run with the form. The first place in each thread
//! tells whether a rerun begins before the form.
//!
//! A parent may pay an amount that was signed in its child, and the reverse. So each fact is written to the run and to
//! all its ancestors, and is looked up in the same runs, which every command has in memory.

use std::collections::BTreeMap;

use prost::Message;

use crate::{
    MachineVersion,
    admin::{Account, SignatureList, UserTaskPrefill, forced_change::Kind, signature_list::Entry},
    internal::{Coverage, NodeRecord, RunRecord, SignedValues},
    key,
    node::user_task::{is_open, signers},
    pb,
    run::{NodeRunRef, Run, milliseconds, related_runs::RelatedRuns},
    signatures::kept,
    version::LASTING_SIGNATURES,
};

/// Maximum number of signers' accounts that a run keeps, as many as a form can exclude. Earlier signers are known only
/// by name.
const SIGNERS_MAX: usize = 1_000;

/// Maximum number of the entries in a list of signatures, because a run may continue as new without end.
const LISTED_SIGNATURES_MAX: usize = 100;

/// The place of a form that no rerun can precede.
const BEFORE_START: NodeRunRef = NodeRunRef { thread: 0, position: 0 };

/// Yields an id, and then those of its ancestors.
pub fn lineage_ids(id: &pb::WfRunId) -> impl Iterator<Item = &pb::WfRunId> {
    std::iter::successors(Some(id), |below| below.parent_wf_run_id.as_deref())
}

/// Yields a run, and then those of its ancestors that exist.
pub fn lineage<'a>(run: &'a Run, related_runs: &'a RelatedRuns) -> impl Iterator<Item = &'a Run> {
    let above = run.wf_run.id.iter().flat_map(lineage_ids).skip(1);
    std::iter::once(run).chain(above.filter_map(|id| related_runs.get(&key::run(&run.tenant, id))))
}

/// Returns whether a signed form has opened in a run, below it, or before its start.
pub fn has_signed_form(run: &Run) -> bool {
    // Forms from before machine version 21 have not set `signed_values`, so their NodeRuns are searched. Only open
    // forms and those that restrict other forms count, because the rest may have been spilled on some replicas.
    let is_resident_form = |record: &NodeRecord| {
        signers::restricts_other_forms(record)
            || record.signing.is_some() && record.user_task_run.as_deref().is_some_and(is_open)
    };
    run.history.signed_values.is_some()
        || run.spec.uses_user_tasks && run.nodes.values().any(|record| is_resident_form(record))
}

/// Returns whether a run that this run starts now may get signed values as its inputs.
pub fn follows_signed_form(run: &Run, related_runs: &RelatedRuns) -> bool {
    lineage(run, related_runs).any(|run| run.history.signed_values.is_some())
}

/// Records that a signed form has opened before a run began.
pub fn record_preceding_form(run: &mut Run) {
    record_place(run, BEFORE_START);
}

/// Returns whether somebody has answered a signed form in a run, below it, or before its start. A form from before
/// machine version 22 counts even while it is open, because its ancestors do not know more.
pub fn has_signature(run: &Run) -> bool {
    has_signed_form(run) && !run.history.signed_values.as_ref().is_some_and(|signed| signed.awaits_first_signature)
}

/// Returns a time before which nobody has signed in a run or below it; `None` if nobody has signed. Without a recorded
/// time, that is the start of the run, unless it is a rerun and so has the signatures of its origin.
pub fn signed_since_ms(run: &Run) -> Option<i64> {
    let signed = run.history.signed_values.as_ref().filter(|signed| !signed.awaits_first_signature)?;
    let start = run.wf_run.start_time.as_ref().filter(|_| run.history.origin.is_none());
    signed.signed_since_ms.or(Some(start.map_or(0, milliseconds)))
}

/// Lets `change` work on the signed values of a run and of each of its ancestors.
pub fn change_lineage(run: &mut Run, related_runs: &mut RelatedRuns, mut change: impl FnMut(&mut Run)) {
    change(run);
    for id in lineage_ids(&run.id()).skip(1) {
        related_runs.get_mut(key::run(&run.tenant, id)).into_iter().for_each(&mut change);
    }
}

/// Counts a form that opens now. It must precede [`record_form`]. `coverage` is what the run's forms cover from now on.
pub fn count_form(run: &mut Run, coverage: Option<Coverage>, related_runs: &mut RelatedRuns) {
    change_lineage(run, related_runs, |run| {
        let is_first = run.history.signed_values.is_none();
        let signed = run.history.signed_values.get_or_insert_default();
        signed.awaits_first_signature |= is_first;
        signed.opened_forms += 1;
        signed.coverage = None;
    });
    run.history.signed_values.get_or_insert_default().coverage = coverage;
}

/// Records that a form has been answered.
pub fn count_signature(run: &mut Run, now_ms: i64, related_runs: &mut RelatedRuns) {
    change_lineage(run, related_runs, |run| {
        let signed = run.history.signed_values.get_or_insert_default();
        if signed.awaits_first_signature {
            signed.signed_since_ms = Some(now_ms);
        }
        signed.awaits_first_signature = false;
    });
}

/// Records the signed form at a NodeRun, and in each ancestor the NodeRun that has led to it.
pub fn record_form(run: &mut Run, node_ref: NodeRunRef, related_runs: &mut RelatedRuns) {
    record_place(run, node_ref);
    let mut place = place_in_parent(run);
    for id in lineage_ids(&run.id()).skip(1) {
        let Some(ancestor) = related_runs.get_mut(key::run(&run.tenant, id)) else {
            place = BEFORE_START;
            continue;
        };
        record_place(ancestor, place);
        place = place_in_parent(ancestor);
    }
}

fn place_in_parent(run: &Run) -> NodeRunRef {
    let start = run.wf_run.parent_trigger.as_ref().and_then(|trigger| trigger.triggering_node_run.as_ref());
    start.map_or(BEFORE_START, |start| NodeRunRef::new(start.thread_run_number, start.position))
}

fn record_place(run: &mut Run, place: NodeRunRef) {
    let first_positions = &mut run.history.signed_values.get_or_insert_default().first_positions;
    let first = first_positions.entry(place.thread).or_insert(place.position);
    *first = place.position.min(*first);
}

/// Records the account that has answered a signed form.
pub fn record_signer(run: &mut Run, account: &Account, related_runs: &mut RelatedRuns) {
    change_lineage(run, related_runs, |run| {
        let signers = &mut run.history.signed_values.get_or_insert_default().signers;
        signers.retain(|known| known != account);
        if signers.len() == SIGNERS_MAX {
            signers.remove(0);
        }
        signers.push(account.clone());
    });
}

/// Lists the signature of a NodeRun, which was all that machine version 21 kept for the next generation (06/E-5776).
pub fn record_signature(run: &mut Run, node_ref: NodeRunRef) {
    if let Some(entry) = run.nodes.get(&node_ref).and_then(|record| list_entry(record)) {
        append(run.history.signed_values.get_or_insert_default().signatures.get_or_insert_default(), entry);
    }
}

fn list_entry(record: &NodeRecord) -> Option<Entry> {
    let signature = record.signing.as_deref()?.signature.clone()?;
    let form = record.user_task_run.as_deref()?.user_task_def_id.as_ref()?.name.clone();
    Some(Entry { signature: Some(signature), form })
}

fn append(list: &mut SignatureList, entry: Entry) {
    if list.latest.len() == LISTED_SIGNATURES_MAX {
        list.latest.remove(0);
        list.unlisted += 1;
    }
    list.latest.push(entry);
}

/// Yields the accounts that have started or signed a run or one of its ancestors, possibly several times.
pub fn known_accounts<'a>(run: &'a Run, related_runs: &'a RelatedRuns) -> impl Iterator<Item = &'a Account> {
    lineage(run, related_runs).flat_map(|run| {
        let signers = run.history.signed_values.iter().flat_map(|signed| &signed.signers);
        run.history.starter.as_deref().into_iter().chain(signers)
    })
}

/// Yields the names of the clients that have set a variable or a result in the tree of a run, possibly several times.
pub fn correction_authors<'a>(run: &'a Run, related_runs: &'a RelatedRuns) -> impl Iterator<Item = &'a String> {
    let changes = lineage(run, related_runs).flat_map(|run| &run.history.changes);
    let of_tree = lineage(run, related_runs).flat_map(|run| {
        let forced = run.history.signed_values.iter().flat_map(|signed| &signed.forced_changes);
        run.history.early_changes.iter().chain(forced)
    });
    let authors = of_tree.filter(|change| change.kind() != Kind::Migration).map(|change| &change.principal);
    changes.map(|change| &change.principal).chain(authors).filter(|name| !name.is_empty())
}

/// Returns the signed values that a run keeps when it continues as new. Its signatures and its forced changes have moved
/// to records of their own, or else were dropped.
pub fn of_next_generation(old: &Run, version: MachineVersion) -> Option<Box<SignedValues>> {
    let SignedValues {
        signers,
        given_signatures,
        signatures,
        mut deleted_signatures,
        awaits_first_signature,
        opened_forms,
        listed_spec_uids,
        ..
    } = *old.history.signed_values.clone()?;
    if let Some(signatures) = signatures.filter(|_| version.is_before(LASTING_SIGNATURES)) {
        let deleted = deleted_signatures.get_or_insert_default();
        deleted.unlisted += signatures.unlisted;
        for entry in signatures.latest {
            append(deleted, entry);
        }
    }
    Some(Box::new(SignedValues {
        first_positions: [(BEFORE_START.thread, BEFORE_START.position)].into(),
        signers,
        given_signatures,
        deleted_signatures,
        awaits_first_signature,
        opened_forms,
        signed_since_ms: signed_since_ms(old).filter(|_| version.is_at_least(LASTING_SIGNATURES)),
        listed_spec_uids,
        ..Default::default()
    }))
}

/// Returns the signed values that a rerun with the record `restored` keeps. Returns `None` if the rerun sets no
/// variable, and begins before all signed forms and before the workflow computed their arguments.
///
/// A rerun that sets a variable stays protected wherever it begins, because it keeps what the old run has computed from
/// the old value. Its forms would show a new net amount, for example, while the old gross amount is paid.
pub fn of_rerun(old: &Run, restored: &RunRecord, sets_variables: bool) -> Option<Box<SignedValues>> {
    let mut signed = old.history.signed_values.clone().unwrap_or_default();
    let mut first_positions = BTreeMap::new();
    signed.signatures = None;
    for record in &restored.nodes {
        if let Some(entry) = list_entry(record) {
            append(signed.signatures.get_or_insert_default(), entry);
        }
        let Some(id) = record.node_run.as_ref().and_then(|node_run| node_run.id.as_ref()) else { continue };
        if record.signing.is_some() || signed.first_positions.get(&id.thread_run_number) == Some(&id.position) {
            first_positions.entry(id.thread_run_number).or_insert(id.position);
        }
    }
    signed.first_positions = first_positions;
    signed.refused_forms.clear();
    signed
        .refused_forms
        .extend(restored.nodes.iter().filter_map(kept::refused_guid).filter(|_| signed.opened_forms > 0));
    signed.forced_changes.retain(|change| change.wf_run_id.as_ref().is_none_or(|id| !old.history.reruns.contains(id)));
    let keeps_form = !signed.first_positions.is_empty() || repeats_signed_form(restored);
    (keeps_form || sets_variables && has_signed_form(old)).then_some(signed)
}

/// Returns whether a rerun opens a signed form with the arguments that it has had in the old run.
fn repeats_signed_form(restored: &RunRecord) -> bool {
    let start = restored.history.as_ref().and_then(|history| history.start.as_deref());
    let mut steps = start.into_iter().flat_map(|start| &start.steps).filter_map(|step| step.retry.as_ref());
    steps.any(|step| UserTaskPrefill::decode(step.arguments.as_slice()).is_ok_and(|it| it.signing.is_some()))
}
