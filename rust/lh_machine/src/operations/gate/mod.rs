//! Admits or refuses an operation on a run. No operation changes a run before it has passed [`admit`].
//!
//! 1. `status` finds the run, and says which operation is allowed in which status.
//! 2. `rights` checks the other runs that the operation reaches. The frontend has checked the right to the run itself.
//! 3. The operation makes its plan, with the checks that concern only itself.
//! 4. `signatures` compares the planned change with the signed forms of the run.

pub(crate) mod rights;
pub(crate) mod signatures;
pub(crate) mod status;

pub(crate) use self::{signatures::Change, status::Access};
use crate::{MachineVersion, Rejection, Stamp, State, admin::ForcedChange, key, pb, run::Run};

/// What the gate needs to know of an operation.
pub(crate) trait Operation {
    /// What the command needs to apply the operation.
    type Plan;

    /// Returns the run that the request names.
    fn wf_run_id(&self) -> Option<&pb::WfRunId>;

    /// Returns what the operation needs of that run.
    fn access(&self) -> Access<'_>;

    /// Decides what the operation will do.
    ///
    /// # Errors
    /// Why the operation is impossible, although the status of the run allows it.
    fn plan(&self, state: &State, run: &Run, stamp: &Stamp) -> Result<Self::Plan, Rejection>;

    /// Returns what the plan changes of the things that a signature may cover.
    fn change<'a>(&'a self, plan: &'a Self::Plan) -> Change<'a>;
}

/// An operation that has passed the gate.
pub(crate) struct Admission<Plan> {
    /// The id of the run.
    pub id: pb::WfRunId,
    pub plan: Plan,
    /// What signers and auditors must see. The command passes it to [`signatures::record`] once it has succeeded.
    pub changes: Vec<ForcedChange>,
}

/// Checks an operation and returns its plan, without changing anything.
///
/// # Errors
/// The first refusal, in the order of the list above.
pub(crate) fn admit<O: Operation>(
    operation: &O,
    state: &State,
    stamp: &Stamp,
    tenant: &str,
) -> Result<Admission<O::Plan>, Rejection> {
    let access = operation.access();
    let run = status::find(state, tenant, operation.wf_run_id(), access, MachineVersion::from_stamp(stamp))?;
    rights::check(state, run, access)?;
    let plan = operation.plan(state, run, stamp)?;
    let changes = signatures::check(state, run, operation.change(&plan), stamp)?;
    Ok(Admission { id: run.id(), plan, changes })
}

/// Takes an admitted run out of the state, so that the command can change it.
///
/// # Errors
/// `NOT_FOUND` if the run is not in memory.
pub(crate) fn take(state: &mut State, tenant: &str, id: &pb::WfRunId) -> Result<Box<Run>, Rejection> {
    state.take_run(&key::run(tenant, id)).ok_or_else(|| Rejection::missing("WfRun", &key::path(id).join("_")))
}
