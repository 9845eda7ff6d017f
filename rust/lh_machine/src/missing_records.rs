//! Determines which records must be in memory before a command is applied.

use crate::{
    Command, State, command,
    internal::ChildRun,
    key, pb,
    run::{NodeRunRef, Run, TaskRunRef},
};

/// Returns the keys of records that `command` accesses and that the state does not have. The shard fetches them (from
/// the set being flushed, else from the store), calls [`State::insert`], and calls this function again, because the
/// contents of a run determine which other records are needed.
///
/// `claims_before` is the number of claims of the same queue that precede this command in its batch.
pub fn missing_records(state: &State, command: &Command, claims_before: usize) -> Vec<Vec<u8>> {
    let Some(kind) = &command.kind else { return Vec::new() };
    let mut keys = command::behavior(kind).records(state, &command.tenant, claims_before);
    // Events that were posted in advance to a run's future children are needed too. Other keys yield nothing here.
    let early_events: Vec<_> = keys.iter().flat_map(|key| state.early_event_keys(key)).collect();
    keys.extend(early_events);
    keys.retain(|key| !state.is_known(key));
    keys
}

/// Inserts all records that a command needs, for callers that may block. `read` returns the value of each key.
///
/// # Errors
/// Those of `read`, or why a record cannot be used.
pub fn load_records(
    state: &mut State,
    command: &Command,
    mut read: impl FnMut(&[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>, String>,
) -> Result<(), String> {
    let mut keys = missing_records(state, command, 0);
    while !keys.is_empty() {
        for (key, value) in keys.iter().zip(read(&keys)?) {
            state.insert(key, value.as_deref()).map_err(|corrupt| corrupt.0)?;
        }
        let loaded = std::mem::replace(&mut keys, missing_records(state, command, 0));
        if loaded == keys {
            return Err(format!("the record {} is still missing after it was read", keys[0].escape_ascii()));
        }
    }
    Ok(())
}

/// Returns the key of the run of a TaskRun.
pub(crate) fn run_record(tenant: &str, task_run_id: Option<&pb::TaskRunId>) -> Option<Vec<u8>> {
    Some(key::run(tenant, task_run_id?.wf_run_id.as_ref()?))
}

/// Returns the keys of a run and of all of its ancestors: a change of a child can advance them (03/E-484, E-805).
pub(crate) fn ancestor_records(tenant: &str, id: Option<&pb::WfRunId>) -> Vec<Vec<u8>> {
    let mut keys = Vec::with_capacity(1);
    let mut at = id;
    while let Some(id) = at {
        keys.push(key::run(tenant, id));
        at = id.parent_wf_run_id.as_deref();
    }
    keys
}

/// Returns the keys of a run, of its ancestors, and of its descendants as far as the runs in memory name them.
pub(crate) fn family_records(state: &State, tenant: &str, id: Option<&pb::WfRunId>) -> Vec<Vec<u8>> {
    let mut keys = ancestor_records(tenant, id);
    keys.extend(id.into_iter().flat_map(|id| descendants(state, tenant, id)).map(|id| key::run(tenant, &id)));
    keys
}

/// Returns the ids below a run, parents before their children. Some may be those of deleted runs.
pub(crate) fn descendants(state: &State, tenant: &str, id: &pb::WfRunId) -> Vec<pb::WfRunId> {
    let mut found = Vec::new();
    let mut parents = vec![(id.clone(), children(state, tenant, id))];
    while let Some((parent, children)) = parents.pop() {
        for child in children {
            let id = pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(parent.clone())) };
            let below: Vec<&ChildRun> = match state.run(&key::run(tenant, &id)) {
                Some(run) => run.children.values().collect(),
                None => child.children.iter().collect(),
            };
            if !below.is_empty() {
                parents.push((id.clone(), below));
            }
            found.push(id);
        }
    }
    found
}

/// Returns the children of a run. The children of a deleted run count as well: an earlier command of the batch may
/// start a run with its id, which adopts them (03/E-485).
fn children<'a>(state: &'a State, tenant: &str, id: &pb::WfRunId) -> Vec<&'a ChildRun> {
    let run_key = key::run(tenant, id);
    match id.parent_wf_run_id.as_deref().filter(|_| !state.has_run(&run_key)) {
        Some(parent) => {
            let deleted = children(state, tenant, parent).into_iter().find(|child| child.id == id.id);
            deleted.into_iter().flat_map(|child| &child.children).collect()
        }
        None => state.children(&run_key).into_iter().flat_map(|children| children.values()).collect(),
    }
}

/// Returns the key of a NodeRun's own record; `None` while the NodeRun is in the record of its run.
pub(crate) fn spilled_node_record(run: Option<&Run>, node_ref: NodeRunRef) -> Option<Vec<u8>> {
    run.filter(|run| run.has_spilled(node_ref)).map(|run| run.node_key(node_ref))
}

/// Returns the key of the record of a task's NodeRun; `None` while the NodeRun is in the record of its run.
pub(crate) fn spilled_task(state: &State, run_key: Option<&Vec<u8>>, id: Option<&pb::TaskRunId>) -> Option<Vec<u8>> {
    spilled_node_record(state.run(run_key?), TaskRunRef::parse(&id?.task_guid)?.node_run)
}
