//! Stores the changes of shown values that a worker has found, and their overrides (06/E-8113, E-8120).
//!
//! Only the worker sees the variables of helpers, and knows which code has written a variable. So it compares the
//! values, and fails a run that would make a call with a changed one. The changes join those by operators.

use crate::{
    admin::{ForcedChange, forced_change::Cause},
    internal::RunHistory,
    operations::gate::signatures::shown,
    run::{Run, history::signed_values},
    state::Context,
};

/// Maximum number of the changes of one value of a form. A further change replaces the latest one.
const CHANGES_PER_VALUE_MAX: usize = 10;

/// Adds the changes in the result of an activation to its run and to all ancestors.
pub(crate) fn record(run: &mut Run, reported: Vec<ForcedChange>, context: &mut Context<'_>) {
    let is_valid = |it: &ForcedChange| matches!(it.cause(), Cause::Statement | Cause::Event) && !it.watch_id.is_empty();
    for ForcedChange { cause, watch_id, source, name, value, .. } in reported.into_iter().filter(is_valid) {
        let change = ForcedChange {
            cause,
            watch_id,
            source,
            name,
            value: shown(value.as_ref(), false),
            time_ms: context.now_ms,
            wf_run_id: Some(run.id()),
            ..Default::default()
        };
        signed_values::change_lineage(run, &mut context.related_runs, |run| add(run, &change));
    }
}

fn add(run: &mut Run, change: &ForcedChange) {
    let changes = &mut run.history.signed_values.get_or_insert_default().forced_changes;
    let is_of_value = |it: &ForcedChange| it.watch_id == change.watch_id && it.name == change.name;
    if let Some(latest) = changes.iter().rposition(is_of_value) {
        // A rescue repeats the activation that has reported the change. A rerun has another id.
        if changes[latest].value == change.value && changes[latest].wf_run_id == change.wf_run_id {
            return;
        }
        if changes.iter().filter(|it| is_of_value(it)).count() >= CHANGES_PER_VALUE_MAX {
            changes.remove(latest);
        }
    }
    changes.push(change.clone());
}

/// Yields the changes of a run that no worker has reported, and that therefore concern all of its signatures.
pub(crate) fn other_changes(history: &RunHistory) -> impl Iterator<Item = &ForcedChange> {
    history.signed_values.iter().flat_map(|signed| &signed.forced_changes).filter(|change| change.watch_id.is_empty())
}

/// Yields the digest and the name of each changed value that has failed a run.
pub(crate) fn unsigned_values(run: &Run) -> impl Iterator<Item = (&String, &String)> {
    let failure = run.history.activations.as_deref().and_then(|activations| activations.failure.as_ref());
    failure.into_iter().flat_map(|failure| &failure.unsigned_values)
}
