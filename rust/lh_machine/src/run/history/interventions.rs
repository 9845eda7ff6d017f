//! Records when a run was rescued, migrated or cancelled, so that people can see that among its steps (03/E-3400).

use crate::{
    admin::{
        Intervention,
        intervention::{Action, Cancellation, Migration, Rescue},
    },
    pb,
    run::Run,
    state::Context,
    version::INTERVENTION_RECORDS,
};

/// Maximum number of interventions that a run keeps, because a script may rescue it without end. Older ones are dropped.
const INTERVENTIONS_MAX: usize = 100;

/// Records that a rescue retries the failed step, or `skips` it.
pub(crate) fn record_rescue(run: &mut Run, skips: bool, context: &Context<'_>) {
    record(run, Action::Rescue(Rescue { skips }), context);
}

/// Records that the run leaves its present version.
pub(crate) fn record_migration(run: &mut Run, destination: &pb::WfSpecId, context: &Context<'_>) {
    let migration = Migration { origin: run.wf_run.wf_spec_id.clone(), destination: Some(destination.clone()) };
    record(run, Action::Migration(migration), context);
}

/// Records that the run begins to clean up, and will then end with this failure.
pub(crate) fn record_cancellation(run: &mut Run, failure: &pb::Failure, context: &Context<'_>) {
    record(run, Action::Cancellation(Cancellation { message: failure.message.clone() }), context);
}

fn record(run: &mut Run, action: Action, context: &Context<'_>) {
    if context.machine_version.is_before(INTERVENTION_RECORDS) {
        return;
    }
    let interventions = &mut run.history.interventions;
    if interventions.len() == INTERVENTIONS_MAX {
        interventions.remove(0);
    }
    interventions.push(Intervention { time_ms: context.now_ms, action: Some(action) });
}
