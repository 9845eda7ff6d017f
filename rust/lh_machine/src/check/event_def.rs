//! Checks PutExternalEventDef and PutWorkflowEventDef (02 sections 6 and 7).

use super::{DefinitionLookup, name, same, timestamp, types};
use crate::rejection::RejectionCode;
use crate::{Rejection, pb, value};

/// Checks an ExternalEventDef (EE-1) and returns the object for the response: the stored definition if nothing changed,
/// otherwise a definition that replaces it (EE-2), created at `now_ms` (milliseconds since 1970).
///
/// # Errors
/// `INVALID_ARGUMENT` for an invalid name or type.
pub fn put_external_event_def(
    request: pb::PutExternalEventDefRequest,
    definitions: &dyn DefinitionLookup,
    now_ms: i64,
) -> Result<pb::ExternalEventDef, Rejection> {
    name::require_event("PutExternalEventDefRequest", &request.name)?;
    let mut type_information = request.content_type;
    if let Some(content) = &mut type_information {
        types::normalize_return_type(content, definitions)
            .map_err(|reason| Rejection::invalid(format!("PutExternalEventDefRequest is invalid: {reason}")))?;
    }
    let stored = definitions.external_event_def(&request.name);
    let normal = pb::ExternalEventDef {
        id: Some(pb::ExternalEventDefId { name: request.name }),
        created_at: Some(timestamp(now_ms)),
        retention_policy: Some(request.retention_policy.unwrap_or_default()),
        type_information,
        correlated_event_config: request.correlated_event_config,
    };
    match stored {
        Some(stored) if same(&pb::ExternalEventDef { created_at: stored.created_at, ..normal.clone() }, &stored) => {
            Ok(stored)
        }
        _ => Ok(normal),
    }
}

/// Checks a WorkflowEventDef (WE-1, N-2) and returns the object for the response: the stored one if its content type is
/// equal, otherwise a new one created at `now_ms` (milliseconds since 1970).
///
/// # Errors
/// `INVALID_ARGUMENT` for an invalid name or type; `ALREADY_EXISTS` if the name has another content type.
pub fn put_workflow_event_def(
    request: pb::PutWorkflowEventDefRequest,
    definitions: &dyn DefinitionLookup,
    now_ms: i64,
) -> Result<pb::WorkflowEventDef, Rejection> {
    if request.name.is_empty() || request.name.contains('/') {
        let message =
            format!("PutWorkflowEventDefRequest is invalid: name '{}' is empty or contains '/'", request.name);
        return Err(Rejection::invalid(message));
    }
    let requested = request.content_type.unwrap_or_default();
    let mut content = requested.clone();
    types::normalize_return_type(&mut content, definitions)
        .map_err(|reason| Rejection::invalid(format!("PutWorkflowEventDefRequest is invalid: {reason}")))?;
    let Some(stored) = definitions.workflow_event_def(&request.name) else {
        return Ok(pb::WorkflowEventDef {
            id: Some(pb::WorkflowEventDefId { name: request.name }),
            created_at: Some(timestamp(now_ms)),
            content_type: Some(content),
        });
    };
    // A repeated request for the "latest" version of a StructDef must stay valid after that StructDef has changed. So
    // the request is also compared with the versions of the stored definition filled in.
    let mut pinned = requested;
    types::adopt_return_pins(&mut pinned, stored.content_type.as_ref());
    if equals(&content, stored.content_type.as_ref()) || equals(&pinned, stored.content_type.as_ref()) {
        return Ok(stored);
    }
    let message = format!("WorkflowEventDef [{}] already exists with different type!", request.name);
    Err(Rejection::new(RejectionCode::AlreadyExists, message))
}

/// Compares content types (T-6); void equals void.
fn equals(requested: &pb::ReturnType, stored: Option<&pb::ReturnType>) -> bool {
    match (&requested.return_type, stored.and_then(|stored| stored.return_type.as_ref())) {
        (Some(requested), Some(stored)) => value::types::equal(requested, stored),
        (None, None) => true,
        _ => false,
    }
}
