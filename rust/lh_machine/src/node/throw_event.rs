//! Executes THROW_EVENT nodes: they create a WorkflowEvent on arrival (03/E-464, spec 05 section 7.1).

use crate::{
    pb::{self, node_run::NodeType},
    run::{
        NodeRunRef, Run, failure,
        scope::{RunScope, masking},
        waits::events,
    },
    state::{Context, RECORD_BYTES_MAX},
    value::{self, VarSubError},
    version::LARGE_VALUES,
};

/// Creates the event. If its content cannot be evaluated, the NodeRun gets the id, but no event is created (05/E-60).
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::ThrowEventNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let definition = node.event_def_id.as_ref().map_or("", |id| id.name.as_str());
    let id = events::next_workflow_event_id(run, definition);
    if let Some(NodeType::ThrowEvent(throwing)) = run.node_run_mut(node_ref).and_then(|it| it.node_type.as_mut()) {
        throwing.workflow_event_id = Some(id.clone());
    }
    let content = content(run, node_ref, definition, node, context)
        .map_err(|error| failure::value_failure("VAR_SUB_ERROR", error))?;
    events::throw(run, node_ref, id, content, context);
    Ok(())
}

/// Evaluates the content. If it has the declared type, its element types are set; otherwise it is unchanged
/// (05/E-58, E-61).
fn content(
    run: &Run,
    node_ref: NodeRunRef,
    definition: &str,
    node: &pb::ThrowEventNode,
    context: &Context<'_>,
) -> Result<pb::VariableValue, VarSubError> {
    let Some(assignment) = &node.content else { return Ok(pb::VariableValue::default()) };
    // No worker reads a WorkflowEvent, so its secrets are not even stored.
    let scope = RunScope::of(run, node_ref.thread, context);
    let content = masking::evaluate_outgoing(assignment, &scope, value::mask::apply)?;
    let content = value::type_notes::accept(content);
    let bytes = prost::Message::encoded_len(&content);
    if bytes > RECORD_BYTES_MAX && context.machine_version.is_before(LARGE_VALUES) {
        let text = format!("RESOURCE_EXHAUSTED: the event would have {bytes} bytes, the limit is {RECORD_BYTES_MAX}.");
        return Err(VarSubError::new(text));
    }
    value::check_bytes(bytes).map_err(|error| error.at(format!("Content of WorkflowEvent {definition}")))?;
    let event_def = context.definitions.workflow_event_def(&run.tenant, definition);
    let declared = event_def.and_then(|event_def| event_def.content_type.clone()?.return_type);
    Ok(match declared {
        Some(declared) => {
            let definitions = context.definitions.of(&run.tenant);
            value::ingress::accept(&declared, content.clone(), &definitions).unwrap_or(content)
        }
        None => content,
    })
}
