//! Executes PutExternalEvent: posts an event to a WfRunId, whether or not such a WfRun exists (spec 05 section 3).

use std::sync::Arc;

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::PostedEvent,
    key,
    missing_records::ancestor_records,
    node::run_child_wf::require_depth,
    operations::cancel::cancellation::is_over,
    pb, request_size,
    run::{
        Run, activation::closed_handlers, advance, edge, interrupt, timestamp, waits::early_events::EarlyEvents,
        waits::events,
    },
    schema::{entrances, event_types},
    spec::CompiledWfSpec,
    value::{
        self,
        compare::{same_common_data, same_data},
    },
    version::{DEFAULTS_AT_CLAIM, REPEATED_VALUE_CHECK},
};

impl CommandBehavior for pb::PutExternalEventRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("PutExternalEvent", AdmissionClass::ExistingWork)
            .deferrable()
            .advancing(self.wf_run_id.as_ref())
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.wf_run_id.as_ref())
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        let (Some(id), Some(event_def)) = (&self.wf_run_id, &self.external_event_def_id) else { return Vec::new() };
        let run = state.run(&key::run(tenant, id));
        run.map(|run| edge::queues_after_event(run, &event_def.name)).unwrap_or_default()
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        post(self, PostOptions::default(), state, stamp, tenant, effects)
    }
}

/// What a sender can ask for beyond the contract.
#[derive(Clone, Copy, Default)]
pub(super) struct PostOptions<'a> {
    /// Unless it is empty, only a NodeRun with this key can claim the event (05/E-6401).
    pub correlation_key: &'a str,
    /// Whether a new event is refused if no run could take it (05/E-7520).
    pub requires_open_run: bool,
}

/// Stores the event, triggers interrupts and advances the run. Returns the event in its state after that (05/E-17,
/// E-18).
///
/// # Errors
/// In the order of 05 section 3.1: `INVALID_ARGUMENT` for an unknown definition, `ALREADY_EXISTS`, `INVALID_ARGUMENT`
/// for content of the wrong type. Then those of `require_open`, if the sender has asked for that.
pub(super) fn post(
    request: &pb::PutExternalEventRequest,
    PostOptions { correlation_key, requires_open_run }: PostOptions<'_>,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) -> Result<Reply, Rejection> {
    let wf_run_id = wf_run_id(request)?;
    let run_key = key::run(tenant, wf_run_id);
    let receiver = state.run(&run_key).map(|run| &run.spec);
    let AcceptedEvent { definition, id, content } =
        accept(request, state, tenant, receiver, MachineVersion::from_stamp(stamp))?;
    if requires_open_run {
        require_open(state.run(&run_key), wf_run_id)?;
        if let Some(run) = state.run(&run_key) {
            closed_handlers::require_open(run, &events::names(&id).0, MachineVersion::from_stamp(stamp))?;
        }
    }
    let event = pb::ExternalEvent {
        id: Some(id.clone()),
        created_at: Some(timestamp(stamp.now_ms)),
        content: Some(content),
        thread_run_number: request.thread_run_number,
        node_run_position: request.node_run_position,
        claimed: false,
    };
    let has_key = !correlation_key.is_empty();
    let posted = PostedEvent {
        event: Some(event.clone()),
        key: correlation_key.to_owned(),
        is_direct: has_key,
        ..Default::default()
    };
    let Some(mut run) = state.take_run(&run_key) else {
        let mut early_events = EarlyEvents::take_or_create(state, tenant, wf_run_id);
        early_events.post(posted, &definition);
        early_events.put_back(state, stamp, effects);
        return Ok(Reply::ExternalEvent(Box::new(event)));
    };
    let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
    events::store(&mut run, posted, &definition);
    if !has_key {
        interrupt::trigger(&mut run, &event);
    }
    let run = advance::advance(run, &mut context);
    let event = run.events.external(&events::names(&id).0, &id.guid).cloned().unwrap_or(event);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
    Ok(Reply::ExternalEvent(Box::new(event)))
}

/// Refuses an event that its run can never take. A run in ERROR can take it after a rescue.
///
/// # Errors
/// `NOT_FOUND` if there is no such run, and `FAILED_PRECONDITION` if it has ended for good.
fn require_open(run: Option<&Run>, id: &pb::WfRunId) -> Result<(), Rejection> {
    let text = |reason: &str| format!("The event was not sent: run {} {reason}.", key::path(id).join("_"));
    // A run that continues as new is deleted on the way, but its next generation will take the event.
    match run.filter(|run| !run.is_being_deleted() || run.history.renewal.is_some()) {
        None => Err(Rejection::not_found(text("does not exist"))),
        Some(run) if is_over(run) => {
            Err(Rejection::new(RejectionCode::FailedPrecondition, text("has ended")).because("RUN_ENDED", &[]))
        }
        Some(_) => Ok(()),
    }
}

fn missing(field: &str) -> Rejection {
    Rejection::invalid(format!("Missing required field {field}."))
}

fn wf_run_id(request: &pb::PutExternalEventRequest) -> Result<&pb::WfRunId, Rejection> {
    request.wf_run_id.as_ref().filter(|id| !id.id.is_empty()).ok_or_else(|| missing("wf_run_id"))
}

/// An event that has passed all checks.
pub(super) struct AcceptedEvent {
    definition: Arc<pb::ExternalEventDef>,
    id: pb::ExternalEventId,
    content: pb::VariableValue,
}

/// Makes all checks of an event for a run of the WfSpec `receiver`.
pub(super) fn accept(
    request: &pb::PutExternalEventRequest,
    state: &State,
    tenant: &str,
    receiver: Option<&Arc<CompiledWfSpec>>,
    version: MachineVersion,
) -> Result<AcceptedEvent, Rejection> {
    let wf_run_id = wf_run_id(request)?;
    let definition_id = request.external_event_def_id.as_ref().ok_or_else(|| missing("external_event_def_id"))?;
    let name = &definition_id.name;
    let definition = state
        .definitions
        .external_event_def(tenant, name)
        .ok_or_else(|| Rejection::invalid(format!("ExternalEventDef {name} does not exist.")))?;
    let id = pb::ExternalEventId {
        wf_run_id: Some(wf_run_id.clone()),
        external_event_def_id: Some(definition_id.clone()),
        guid: request.guid.clone().unwrap_or_default(),
    };
    if key::path(wf_run_id).iter().any(|id| id.contains('/')) {
        return Err(Rejection::invalid("The id of a WfRun must not contain '/'."));
    }
    require_depth(wf_run_id, version)?;
    let run_key = key::run(tenant, wf_run_id);
    if let Err(rejection) = check_new(state, &run_key, &id, request) {
        // If the only version that the run has had refuses the content, this request cannot repeat the stored event.
        // The caller then gets the error about the content instead (03/E-1760).
        let run = state.run(&run_key).filter(|run| run.wf_run.old_wf_spec_versions.is_empty());
        if let Some(run) = run.filter(|_| version.is_at_least(REPEATED_VALUE_CHECK)) {
            let content = request.content.clone().unwrap_or_default();
            let delivery = entrances::EventDelivery { has_run: true, definitions: &state.definitions, tenant };
            entrances::event(std::iter::once(&run.spec), name, content, None, delivery, version)?;
        }
        let is_other = run.is_some_and(|run| has_conflicting_content(state, run, request, version));
        return Err(if is_other { rejection.because("OTHER_CONTENT", &[]) } else { rejection });
    }
    let content = content(state, tenant, &definition, request.content.clone().unwrap_or_default(), receiver, version)?;
    Ok(AcceptedEvent { definition, id, content })
}

/// Returns whether a run has the event of a request with other content. Unlike the sender, this sees masked
/// values. A run that was migrated may have stored another form, so it is not compared.
///
/// # Errors
/// Those of [`content`].
pub(super) fn has_other_content(
    state: &State,
    run: &Run,
    request: &pb::PutExternalEventRequest,
    version: MachineVersion,
) -> Result<bool, Rejection> {
    differs(state, run, request, version, same_data)
}

/// Like [`has_other_content`], but only for members that both contents have. An absent one may stand for a default
/// that the server does not fill in, so the sender compares those (09/E-6314).
pub(super) fn has_conflicting_content(
    state: &State,
    run: &Run,
    request: &pb::PutExternalEventRequest,
    version: MachineVersion,
) -> bool {
    differs(state, run, request, version, same_common_data).unwrap_or(false)
}

fn differs(
    state: &State,
    run: &Run,
    request: &pb::PutExternalEventRequest,
    version: MachineVersion,
    is_same: fn(&pb::VariableValue, &pb::VariableValue) -> bool,
) -> Result<bool, Rejection> {
    let name = request.external_event_def_id.as_ref().map_or("", |id| id.name.as_str());
    let event = run.events.external(name, request.guid()).filter(|_| run.wf_run.old_wf_spec_versions.is_empty());
    let Some(stored) = event.and_then(|event| event.content.as_ref()) else { return Ok(false) };
    let Some(definition) = state.definitions.external_event_def(&run.tenant, name) else { return Ok(false) };
    let sent = request.content.clone().unwrap_or_default();
    let sent = content(state, &run.tenant, &definition, sent, Some(&run.spec), version)?;
    // An event from before machine version 22 was stored with its defaults.
    let claimed = |content| entrances::claimed_event(&run.spec, name, content, std::iter::empty(), version).content;
    let has_same_meaning = || is_same(&claimed(stored.clone()), &claimed(sent.clone()));
    Ok(!(is_same(stored, &sent) || version.is_at_least(DEFAULTS_AT_CLAIM) && has_same_meaning()))
}

fn check_new(
    state: &State,
    run_key: &[u8],
    id: &pb::ExternalEventId,
    request: &pb::PutExternalEventRequest,
) -> Result<(), Rejection> {
    let (definition, guid) = events::names(id);
    if guid.is_empty() || guid.contains('/') {
        return Err(Rejection::invalid(format!("The guid '{guid}' is empty or contains '/'.")));
    }
    if request.thread_run_number.is_some_and(|number| number < 0) {
        return Err(Rejection::invalid("thread_run_number must not be negative."));
    }
    if request.node_run_position.is_some_and(|position| position < 0) {
        return Err(Rejection::invalid("node_run_position must not be negative."));
    }
    let exists = state.record(run_key).is_some_and(|run| run.events.external(&definition, &guid).is_some());
    if exists {
        let id_text = id.wf_run_id.as_ref().map(|id| key::path(id).join("_")).unwrap_or_default();
        let text = format!("ExternalEvent {id_text}/{definition}/{guid} already exists.");
        return Err(Rejection::new(RejectionCode::AlreadyExists, text));
    }
    Ok(())
}

/// Returns the content as it is stored, checked against its type, if it has one (05/E-14, E-15, E-6402),
/// and against the schema of the `receiver`, or else of the versions that take such events (03/E-1243).
pub(super) fn content(
    state: &State,
    tenant: &str,
    definition: &pb::ExternalEventDef,
    content: pb::VariableValue,
    receiver: Option<&Arc<CompiledWfSpec>>,
    version: MachineVersion,
) -> Result<pb::VariableValue, Rejection> {
    let name = definition.id.as_ref().map_or("", |id| id.name.as_str());
    let bytes = prost::Message::encoded_len(&content);
    request_size::check("event", bytes, [(format_args!("The content of ExternalEvent {name}"), &content)])?;
    let definitions = state.definitions.of(tenant);
    let shared = definition.type_information.as_ref().and_then(|declared| declared.return_type.as_ref());
    let declared = match receiver {
        Some(spec) => event_types::for_run(spec, name, shared, version),
        None => event_types::for_any_run(state.definitions.event_receivers(tenant, name), name, shared, version),
    };
    let typed = declared.map(|declared| (declared, &definitions as &dyn value::StructDefs));
    let delivery = entrances::EventDelivery { has_run: receiver.is_some(), definitions: &state.definitions, tenant };
    let content = match receiver {
        Some(spec) => entrances::event(std::iter::once(spec), name, content, typed, delivery, version)?,
        None => {
            entrances::event(state.definitions.event_receivers(tenant, name), name, content, typed, delivery, version)?
        }
    };
    match declared {
        Some(declared) => value::ingress::accept(declared, content, &definitions)
            .map_err(|error| format!("Invalid type of content for ExternalEventDef {name}: {}", error.message)),
        None => value::ingress::accept_untyped(content, &definitions)
            .map_err(|error| format!("Content for ExternalEventDef {name} cannot be read: {}", error.message)),
    }
    .map_err(Rejection::invalid)
}
