//! Checks that nothing begins after a stop, a cancellation, a replacement or the end of a race, and that a cancelled run
//! is over.

use lh_machine::pb::{self, LhStatus, ThreadType, node_run::NodeType, wait_for_threads_run::WaitingThreadStatus};

use super::{Checked, Model, RunModel, Violation, Visit, require};
use crate::control::{client::has_ended, program::Action};

impl RunModel<'_> {
    /// Records an acknowledged stop. It has no effect on a thread that has ended (03/E-701).
    pub fn on_stopped(&mut self, number: i32) {
        if self.threads().get(number as usize).is_some_and(|thread| !has_ended(thread.status())) {
            let greatest = self.threads().len() as i32 - 1;
            self.stopped.entry(number).or_insert(greatest);
        }
    }

    /// Returns why nothing may begin in a thread; `None` = it may.
    pub fn halt_reason(&self, number: i32) -> Option<&'static str> {
        if self.is_cancelled {
            return Some("its run was cancelled or replaced");
        }
        let thread = |number: i32| self.threads().get(number as usize);
        let mut interrupt = None;
        for above in std::iter::successors(thread(number), |below| thread(below.parent_thread_id?)) {
            // An interrupt that arrives after the stop has its handler (03/E-621).
            if self.stopped.get(&above.number).is_some_and(|greatest| interrupt.is_none_or(|it| it <= *greatest)) {
                return Some("it was stopped");
            }
            if self.lost.contains(&above.number) {
                return Some("it has lost a race");
            }
            if above.r#type() == ThreadType::Interrupt {
                interrupt = interrupt.or(Some(above.number));
            }
        }
        None
    }

    /// Records the losers if this NodeRun has ended a race (03/E-455).
    pub(super) fn record_losers(&mut self, visit: &Visit<'_>) {
        let Some(NodeType::WaitForThreads(wait)) = &visit.node_run.node_type else { return };
        let Some(Action::Fork { strategy, .. } | Action::ForEach { strategy, .. }) = visit.action() else { return };
        let has = |status| wait.threads.iter().any(|entry| entry.waiting_status() == status);
        let is_decided = has(WaitingThreadStatus::ThreadCompletedOrFailureHandled) && *strategy != "ALL"
            || has(WaitingThreadStatus::ThreadUnsuccessful) && *strategy == "FIRST";
        // A client sees the present state of the threads, also at a wait that an interrupt has failed.
        let is_interrupted =
            visit.node_run.failures.first().is_some_and(|it| it.message.starts_with("Interrupt thread"));
        if is_decided && !is_interrupted {
            let open = wait.threads.iter().filter(|it| it.waiting_status() == WaitingThreadStatus::ThreadInProgress);
            self.lost.extend(open.map(|entry| entry.thread_run_number));
        }
    }

    /// Returns whether a limit has replaced the run. Its parent may end with the same exception, but another message.
    fn is_replaced(&self) -> bool {
        self.threads()[0].error_message.as_ref().is_some_and(|message| message.starts_with("A newer run has taken"))
    }
}

impl Model<'_> {
    /// Records that a run is cancelled, with all runs below it.
    pub fn on_cancelled(&mut self, at: usize) {
        self.runs[at].is_cancelled = true;
        for child in at + 1..self.runs.len() {
            if self.runs[child].parent == Some(at) {
                self.on_cancelled(child);
            }
        }
    }

    /// Checks that a thread which may not begin anything has not entered another step.
    pub(super) fn check_progress(&self, at: usize, before: Option<&pb::ThreadRun>, now: &pb::ThreadRun) -> Checked {
        let run = &self.runs[at];
        let has_moved = before.is_some_and(|before| before.current_node_position != now.current_node_position);
        let reason = run.halt_reason(now.number).filter(|_| has_moved && now.status() != LhStatus::Halted);
        require(reason.is_none() || run.has_old_stop, "nothing begins after a stop", || {
            format!("thread {} of {} has entered a step although {}", now.number, run.name(), reason.unwrap())
        })
    }

    /// Processes a changed WfRun. Returns whether it has begun, or is back after a failure.
    pub(super) fn on_status(&mut self, at: usize, before: Option<LhStatus>) -> Result<bool, Violation> {
        let run = &mut self.runs[at];
        let ended: Vec<i32> = run.threads().iter().filter(|it| has_ended(it.status())).map(|it| it.number).collect();
        run.stopped.retain(|number, _| !ended.contains(number));
        let (status, was_active) = (run.status().unwrap(), run.is_active);
        let is_final = matches!(before, Some(LhStatus::Completed | LhStatus::Exception));
        require(!is_final || before == Some(status), "an end is final", || format!("{} is {status:?}", run.name()))?;
        run.is_active = status == LhStatus::Running || status == LhStatus::Halted && was_active;
        let has_begun = run.is_active && !was_active && !run.may_hold_permits;
        if run.is_active || has_ended(status) {
            (run.may_hold_permits, run.was_stopped_waiting) = (false, run.was_stopped_waiting && has_begun);
        } else {
            run.was_stopped_waiting |= status == LhStatus::Halted;
        }
        if !is_final && !run.is_cancelled && run.is_replaced() {
            self.check_replacement(at)?;
            self.on_cancelled(at);
        }
        Ok(has_begun)
    }

    /// Checks that a cancelled run has ended, and cannot be rescued.
    pub(super) fn check_cancelled(&self, at: usize) -> Checked {
        let run = &self.runs[at];
        let is_over = matches!(run.status(), None | Some(LhStatus::Exception | LhStatus::Completed));
        require(!run.is_cancelled || is_over, "a cancelled run is over", || {
            format!("{} is {:?}", run.name(), run.status())
        })
    }
}
