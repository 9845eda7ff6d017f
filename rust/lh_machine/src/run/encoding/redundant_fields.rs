//! Omits the data from the record of a run that can be derived from the rest of the record.
//!
//! In the contract's messages, every NodeRun, TaskRun and Variable repeats the ids of its run and its WfSpec. A *short*
//! record stores these ids only once, and also omits what a TaskRun repeats of its NodeRun. A decoder recognises a
//! shortened NodeRun or Variable by its missing run id. An object is stored in full if any of that data differs, as
//! after a migration.

use crate::{
    internal::{NodeRecord, RunRecord},
    pb::{self, node_run::NodeType, task_run_source::TaskRunSource as Source},
};

/// Ids that the objects of a run have in common.
#[derive(Clone, Copy, Debug)]
pub struct SharedIds<'a> {
    run: &'a pb::WfRunId,
    spec: &'a pb::WfSpecId,
}

impl<'a> SharedIds<'a> {
    /// Returns the ids of a run; `None` if the record is not that of a run.
    pub fn of(wf_run: &'a pb::WfRun) -> Option<Self> {
        Some(Self { run: wf_run.id.as_ref()?, spec: wf_run.wf_spec_id.as_ref()? })
    }
}

/// Data that was omitted from a NodeRun.
#[derive(Debug)]
pub struct OmittedFromNode {
    run: Option<pb::WfRunId>,
    spec: Option<pb::WfSpecId>,
    task: Option<OmittedFromTask>,
}

#[derive(Debug)]
struct OmittedFromTask {
    id: Option<pb::TaskRunId>,
    run: Option<pb::WfRunId>,
    source: Option<pb::TaskRunSource>,
}

/// Removes the derivable data of a NodeRun. [`restore_node`] must restore it. `None` = the NodeRun stays complete.
pub fn omit_from_node(record: &mut NodeRecord, shared_ids: SharedIds<'_>) -> Option<OmittedFromNode> {
    let node_run = record.node_run.as_mut()?;
    let is_common = |id: &pb::NodeRunId| id.wf_run_id.as_ref() == Some(shared_ids.run);
    if !node_run.id.as_ref().is_some_and(is_common) || node_run.wf_spec_id.as_ref() != Some(shared_ids.spec) {
        return None;
    }
    let task = match &mut record.task_run {
        None => None,
        Some(task_run) if is_derivable(task_run, node_run, shared_ids) => Some(omit_from_task(task_run, node_run)?),
        Some(_) => return None,
    };
    let run = node_run.id.as_mut()?.wf_run_id.take();
    Some(OmittedFromNode { run, spec: node_run.wf_spec_id.take(), task })
}

/// Returns whether all data that would be omitted from a TaskRun follows from its NodeRun.
fn is_derivable(task_run: &pb::TaskRun, node_run: &pb::NodeRun, shared_ids: SharedIds<'_>) -> bool {
    let Some(NodeType::Task(task)) = &node_run.node_type else { return false };
    let Some(pb::TaskRunSource { task_run_source: Some(Source::TaskNode(source)), wf_spec_id }) = &task_run.source
    else {
        return false;
    };
    let first = task_run.attempts.first().and_then(|first| first.schedule_time);
    task_run.id.as_ref().is_some_and(|id| id.wf_run_id.as_ref() == Some(shared_ids.run))
        && task.task_run_id == task_run.id
        && source.node_run_id == node_run.id
        && wf_spec_id.as_ref() == Some(shared_ids.spec)
        && node_run.arrival_time.is_some()
        && [task_run.scheduled_at, first] == [node_run.arrival_time; 2]
}

fn omit_from_task(task_run: &mut pb::TaskRun, node_run: &mut pb::NodeRun) -> Option<OmittedFromTask> {
    let Some(NodeType::Task(task)) = &mut node_run.node_type else { return None };
    let (id, run) = (task.task_run_id.take(), task_run.id.as_mut()?.wf_run_id.take());
    task_run.scheduled_at = None;
    task_run.attempts.first_mut()?.schedule_time = None;
    Some(OmittedFromTask { id, run, source: task_run.source.take() })
}

/// Restores the data that [`omit_from_node`] has removed.
pub fn restore_node(record: &mut NodeRecord, omitted: OmittedFromNode) {
    let Some(node_run) = &mut record.node_run else { return };
    node_run.wf_spec_id = omitted.spec;
    if let Some(id) = &mut node_run.id {
        id.wf_run_id = omitted.run;
    }
    let Some((task_run, OmittedFromTask { id, run, source })) = record.task_run.as_mut().zip(omitted.task) else {
        return;
    };
    if let Some(id) = &mut task_run.id {
        id.wf_run_id = run;
    }
    if let Some(NodeType::Task(task)) = &mut node_run.node_type {
        task.task_run_id = id;
    }
    task_run.source = source;
    set_times(task_run, node_run);
}

fn set_times(task_run: &mut pb::TaskRun, node_run: &pb::NodeRun) {
    task_run.scheduled_at = node_run.arrival_time;
    if let Some(first) = task_run.attempts.first_mut() {
        first.schedule_time = node_run.arrival_time;
    }
}

/// Removes the derivable data of a Variable. `None` = the Variable stays complete.
pub fn omit_from_variable(
    variable: &mut pb::Variable,
    shared_ids: SharedIds<'_>,
) -> Option<(pb::WfRunId, pb::WfSpecId)> {
    let id = variable.id.as_mut()?;
    if id.wf_run_id.as_ref() != Some(shared_ids.run) || variable.wf_spec_id.as_ref() != Some(shared_ids.spec) {
        return None;
    }
    id.wf_run_id.take().zip(variable.wf_spec_id.take())
}

/// Restores the data that [`omit_from_variable`] has removed.
pub fn restore_variable(variable: &mut pb::Variable, (run, spec): (pb::WfRunId, pb::WfSpecId)) {
    if let Some(id) = &mut variable.id {
        id.wf_run_id = Some(run);
    }
    variable.wf_spec_id = Some(spec);
}

/// Restores the omitted data of all short objects in a record.
pub fn restore_all(record: &mut RunRecord) {
    let Some(shared_ids) = record.wf_run.as_ref().and_then(SharedIds::of) else { return };
    for node in &mut record.nodes {
        if node.node_run.as_ref().and_then(|node_run| node_run.id.as_ref()).is_some_and(|id| id.wf_run_id.is_none()) {
            restore_short_node(node, shared_ids);
        }
    }
    for variable in &mut record.variables {
        if variable.id.as_ref().is_some_and(|id| id.wf_run_id.is_none()) {
            restore_variable(variable, (shared_ids.run.clone(), shared_ids.spec.clone()));
        }
    }
}

fn restore_short_node(node: &mut NodeRecord, shared_ids: SharedIds<'_>) {
    let (run, spec) = (Some(shared_ids.run.clone()), Some(shared_ids.spec.clone()));
    let node_run_id = node.node_run.as_ref().and_then(|node_run| node_run.id.clone()).unwrap_or_default();
    let task = node.task_run.as_ref().map(|task_run| {
        let task_node =
            pb::TaskNodeReference { node_run_id: Some(pb::NodeRunId { wf_run_id: run.clone(), ..node_run_id }) };
        let guid = task_run.id.as_ref().map(|id| id.task_guid.clone()).unwrap_or_default();
        OmittedFromTask {
            id: Some(pb::TaskRunId { wf_run_id: run.clone(), task_guid: guid }),
            run: run.clone(),
            source: Some(pb::TaskRunSource {
                task_run_source: Some(Source::TaskNode(task_node)),
                wf_spec_id: spec.clone(),
            }),
        }
    });
    restore_node(node, OmittedFromNode { run, spec, task });
}
