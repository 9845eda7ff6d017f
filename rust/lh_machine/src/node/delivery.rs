//! Executes the nodes by which a workflow starts an independent run, sends an event or replies to a request (03/E-1162
//! to E-1164). The first two send a message to the shard of their target, and wait for its answer.

use super::{NodeProgress, run_child_wf, throw_event};
use crate::{
    effects::PendingMessage,
    extensions,
    internal::{Delivery, NodeRequest, node_request::Target, receive_message::Message},
    key,
    pb::{self, variable_assignment::Source, variable_value::Value},
    placement,
    run::{
        NodeRunRef, Run,
        activation::renewal,
        failure,
        history::signed_values,
        scope::{RunScope, masking},
        timestamp,
        waits::events,
    },
    signatures::deployments,
    state::Context,
    trace,
    value::{self, VarSubError},
    version::DISTINCT_KEYS_AND_IDS,
};

fn has_mark(run: &Run, node_ref: NodeRunRef, mark: &str) -> bool {
    run.spec.is_resumable && run.node_of(node_ref).is_some_and(|node| extensions::has_mark(node, mark))
}

/// Executes the arrival at a RUN_CHILD_WF node, as its marks say.
pub(super) fn run_workflow(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::RunChildWfNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    match (has_mark(run, node_ref, extensions::DETACHED), has_mark(run, node_ref, extensions::RENEWING)) {
        (true, _) => start(run, node_ref, node, context),
        (_, true) => renewal::begin(run, node_ref, node, context),
        _ => run_child_wf::arrive(run, node_ref, node, context),
    }
}

/// Executes the arrival at a THROW_EVENT node, as its marks say.
pub(super) fn throw(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::ThrowEventNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    match (has_mark(run, node_ref, extensions::SENDING), has_mark(run, node_ref, extensions::REPLYING)) {
        (true, _) => send_event(run, node_ref, node, context),
        (_, true) => reply(run, node_ref, node, context),
        _ => throw_event::arrive(run, node_ref, node, context),
    }
}

/// Requests the start of the workflow of a RUN_CHILD_WF node, as a run without a parent.
fn start(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::RunChildWfNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let id = run_child_wf::child_id(run, node_ref, node, context).map_err(invalid)?.id;
    let target_shard = context.slots.route(&run.tenant, &id);
    let id = pb::WfRunId { id, parent_wf_run_id: None };
    let mut start = run_child_wf::command(run, node_ref, node, id.clone(), context)?;
    let request = start.request.get_or_insert_default();
    request.requires_same_inputs = run.history.has_single_effects && !run_child_wf::joins(node);
    let call =
        run_child_wf::call_digest(&request.wf_spec_name, node.child_id.as_ref().map(|_| &id), &request.variables);
    start.identity = crate::run::call_keys::next_key(run, call, context.machine_version);
    start.trace = trace::of_child(run, node_ref, context.now_ms).and_then(|it| it.context).map(Box::new);
    start.starter.clone_from(&run.history.starter);
    if let Some(starter) = &mut start.starter {
        // The person has not asked for this run, so it is none of their cases (06/E-9140).
        starter.is_person = false;
    }
    start.follows_signed_form = signed_values::follows_signed_form(run, &context.related_runs);
    if start.follows_signed_form {
        let spec = run_child_wf::spec(run, node_ref.thread, node, context)?;
        deployments::on_started(run, &id, &spec, context);
    }
    let request = NodeRequest { target: Some(Target::Start(start)), ..Default::default() };
    send(run, node_ref, target_shard, request, context);
    Ok(())
}

/// Sends the event of a THROW_EVENT node to a run, which is given as WF_RUN_ID, or to a correlation key.
fn send_event(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::ThrowEventNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let AddressedEvent { definition, address, content } = evaluate(run, node_ref, node, context).map_err(invalid)?;
    let (root, target) = match address {
        Value::WfRunId(id) => {
            // The receiver could not decode a message with a much deeper id.
            run_child_wf::require_depth(&id, context.machine_version)
                .map_err(|refused| invalid(VarSubError::new(refused.message)))?;
            (key::root_id(&id).to_owned(), Target::Run(id))
        }
        Value::Str(key) => (
            placement::correlation_root(&definition.name, &key),
            Target::Key(pb::CorrelatedEventId { key, external_event_def_id: Some(definition.clone()) }),
        ),
        _ => return Err(invalid(VarSubError::new("An event is sent to a WF_RUN_ID or to a STR."))),
    };
    let (event, content) = (Some(definition), Some(content));
    let is_by_id = context.machine_version.is_at_least(DISTINCT_KEYS_AND_IDS) && is_addressed_by_id(node);
    let request = NodeRequest { target: Some(target), event, content, is_by_id, ..Default::default() };
    send(run, node_ref, context.slots.route(&run.tenant, &root), request, context);
    Ok(())
}

/// Returns whether the content of a node says that its address is an id. Otherwise, it may be a key (03/E-1809).
fn is_addressed_by_id(node: &pb::ThrowEventNode) -> bool {
    let Some(Source::FormatString(call)) = node.content.as_ref().and_then(|it| it.source.as_ref()) else {
        return false;
    };
    let Some(Source::LiteralValue(name)) = call.format.as_ref().and_then(|it| it.source.as_ref()) else { return false };
    matches!(&name.value, Some(Value::Bytes(name)) if name == b"to-id")
}

/// Stores a reply as a claimed ExternalEvent of the run, under the guid at which the caller looks for it.
fn reply(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::ThrowEventNode,
    context: &Context<'_>,
) -> Result<(), pb::Failure> {
    let AddressedEvent { definition, address, content } = evaluate(run, node_ref, node, context).map_err(invalid)?;
    let guid = match address {
        Value::Str(guid) if !guid.is_empty() && !guid.contains('/') => guid,
        _ => return Err(invalid(VarSubError::new("The guid of a reply must be a STR without '/'."))),
    };
    if run.events.external(&definition.name, &guid).is_none() {
        let id = pb::ExternalEventId { wf_run_id: Some(run.id()), external_event_def_id: Some(definition), guid };
        let (id, created_at, content) = (Some(id), Some(timestamp(context.now_ms)), Some(content));
        let event = pb::ExternalEvent { id, created_at, content, claimed: true, ..Default::default() };
        events::post(run, event, &pb::ExternalEventDef::default());
    }
    Ok(())
}

/// The event of a THROW_EVENT node that goes to one receiver.
struct AddressedEvent {
    definition: pb::ExternalEventDefId,
    /// A run, a correlation key, or the guid of a reply.
    address: Value,
    content: pb::VariableValue,
}

/// Evaluates the two arguments of the node's content: the address and the content.
fn evaluate(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::ThrowEventNode,
    context: &Context<'_>,
) -> Result<AddressedEvent, VarSubError> {
    let missing = || VarSubError::new("The node needs an address and a content.");
    let Some(Source::FormatString(call)) = node.content.as_ref().and_then(|it| it.source.as_ref()) else {
        return Err(missing());
    };
    let [address, content] = call.args.as_slice() else { return Err(missing()) };
    let scope = RunScope::of(run, node_ref.thread, context);
    let address = value::resolve::resolve(address, &scope)?.value.ok_or_else(missing)?;
    let content = masking::evaluate_outgoing(content, &scope, value::mask::fields::note_mask)?;
    if matches!(content.value, Some(Value::WfRunId(_) | Value::Struct(_) | Value::Array(_) | Value::Map(_))) {
        return Err(VarSubError::new("The content of the event must be a scalar or JSON."));
    }
    value::check_named("The content of the event".to_owned(), &content).map_err(VarSubError::new)?;
    let name = node.event_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
    Ok(AddressedEvent { definition: pb::ExternalEventDefId { name }, address, content })
}

fn invalid(error: VarSubError) -> pb::Failure {
    failure::value_failure("VAR_SUB_ERROR", error)
}

fn send(run: &mut Run, node_ref: NodeRunRef, target_shard: u32, request: NodeRequest, context: &mut Context<'_>) {
    let guid = run_child_wf::generate_id(run, node_ref, context);
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        record.delivery = Some(Box::new(Delivery { guid: guid.clone(), ..Default::default() }));
    }
    let message = Message::NodeRequest(NodeRequest { sender: Some(run.node_run_id(node_ref)), guid, ..request });
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: run.tenant.to_string(), message });
}

/// Returns the progress of a node until its target has accepted the request.
pub(super) fn progress(delivery: &Delivery) -> Option<NodeProgress> {
    match &delivery.refusal {
        Some(refusal) => Some(NodeProgress::Failed(failure::technical("CHILD_FAILURE", refusal.clone()))),
        None => (!delivery.is_answered).then_some(NodeProgress::Waiting),
    }
}
