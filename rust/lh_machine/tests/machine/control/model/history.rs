//! Checks the steps of each thread across versions: no finished one runs again, none is skipped, and results, deadlines,
//! owners and drafts stay.

use std::collections::BTreeSet;

use lh_machine::pb::{self, LhStatus, node_run::NodeType};

use super::{Checked, Model, RunModel, require};
use crate::control::{
    client::{Client, milliseconds},
    compile::Node,
    program::{Action, StepId},
};

/// A NodeRun.
#[derive(Clone)]
pub struct Visit<'a> {
    pub node_run: pb::NodeRun,
    /// `None` for entrypoints, exits and NOPs.
    pub node: Option<&'a Node>,
    /// Time at which the thread has reached the step, on whichever version.
    pub since_ms: i64,
}

impl<'a> Visit<'a> {
    pub fn action(&self) -> Option<&'a Action> {
        self.node.map(|node| &node.action)
    }

    /// Returns its node, version and status.
    pub fn describe(&self) -> String {
        let failures: Vec<&str> = self.node_run.failures.iter().map(|it| it.failure_name.as_str()).collect();
        format!("{}@{} {:?} {}", self.node_run.node_name, self.revision(), self.node_run.status(), failures.join("+"))
    }

    fn purpose(&self) -> Option<(StepId, usize)> {
        self.node.map(|node| node.purpose)
    }

    fn revision(&self) -> i32 {
        self.node_run.wf_spec_id.as_ref().unwrap().revision
    }
}

/// A user task that a person has claimed, with the draft.
#[derive(Clone, Debug)]
pub struct Form {
    pub step: StepId,
    pub user_task_run: pb::UserTaskRun,
}

impl RunModel<'_> {
    /// Returns whether one of its steps has failed.
    pub(super) fn has_failure(&self) -> bool {
        self.visits.values().flatten().any(|visit| !visit.node_run.failures.is_empty())
    }

    /// Returns what a worker has reported for the latest successful execution of a step.
    pub(super) fn result_of(&self, thread: i32, step: StepId) -> Option<i64> {
        let of_step = self.visits[&thread].iter().enumerate().filter(|(_, visit)| visit.purpose() == Some((step, 0)));
        of_step.rev().find_map(|(position, _)| self.results.get(&(thread, position as i32)).copied())
    }

    /// Checks the latest NodeRun that was read. `is_new` = it is no copy in a rerun, and has not failed before.
    fn check_visit(&self, thread: i32, visit: &Visit<'_>, is_new: bool) -> Checked {
        let (Some(node), before) = (visit.node, &self.visits[&thread]) else { return Ok(()) };
        let step = || format!("step {:?} at {thread}/{} of {}", node.purpose, before.len(), self.name());
        let same = || before.iter().filter(|other| other.purpose() == visit.purpose());
        let finished = same().filter(|other| other.node_run.status() == LhStatus::Completed).count();
        require(finished < 1 + usize::from(node.is_in_loop), "no finished step runs again", step)?;
        let failure = visit.node_run.failures.first().map(|failure| failure.failure_name.as_str());
        match (&node.action, &visit.node_run.node_type) {
            (Action::Task { earlier: Some(earlier), .. }, _) if failure == Some("VAR_SUB_ERROR") => {
                let source = before.iter().rfind(|other| other.purpose() == Some((*earlier, 0)));
                let has_failed = source.is_some_and(|source| !source.node_run.failures.is_empty());
                require(has_failed, "results follow their steps", || format!("{} lacks a result", step()))
            }
            (Action::Task { retries, .. }, _) if is_new && matches!(failure, Some("TASK_FAILURE" | "TIMEOUT")) => {
                let failures = self.failures.get(&(thread, before.len() as i32)).copied().unwrap_or(0);
                let is_interrupted = visit.node_run.failures[0].message.starts_with("Interrupt thread");
                let is_copy = self.is_rerun && failures == 0;
                require(is_interrupted || is_copy || failures > *retries, "a task has its retries", step)
            }
            (Action::Sleep { seconds }, Some(NodeType::Sleep(sleep))) if is_new && !sleep.matured => {
                let (end_ms, due_ms) = (milliseconds(sleep.maturation_time.as_ref()), visit.since_ms + seconds * 1000);
                require(end_ms == due_ms, "deadlines stay", || format!("{} ends at {end_ms}, not {due_ms}", step()))
            }
            _ => Ok(()),
        }
    }
}

impl Model<'_> {
    /// Reads and checks the NodeRuns of a changed thread. Those that a run has when it appears may be copies.
    pub(super) fn read_history(
        &mut self,
        at: usize,
        thread: &pb::ThreadRun,
        appears: bool,
        client: Client<'_>,
    ) -> Checked {
        let (run, number) = (&mut self.runs[at], thread.number);
        let versions = &self.workflows[run.workflow];
        let known = run.visits.entry(number).or_default().pop();
        let first = run.visits[&number].len() as i32;
        for position in first..=thread.current_node_position {
            let node_run = client.node_run(&run.id, number, position);
            require(node_run.is_some(), "the history stays", || format!("{} lacks {number}/{position}", run.name()))?;
            let node_run = node_run.unwrap();
            let nodes = &versions[node_run.wf_spec_id.as_ref().unwrap().revision as usize].nodes;
            let node = nodes[&node_run.thread_spec_name].get(&node_run.node_name);
            let mut visit = Visit { since_ms: milliseconds(node_run.arrival_time.as_ref()), node_run, node };
            let known = known.as_ref().filter(|_| position == first);
            // A migration may leave a wait, and continue it as another NodeRun.
            let left = run.visits[&number].last().filter(|last| last.node_run.status() == LhStatus::Halted);
            // The waits of a rerun have no type until it begins them.
            if let Some(begun) = known
                .filter(|known| known.node_run.node_type.is_some())
                .or(left)
                .filter(|begun| begun.purpose() == visit.purpose())
            {
                visit.since_ms = begun.since_ms;
            }
            let is_old = appears || known.is_some_and(|known| !known.node_run.failures.is_empty());
            run.check_visit(number, &visit, !is_old)?;
            let is_paired = |next: &super::Version| {
                let nodes = next.nodes.get(&visit.node_run.thread_spec_name).into_iter().flat_map(|it| it.values());
                nodes.into_iter().any(|node| Some(node.purpose) == visit.purpose())
            };
            // A failure may end the migration, or leave the thread without a result (02/M-21, M-24).
            let is_behind = known.is_none()
                && !run.has_failure()
                && run.left_revision == Some(visit.revision())
                && is_paired(&versions[visit.revision() as usize + 1]);
            require(!is_behind, "an accepted migration moves the run", || {
                format!("{} has entered {number}/{position} on the old version", run.name())
            })?;
            run.record_losers(&visit);
            run.visits.get_mut(&number).unwrap().push(visit);
        }
        if thread.status() == LhStatus::Completed {
            self.check_complete(at, thread)?;
        }
        self.check_form(at, number, client)
    }

    /// Checks that a completed thread has been at each step that all of its versions require.
    fn check_complete(&self, at: usize, thread: &pb::ThreadRun) -> Checked {
        let run = &self.runs[at];
        let visits = &run.visits[&thread.number];
        let revisions: BTreeSet<i32> = visits.iter().map(Visit::revision).collect();
        let required = revisions.iter().map(|revision| {
            let nodes = self.workflows[run.workflow][*revision as usize].nodes[&thread.thread_spec_name].values();
            nodes.filter(|node| !node.is_conditional).map(|node| node.purpose).collect::<BTreeSet<_>>()
        });
        let required = required.reduce(|one, other| &one & &other).unwrap_or_default();
        let skipped = required.iter().find(|purpose| visits.iter().all(|visit| visit.purpose() != Some(**purpose)));
        require(skipped.is_none(), "no step is skipped", || {
            format!("thread {} of {} has completed without step {skipped:?}", thread.number, run.name())
        })
    }

    /// Checks that a thread which is still at a claimed user task has the same one, with its owner and its draft.
    fn check_form(&mut self, at: usize, thread: i32, client: Client<'_>) -> Checked {
        let run = &mut self.runs[at];
        let Some(form) = run.forms.get(&thread) else { return Ok(()) };
        let begun = form.user_task_run.node_run_id.as_ref().unwrap().position as usize;
        let (current, earlier) = run.visits[&thread][begun..].split_last().unwrap();
        let is_same_wait = current.purpose() == Some((form.step, 0))
            && earlier.iter().all(|it| it.node_run.status() == LhStatus::Halted && it.purpose() == current.purpose());
        let (true, Some(NodeType::UserTask(node))) = (is_same_wait, &current.node_run.node_type) else {
            run.forms.remove(&thread);
            return Ok(());
        };
        let now = client.user_task_run(node.user_task_run_id.as_ref().unwrap()).unwrap();
        let then = &form.user_task_run;
        let is_kept = (&now.id, &now.user_id, &now.results) == (&then.id, &then.user_id, &then.results);
        require(is_kept, "claims and drafts stay", || format!("thread {thread} of {} has {now:?}", run.name()))
    }

    /// Checks that no running thread waits for an event beyond its timeout, once all timers have fired.
    pub fn check_timeouts(&self, now_ms: i64) -> Checked {
        for run in self.runs.iter().filter(|run| run.status() == Some(LhStatus::Running)) {
            for thread in run.threads().iter().filter(|thread| thread.status() == LhStatus::Running) {
                let visit = run.visits[&thread.number].last().unwrap();
                if let Some(Action::Event { timeout_seconds: Some(seconds) }) = visit.action() {
                    require(now_ms < visit.since_ms + seconds * 1000, "deadlines stay", || {
                        format!("thread {} of {} waits since {}", thread.number, run.name(), visit.since_ms)
                    })?;
                }
            }
        }
        Ok(())
    }
}
