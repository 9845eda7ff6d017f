//! Executes RunWf: starts a WfRun and advances it within the same command (spec 03 section 2).

pub(crate) mod key_runs;
pub(super) mod put_event_by_key;
pub(crate) mod same_inputs;
mod start_wf_run;

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    check::name::NAME_BYTES_MAX,
    command::{AdmissionClass, AdvancedRun, CommandBehavior, CommandProperties, delete_wf_run, scheduled_wf_run},
    internal, key,
    limits::run_start,
    missing_records::ancestor_records,
    mutants::{self, Mutant},
    node::run_child_wf::require_depth,
    operations::cancel::cancellation,
    pb,
    read::{public_wf_run, response_size::fit},
    request_size,
    run::{
        Run, call_keys, history::signed_values, related_runs, scope::masking, start, waits::early_events::EarlyEvents,
        waits::events,
    },
    schema::entrances,
    signatures::deployments,
    spec::CompiledWfSpec,
    state::Context,
    trace,
    version::{EARLY_REFUSALS, REPEATED_VALUE_CHECK, SIGNED_VALUES},
};
use std::{collections::BTreeMap, sync::Arc};

impl CommandBehavior for internal::RunWf {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("RunWf", AdmissionClass::Run)
            .deferrable()
            .advancing(AdvancedRun::New(self.request.as_ref().map_or("", |request| &request.wf_spec_name)))
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let Some(request) = &self.request else { return Vec::new() };
        let parent = request.parent_wf_run_id.as_ref();
        let mut keys = ancestor_records(tenant, parent);
        if !self.id_is_generated {
            let id = request.id.clone().unwrap_or_default();
            let id = pb::WfRunId { id, parent_wf_run_id: parent.cloned().map(Box::new) };
            keys.push(key::run(tenant, &id));
            if request.requires_same_inputs {
                let holder = key_runs::latest_id(state, tenant, &id);
                keys.extend((holder != id).then(|| key::run(tenant, &holder)));
            }
        }
        keys
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        let Some(request) = &self.request else { return Vec::new() };
        let (major, revision) = (request.major_version, request.revision);
        let Some(spec) = state.definitions.find_wf_spec(tenant, &request.wf_spec_name, major, revision) else {
            return Vec::new();
        };
        run_start::queues_at_start(spec, tenant)
    }

    /// Checks the request in the order of 03 section 2.2, then starts thread 0 and advances the run.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let AcceptedStart { spec, id, values } = accept(self, state, tenant, MachineVersion::from_stamp(stamp))?;
        let run_key = key::run(tenant, &id);
        let early_events = EarlyEvents::take(state, &run_key);
        // `below` lists the children that exist under this id already, for example those of a deleted run with that id.
        let below = match &early_events {
            Some(early_events) => early_events.children().clone(),
            None => state.take_deleted(&run_key),
        };
        let mut context = state.context_with_ancestors(tenant, &id, stamp, effects);
        let parent = context.related_runs.parent_mut(tenant, &id);
        let trace = trace::of_start(self.trace.as_deref(), parent.as_deref(), &run_key, stamp);
        let below = match parent {
            Some(parent) => related_runs::register_child(parent, &id.id),
            None => below,
        };
        let mut run = Box::new(start::new_run(tenant, id, spec, stamp.now_ms));
        start::begin_history(&mut run, identity(self, tenant), &context);
        run.history.trace = trace;
        run.history.scheduled.clone_from(&self.scheduled);
        run.history.unsampled_trace = trace::unsampled(self.unsampled_trace.as_deref(), stamp);
        run.history.key.clone_from(&self.key);
        let request = self.request.as_ref();
        if let Some(request) = request {
            record_declarations(&mut run, request, context.machine_version);
        }
        if context.machine_version.is_at_least(SIGNED_VALUES) {
            run.history.starter.clone_from(&self.starter);
            if self.follows_signed_form {
                signed_values::record_preceding_form(&mut run);
            }
        }
        run.adopt(below);
        if let Some(early_events) = early_events {
            early_events.move_to(&mut run);
        }
        deployments::on_requested(&mut run, &mut context);
        let spec = run.spec.clone();
        let entrypoint = (&spec, spec.wf_spec.entrypoint_thread_name.as_str());
        start::start_thread(&mut run, entrypoint, pb::ThreadType::Entrypoint, None, values, &mut context);
        masking::mask_inputs(&mut run, 0, &self.masked_inputs, &context);
        schedule_start(self, &mut run, stamp, &mut context);
        let run = run_start::advance_unless_undecided(run, &mut context);
        let mut wf_run = Box::new(fit(public_wf_run(&run, context.machine_version)));
        if let Some(inputs) = request.map(|request| &request.variables) {
            let unknown_fields =
                entrances::unknown_inputs(&spec, inputs, context.definitions, tenant, context.machine_version);
            if !unknown_fields.is_empty() {
                let outcome = crate::admin::RunOutcome { unknown_fields, ..Default::default() };
                wf_run.outcome.extend(prost::Message::encode_to_vec(&outcome));
            }
        }
        let reply = match run_start::may_be_refused_by(&run, &context) {
            Some(limit) => Reply::RequestedWfRun { wf_run, limit },
            None => Reply::WfRun(wf_run),
        };
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(reply)
    }
}

/// Returns the identity of a run whose start a restored server would repeat, or else nothing (04/E-7002).
fn identity(command: &internal::RunWf, tenant: &str) -> Vec<u8> {
    let call_key = command.request.as_ref().map_or("", |request| &request.call_key);
    match command.scheduled.as_deref().filter(|time| !time.is_manual) {
        Some(time) => call_keys::identity_of_time(tenant, time),
        None if !call_key.is_empty() => call_keys::identity_of_call(tenant, call_key),
        None => command.identity.clone(),
    }
}

/// Lets a new run wait for its predecessor, its delay or its permits.
fn schedule_start(command: &internal::RunWf, run: &mut Run, stamp: &Stamp, context: &mut Context<'_>) {
    if let Some(predecessor) = &command.predecessor {
        run_start::await_predecessor(run, predecessor);
    }
    if command.delay_ms > 0 {
        run_start::delay(run, stamp.now_ms.saturating_add(command.delay_ms));
    } else if command.predecessor.is_none() {
        run_start::schedule(run, Some(command).filter(|it| !it.is_from_node && !it.is_never_refused), context);
    }
}

/// Stores what our clients add to a start: the key behind its id, and the result that a job's caller expects.
fn record_declarations(run: &mut Run, request: &pb::RunWfRequest, version: MachineVersion) {
    if !request.given_key.is_empty() && version.is_at_least(crate::version::GIVEN_KEYS) {
        run.history.given_key.clone_from(&request.given_key);
    }
    if !request.result_schema.is_empty() && version.is_at_least(crate::version::JOB_RESULTS) {
        run.history.result_schema.clone_from(&request.result_schema);
    }
}

/// Refuses what [`record_declarations`] could not use.
fn check_declarations(request: &pb::RunWfRequest, version: MachineVersion) -> Result<(), Rejection> {
    if request.given_key.len() > NAME_BYTES_MAX && version.is_at_least(crate::version::GIVEN_KEYS) {
        return Err(Rejection::invalid(format!("A stored key can have at most {NAME_BYTES_MAX} bytes.")));
    }
    if !request.result_schema.is_empty() && version.is_at_least(crate::version::JOB_RESULTS) {
        crate::schema::Schemas::of_job("", &request.result_schema)
            .map_err(|reason| Rejection::invalid(format!("The schema of the job's result cannot be read: {reason}")))?;
    }
    Ok(())
}

/// What a run is created from.
struct AcceptedStart {
    spec: Arc<CompiledWfSpec>,
    id: pb::WfRunId,
    /// Initial values of the variables.
    values: BTreeMap<String, pb::VariableValue>,
}

/// Makes all checks of a start.
fn accept(
    command: &internal::RunWf,
    state: &State,
    tenant: &str,
    version: MachineVersion,
) -> Result<AcceptedStart, Rejection> {
    let request = command.request.as_ref().ok_or_else(|| Rejection::invalid("The request is empty."))?;
    let (spec, id) = check(state, tenant, request, version)?;
    check_declarations(request, version)?;
    let values = initial_values(state, tenant, &spec, request.variables.clone(), command.is_from_node, version)?;
    Ok(AcceptedStart { spec, id, values })
}

/// Returns the values with which a run of this version would begin. `is_checked` says that a node has checked `inputs`.
fn initial_values(
    state: &State,
    tenant: &str,
    spec: &CompiledWfSpec,
    mut inputs: BTreeMap<String, pb::VariableValue>,
    is_checked: bool,
    version: MachineVersion,
) -> Result<BTreeMap<String, pb::VariableValue>, Rejection> {
    if !is_checked {
        inputs.values_mut().for_each(|value| crate::value::type_notes::require_validation(value, version));
        inputs = entrances::inputs(spec, inputs, &state.definitions, tenant, version)?;
    }
    let definitions = state.definitions.of(tenant);
    let job_defaults = entrances::job_defaults(spec, &inputs, &state.definitions, tenant, version);
    let mut values = start::initial_values(spec, &spec.wf_spec.entrypoint_thread_name, inputs, &definitions)?;
    values.extend(job_defaults);
    Ok(values)
}

/// Checks the inputs of a start that finds a run of its version. Another version may have taken them (03/E-1760).
fn check_repeated(
    state: &State,
    run: &Run,
    request: &pb::RunWfRequest,
    version: MachineVersion,
) -> Result<(), Rejection> {
    let spec =
        state.definitions.find_wf_spec(&run.tenant, &request.wf_spec_name, request.major_version, request.revision);
    if spec.is_some_and(|spec| spec.id == run.spec.id) && run.wf_run.old_wf_spec_versions.is_empty() {
        entrances::inputs(&run.spec, request.variables.clone(), &state.definitions, &run.tenant, version)?;
    }
    Ok(())
}

/// Deletes a run that a limit has refused, as if it had not been requested, and informs its schedule.
pub(super) fn delete_refused(state: &mut State, stamp: &Stamp, run: Box<Run>, pool: &str, effects: &mut Effects) {
    let limits = run.threads.get(&0).and_then(|thread| thread.limits.clone()).unwrap_or_default();
    let command = internal::RunWf {
        request: Some(pb::RunWfRequest { id: Some(run.id().id), ..Default::default() }),
        schedule_id: limits.schedule_id,
        scheduled_ms: limits.scheduled_ms,
        scheduled: run.history.scheduled.clone(),
        ..Default::default()
    };
    let refused = Rejection::new(RejectionCode::FailedPrecondition, run_start::refusal(pool));
    scheduled_wf_run::send_refusal(state, &run.tenant, &command, refused, effects);
    let (tenant, id, mut posted) =
        (run.tenant.clone(), run.id(), Vec::from_iter(run.events.external_events().cloned()));
    delete_wf_run::delete(state, stamp, run, delete_wf_run::FIRST, effects);
    if posted.is_empty() || MachineVersion::from_stamp(stamp).is_before(EARLY_REFUSALS) {
        return;
    }
    // Events that were posted in advance remain for the next start with this id (05/E-19).
    let mut early_events = EarlyEvents::take_or_create(state, &tenant, &id);
    posted.sort_by_key(|posted| posted.sequence);
    for posted in posted {
        let (name, _) = posted.event.as_ref().and_then(|it| it.id.as_ref()).map(events::names).unwrap_or_default();
        early_events.post(posted, &state.definitions.external_event_def(&tenant, &name).unwrap_or_default());
    }
    early_events.put_back(state, stamp, effects);
}

fn check(
    state: &State,
    tenant: &str,
    request: &pb::RunWfRequest,
    version: MachineVersion,
) -> Result<(Arc<CompiledWfSpec>, pb::WfRunId), Rejection> {
    if request.wf_spec_name.is_empty() {
        return Err(Rejection::invalid("Missing required argument 'wf_spec_name'."));
    }
    let id = request.id.clone().unwrap_or_default();
    if !crate::check::name::is_name(&id) {
        return Err(Rejection::invalid(format!(
            "WfRun id '{id}' must be a valid hostname: letters, digits, inner hyphens."
        )));
    }
    let values = request.variables.iter().map(|(name, value)| (format!("Variable {name}"), value));
    request_size::check("request", prost::Message::encoded_len(request), values)?;
    let spec = state
        .definitions
        .wf_spec(tenant, &request.wf_spec_name, request.major_version, request.revision)
        .ok_or_else(|| {
            let name = &request.wf_spec_name;
            Rejection::not_found(format!("Couldn't find specified WfSpec {name}."))
                .because("NOT_FOUND", &[("kind", "WfSpec"), ("id", name)])
        })?;
    let run_id = pb::WfRunId { id, parent_wf_run_id: request.parent_wf_run_id.clone().map(Box::new) };
    require_depth(&run_id, version)?;
    let run_key = key::run(tenant, &run_id);
    if state.run(&run_key).is_some_and(run_start::is_undecided) {
        // The server repeats the command.
        let text = format!("A limit has not decided yet whether an earlier start of WfRun {} is refused.", run_id.id);
        return Err(Rejection::new(RejectionCode::Unavailable, text));
    }
    if request.requires_same_inputs
        && let Some(holder) = state.run(&key::run(tenant, &key_runs::latest_id(state, tenant, &run_id)))
    {
        // A start may be repeated after another one has replaced its run, as by the relay of an outbox.
        let first = state.run(&run_key).filter(|first| first.id() != holder.id());
        same_inputs::require(state, holder, request, version).or_else(|refusal| {
            first.and_then(|first| same_inputs::require(state, first, request, version).ok()).ok_or(refusal)
        })?;
    }
    if let Some(later) = key_runs::latest(state, &run_key).filter(|latest| *latest != run_id.id) {
        let text = format!("WfRun with id {} already exists! The latest one with this key is {later}.", run_id.id);
        return Err(Rejection::new(RejectionCode::AlreadyExists, text).because("KEY_IN_USE", &[("run", later)]));
    }
    if state.has_run(&run_key) && !mutants::is_on(Mutant::StartTwice) {
        if let Some(run) = state.run(&run_key).filter(|_| version.is_at_least(REPEATED_VALUE_CHECK)) {
            check_repeated(state, run, request, version)?;
        }
        return Err(Rejection::new(
            RejectionCode::AlreadyExists,
            format!("WfRun with id {} already exists!", run_id.id),
        ));
    }
    require_parent(&spec.wf_spec, request.parent_wf_run_id.as_ref())?;
    check_parent(state, tenant, request, &spec.wf_spec)?;
    require_supported(&spec)?;
    Ok((spec, run_id))
}

/// Returns `UNIMPLEMENTED` for a WfSpec with a feature that this server does not support.
pub(super) fn require_supported(spec: &CompiledWfSpec) -> Result<(), Rejection> {
    let name = spec.wf_spec.id.as_ref().map_or("", |id| &id.name);
    let refused = |what| {
        Rejection::new(
            RejectionCode::Unimplemented,
            format!("WfSpec {name} uses {what}, which this server cannot run yet."),
        )
    };
    spec.unsupported_feature.as_ref().map_or(Ok(()), |what| Err(refused(what)))
}

/// Checks that a parent WfRun is given if and only if the WfSpec has a parent (02/P-3).
pub(super) fn require_parent(wf_spec: &pb::WfSpec, parent_id: Option<&pb::WfRunId>) -> Result<(), Rejection> {
    match (&wf_spec.parent_wf_spec, parent_id) {
        (Some(parent), None) => Err(Rejection::invalid(format!(
            "The WfSpec is a child of WfSpec {}: parent_wf_run_id must be given.",
            parent.wf_spec_name
        ))),
        (None, Some(_)) => {
            Err(Rejection::invalid("The WfSpec has no parent WfSpec: parent_wf_run_id cannot be given."))
        }
        (None, None) | (Some(_), Some(_)) => Ok(()),
    }
}

/// Checks that the parent WfRun exists and belongs to the right WfSpec.
fn check_parent(
    state: &State,
    tenant: &str,
    request: &pb::RunWfRequest,
    wf_spec: &pb::WfSpec,
) -> Result<(), Rejection> {
    let Some((parent, parent_id)) = wf_spec.parent_wf_spec.as_ref().zip(request.parent_wf_run_id.as_ref()) else {
        return Ok(());
    };
    let id_text = key::path(parent_id).join("_");
    let run = state.run(&key::run(tenant, parent_id)).ok_or_else(|| {
        Rejection::new(RejectionCode::FailedPrecondition, format!("Parent WfRun {id_text} does not exist."))
    })?;
    cancellation::require_not_cancelled(run)?;
    let name = run.wf_run.wf_spec_id.as_ref().map(|id| id.name.as_str()).unwrap_or_default();
    if name == parent.wf_spec_name {
        return Ok(());
    }
    let text = format!("Parent WfRun {id_text} is of WfSpec {name}, not of {}.", parent.wf_spec_name);
    Err(Rejection::invalid(text))
}
