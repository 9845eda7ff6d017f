//! Applies the operations of operators to random runs: start, stop, resume, cancel, correct, rescue, rerun, migrate, and delete.

use lh_machine::{
    RejectionCode, Reply,
    internal::{self, command::Kind},
    pb::{self, LhStatus},
};

use super::{
    model::{Checked, Inputs, RunModel, Violation, require},
    scenario::{Scenario, VERSIONS},
};
use crate::scripted::language::literal;

/// Maximum number of runs of a scenario, beyond which operations start no others.
pub const RUNS_MAX: usize = 10;

const CUSTOMERS: [Option<usize>; 4] = [None, Some(1), Some(1), Some(2)];

impl Scenario<'_> {
    /// Applies one random operation.
    pub fn operate(&mut self) -> Checked {
        let existing: Vec<usize> =
            (0..self.model.runs.len()).filter(|at| self.model.runs[*at].status().is_some()).collect();
        if existing.is_empty() {
            return self.start();
        }
        let open: Vec<usize> = existing.iter().copied().filter(|at| self.model.runs[*at].is_open()).collect();
        let runs = if open.is_empty() || self.random.one_in(4) { &existing } else { &open };
        let at = self.random.pick(runs);
        let threads = self.model.runs[at].threads().len();
        let thread = if self.random.one_in(3) { self.random.below(threads) as i32 } else { 0 };
        match self.random.below(28) {
            0..=4 => self.start(),
            5..=7 => self.stop(at, thread),
            8..=10 => self.resume_any(),
            11 => self.cancel(at),
            12..=14 if self.random.one_in(4) => self.correct_key(at),
            12..=14 => self.correct(at),
            15 | 16 => self.rescue_any(),
            17 => self.rerun(at, thread),
            18..=20 => self.migrate(at),
            21 if self.random.one_in(2) => self.delete(at),
            24.. => self.start_with_options(),
            _ => self.change_limit(),
        }
    }

    fn start(&mut self) -> Checked {
        let roots = self.model.runs.iter().filter(|run| run.parent.is_none() && !run.is_deleted);
        let repeated = roots.map(|run| run.id.clone()).next_back().filter(|_| self.random.one_in(4));
        if repeated.is_none() && self.model.runs.len() >= RUNS_MAX {
            return Ok(());
        }
        let id = repeated.unwrap_or_else(|| self.fresh_id());
        let known = self.model.find(&id);
        let inputs = known.map(|at| self.model.runs[at].inputs).unwrap_or_else(|| self.fresh_inputs());
        let request = self.start_request(&id, inputs);
        let trace_id_low = 1 + self.counts.values().sum::<usize>() as u64;
        let trace = Some(Box::new(internal::TraceContext { trace_id_low, ..Default::default() }));
        let start = internal::RunWf { request: Some(request), trace, ..Default::default() };
        let reply = self.command("start", &id, Kind::RunWf(start));
        let at = known.unwrap_or_else(|| {
            self.model.runs.push(RunModel { id, workflow: "order", inputs, ..Default::default() });
            self.model.runs.len() - 1
        });
        self.model.runs[at].is_promised |= match reply {
            Ok(reply) => matches!(reply, Reply::WfRun(_)),
            Err(rejection) => rejection.code == RejectionCode::AlreadyExists,
        };
        self.observe()
    }

    pub fn fresh_inputs(&mut self) -> Inputs {
        Inputs {
            amount: self.fresh_number(),
            customer: self.random.pick(&CUSTOMERS),
            priority: self.random.pick(&[-0.5, 0.1, 0.9, 2.0]),
        }
    }

    pub fn start_request(&mut self, id: &pb::WfRunId, inputs: Inputs) -> pb::RunWfRequest {
        let variables = [
            ("amount", literal(&format!("int:{}", inputs.amount))),
            ("key", self.key_kind.value(inputs.customer, self.random.one_in(2))),
            ("priority", literal(&format!("double:{}", inputs.priority))),
            ("skip", literal(&format!("bool:{}", self.random.one_in(2)))),
        ];
        pb::RunWfRequest {
            wf_spec_name: "order".to_owned(),
            major_version: Some(0),
            revision: Some(self.random.pick(&[0, 0, 0, 1])),
            variables: variables.map(|(name, value)| (name.to_owned(), value)).into(),
            id: Some(id.id.clone()),
            parent_wf_run_id: None,
            ..Default::default()
        }
    }

    pub fn fresh_id(&mut self) -> pb::WfRunId {
        pb::WfRunId { id: format!("run-{}", self.fresh_number()), parent_wf_run_id: None }
    }

    /// Applies a command to a run, and returns whether it was accepted. A rejected one must change nothing.
    fn control(
        &mut self,
        operation: &'static str,
        at: usize,
        kind: impl FnOnce(Option<pb::WfRunId>) -> Kind,
    ) -> Result<bool, Violation> {
        let id = self.model.runs[at].id.clone();
        let is_accepted = self.command(operation, &id, kind(Some(id.clone()))).is_ok();
        let is_unchanged = || self.client().wf_run(&id) == self.model.runs[at].wf_run;
        require(is_accepted || is_unchanged(), "a rejected command changes nothing", || operation.to_owned())?;
        Ok(is_accepted)
    }

    fn stop(&mut self, at: usize, thread_run_number: i32) -> Checked {
        if self
            .control("stop", at, |wf_run_id| Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id, thread_run_number }))?
        {
            self.model.runs[at].on_stopped(thread_run_number);
            self.model.runs[at].has_old_stop |= self.model.is_before_upgrade;
        }
        self.observe()
    }

    fn resume_any(&mut self) -> Checked {
        let stopped = self.stopped_threads();
        if stopped.is_empty() {
            return Ok(());
        }
        let (at, thread) = self.random.pick(&stopped);
        self.resume(at, thread)
    }

    /// Returns the stopped threads with the indexes of their runs.
    pub fn stopped_threads(&self) -> Vec<(usize, i32)> {
        let runs = self.model.runs.iter().enumerate().filter(|(_, run)| !run.is_deleted);
        runs.flat_map(|(at, run)| run.stopped.keys().map(move |thread| (at, *thread))).collect()
    }

    pub fn resume(&mut self, at: usize, thread_run_number: i32) -> Checked {
        let request = |wf_run_id| Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id, thread_run_number });
        if self.control("resume", at, request)? {
            self.model.runs[at].stopped.remove(&thread_run_number);
        }
        self.observe()
    }

    fn cancel(&mut self, at: usize) -> Checked {
        let command = |wf_run_id| Kind::CancelWfRun(internal::CancelWfRun { wf_run_id, ..Default::default() });
        if self.control("cancel", at, command)? {
            self.model.on_cancelled(at);
        }
        self.observe()
    }

    fn correct(&mut self, at: usize) -> Checked {
        let amount = self.fresh_number();
        if self.set_variable("correct", at, "amount", literal(&format!("int:{amount}")))? {
            self.model.runs[at].inputs.amount = amount;
        }
        self.observe()
    }

    fn correct_key(&mut self, at: usize) -> Checked {
        self.settle()?;
        let customer = self.random.pick(&CUSTOMERS);
        if self.set_variable("correct key", at, "key", self.key_kind.value(customer, false))? {
            self.model.on_key_corrected(at, customer);
        }
        self.observe()?;
        self.settle()
    }

    /// Lets runs begin under machine version 8, and stops some of them.
    pub fn act_before_upgrade(&mut self) -> Checked {
        let at = self.random.below(self.model.runs.len().max(1));
        match self.random.below(10) {
            0 if at < self.model.runs.len() => self.stop(at, 0),
            0..=2 => self.start(),
            _ => self.act(),
        }
    }

    /// Sets a variable of the first thread, and returns whether that was accepted.
    pub fn set_variable(
        &mut self,
        operation: &'static str,
        at: usize,
        name: &str,
        value: pb::VariableValue,
    ) -> Result<bool, Violation> {
        let (name, value) = (name.to_owned(), Some(value));
        self.control(operation, at, |wf_run_id| {
            Kind::SetVariable(internal::SetVariable { wf_run_id, name, value, ..Default::default() })
        })
    }

    fn rescue_any(&mut self) -> Checked {
        let runs = self.model.runs.iter().enumerate().filter(|(_, run)| !run.is_deleted);
        let threads = runs.flat_map(|(at, run)| run.threads().iter().map(move |thread| (at, thread)));
        let failed: Vec<_> =
            threads.filter(|(_, it)| it.status() == LhStatus::Error).map(|(at, it)| (at, it.number)).collect();
        if failed.is_empty() {
            return Ok(());
        }
        let ((at, thread_run_number), skip_current_node) = (self.random.pick(&failed), self.random.one_in(5));
        let request = |wf_run_id| pb::RescueThreadRunRequest {
            wf_run_id,
            thread_run_number,
            skip_current_node,
            ..Default::default()
        };
        self.control("rescue", at, |id| Kind::RescueThreadRun(request(id)))?;
        self.observe()
    }

    fn rerun(&mut self, at: usize, thread_run_number: i32) -> Checked {
        let old = &self.model.runs[at];
        // A rerun has the key of its moment, which the model does not keep.
        if self.model.runs.len() >= RUNS_MAX || old.parent.is_some() || !old.former_customers.is_empty() {
            return Ok(());
        }
        let origin_id = old.id.clone();
        let (id, amount) = (self.fresh_id_beside(&origin_id), self.fresh_number());
        let old = &self.model.runs[at];
        let command = internal::RerunWfRun {
            id: id.id.clone(),
            thread_run_number,
            position: self.random.below(old.visits[&thread_run_number].len()) as i32,
            variables: [("amount".to_owned(), literal(&format!("int:{amount}")))].into(),
            ..Default::default()
        };
        let (inputs, results, was_open) = (Inputs { amount, ..old.inputs }, old.results.clone(), old.is_open());
        if self.control("rerun", at, |wf_run_id| Kind::RerunWfRun(internal::RerunWfRun { wf_run_id, ..command }))? {
            let (is_promised, is_rerun) = (true, true);
            self.model.runs[at].rerun = Some(self.model.runs.len());
            self.model.runs.push(RunModel {
                id,
                workflow: "order",
                inputs,
                results,
                is_promised,
                is_rerun,
                origin: Some(at),
                ..Default::default()
            });
            if was_open {
                // 03/E-7040. The key passes once the model has seen the end of the origin.
                self.model.runs[at].is_followed = true;
                self.model.on_cancelled(at);
                self.observe()?;
            }
            self.pass_key(at);
        }
        self.observe()
    }

    fn migrate(&mut self, at: usize) -> Checked {
        let run = &self.model.runs[at];
        let revision = run.wf_run.as_ref().unwrap().wf_spec_id.as_ref().unwrap().revision;
        if run.workflow != "order" || revision as usize + 1 == VERSIONS {
            return Ok(());
        }
        let id = Some(pb::WorkflowMigrationPlanId { name: format!("from-{revision}") });
        let request = |wf_run_id| pb::ApplyWorkflowMigrationPlanRequest { id, wf_run_id, ..Default::default() };
        if self.control("migrate", at, |id| Kind::ApplyMigrationPlan(request(id)))? {
            self.model.runs[at].left_revision = Some(revision);
        }
        self.observe()
    }

    pub fn delete(&mut self, at: usize) -> Checked {
        if self.control("delete", at, |id| Kind::DeleteWfRun(pb::DeleteWfRunRequest { id }))? {
            self.model.runs[at].is_deleted = true;
        }
        self.observe()
    }
}
