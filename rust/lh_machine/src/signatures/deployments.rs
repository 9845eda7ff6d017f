//! Lists the versions that a signed tree gets from a deployment, without a migration (06/E-6514).
//!
//! A new run and a new generation take the latest version, so other code may handle the signed values. Refusing that
//! would stop every routine release. It is stored as a migration without an operator, which earlier clients can read.

use crate::{
    admin::{ForcedChange, forced_change::Kind},
    operations::gate::signatures::{add, version_change, version_value},
    pb,
    run::{Run, history::signed_values, milliseconds},
    spec::CompiledWfSpec,
    state::Context,
    version::LASTING_SIGNATURES,
};

/// Lists the version of the run `started` if it was deployed after the first signature in the tree of `run`. The change
/// has the time of that deployment, so each signature can tell whether the version is newer than itself.
pub(crate) fn on_started(run: &mut Run, started: &pb::WfRunId, spec: &CompiledWfSpec, context: &mut Context<'_>) {
    let Some(top) = signed_top(run, context) else { return };
    let deployed_ms = spec.wf_spec.created_at.as_ref().map_or(0, milliseconds);
    let is_newer = signed_values::signed_since_ms(top).is_some_and(|signed_ms| signed_ms <= deployed_ms);
    let is_listed = top.history.signed_values.iter().any(|signed| signed.listed_spec_uids.contains(&spec.uid));
    if !is_newer || is_listed {
        return;
    }
    let change = ForcedChange {
        kind: Kind::Migration.into(),
        time_ms: deployed_ms,
        wf_run_id: Some(started.clone()),
        name: spec.id.name.clone(),
        value: Some(version_value(&spec.id)),
        is_deployment: true,
        ..Default::default()
    };
    signed_values::change_lineage(run, &mut context.related_runs, |run| {
        if let Some(signed) = &mut run.history.signed_values {
            signed.listed_spec_uids.push(spec.uid);
            signed.forced_changes.push(change.clone());
        }
    });
}

/// Lists the version of a run that a client has started, if it is a child in a signed tree.
pub(crate) fn on_requested(run: &mut Run, context: &mut Context<'_>) {
    if run.wf_run.id.as_ref().is_some_and(|id| id.parent_wf_run_id.is_some()) {
        let (id, spec) = (run.id(), run.spec.clone());
        on_started(run, &id, &spec, context);
    }
}

/// Lists the version of `run`, the generation after `old`, if that is another one and the tree has a signature.
pub(crate) fn on_renewed(run: &mut Run, old: &Run, context: &mut Context<'_>) {
    if run.spec.uid == old.spec.uid || signed_top(run, context).and_then(signed_values::signed_since_ms).is_none() {
        return;
    }
    let change = [ForcedChange { is_deployment: true, ..version_change(old, &run.spec.id, "", context.now_ms) }];
    signed_values::change_lineage(run, &mut context.related_runs, |run| {
        // Signed values would make a run refuse reruns that it accepts without them.
        if run.history.signed_values.is_some() {
            add(run, &change);
        }
    });
}

/// Returns the topmost of a run and its ancestors that has signed values. It knows those of the whole tree.
fn signed_top<'a>(run: &'a Run, context: &'a Context<'_>) -> Option<&'a Run> {
    if context.machine_version.is_before(LASTING_SIGNATURES) {
        return None;
    }
    signed_values::lineage(run, &context.related_runs).filter(|run| run.history.signed_values.is_some()).last()
}
