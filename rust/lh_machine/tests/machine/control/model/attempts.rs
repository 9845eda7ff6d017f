//! Checks each attempt that a worker receives: its thread may run, and it has the current values, its retries and its
//! masks.

use lh_machine::pb::{self, node_run::NodeType, task_run_source::TaskRunSource, variable_value::Value};

use super::{Checked, Inputs, Model, require};
use crate::control::{client::Client, compile::TASK_TIMEOUT_SECONDS, program::Action};

/// An attempt that a worker has.
#[derive(Clone, Debug)]
pub struct ClaimedAttempt {
    pub task: pb::ScheduledTask,
    pub run: usize,
    /// Thread and position of its NodeRun; `None` = it is the reminder of a user task.
    pub place: Option<(i32, i32)>,
    pub customer: Option<usize>,
    pub timeout_ms: i64,
    /// Number of changes of limits before its claim.
    pub limit_changes: usize,
}

impl ClaimedAttempt {
    pub fn task_def(&self) -> &str {
        &self.task.task_def_id.as_ref().unwrap().name
    }
}

fn input(inputs: &[pb::VarNameAndVal], name: &str) -> Option<i64> {
    match inputs.iter().find(|input| input.var_name == name)?.value.as_ref()?.value {
        Some(Value::Int(number)) => Some(number),
        _ => None,
    }
}

impl Model<'_> {
    /// Checks an attempt that was handed out, and records it.
    pub fn on_attempt(&mut self, task: pb::ScheduledTask, client: Client<'_>) -> Checked {
        let (node_run_id, is_reminder) = match task.source.as_ref().unwrap().task_run_source.as_ref().unwrap() {
            TaskRunSource::TaskNode(source) => (source.node_run_id.clone().unwrap(), false),
            TaskRunSource::UserTaskTrigger(source) => (source.node_run_id.clone().unwrap(), true),
        };
        let at = self.find(node_run_id.wf_run_id.as_ref().unwrap()).unwrap();
        let (run, thread) = (&self.runs[at], node_run_id.thread_run_number);
        let reason = run.halt_reason(thread).or(run.is_deleted.then_some("its run was deleted"));
        require(reason.is_none() || self.is_before_upgrade, "nothing begins after a stop", || {
            format!("a task of thread {thread} of {} was handed out although {}", run.name(), reason.unwrap())
        })?;
        let place = (!is_reminder).then_some((thread, node_run_id.position));
        let timeout_ms = client.now_ms() + 1000 * if is_reminder { 60 } else { TASK_TIMEOUT_SECONDS };
        let (customer, limit_changes) = (run.inputs.customer, self.limit_changes);
        let attempt = ClaimedAttempt { task, run: at, place, customer, timeout_ms, limit_changes };
        if let Some(place) = place {
            self.check_inputs(&attempt, place, client)?;
            self.check_task_limits(&attempt, client)?;
        }
        self.held.push(attempt);
        Ok(())
    }

    fn check_inputs(&self, attempt: &ClaimedAttempt, (thread, position): (i32, i32), client: Client<'_>) -> Checked {
        let (run, inputs) = (&self.runs[attempt.run], &attempt.task.variables);
        let step = || format!("the task at {thread}/{position} of {}", run.name());
        let Some(Action::Task { retries, earlier, .. }) = run.visits[&thread][position as usize].action() else {
            return require(false, "an attempt belongs to a task", step);
        };
        let is_twice = self.held.iter().any(|other| (other.run, other.place) == (attempt.run, attempt.place));
        require(!is_twice, "attempts do not overlap", step)?;
        let failures = run.failures.get(&(thread, position)).copied().unwrap_or(0);
        require(failures <= *retries, "a task has its retries", || format!("{} has failed {failures} times", step()))?;
        let amount = input(inputs, "amount");
        require(amount == Some(run.inputs.amount), "an attempt has the current values", || {
            format!("{} has {amount:?} instead of {}", step(), run.inputs.amount)
        })?;
        let (given, result) = (input(inputs, "earlier"), earlier.map_or(Some(0), |step| run.result_of(thread, step)));
        require(given == result, "results follow their steps", || format!("{} has {given:?}, not {result:?}", step()))?;
        let shown = client.task_run(attempt.task.task_run_id.as_ref().unwrap()).unwrap().input_variables;
        let is_secret_shown = input(&shown, "earlier").is_some_and(|number| self.secrets.contains(&number));
        require(!is_secret_shown, "masking follows the value", || format!("{} shows a masked result", step()))
    }

    /// Records the end of an attempt: its result, or `None` for a failure that uses up a retry.
    pub fn on_attempt_ended(&mut self, attempt: &ClaimedAttempt, result: Option<i64>) {
        let (run, Some(place)) = (&mut self.runs[attempt.run], attempt.place) else { return };
        match result {
            Some(number) => drop(run.results.insert(place, number)),
            None => *run.failures.entry(place).or_default() += 1,
        }
        self.secrets.extend(result.filter(|_| attempt.task_def() == "secret" && !self.is_before_upgrade));
    }

    /// Records the timeouts until now.
    pub(super) fn expire_attempts(&mut self, now_ms: i64) {
        let expired: Vec<ClaimedAttempt> = self.held.extract_if(.., |attempt| attempt.timeout_ms <= now_ms).collect();
        expired.iter().for_each(|attempt| self.on_attempt_ended(attempt, None));
    }

    /// Returns the runs whose attempts of a TaskDef wait for a worker or a permit, with their inputs.
    pub(super) fn scheduled_attempts(&self, task_def: &str, client: Client<'_>) -> Vec<(usize, Inputs)> {
        let is_scheduled = |node_run: &&pb::NodeRun| {
            let Some(NodeType::Task(pb::TaskNodeRun { task_run_id: Some(id) })) = &node_run.node_type else {
                return false;
            };
            let task_run = client.task_run(id).unwrap();
            task_run.status() == pb::TaskStatus::TaskScheduled && task_run.task_def_id.unwrap().name == task_def
        };
        let of_run = |at: usize| {
            let run = &self.runs[at];
            let may_run = |node: &&pb::NodeRun| run.halt_reason(node.id.as_ref().unwrap().thread_run_number).is_none();
            run.current_nodes().filter(may_run).filter(is_scheduled).map(move |_| (at, run.inputs))
        };
        (0..self.runs.len()).flat_map(of_run).collect()
    }
}
