//! Checks limits in both directions: none is exceeded, and none delays or ends work that it does not concern.

use lh_machine::pb::LhStatus;

use super::{Checked, ClaimedAttempt, Model, RunModel, require};
use crate::control::{client::Client, compile::TASK_TIMEOUT_SECONDS};

/// A limit.
#[derive(Clone, Debug, Default)]
pub struct LimitRule {
    pub name: &'static str,
    /// The TaskDef `work`, or a workflow.
    pub subject: &'static str,
    pub running: Option<usize>,
    /// Number of starts, and their period in milliseconds.
    pub starts: Option<(usize, i64)>,
    pub is_by_customer: bool,
    pub when_full: &'static str,
    /// Whether it was deleted or changed.
    pub is_obsolete: bool,
    /// The starts since it was put: time and customer.
    pub started: Vec<(i64, Option<usize>)>,
    /// Runs that have taken the place of others, which end with a later message.
    pub newcomers: Vec<usize>,
}

impl LimitRule {
    /// Returns whether the work of two customers is counted together. A missing key is never shared.
    fn counts_together(&self, one: Option<usize>, other: Option<usize>) -> bool {
        !self.is_by_customer || one.is_some() && one == other
    }

    /// Checks and records a start, while this many others are running. Its time may be unknown.
    fn admit(&mut self, customer: Option<usize>, running: usize, start_ms: Option<i64>, work: &str) -> Checked {
        let rule = "a limit counts everything that runs";
        require(self.running.is_none_or(|max| running < max), rule, || {
            format!("{work} has begun beside {running} others, under {}", self.name)
        })?;
        if let Some(((max, period_ms), now_ms)) = self.starts.zip(start_ms) {
            let is_counted =
                |(at_ms, other): &&(i64, _)| now_ms - at_ms < period_ms && self.counts_together(customer, *other);
            let recent = self.started.iter().filter(is_counted).count();
            require(recent < max, rule, || format!("{work} has begun after {recent} others, under {}", self.name))?;
            self.started.push((now_ms, customer));
        }
        Ok(())
    }
}

impl Model<'_> {
    /// Records that a limit was put, or deleted.
    pub fn on_limit(&mut self, name: &str, limit: Option<LimitRule>) {
        self.limits.iter_mut().filter(|old| old.name == name).for_each(|old| old.is_obsolete = true);
        self.limits.extend(limit);
        self.limit_changes += 1;
        self.runs
            .iter_mut()
            .filter(|run| !run.is_active)
            .for_each(|run| run.may_hold_permits |= run.was_stopped_waiting);
    }

    /// Records a corrected key. A running run moves to it even if it has no room, and passes those that wait.
    pub fn on_key_corrected(&mut self, at: usize, customer: Option<usize>) {
        let run = &mut self.runs[at];
        run.former_customers.push(std::mem::replace(&mut run.inputs.customer, customer));
        self.runs.iter_mut().filter(|run| run.is_open() && !run.is_active).for_each(|run| run.may_hold_permits = true);
        self.limits.iter_mut().for_each(|limit| limit.newcomers.clear());
    }

    fn limits_of(&self, subject: &str) -> Vec<usize> {
        (0..self.limits.len())
            .filter(|at| !self.limits[*at].is_obsolete && self.limits[*at].subject == subject)
            .collect()
    }

    /// Returns the other runs that a limit counts together with this one, or did before a correction of their keys.
    fn rivals(&self, at: usize, limit: &LimitRule) -> impl Iterator<Item = &RunModel<'_>> {
        let run = &self.runs[at];
        self.runs.iter().filter(move |other| {
            let is_shared = |customer| other.customers().any(|rival| limit.counts_together(customer, rival));
            other.id != run.id && other.workflow == run.workflow && run.customers().any(is_shared)
        })
    }

    fn active_rivals(&self, at: usize, limit: &LimitRule) -> usize {
        let customer = self.runs[at].inputs.customer;
        let active = self.rivals(at, limit).filter(|other| other.is_active && !other.is_deleted);
        active.filter(|other| limit.counts_together(customer, other.inputs.customer)).count()
    }

    fn held_attempts(&self, customer: Option<usize>, limit: &LimitRule) -> impl Iterator<Item = &ClaimedAttempt> {
        self.held.iter().filter(move |held| held.task_def() == "work" && limit.counts_together(customer, held.customer))
    }

    pub(super) fn on_run_begun(&mut self, at: usize, now_ms: i64) -> Checked {
        let (customer, name) = (self.runs[at].inputs.customer, self.runs[at].name());
        let start_ms = (!self.runs[at].was_stopped_waiting).then_some(now_ms);
        for index in self.limits_of(self.runs[at].workflow) {
            let running = self.active_rivals(at, &self.limits[index]);
            let limit = &mut self.limits[index];
            match limit.when_full {
                "replace" => limit.newcomers.push(at),
                _ => limit.admit(customer, running, start_ms, &name)?,
            }
        }
        Ok(())
    }

    /// Checks that a run was replaced by one with an equal key.
    pub(super) fn check_replacement(&self, at: usize) -> Checked {
        let mut limits =
            self.limits.iter().filter(|it| it.when_full == "replace" && it.subject == self.runs[at].workflow);
        require(limits.any(|limit| self.rivals(at, limit).next().is_some()), "different keys are not shared", || {
            format!("{} was replaced", self.runs[at].name())
        })
    }

    pub(super) fn check_task_limits(&mut self, attempt: &ClaimedAttempt, client: Client<'_>) -> Checked {
        let name = format!("a task of {}", self.runs[attempt.run].name());
        for index in self.limits_of(attempt.task_def()) {
            // A new limit cannot find the attempts of deleted runs.
            let is_known =
                |held: &&ClaimedAttempt| !self.runs[held.run].is_deleted || held.limit_changes == self.limit_changes;
            let running = self.held_attempts(attempt.customer, &self.limits[index]).filter(is_known).count();
            self.limits[index].admit(attempt.customer, running, Some(client.now_ms()), &name)?;
        }
        if !self.has_priorities || attempt.task_def() != "work" || self.limits.iter().any(|it| it.subject == "work") {
            return Ok(());
        }
        let shard_of = |at: usize| client.0.shard_of(self.runs[at].name().split('_').next().unwrap());
        let priority = self.runs[attempt.run].inputs.priority;
        let mut waiting = self.scheduled_attempts("work", client).into_iter();
        let passed = waiting.find(|(at, inputs)| inputs.priority > priority && shard_of(*at) == shard_of(attempt.run));
        require(passed.is_none(), "higher priorities come first", || format!("{name} ({priority}) precedes {passed:?}"))
    }

    /// Takes back the start of an attempt that has not reached its worker.
    pub fn on_undelivered(&mut self, attempt: &ClaimedAttempt) {
        let start = (attempt.timeout_ms - TASK_TIMEOUT_SECONDS * 1000, attempt.customer);
        for index in self.limits_of(attempt.task_def()) {
            let started = &mut self.limits[index].started;
            started.iter().position(|other| *other == start).map(|at| started.remove(at));
        }
    }

    /// Checks that each run that waits has a reason, once all messages have arrived.
    pub fn check_waiting_runs(&mut self, now_ms: i64) -> Checked {
        for at in (0..self.runs.len()).filter(|at| self.runs[*at].status() == Some(LhStatus::Starting)) {
            // Each rescue is another start.
            let has_failed = self.runs[at].has_failure();
            // The runs with a running attempt in or below them.
            let lineage = |held: &ClaimedAttempt| std::iter::successors(Some(held.run), |run| self.runs[*run].parent);
            let working: Vec<usize> = self.held.iter().flat_map(lineage).collect();
            let is_full = |index: usize| {
                let limit = &self.limits[index];
                // 04/E-7043: a cancelled run keeps its permits until the running attempts of its tree have ended.
                let is_stopping = |other: &RunModel<'_>| {
                    other.is_cancelled && working.iter().any(|run| self.runs[*run].id == other.id)
                };
                let counts = |other: &&RunModel<'_>| other.is_open() || other.wf_run.is_none() || is_stopping(other);
                let open = self.rivals(at, limit).filter(counts).count();
                limit.running.is_some_and(|max| open >= max)
                    || limit.starts.is_some() && (has_failed || self.rivals(at, limit).next().is_some())
            };
            // A rescued child waits until its parent has its turn.
            let is_parent_waiting = |parent: usize| self.runs[parent].is_open() && !self.runs[parent].is_active;
            // 03/E-7511: a run waits for the running attempts of the runs that it has replaced under its key.
            let first_of_key = |run: usize| self.runs[run].first_of_key.unwrap_or(run);
            let is_replaced = |run: &usize| *run < at && first_of_key(*run) == first_of_key(at);
            let has_reason = self.limits_of(self.runs[at].workflow).into_iter().any(is_full)
                || working.iter().any(is_replaced)
                || now_ms < self.runs[at].delayed_until_ms
                || self.runs[at].parent.is_some_and(is_parent_waiting);
            require(has_reason, "different keys are not shared", || format!("{} waits", self.runs[at].name()))?;
        }
        for index in 0..self.limits.len() {
            for at in std::mem::take(&mut self.limits[index].newcomers) {
                let (limit, run) = (&self.limits[index], &self.runs[at]);
                let has_room = limit.running.is_none_or(|max| self.active_rivals(at, limit) < max);
                require(
                    has_room || limit.is_obsolete || !run.is_active || run.is_deleted,
                    "a limit counts everything that runs",
                    || format!("{} has replaced too few runs, under {}", run.name(), limit.name),
                )?;
            }
        }
        Ok(())
    }

    /// Checks that each task that waits has a reason, once all messages have arrived and all queues are empty.
    pub fn check_waiting_tasks(&self, task_def: &str, client: Client<'_>) -> Checked {
        for (at, inputs) in self.scheduled_attempts(task_def, client) {
            let is_full = |index: usize| {
                let limit = &self.limits[index];
                limit.starts.is_some()
                    || limit.running.is_some_and(|max| self.held_attempts(inputs.customer, limit).count() >= max)
            };
            let has_reason = self.limits_of(task_def).into_iter().any(is_full);
            require(has_reason, "different keys are not shared", || {
                format!("a task of {} waits", self.runs[at].name())
            })?;
        }
        Ok(())
    }
}
