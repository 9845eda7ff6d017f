//! Checks PutWfSpec (02 section 10) in the order of W-1; the first failing step determines the error.

use std::collections::BTreeMap;

use super::shape::{self, ReferencesByNode};
use super::view::WfSpecView;
use super::{DefinitionLookup, Reason, name, normalize, same, thread, timestamp, variables, version};
use crate::rejection::RejectionCode;
use crate::{Rejection, internal, pb};

/// Maximum number of nodes of a new WfSpec, in all of its threads. LittleHorse cannot store one with so many tasks.
pub const NODES_MAX: usize = 10_000;

/// Checks a WfSpec and returns the object for the response: the stored latest version if the request equals it (V-2),
/// otherwise the next version (V-1, V-3), created at `now_ms` (milliseconds since 1970). `seen` stays empty.
///
/// # Errors
/// `INVALID_ARGUMENT` naming thread and node (W-2); `ALREADY_EXISTS` or `FAILED_PRECONDITION` when `allowed_updates`
/// forbids the change (V-5).
pub fn put_wf_spec(
    request: pb::PutWfSpecRequest,
    definitions: &dyn DefinitionLookup,
    now_ms: i64,
) -> Result<internal::CheckedWfSpec, Rejection> {
    name::require("PutWfSpecRequest", &request.name)?;
    let allowed_updates = request.allowed_updates;
    let latest = definitions.wf_spec(&request.name, None, None);
    require_size(&request.thread_specs, latest.as_ref())?;
    let invalid = |reason: Reason| Rejection::invalid(format!("PutWfSpecRequest is invalid: {reason}"));
    let name = request.name.clone();
    let mut spec = check(request, definitions).map_err(invalid)?;
    spec.frozen_variables =
        version::frozen(&spec, latest.as_ref()).map_err(|reason| invalid(reason).because("FROZEN_VARIABLE", &[]))?;
    let is_breaking = latest.as_ref().is_some_and(|latest| version::is_breaking(&spec, latest, definitions));
    spec.id = Some(version::next(&name, latest.as_ref(), is_breaking));
    if let Some(parent) = &spec.parent_wf_spec {
        variables::find_parent(parent, definitions).map_err(invalid)?;
    }
    if let Some(stored) = latest {
        if equals(&spec, &stored) {
            return Ok(internal::CheckedWfSpec { wf_spec: Some(stored), unchanged: true, seen: Vec::new() });
        }
        require_allowed(allowed_updates, is_breaking)?;
    }
    spec.created_at = Some(timestamp(now_ms));
    Ok(internal::CheckedWfSpec { wf_spec: Some(spec), unchanged: false, seen: Vec::new() })
}

/// Rejects a WfSpec with too many nodes. A new version may have as many nodes as the latest stored version.
fn require_size(threads: &BTreeMap<String, pb::ThreadSpec>, latest: Option<&pb::WfSpec>) -> Result<(), Rejection> {
    let count = |threads: &BTreeMap<String, pb::ThreadSpec>| threads.values().map(|thread| thread.nodes.len()).sum();
    let nodes: usize = count(threads);
    if nodes <= latest.map_or(0, |latest| count(&latest.thread_specs)).max(NODES_MAX) {
        return Ok(());
    }
    Err(Rejection::invalid(format!(
        "PutWfSpecRequest is invalid: it has {nodes} nodes, and a WfSpec can have {NODES_MAX}: move some to child workflows"
    )))
}

/// Executes the checks that do not depend on earlier versions. Returns the WfSpec without its id and its time.
fn check(mut request: pb::PutWfSpecRequest, definitions: &dyn DefinitionLookup) -> Result<pb::WfSpec, Reason> {
    let references = shape::require_complete(&mut request.thread_specs)?;
    if !request.thread_specs.contains_key(&request.entrypoint_thread_name) {
        return Err(format!("unknown entrypoint thread {}", request.entrypoint_thread_name));
    }
    variables::normalize(&mut request.thread_specs, request.parent_wf_spec.as_ref(), definitions)?;
    variables::require_declared(&request.thread_specs, &references)?;
    normalize::normalize(&mut request.thread_specs, definitions)?;
    require_threads(&request, &references, definitions)?;
    let spec = pb::WfSpec {
        id: None,
        created_at: None,
        frozen_variables: Vec::new(),
        status: pb::MetadataStatus::Active as i32,
        thread_specs: request.thread_specs,
        entrypoint_thread_name: request.entrypoint_thread_name,
        retention_policy: request.retention_policy,
        migration: None,
        parent_wf_spec: request.parent_wf_spec,
    };
    crate::schema::Schemas::of(&spec).map_err(|reason| format!("its schemas cannot be read: {reason}"))?;
    Ok(spec)
}

fn require_threads(
    request: &pb::PutWfSpecRequest,
    references: &ReferencesByNode,
    definitions: &dyn DefinitionLookup,
) -> Result<(), Reason> {
    thread::require_all(&WfSpecView::new(&request.thread_specs, definitions), references)
}

/// Compares WfSpecs for idempotency (V-2), without version number, time and the order of the frozen variables.
fn equals(spec: &pb::WfSpec, stored: &pb::WfSpec) -> bool {
    let mut stored = stored.clone();
    stored.id = spec.id.clone();
    stored.created_at = spec.created_at;
    let mut frozen: Vec<Vec<u8>> = Vec::new();
    for variables in [&mut stored.frozen_variables, &mut spec.frozen_variables.clone()] {
        let mut encoded: Vec<Vec<u8>> =
            variables.drain(..).map(|variable| prost::Message::encode_to_vec(&variable)).collect();
        encoded.sort();
        frozen.push(encoded.concat());
    }
    frozen[0] == frozen[1] && same(&pb::WfSpec { frozen_variables: Vec::new(), ..spec.clone() }, &stored)
}

fn require_allowed(allowed_updates: i32, is_breaking: bool) -> Result<(), Rejection> {
    match pb::AllowedUpdateType::try_from(allowed_updates) {
        Ok(pb::AllowedUpdateType::AllUpdates) => Ok(()),
        Ok(pb::AllowedUpdateType::MinorRevisionUpdates) if is_breaking => {
            Err(Rejection::new(RejectionCode::FailedPrecondition, "The resulting WfSpec has a breaking change."))
        }
        Ok(pb::AllowedUpdateType::MinorRevisionUpdates) => Ok(()),
        Ok(pb::AllowedUpdateType::NoUpdates) => {
            Err(Rejection::new(RejectionCode::AlreadyExists, "WfSpec already exists."))
        }
        Err(_) => {
            Err(Rejection::invalid(format!("PutWfSpecRequest is invalid: unknown allowed_updates {allowed_updates}")))
        }
    }
}
