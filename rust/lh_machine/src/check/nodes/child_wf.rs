//! Checks RUN_CHILD_WF and WAIT_FOR_CHILD_WF nodes (X-32..X-34, K-2).

use std::collections::BTreeMap;

use pb::node::Node as Kind;
use pb::run_child_wf_node::WfSpec as Which;

use super::super::static_type::{self, StaticType};
use super::super::view::{Inputs, StartTarget, ThreadSpecView, WfSpecView};
use super::super::{DefinitionLookup, Reason, assign, thread};
use super::threads;
use crate::{pb, value};

/// Version number with which a registration refers to the latest major version.
const LATEST: i32 = -1;

/// Major versions that this request has already pinned, by name and requested version. A WfSpec is loaded once, not for
/// each node that starts it.
pub(in super::super) type PinnedVersions = BTreeMap<(String, i32), i32>;

/// Pins the major version of a static child, whose WfSpec the node names directly: "latest" becomes a number (W-5).
pub(super) fn normalize(
    node: &mut pb::RunChildWfNode,
    definitions: &dyn DefinitionLookup,
    pinned: &mut PinnedVersions,
) -> Result<(), Reason> {
    match &node.wf_spec {
        None => Err("A valid WfSpec name must be specified".to_owned()),
        Some(Which::WfSpecName(name)) if name.is_empty() => Err("A valid WfSpec name must be specified".to_owned()),
        Some(Which::WfSpecVar(_)) => Ok(()),
        Some(Which::WfSpecName(name)) => {
            let requested = (name.clone(), node.major_version);
            if let Some(major_version) = pinned.get(&requested) {
                node.major_version = *major_version;
                return Ok(());
            }
            let spec = find(name, node.major_version, definitions)?;
            node.major_version = spec.id.map_or(node.major_version, |id| id.major_version);
            pinned.insert(requested, node.major_version);
            Ok(())
        }
    }
}

/// Checks the child's name and inputs.
pub(super) fn require_run(view: &ThreadSpecView<'_>, node: &pb::RunChildWfNode) -> Result<(), Reason> {
    let text = value::types::primitive(pb::VariableType::Str);
    if let Some(child_id) = &node.child_id {
        assign::require(view, child_id, &text).map_err(|reason| format!("child_id invalid: {reason}"))?;
    }
    match &node.wf_spec {
        None => Err("A valid WfSpec name must be specified".to_owned()),
        Some(Which::WfSpecName(name)) => {
            let inputs = view.spec.inputs(StartTarget::WfSpec(name.clone(), node.major_version), || {
                let spec = find(name, node.major_version, view.definitions())?;
                let entrypoint = spec.thread_specs.get(&spec.entrypoint_thread_name);
                let is_python = crate::extensions::is_resumable(&spec);
                entrypoint
                    .map(|it| Inputs { is_python, ..Inputs::of(it) })
                    .ok_or_else(|| format!("WfSpec {name} has no entrypoint thread"))
            })?;
            threads::require_inputs(view, &node.inputs, &inputs, false)
        }
        Some(Which::WfSpecVar(name)) => {
            assign::require(view, name, &text)
                .map_err(|reason| format!("Only STR variables are valid as WfSpec name: {reason}"))?;
            node.inputs.values().try_for_each(|input| static_type::of(view, input).map(drop))
        }
    }
}

/// Checks the node that starts the child, and that the expression can be a WfRunId.
pub(super) fn require_wait(view: &ThreadSpecView<'_>, node: &pb::WaitForChildWfNode) -> Result<(), Reason> {
    let source_name = &node.child_wf_run_source_node;
    let Some(source) = view.thread.nodes.get(source_name) else {
        return Err(format!("Source node {source_name} does not exist in threadSpec {}", view.name));
    };
    if !matches!(source.node, Some(Kind::RunChildWf(_))) {
        return Err(format!("Source node {source_name} is not of type RunChildWf"));
    }
    let id = node.child_wf_run_id.as_ref().ok_or("missing child_wf_run_id")?;
    assign::require(view, id, &value::types::primitive(pb::VariableType::WfRunId))
        .map_err(|reason| format!("child_wf_run_id can't resolve to WF_RUN_ID: {reason}"))
}

/// Returns the output type of a static child's entrypoint (T-9), or `None` if it is unknown.
pub(super) fn output_type(view: &ThreadSpecView<'_>, node: &pb::WaitForChildWfNode) -> StaticType {
    // Only one level is followed, because WfSpecs can refer to each other in a cycle.
    if view.spec.is_child {
        return None;
    }
    let source = view.thread.nodes.get(&node.child_wf_run_source_node)?;
    let Some(Kind::RunChildWf(run)) = &source.node else { return None };
    let Some(Which::WfSpecName(name)) = &run.wf_spec else { return None };
    view.spec.child_output(name, run.major_version, || {
        let spec = find(name, run.major_version, view.definitions()).ok()?;
        let child = WfSpecView::of_child(&spec.thread_specs, view.definitions());
        let entrypoint = spec.thread_specs.get(&spec.entrypoint_thread_name)?;
        // A child whose definitions have been deleted still has an output, of unknown type.
        thread::output(&child.thread(&spec.entrypoint_thread_name, entrypoint)).ok()?.known()
    })
}

fn find(name: &str, major_version: i32, definitions: &dyn DefinitionLookup) -> Result<pb::WfSpec, Reason> {
    let major = (major_version != LATEST).then_some(major_version);
    let missing = || format!("Could not find WfSpec {name} with major version {major_version}");
    definitions.wf_spec(name, major, None).ok_or_else(missing)
}
