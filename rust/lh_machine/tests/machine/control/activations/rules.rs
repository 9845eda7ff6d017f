//! Checks the rules of resumable runs, by public reads only.

use std::collections::{BTreeMap, BTreeSet};

use lh_machine::{
    Read, key,
    pb::{self, LhStatus, TaskStatus, task_attempt, task_run_source::TaskRunSource, variable_value::Value},
};
use lh_scripted::{TaskInputs, definitions::ACTIVATION_TASK};

use super::{ScriptScenario, operators::is_stopped};
use crate::control::{
    client::milliseconds,
    model::{Checked, require},
};

/// What is known about a run.
#[derive(Default)]
pub struct RunFacts {
    pub id: pb::WfRunId,
    /// A rerun has TaskRuns and results of its origin.
    pub is_rerun: bool,
    pub is_cancelled: bool,
    /// Time and value of each correction of its input. The values ascend.
    pub corrections: Vec<(i64, i64)>,
    /// Number of its rescues after tasks have stopped failing.
    pub last_rescues: usize,
    /// The times of the commands that it has accepted as a failed run. Each withdraws a pending replay (03/E-3001).
    pub repair_times: Vec<i64>,
    /// The accepted results of its tasks, by their places in the script.
    results: BTreeMap<i64, String>,
    /// Guids of the activations that workers have claimed. Any other one that has succeeded was an early one.
    claimed_activations: BTreeSet<String>,
}

impl RunFacts {
    pub fn name(&self) -> String {
        key::path(&self.id).join("_")
    }
}

fn result_of(task_run: &pb::TaskRun) -> Option<String> {
    match task_run.attempts.last()?.result.as_ref()? {
        task_attempt::Result::Output(pb::VariableValue { value: Some(Value::Str(result)), .. }) => Some(result.clone()),
        _ => None,
    }
}

impl ScriptScenario {
    /// Returns the index of a run, which is added if it is new.
    pub(super) fn index_of(&mut self, id: &pb::WfRunId) -> usize {
        if let Some(at) = self.runs.iter().position(|run| run.id == *id) {
            return at;
        }
        // A parent that has only taken shortcuts so far has had no task yet.
        if let Some(parent) = &id.parent_wf_run_id {
            self.index_of(parent);
        }
        self.runs.push(RunFacts { id: id.clone(), ..Default::default() });
        self.runs.len() - 1
    }

    /// Checks an attempt that was handed out.
    pub(super) fn check_delivery(&mut self, at: usize, task: &pb::ScheduledTask) -> Checked {
        let run = &self.runs[at];
        let Some(TaskRunSource::TaskNode(source)) = &task.source.as_ref().unwrap().task_run_source else {
            unreachable!()
        };
        let thread = source.node_run_id.as_ref().unwrap().thread_run_number;
        let threads = self.client().wf_run(&run.id).unwrap().thread_runs;
        let is_halted = threads.iter().any(|it| [0, thread].contains(&it.number) && is_stopped(it));
        require(!is_halted, "nothing begins after a stop", || format!("thread {thread} of {}", run.name()))?;
        let Some(inputs) = TaskInputs::of(task.task_def_id.as_ref(), &task.variables) else {
            self.runs[at].claimed_activations.insert(task.task_run_id.clone().unwrap().task_guid);
            return Ok(());
        };
        require(!run.results.contains_key(&inputs.place), "a task that has succeeded is not repeated", || {
            format!("place {} of {}", inputs.place, run.name())
        })
    }

    /// Records the result of a task, unless its report came too late.
    pub(super) fn on_reported(&mut self, at: usize, place: i64, id: &pb::TaskRunId) {
        let task_run = self.client().task_run(id).filter(|it| it.status() == TaskStatus::TaskSuccess);
        self.runs[at].results.extend(task_run.and_then(|it| result_of(&it)).map(|result| (place, result)));
    }

    /// Checks a run at the end of a seed.
    pub(super) fn check_ended_run(&mut self, at: usize) -> Checked {
        let run = &self.runs[at];
        let wf_run = self.client().wf_run(&run.id).unwrap();
        let is_over = wf_run.status() == LhStatus::Exception;
        require(!run.is_cancelled || is_over, "a cancelled run is over", || {
            format!("{} is {:?}", run.name(), wf_run.status())
        })?;
        let request =
            pb::ListTaskRunsRequest { wf_run_id: Some(run.id.clone()), limit: Some(1_000), ..Default::default() };
        let shard = self.shards.shard_of(key::root_id(&run.id));
        let task_runs = self.shards.read::<pb::TaskRunList>(shard, &Read::TaskRuns(request)).unwrap().results;
        let (activations, tasks): (Vec<_>, Vec<_>) =
            task_runs.iter().partition(|it| it.task_def_id.as_ref().is_some_and(|id| id.name == ACTIVATION_TASK));
        check_activations(run, &activations)?;
        if run.is_rerun {
            return check_trail(run, &wf_run);
        }
        check_inputs(run, &tasks)?;
        check_trail(run, &wf_run)?;
        let is_early = |it: &&&pb::TaskRun| {
            it.status() == TaskStatus::TaskSuccess
                && !run.claimed_activations.contains(&it.id.as_ref().unwrap().task_guid)
        };
        (0..activations.iter().filter(is_early).count()).for_each(|_| self.count("early activation"));
        if wf_run.status() == LhStatus::Completed {
            self.count("completed run");
        }
        Ok(())
    }
}

/// Checks that the server has refused no result, and that no read shows a request or a result (03/E-1102).
fn check_activations(run: &RunFacts, activations: &[&pb::TaskRun]) -> Checked {
    for activation in activations {
        let describe = || format!("{activation:?} of {}", run.name());
        let attempts = activation.attempts.iter().filter(|attempt| !is_withdrawn_replay(run, attempt));
        let mut results = attempts.filter_map(|attempt| attempt.result.as_ref());
        let is_reported =
            |result: &task_attempt::Result| matches!(result, task_attempt::Result::Error(it) if it.message == "broken");
        require(activation.input_variables.len() == 1, "a request is hidden", describe)?;
        require(results.all(is_reported), "a valid result is accepted and hidden", describe)?;
    }
    Ok(())
}

fn is_withdrawn_replay(run: &RunFacts, attempt: &pb::TaskAttempt) -> bool {
    let Some(task_attempt::Result::Error(error)) = &attempt.result else { return false };
    error.message == "The step was cancelled." && run.repair_times.contains(&milliseconds(attempt.end_time.as_ref()))
}

/// Checks that no task was started without knowing of a correction (03/E-1111). A retry has the inputs of the first call.
fn check_inputs(run: &RunFacts, tasks: &[&pb::TaskRun]) -> Checked {
    let mut tasks = tasks.to_vec();
    tasks.sort_by_key(|task| milliseconds(task.scheduled_at.as_ref()));
    let mut places = BTreeSet::new();
    for task in tasks {
        let TaskInputs { place, input } = TaskInputs::of(task.task_def_id.as_ref(), &task.input_variables).unwrap();
        let scheduled_ms = milliseconds(task.scheduled_at.as_ref());
        let corrected =
            run.corrections.iter().rfind(|(time_ms, _)| *time_ms < scheduled_ms).map_or(0, |(_, value)| *value);
        require(!places.insert(place) || input >= corrected, "a new task knows of all corrections", || {
            format!("place {place} of {} has {input} instead of {corrected}", run.name())
        })?;
    }
    Ok(())
}

/// Checks that the workflow of a completed run has got the result of each task once.
fn check_trail(run: &RunFacts, wf_run: &pb::WfRun) -> Checked {
    let Some(Value::JsonArr(trail)) = wf_run.thread_runs[0].output.as_ref().and_then(|it| it.value.as_ref()) else {
        return require(wf_run.status() != LhStatus::Completed, "a completed run has its result", || run.name());
    };
    let mut got: Vec<&str> = trail.split('"').skip(1).step_by(2).collect();
    let mut reported: Vec<&str> = run.results.values().map(String::as_str).collect();
    if run.is_rerun {
        got.retain(|result| reported.contains(result));
    }
    got.sort_unstable();
    reported.sort_unstable();
    require(got == reported, "each result arrives once", || format!("{} has {got:?} of {reported:?}", run.name()))
}
