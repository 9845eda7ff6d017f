//! Executes RerunWfRun: starts a new run with the history of another one up to a step, which is executed again
//! (03/E-755).
//!
//! `restore` finds the step and rebuilds the *moment*, the state of the old run before that step. `copy` gives that
//! state the id of the new run. Up to there, the command only reads, so a dry run (`is_dry`) makes the same checks and
//! then returns the old run. Otherwise the two runs are linked, the request's variables are written, and the new run is
//! scheduled. The rerun of a failed run *takes over*: the old run and its relatives can no longer be rescued. An
//! open run is ended for that (`open_origin`).
//!
//! * `moment` undoes what has happened since the step, by the undo log that `run/history/` describes. `open_nodes`
//!   restores the nodes at which other threads were, and `keyed_children` the keys of child runs.
//! * `resumable_rerun` restores what the activations of a Python workflow knew.
//! * `repeats` finds completed work that the rerun would repeat.
//! * `rename` gives the result a new id, and `rerun_start` starts it.

pub(crate) mod keyed_children;
pub mod moment;
pub(crate) mod open_nodes;
mod open_origin;
pub mod rename;
pub(crate) mod repeats;
pub(crate) mod rerun_start;
pub mod resumable_rerun;

use std::collections::{BTreeMap, BTreeSet};

use super::correct::accept;
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{
        AdmissionClass, CommandBehavior, CommandProperties, empty_command, run_wf::key_runs, scheduled_wf_run,
        tree_has_moved,
    },
    extensions, index,
    internal::{self, KeptKey, NodeRecord, RerunOrigin},
    key,
    limits::run_start,
    missing_records::descendants,
    operations::{
        gate::{self, Access, Admission, Change, Operation, signatures},
        rerun::{moment::Moment, rename::rename, resumable_rerun::RerunRules},
        rescue::{self, task_rescue},
    },
    pb::{self, LhStatus, node_run::NodeType},
    read::public_wf_run,
    run::{
        NodeRunRef, Run, StoreState, VariableRef, activation, advance, edge,
        history::{self, VariableWriter, signed_values},
        scope::VariableLocation,
        start, timestamp,
    },
    trace,
    version::{
        CLEANUP_CHECK, COMPENSATION_CHECK, EXCLUSIVE_KEYS, OPEN_RUN_TAKEOVER, REPAIR_OPTIONS, REPLAYED_FIXES,
        RERUN_KEYS, RERUN_TAKEOVER, RERUNS_KEEP_OTHER_WORK, RUN_DESCRIPTIONS, SIGNED_VALUES, SPLIT_DECISIONS,
        UNFINISHED_EVENTS, VARIABLE_HISTORY, WATCHED_VALUES, WITHDRAWN_ATTEMPTS,
    },
};

impl CommandBehavior for internal::RerunWfRun {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("RerunWfRun", AdmissionClass::Run).deferrable().advancing(self.wf_run_id.as_ref())
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let Some(id) = &self.wf_run_id else { return Vec::new() };
        let mut keys = vec![key::run(tenant, id), key::run(tenant, &new_id(self))];
        if let Some(run) = state.run(&keys[0]).filter(|run| run.node_run_count() <= moment::NODE_RUNS_MAX) {
            let spilled = all_node_refs(run).filter(|node_ref| !run.nodes.contains_key(node_ref));
            keys.extend(spilled.map(|node_ref| run.node_key(node_ref)));
        }
        let successor = state.run(&keys[0]).and_then(|run| run.history.taken_over_by.as_deref());
        let related = [id].into_iter().chain(successor).flat_map(|it| relatives(state, tenant, it, |_| true));
        keys.extend(related.chain(successor.cloned()).map(|id| key::run(tenant, &id)));
        keys.extend(key_runs::records_of(state, keys.first()));
        keys
    }

    /// Restores the state that the old run had when it entered the step, under the id of the new run. The new run
    /// enters the step as soon as the limits of the WfSpec allow it.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        if version.is_before(VARIABLE_HISTORY) {
            return Err(empty_command());
        }
        let incarnation = start::new_incarnation(&state.context(stamp, effects));
        let Admission { id, plan, changes } = gate::admit(&Rerun { command: self, incarnation }, state, stamp, tenant)?;
        let RerunPlan { rerun: mut run, step, moment, values, is_protected, .. } = plan;
        let (id, new_id, new_key) = (&id, run.id(), run.key.clone());
        let old = state.run(&key::run(tenant, id));
        let old = old.ok_or_else(|| Rejection::missing("WfRun", &key::path(id).join("_")))?;
        signatures::add(&mut run, &changes);
        if self.uses_latest && version.is_at_least(REPLAYED_FIXES) {
            rescue::replayed::begin_rerun(&mut run, old, self, state, stamp)?;
        }
        if is_dry(self, version) {
            return Ok(Reply::WfRun(Box::new(public_wf_run(old, version))));
        }
        let replaces_origin = is_replaced(old, version);
        if has_failed(old) || replaces_origin {
            scheduled_wf_run::report_rerun(state, old, &new_id, effects);
        }
        run.history.trace = trace::of_rerun(self.trace.as_deref(), old, &new_key, stamp);
        run.history.unsampled_trace = trace::unsampled(self.unsampled_trace.as_deref(), stamp);
        if version.is_at_least(WITHDRAWN_ATTEMPTS) {
            rerun_start::withdraw_copied_attempts(&mut run);
        }
        run.wf_run.start_time = Some(timestamp(stamp.now_ms));
        index::choose_value_index(&mut run, version, &state.definitions);
        run.history.origin = Some(RerunOrigin {
            wf_run_id: Some(id.clone()),
            thread_run_number: step.thread,
            position: step.position,
            node_name: moment.node_name.clone(),
        });
        if replaces_origin {
            open_origin::replace(state, stamp, (tenant, id), &new_id, effects);
        }
        link_to_origin(state, &mut run, id, version);
        if is_protected {
            signatures::record(state, tenant, id, &changes);
        }
        let mut context = state.context(stamp, effects);
        for (variable, value) in values {
            let writer = VariableWriter::Client(self.principal.clone());
            edge::write(&mut run, writer, VariableLocation::own(variable.thread, &variable.name), value, &mut context);
            activation::control::on_corrected(&mut run, variable.thread, &variable.name);
        }
        run_start::schedule(&mut run, None, &mut context);
        let run = advance::advance(run, &mut context);
        let reply = Reply::WfRun(Box::new(public_wf_run(&run, context.machine_version)));
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(reply)
    }
}

/// A request for a rerun, with the incarnation that the new run gets.
struct Rerun<'a> {
    command: &'a internal::RerunWfRun,
    incarnation: u64,
}

/// The new run, before it is linked to the old one and scheduled.
pub(crate) struct RerunPlan {
    /// The state at `moment`, under the new id. It has not got its `values` yet.
    pub rerun: Box<Run>,
    /// The node of the old run at which the rerun begins.
    step: NodeRunRef,
    pub moment: Moment,
    /// The variables that the request changes.
    pub values: BTreeMap<VariableRef, pb::VariableValue>,
    /// Whether the signed forms of the old run cover the rerun too.
    pub is_protected: bool,
    /// The steps that the rerun would repeat under signatures that it keeps.
    pub signed_work: Option<String>,
}

impl Operation for Rerun<'_> {
    type Plan = RerunPlan;

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.command.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Rerun
    }

    fn plan(&self, state: &State, old: &Run, stamp: &Stamp) -> Result<RerunPlan, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        let new_id = new_id(self.command);
        let new_key = key::run(&old.tenant, &new_id);
        if !state.has_tree(&new_key) {
            return Err(tree_has_moved());
        }
        if !is_dry(self.command, version) {
            require_unused(state, &new_key, &new_id)?;
        }
        let Restoration { step, moment, kept_keys, signed_work } = restore(state, old, self.command, version)?;
        if let Some(reason) = is_replaced(old, version).then(|| open_origin::obstacle(state, old)).flatten() {
            return Err(refused(old, &reason));
        }
        let values = accept_variables(self.command, state, old, step.thread, &moment, version)?;
        let mut rerun = copy(state, old, &moment, &new_id, self.incarnation)?;
        if let Some(start) = &mut rerun.history.start {
            start.kept_keys = kept_keys;
        }
        inherit_start(&mut rerun, old, version);
        let mut is_protected = false;
        if version.is_at_least(SIGNED_VALUES)
            && let Some(signed) = signed_values::of_rerun(old, &moment.record, !values.is_empty())
        {
            rerun.history.signed_values = Some(signed);
            is_protected = true;
        }
        let keeps_form = rerun.history.signed_values.as_ref().is_some_and(|it| !it.first_positions.is_empty());
        let signed_work = signed_work.filter(|_| keeps_form && version.is_at_least(WATCHED_VALUES));
        Ok(RerunPlan { rerun, step, moment, values, is_protected, signed_work })
    }

    fn change<'a>(&'a self, plan: &'a RerunPlan) -> Change<'a> {
        Change::Rerun(self.command, plan)
    }
}

/// Returns whether a run is open, so that its rerun ends it.
fn is_replaced(run: &Run, version: MachineVersion) -> bool {
    !run.is_terminal() && version.is_at_least(OPEN_RUN_TAKEOVER)
}

fn is_dry(command: &internal::RerunWfRun, version: MachineVersion) -> bool {
    command.is_dry && version.is_at_least(CLEANUP_CHECK)
}

/// Returns a run as it was at a moment, with another id and incarnation.
fn copy(
    state: &State,
    old: &Run,
    moment: &Moment,
    new_id: &pb::WfRunId,
    incarnation: u64,
) -> Result<Box<Run>, Rejection> {
    let damaged = |text: String| Rejection::new(RejectionCode::Internal, text);
    let record = rename(&moment.record, (&old.id(), old.history.incarnation), (new_id, incarnation));
    let record = record.ok_or_else(|| damaged("The run cannot be copied.".to_owned()))?;
    let bound = state.bind(&key::run(&old.tenant, new_id), record, 0);
    let mut run = Box::new(bound.map_err(|error| damaged(error.0))?);
    run.stored = StoreState::default();
    // The state of a Python workflow is compressed, so the record does not show all the blobs that it names.
    run.history.held_blobs.clone_from(&old.history.held_blobs);
    run.history.lasting_blobs.clone_from(&old.history.lasting_blobs);
    (run.reported_status, run.history.incarnation) = (None, incarnation);
    Ok(run)
}

/// Tells the old run and its relatives of a rerun, which takes the place of a failed run.
fn link_to_origin(state: &mut State, run: &mut Run, origin: &pb::WfRunId, version: MachineVersion) {
    let old_key = key::run(&run.tenant, origin);
    if version.is_at_least(RERUN_TAKEOVER) {
        take_over(state, &run.tenant, origin, &run.id());
    }
    if version.is_at_least(RERUN_KEYS) && state.run(&old_key).is_some_and(has_failed) {
        key_runs::on_rerun(state, &old_key, run);
    }
    if let Some(mut old) = state.take_run(&old_key) {
        old.history.reruns.push(run.id());
        state.put_run(old);
    }
}

/// Gives a rerun what its original knows about its start: the starter, the schedule, the input and the unfinished
/// events.
fn inherit_start(run: &mut Run, old: &Run, version: MachineVersion) {
    run.history.inherited_retention_seconds = old.history.inherited_retention_seconds;
    run.history.inherited_failed_retention_seconds = old.history.inherited_failed_retention_seconds;
    run.history.scheduled.clone_from(&old.history.scheduled);
    run.history.result_schema.clone_from(&old.history.result_schema);
    run.history.starter.clone_from(&old.history.starter);
    run.history.signed_inputs.clone_from(&old.history.signed_inputs);
    run.history.early_changes.clone_from(&old.history.early_changes);
    run.history.has_single_effects = version.is_at_least(EXCLUSIVE_KEYS);
    run.history.first_inputs.clone_from(&old.history.first_inputs);
    if version.is_at_least(UNFINISHED_EVENTS) {
        activation::unfinished_events::inherit(run, &old.history);
    }
    if version.is_at_least(RUN_DESCRIPTIONS) {
        run.history.original_inputs.clone_from(&old.history.original_inputs);
        history::title::begin(run, version);
    }
}

fn require_unused(state: &State, run_key: &[u8], id: &pb::WfRunId) -> Result<(), Rejection> {
    if state.has_run(run_key) {
        return Err(Rejection::new(RejectionCode::AlreadyExists, format!("WfRun with id {} already exists!", id.id)));
    }
    Ok(())
}

fn new_id(command: &internal::RerunWfRun) -> pb::WfRunId {
    pb::WfRunId { id: command.id.clone(), parent_wf_run_id: None }
}

/// Returns the runs below a run, and its reruns with theirs, as far as `is_wanted` accepts the reruns on the way.
fn relatives(state: &State, tenant: &str, id: &pb::WfRunId, is_wanted: impl Fn(&Run) -> bool) -> Vec<pb::WfRunId> {
    let (mut found, mut origins) = (Vec::new(), vec![id.clone()]);
    let mut seen = BTreeSet::from([&id.id]);
    while let Some(origin) = origins.pop() {
        found.extend(descendants(state, tenant, &origin));
        for rerun in state.run(&key::run(tenant, &origin)).into_iter().flat_map(|run| &run.history.reruns) {
            let found_run = state.run(&key::run(tenant, rerun));
            let is_relative = found_run.is_none_or(|run| is_rerun_of(run, &origin) && is_wanted(run));
            if is_relative && seen.insert(&rerun.id) {
                found.push(rerun.clone());
                origins.push(rerun.clone());
            }
        }
    }
    found
}

/// Returns whether `run` is a rerun of `origin`. Being listed by `origin` is not enough, because another run may have
/// got the id of a deleted rerun.
pub(crate) fn is_rerun_of(run: &Run, origin: &pb::WfRunId) -> bool {
    run.history.origin.iter().any(|it| it.wf_run_id.as_ref() == Some(origin))
}

pub(crate) fn has_failed(run: &Run) -> bool {
    matches!(run.wf_run.status(), LhStatus::Error | LhStatus::Exception)
}

/// Tells the relatives of a failed run that a rerun does their work (03/E-1201).
fn take_over(state: &mut State, tenant: &str, id: &pb::WfRunId, rerun: &pb::WfRunId) {
    if state.run(&key::run(tenant, id)).is_some_and(has_failed) {
        let relatives = relatives(state, tenant, id, has_failed);
        rescue::set_taken_over(state, tenant, &relatives, rerun);
    }
}

/// Returns the variables that the request changes, with their new values.
fn accept_variables(
    command: &internal::RerunWfRun,
    state: &State,
    old: &Run,
    thread: i32,
    moment: &Moment,
    version: MachineVersion,
) -> Result<BTreeMap<VariableRef, pb::VariableValue>, Rejection> {
    let unknown = moment.unknown_variables.iter().filter(|name| !command.variables.contains_key(*name));
    let unknown: Vec<&str> = unknown.map(String::as_str).collect();
    if !unknown.is_empty() {
        let reason = format!("Its variables have changed since then. Give values for: {}.", unknown.join(", "));
        return Err(refused(old, &reason));
    }
    let definitions = state.definitions.of(&old.tenant);
    let accepted = command.variables.iter().map(|(name, value)| {
        let thread = declaring_thread(old, thread, name);
        Ok((VariableRef::new(thread, name), accept(old, thread, name, value.clone(), &definitions, version)?))
    });
    accepted.collect()
}

/// Returns the thread that has declared the variable: this one, or one above it.
fn declaring_thread(run: &Run, thread: i32, name: &str) -> i32 {
    let mut at = Some(thread);
    while let Some(number) = at {
        if run.variables.contains_key(&VariableRef::new(number, name)) {
            return number;
        }
        at = run.thread(number).and_then(|thread| thread.parent_thread_id);
    }
    thread
}

/// Where a rerun begins.
struct Restoration {
    /// The first node.
    step: NodeRunRef,
    /// The state before that node.
    moment: Moment,
    /// The idempotency keys that stay.
    kept_keys: Vec<KeptKey>,
    /// The completed steps after a signature that are executed again.
    signed_work: Option<String>,
}

/// Finds the node at which the rerun begins, and restores the state before it.
///
/// In a Python workflow, that node may precede the `step` that the command names. If the step has failed a run with
/// several branches, it is the activation that has received the error (`failing`). If the request changes variables and
/// the step is a signed form, it is the activation that has prepared the form (`asking`). Otherwise it is the step's
/// `first_node`. With `avoids_repeats`, the rerun must also pass the checks of `repeats.rs`.
fn restore(
    state: &State,
    run: &Run,
    command: &internal::RerunWfRun,
    version: MachineVersion,
) -> Result<Restoration, Rejection> {
    if run.wf_run.parent_trigger.is_some() || run.id().parent_wf_run_id.is_some() {
        return Err(refused(run, "It is a child WfRun: rerun its parent from the step that has started it."));
    }
    if run.node_run_count() > moment::NODE_RUNS_MAX {
        return Err(refused(run, &format!("It has more than {} steps.", moment::NODE_RUNS_MAX)));
    }
    let nodes = all_nodes(state, run);
    let (name, is_replaced) = (&command.node_name, is_replaced(run, version));
    let step = if name.is_empty() {
        NodeRunRef::new(command.thread_run_number, command.position)
    } else {
        let named = nodes.iter().filter(|(_, record)| is_named(record, name));
        // Other branches may have executed the step after the one that has failed.
        let failed = run.spec.is_resumable.then(|| rescue::targets::failed_node(run, 0)).flatten();
        let latest = named.max_by_key(|(at, record)| (Some(**at) == failed, history::arrival(**at, record)));
        *latest.ok_or_else(|| refused(run, &format!("It has no step {name}.")))?.0
    };
    let chosen_name = nodes.get(&step).and_then(|record| Some(record.node_run.as_ref()?.node_name.clone()));
    let spares_work = version.is_at_least(RERUNS_KEEP_OTHER_WORK);
    let failed = resumable_rerun::failed_work(&nodes, step).filter(|_| spares_work && has_failed(run));
    let failing = failed.and_then(|failed| resumable_rerun::failing_activation(run, &nodes, failed));
    let has_values = !command.variables.is_empty() && version.is_at_least(SIGNED_VALUES);
    let asking = has_values.then(|| resumable_rerun::activation_of_signed_form(&nodes, step)).flatten();
    let first = failing.or(asking).unwrap_or_else(|| resumable_rerun::first_node(&nodes, step));
    if let Some(id) = open_child(state, run, &nodes, first, failing.is_some()).filter(|_| spares_work) {
        let id = key::path(&id).join("_");
        return Err(refused(run, &format!("Its child WfRun {id} has not ended. Wait for that, or cancel it first.")));
    }
    let rules = RerunRules {
        spares_work,
        takes_events: spares_work && has_failed(run) || is_replaced,
        failed_thread: failed.map(|at| at.thread),
        retries_errors: failing.is_some(),
        marks_split_decision: version.is_at_least(SPLIT_DECISIONS),
    };
    let moment = moment::restore(run, nodes.clone(), first, &state.definitions, rules);
    let mut moment = moment.map_err(|reason| refused(run, &reason))?;
    if spares_work && command.avoids_repeats {
        let repeated = has_failed(run).then(|| repeats::of_reruns(state, run)).flatten();
        let repeated = repeated.or_else(|| repeats::of_steps(state, run, &nodes, failed?, &moment));
        let undone = || match version.is_at_least(CLEANUP_CHECK) {
            true => repeats::of_cleanup(run, &nodes, step, &moment),
            false => {
                let failed = failed.filter(|_| version.is_at_least(COMPENSATION_CHECK))?;
                repeats::of_compensation(run, &nodes, failed, &moment)
            }
        };
        if let Some(reason) = repeated.or_else(undone) {
            let text = format!("{reason} If that does no harm, force the rerun.");
            return Err(refused(run, &text).because("REPEATS_WORK", &[]));
        }
    }
    if moment.node_name == extensions::ACTIVATION_NODE {
        moment.node_name = chosen_name.unwrap_or_default();
    }
    let keeping_step = failed.filter(|_| version.is_at_least(REPAIR_OPTIONS)).or(is_replaced.then_some(step));
    let kept_keys = keeping_step.map(|failed| task_rescue::keys_to_keep(&nodes, failed)).unwrap_or_default();
    let signed_work = repeats::of_signed_work(state, run, &nodes, first, &moment);
    Ok(Restoration { step: first, moment, kept_keys, signed_work })
}

/// Returns copies of the NodeRuns of a run, including those that have records of their own.
fn all_nodes(state: &State, run: &Run) -> BTreeMap<NodeRunRef, NodeRecord> {
    let node = |node_ref: NodeRunRef| {
        let resident = run.nodes.get(&node_ref).map(|record| &**record);
        Some((node_ref, resident.or_else(|| state.spilled(&run.node_key(node_ref)))?.clone()))
    };
    all_node_refs(run).filter_map(node).collect()
}

/// Returns a run below a failed one that has not ended, and that a rerun from this step would start again (03/E-1415).
/// From a failing activation, these include the earlier children that have not completed.
fn open_child(
    state: &State,
    run: &Run,
    nodes: &BTreeMap<NodeRunRef, NodeRecord>,
    step: NodeRunRef,
    is_failing: bool,
) -> Option<pb::WfRunId> {
    if !has_failed(run) || run.is_cancelled() {
        return None;
    }
    let arrival = history::arrival(step, nodes.get(&step)?);
    let children = nodes.iter().filter_map(|(at, record)| {
        let NodeType::RunChildWf(started) = record.node_run.as_ref()?.node_type.as_ref()? else { return None };
        let id = started.child_wf_run_id.as_ref().filter(|id| id.parent_wf_run_id.is_some())?;
        let is_unfinished = history::child_result(run, id).is_some_and(|it| it.status() != LhStatus::Completed);
        (history::arrival(*at, record) >= arrival || is_failing && is_unfinished).then_some(id)
    });
    let mut below = children.flat_map(|id| std::iter::once(id.clone()).chain(descendants(state, &run.tenant, id)));
    below.find(|id| state.run(&key::run(&run.tenant, id)).is_some_and(|it| !it.is_terminal() && !it.is_being_deleted()))
}

/// Returns whether a NodeRun has this name, apart from the number that the SDK puts before the name and the kind of
/// node that it appends.
fn is_named(record: &NodeRecord, name: &str) -> bool {
    let node_name = record.node_run.as_ref().map_or("", |node_run| node_run.node_name.as_str());
    node_name == name || extensions::title_of(node_name) == name
}

fn refused(run: &Run, reason: &str) -> Rejection {
    let text = format!("WfRun {} cannot be rerun from this step. {reason}", key::path(&run.id()).join("_"));
    Rejection::new(RejectionCode::FailedPrecondition, text)
}

pub(crate) fn all_node_refs(run: &Run) -> impl Iterator<Item = NodeRunRef> {
    run.every_thread()
        .flat_map(|thread| (0..=thread.current_node_position).map(|at| NodeRunRef::new(thread.number, at)))
}
