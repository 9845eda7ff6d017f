//! Determines which objects of a run have changed, and records masked snapshots of them (07/T-3, T-9).

use std::collections::BTreeMap;

use super::{CommandChanges, PreviousRun};
use crate::{
    MachineVersion, Stamp, State,
    internal::{
        NodeRecord,
        changes::{Change, change::Record},
    },
    key,
    node::task,
    pb::{self, WfRunVariableAccessLevel::PrivateVar, output_topic_record::Payload},
    read::{
        events::{public_correlated_event, public_external_event, spec_of},
        public_variable, public_wf_run,
    },
    run::{
        Run, TaskRunRef,
        scope::masking::{self, public_user_task},
        task_run_ref,
        waits::events::workflow_event_def_name,
    },
    value::mask,
};

/// The objects of a run that a command has touched, in their current and their previous state.
pub(super) struct RunChanges {
    nodes: Vec<(Box<NodeRecord>, Option<Box<NodeRecord>>)>,
    variables: Vec<pb::Variable>,
    events: Vec<pb::ExternalEvent>,
}

impl RunChanges {
    /// Takes the changes that the run has tracked. `spilled` are NodeRuns that were not in its record.
    pub fn of(run: &mut Run, spilled: &BTreeMap<Vec<u8>, NodeRecord>) -> Self {
        let (nodes, variables) = (run.nodes.take_previous(), run.variables.take_previous());
        // A run that did not track changes is new.
        let nodes = nodes.unwrap_or_else(|| run.nodes.keys().map(|node_ref| (*node_ref, None)).collect());
        let variables = variables.unwrap_or_else(|| run.variables.keys().map(|at| (at.clone(), None)).collect());
        let nodes = nodes.into_iter().filter_map(|(node_ref, previous)| {
            let spilled = || spilled.get(&run.node_key(node_ref)).cloned().map(Box::new);
            Some((run.nodes.get(&node_ref)?.clone(), previous.or_else(spilled)))
        });
        let variables = variables.into_iter().filter_map(|(at, previous)| {
            let is_private = run.spec_of(at.thread).access_level(&at.name).is_none_or(|level| level == PrivateVar);
            let variable = run.variables.get(&at).filter(|_| !is_private)?;
            previous.is_none_or(|previous| previous.value != variable.value).then(|| variable.clone())
        });
        let (nodes, variables) = (nodes.collect(), variables.collect());
        Self { nodes, variables, events: run.events.take_changed() }
    }

    /// Records these changes, and that of the run itself.
    pub fn record(self, run: &Run, previous: &PreviousRun, stamp: &Stamp, changes: &mut CommandChanges) {
        let now_ms = stamp.now_ms;
        let root = run.wf_run.id.as_ref().map_or("", key::root_id);
        if !run.is_auxiliary() && previous.status != Some(run.wf_run.status) {
            changes.add(root, now_ms, Payload::WfRun(public_wf_run(run, MachineVersion::from_stamp(stamp))));
        }
        for (node, previous) in &self.nodes {
            record_node_run(root, node, previous.as_deref(), now_ms, changes);
        }
        for variable in self.variables {
            changes.add(root, now_ms, Payload::Variable(public_variable(variable)));
        }
        for event in self.events {
            changes.add(root, now_ms, Payload::ExternalEvent(event));
        }
        let is_new = |id: &pb::WorkflowEventId| {
            id.number >= previous.workflow_event_counts.get(workflow_event_def_name(id)).copied().unwrap_or(0)
        };
        for event in run.events.workflow_events().filter(|event| event.id.as_ref().is_some_and(is_new)) {
            changes.add(root, now_ms, Payload::WorkflowEvent(event.clone()));
        }
        let correlated = run.kind.correlation().and_then(|correlation| correlation.event.as_ref());
        if let Some(event) = correlated.filter(|event| previous.correlated.as_ref() != Some(event)) {
            let correlation_key = event.id.as_ref().map_or("", |id| &id.key);
            changes.add(correlation_key, now_ms, Payload::CorrelatedEvent(event.clone()));
        }
    }
}

fn record_node_run(
    root: &str,
    node: &NodeRecord,
    previous: Option<&NodeRecord>,
    now_ms: i64,
    changes: &mut CommandChanges,
) {
    for task_run in task_run_ref::all(node) {
        let mut before = previous.into_iter().flat_map(task_run_ref::all);
        if !before.any(|before| before == task_run) {
            changes.add(root, now_ms, Payload::TaskRun(task::masked_task_run(task_run.clone())));
        }
    }
    if let Some(user_task_run) = &node.user_task_run
        && previous.and_then(|previous| previous.user_task_run.as_ref()) != Some(user_task_run)
    {
        let task = public_user_task((**user_task_run).clone(), node.has_masked_answer);
        changes.add(root, now_ms, Payload::UserTaskRun(task));
    }
}

/// Masks the content of an event in a change.
pub(super) fn mask_event(state: &State, tenant: &str, change: &mut Change) {
    let Some(Record::Execution(record)) = &mut change.record else { return };
    match &mut record.payload {
        Some(Payload::ExternalEvent(event)) => {
            let id = event.id.as_ref().and_then(|id| id.wf_run_id.as_ref());
            let spec = id.and_then(|id| state.record(&key::run(tenant, id))).and_then(spec_of);
            *event = public_external_event(&state.definitions, tenant, spec, std::mem::take(event));
        }
        Some(Payload::CorrelatedEvent(event)) => {
            *event = public_correlated_event(&state.definitions, tenant, std::mem::take(event));
        }
        _ => {}
    }
}

/// Returns the checkpoint, without the value if the output of its task is masked.
pub(super) fn masked_checkpoint(state: &State, tenant: &str, checkpoint: &pb::Checkpoint) -> pb::Checkpoint {
    let is_masked = || {
        let task_run = checkpoint.id.as_ref()?.task_run.as_ref()?;
        let at = TaskRunRef::parse(&task_run.task_guid)?;
        let run = state.run(&key::run(tenant, task_run.wf_run_id.as_ref()?))?;
        Some(task::is_masked(at.find_state(run.nodes.get(&at.node_run)?)?))
    };
    let mut checkpoint = checkpoint.clone();
    // Without the task, it is unknown whether the value is masked: it is hidden.
    if is_masked().unwrap_or(true) {
        masking::mask_checkpoint(&mut checkpoint);
    }
    checkpoint.value.iter_mut().filter(|value| mask::has_noted_secrets(value)).for_each(mask::mask_structs);
    checkpoint
}
