//! Plays the operators and the senders of events.

use lh_machine::{
    internal::{self, command::Kind},
    pb::{self, LhStatus, node_run::NodeType, thread_halt_reason::Reason, variable_value::Value},
};
use lh_scripted::definitions::{self, INPUT, to_value};

use super::{REVISIONS, ScriptScenario};
use crate::control::model::{Checked, Violation, require};

/// Maximum number of runs of a seed, beyond which operators start no others.
const RUNS_MAX: usize = 5;

/// Maximum number of rescues of a run at the end of a seed, when no task fails any more.
const LAST_RESCUES_MAX: usize = 20;

impl ScriptScenario {
    /// Applies one random operation.
    pub(super) fn operate(&mut self) -> Checked {
        self.find_children();
        let failed = self.runs_with(|status| status == LhStatus::Error);
        let open = self.runs_with(|status| matches!(status, LhStatus::Running | LhStatus::Halted));
        if !failed.is_empty() && self.random.one_in(2) {
            let (at, skips) = (self.random.pick(&failed), self.random.one_in(5));
            return self.rescue(at, skips).map(drop);
        }
        if open.is_empty() && self.runs.len() < RUNS_MAX {
            self.start();
            return Ok(());
        }
        let at = if open.is_empty() || self.random.one_in(5) {
            self.random.below(self.runs.len())
        } else {
            self.random.pick(&open)
        };
        let Some(wf_run) = self.client().wf_run(&self.runs[at].id) else { return Ok(()) };
        let thread =
            if self.random.one_in(3) { self.random.pick(&wf_run.thread_runs) } else { wf_run.thread_runs[0].clone() };
        match self.random.below(24) {
            0 | 1 if self.runs.len() < RUNS_MAX => {
                self.start();
                Ok(())
            }
            2..=4 => self.stop(at, thread.number),
            5..=11 => (0..self.runs.len()).try_for_each(|at| self.resume(at)),
            12 => self.cancel(at),
            13 | 14 if self.runs.len() < RUNS_MAX => self.rerun(at, &thread),
            15..=17 => self.migrate(at, wf_run.wf_spec_id.as_ref().unwrap()),
            _ => self.correct(at),
        }
    }

    fn runs_with(&self, is_wanted: impl Fn(LhStatus) -> bool) -> Vec<usize> {
        let has_status =
            |at: &usize| self.client().wf_run(&self.runs[*at].id).is_some_and(|run| is_wanted(run.status()));
        (0..self.runs.len()).filter(has_status).collect()
    }

    fn start(&mut self) {
        let input = self.fresh_number();
        let id = pb::WfRunId { id: format!("run-{input}"), parent_wf_run_id: None };
        let request = pb::RunWfRequest {
            wf_spec_name: "order".to_owned(),
            major_version: Some(0),
            revision: Some(0),
            variables: [(INPUT.to_owned(), to_value(Value::Int(input)))].into(),
            id: Some(id.id.clone()),
            parent_wf_run_id: None,
            ..Default::default()
        };
        let start = Kind::RunWf(internal::RunWf { request: Some(request), ..Default::default() });
        self.command("start", &id, start).unwrap();
        self.index_of(&id);
    }

    /// Applies a command to a run, and returns whether it was accepted. A rejected one must change nothing.
    fn control(
        &mut self,
        operation: &'static str,
        at: usize,
        kind: impl FnOnce(Option<pb::WfRunId>) -> Kind,
    ) -> Result<bool, Violation> {
        // No timer may be due with the command.
        while self.shards.next_timer_ms().is_some_and(|due_ms| due_ms <= self.shards.now_ms + 1) {
            self.pass_time(1);
        }
        let id = self.runs[at].id.clone();
        let before = self.client().wf_run(&id);
        let is_accepted = self.command(operation, &id, kind(Some(id.clone()))).is_ok();
        if is_accepted && before.as_ref().is_some_and(|run| run.status() == LhStatus::Error) {
            self.runs[at].repair_times.push(self.shards.now_ms);
        }
        let is_unchanged = || self.client().wf_run(&id) == before;
        require(is_accepted || is_unchanged(), "a rejected command changes nothing", || operation.to_owned())?;
        Ok(is_accepted)
    }

    fn stop(&mut self, at: usize, thread_run_number: i32) -> Checked {
        let request = |wf_run_id| Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id, thread_run_number });
        self.control("stop", at, request).map(drop)
    }

    /// Resumes all stopped threads of a run.
    fn resume(&mut self, at: usize) -> Checked {
        let threads = self.client().wf_run(&self.runs[at].id).unwrap_or_default().thread_runs;
        for thread_run_number in threads.iter().filter(|thread| is_stopped(thread)).map(|thread| thread.number) {
            let request = |wf_run_id| Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id, thread_run_number });
            self.control("resume", at, request)?;
        }
        Ok(())
    }

    fn cancel(&mut self, at: usize) -> Checked {
        let command = |wf_run_id| Kind::CancelWfRun(internal::CancelWfRun { wf_run_id, ..Default::default() });
        let was_open = self.client().wf_run(&self.runs[at].id).is_some_and(|run| run.status() != LhStatus::Completed);
        self.runs[at].is_cancelled |= self.control("cancel", at, command)? && was_open;
        Ok(())
    }

    fn correct(&mut self, at: usize) -> Checked {
        let input = self.fresh_number();
        let (name, value) = (INPUT.to_owned(), Some(to_value(Value::Int(input))));
        let command =
            |wf_run_id| Kind::SetVariable(internal::SetVariable { wf_run_id, name, value, ..Default::default() });
        if self.control("correct", at, command)? {
            self.runs[at].corrections.push((self.shards.now_ms, input));
        }
        Ok(())
    }

    fn rescue(&mut self, at: usize, skip_current_node: bool) -> Result<bool, Violation> {
        let request = |wf_run_id| pb::RescueThreadRunRequest { wf_run_id, skip_current_node, ..Default::default() };
        self.control("rescue", at, |id| Kind::RescueThreadRun(request(id)))
    }

    fn rerun(&mut self, at: usize, thread: &pb::ThreadRun) -> Checked {
        let origin = self.runs[at].id.clone();
        if origin.parent_wf_run_id.is_some() {
            return Ok(());
        }
        let name = loop {
            let name = format!("rerun-{}", self.fresh_number());
            if self.shards.shard_of(&name) == self.shards.shard_of(&origin.id) {
                break name;
            }
        };
        let position = self.random.below(thread.current_node_position as usize + 1) as i32;
        self.trace(|| format!("  {name} from {}/{position}", thread.number));
        let command =
            internal::RerunWfRun { id: name.clone(), thread_run_number: thread.number, position, ..Default::default() };
        if self.control("rerun", at, |wf_run_id| Kind::RerunWfRun(internal::RerunWfRun { wf_run_id, ..command }))? {
            let rerun = self.index_of(&pb::WfRunId { id: name, parent_wf_run_id: None });
            self.runs[rerun].is_rerun = true;
        }
        Ok(())
    }

    fn migrate(&mut self, at: usize, wf_spec: &pb::WfSpecId) -> Checked {
        if wf_spec.name != "order" || wf_spec.revision + 1 == REVISIONS {
            return Ok(());
        }
        let id = Some(pb::WorkflowMigrationPlanId { name: format!("from-{}", wf_spec.revision) });
        let request = |wf_run_id| pb::ApplyWorkflowMigrationPlanRequest { id, wf_run_id, ..Default::default() };
        self.control("migrate", at, |id| Kind::ApplyMigrationPlan(request(id))).map(drop)
    }

    pub(super) fn post_any_event(&mut self) {
        (0..self.runs.len()).for_each(|at| self.post_event_if_awaited(at));
    }

    /// Returns the current NodeRuns of a run.
    fn current_nodes(&self, at: usize) -> Vec<pb::NodeRun> {
        let id = &self.runs[at].id;
        let threads = self.client().wf_run(id).unwrap_or_default().thread_runs;
        threads.iter().filter_map(|it| self.client().node_run(id, it.number, it.current_node_position)).collect()
    }

    /// Adds the child runs for which runs wait. The others are added with their first task.
    fn find_children(&mut self) {
        for node_run in (0..self.runs.len()).flat_map(|at| self.current_nodes(at)).collect::<Vec<_>>() {
            if let Some(NodeType::WaitForChildWf(pb::WaitForChildWfNodeRun { child_wf_run_id: Some(id) })) =
                &node_run.node_type
            {
                self.index_of(id);
            }
        }
    }

    fn post_event_if_awaited(&mut self, at: usize) {
        let is_waiting = |node: &pb::NodeRun| {
            node.status() == LhStatus::Running && matches!(node.node_type, Some(NodeType::ExternalEvent(_)))
        };
        if !self.current_nodes(at).iter().any(is_waiting) {
            return;
        }
        let id = self.runs[at].id.clone();
        let request = pb::PutExternalEventRequest {
            wf_run_id: Some(id.clone()),
            external_event_def_id: definitions::event_def().id,
            guid: Some(format!("event-{}", self.fresh_number())),
            content: Some(to_value(Value::Int(1))),
            ..Default::default()
        };
        self.command("event", &id, Kind::PutExternalEvent(request)).unwrap();
    }

    /// Resumes or rescues a run, and sends the event that it waits for. Returns whether it can still continue.
    pub(super) fn unblock(&mut self, at: usize) -> Result<bool, Violation> {
        match self.client().wf_run(&self.runs[at].id).unwrap().status() {
            LhStatus::Completed | LhStatus::Exception => Ok(false),
            LhStatus::Error => {
                let is_rescued = self.rescue(at, false)?;
                self.runs[at].last_rescues += usize::from(is_rescued);
                let is_endless = self.runs[at].last_rescues > LAST_RESCUES_MAX;
                require(!is_endless, "a rescue makes progress", || self.runs[at].name())?;
                Ok(is_rescued)
            }
            _ => {
                self.resume(at)?;
                self.post_event_if_awaited(at);
                Ok(true)
            }
        }
    }

    /// Deletes all runs: no stored record may have a result of theirs.
    pub(super) fn erase(&mut self) -> Checked {
        for at in 0..self.runs.len() {
            self.control("delete", at, |id| Kind::DeleteWfRun(pb::DeleteWfRunRequest { id }))?;
        }
        self.pass_time(1);
        require(!self.shards.stores_contain("result-"), "deleted rows are gone", String::new)
    }
}

/// Returns whether an operator has stopped a thread.
pub(super) fn is_stopped(thread: &pb::ThreadRun) -> bool {
    thread.halt_reasons.iter().any(|halt| matches!(halt.reason, Some(Reason::ManualHalt(_))))
}
