//! Converts a stored run or schedule to a row of a list. A run's row has the data that shows its purpose and progress.

use super::{
    get::public_variable,
    node_run::public_node_run,
    response_size::{ValueHolder, shorten_values},
    view::ReadView,
};
use crate::{
    MachineConfig, State, admin,
    command::scheduled_wf_run,
    internal::{RunHistory, RunRecord},
    pb::{self, LhStatus},
    run::{
        NodeRunRef,
        encoding::{large_values::LARGE_VALUE_BYTES, record},
        task_run_ref,
    },
    state::CorruptRecord,
};
use std::collections::BTreeMap;

/// A run in a list, with masks applied.
pub struct RunRow {
    /// The run.
    pub wf_run: pb::WfRun,
    /// Variables of thread 0.
    pub variables: Vec<pb::Variable>,
    /// Current NodeRuns of the ThreadRuns that have not completed; empty if the run has completed. In a run that has
    /// failed, the NodeRuns whose failures they have raised again come first (03/E-1003).
    pub node_runs: Vec<pb::NodeRun>,
    /// TaskRuns of these NodeRuns.
    pub task_runs: Vec<pb::TaskRun>,
}

/// Returns the row of a stored record; `None` if it is not that of a run.
///
/// # Errors
/// [`CorruptRecord`] if the record cannot be read.
pub fn row(stored: &[u8]) -> Result<Option<RunRow>, CorruptRecord> {
    let record = record::decode(stored)?;
    // A view needs a state, but an empty state is sufficient, because all data of a row is in the record.
    let state = State::new(MachineConfig { shard: 0, run_shards: 1 });
    let Some(view) = ReadView::of_record(&state, &record) else { return Ok(None) };
    let of_first = |variable: &&&pb::Variable| variable.id.as_ref().is_some_and(|id| id.thread_run_number == 0);
    let variables = view.variables.iter().filter(of_first);
    let variables = variables.map(|variable| short(public_variable((*variable).clone())));
    let is_open =
        |thread: &&pb::ThreadRun| view.wf_run.status() != LhStatus::Completed && thread.status() != LhStatus::Completed;
    let open = view.wf_run.thread_runs.iter().filter(is_open);
    let has_failed = matches!(view.wf_run.status(), LhStatus::Error | LhStatus::Exception);
    let current: BTreeMap<_, _> = open.map(|thread| (thread.number, NodeRunRef::current(thread))).collect();
    let failed = record.threads.iter().filter(|thread| has_failed && current.contains_key(&thread.number));
    let origins = failed.filter_map(|thread| {
        let origin = thread.origin.as_ref()?;
        Some(NodeRunRef::new(origin.thread_run_number.unwrap_or(thread.number), origin.position))
    });
    let origins = origins.filter(|origin| current.get(&origin.thread) != Some(origin));
    let places = origins.chain(current.values().copied());
    let nodes: Vec<_> = places.filter_map(|place| view.nodes.get(&place).copied()).collect();
    Ok(Some(RunRow {
        wf_run: short(view.public_wf_run()),
        variables: variables.collect(),
        node_runs: nodes.iter().map(|node| short(public_node_run(&view, (*node).clone()))).collect(),
        task_runs: nodes
            .iter()
            .flat_map(|node| task_run_ref::all(node).map(|task_run| short(view.public_task_run(task_run))))
            .collect(),
    }))
}

/// Returns the part of a stored record that a search may show: the id, version, status, times and key of the run, and
/// these variables of thread 0, with masks applied and in full length.
///
/// # Errors
/// [`CorruptRecord`] if the record cannot be read.
pub fn excerpt(stored: &[u8], names: &[String]) -> Result<RunRecord, CorruptRecord> {
    let record = record::decode(stored)?;
    let is_wanted = |id: &pb::VariableId| id.thread_run_number == 0 && names.contains(&id.name);
    let variables = record.variables.into_iter().filter(|variable| variable.id.as_ref().is_some_and(is_wanted));
    let pb::WfRun { id, wf_spec_id, status, start_time, end_time, .. } = record.wf_run.unwrap_or_default();
    Ok(RunRecord {
        wf_run: Some(pb::WfRun { id, wf_spec_id, status, start_time, end_time, ..Default::default() }),
        variables: variables.map(public_variable).collect(),
        spec_uid: record.spec_uid,
        history: record.history.map(|history| RunHistory {
            key: history.key,
            given_key: history.given_key,
            ..Default::default()
        }),
        ..Default::default()
    })
}

/// Shortens long values: a list has many rows.
fn short<M: ValueHolder>(object: M) -> M {
    shorten_values(object, LARGE_VALUE_BYTES)
}

/// Returns the row of a stored record; `None` if it is not that of a schedule.
///
/// # Errors
/// [`CorruptRecord`] if the record cannot be read.
pub fn schedule(stored: &[u8]) -> Result<Option<admin::Schedule>, CorruptRecord> {
    let record = record::decode(stored)?;
    Ok(record.schedule.as_ref().map(|schedule| scheduled_wf_run::details(schedule, &record.deadlines)))
}
