//! Plays everything around the engine: workers, staff, senders of events, the clock and restarts.

use lh_machine::{
    internal::{self, command::Kind, user_task_command::Request},
    pb::{self, TaskStatus, node_run::NodeType, report_task_run},
};

use super::{
    client::Client,
    keys::MARKER,
    model::{Checked, Form, Violation, require},
    program::Action,
    scenario::{Scenario, TASK_DEFS},
};
use crate::{limits::shards::TENANT, scripted::language::literal};

/// Rounds in which all runs must end once everything that they wait for is provided.
const ROUNDS_MAX: usize = 300;

/// How a worker ends an attempt.
#[derive(Clone, Copy)]
enum Outcome {
    Success,
    Error,
    Exception,
    /// The worker stops, and returns the attempt (04/TW-55a).
    Returned,
    /// The worker has disconnected before it received the attempt (04/TW-23).
    Undelivered,
}

impl Scenario<'_> {
    /// Lets one random thing happen.
    pub fn act(&mut self) -> Checked {
        match self.random.below(20) {
            0..=5 => {
                let (shard, task_def) =
                    (self.random.below(self.shards.states.len()), self.random.pick(&TASK_DEFS[..2]));
                self.claim(shard, task_def).map(drop)
            }
            6 => self.claim_all(),
            7..=12 if !self.model.held.is_empty() => {
                use Outcome::*;
                let outcome =
                    [Success, Success, Success, Success, Error, Error, Error, Exception, Returned, Undelivered];
                let (index, outcome) = (self.random.below(self.model.held.len()), self.random.pick(&outcome));
                let fails = self.is_fragile && !self.random.one_in(4);
                self.end_attempt(index, if fails { Error } else { outcome })
            }
            13..=15 => self.serve_any(),
            16 if self.random.one_in(2) && !self.model.runs.is_empty() => {
                let at = self.random.below(self.model.runs.len());
                self.post_event(at, "interrupt")
            }
            17 if self.random.one_in(2) => {
                self.trace(|| "restart".to_owned());
                self.shards.restart(self.random.below(self.shards.states.len()));
                self.observe()
            }
            _ => {
                let ms = self.random.pick(&[1, 1_001, 3_002, 9_003]);
                self.pass_time(ms)
            }
        }
    }

    /// Claims the next task of a queue; returns whether the queue had an entry.
    fn claim(&mut self, shard: usize, task_def: &str) -> Result<bool, Violation> {
        if self.shards.states[shard].queue_length(TENANT, task_def) == 0 {
            return Ok(false);
        }
        let claim = internal::ClaimTask { task_def_name: task_def.to_owned(), poll_id: 1, ..Default::default() };
        if let Some(dispatch) = self.shards.command(shard, Kind::ClaimTask(claim)).tasks.pop() {
            self.trace(|| format!("claim {:?} of {:?}", dispatch.task.attempt_number, dispatch.task.task_run_id));
            self.model.on_attempt(dispatch.task, Client(&self.shards))?;
        }
        self.observe().map(|()| true)
    }

    fn claim_all(&mut self) -> Checked {
        for task_def in TASK_DEFS {
            let mut may_have_more = true;
            while std::mem::take(&mut may_have_more) {
                self.settle()?;
                for shard in 0..self.shards.states.len() {
                    may_have_more |= self.claim(shard, task_def)?;
                }
            }
            if self.count.is_none() {
                self.model.check_waiting_tasks(task_def, Client(&self.shards))?;
            }
        }
        Ok(())
    }

    fn end_attempt(&mut self, index: usize, outcome: Outcome) -> Checked {
        // The attempt of a deleted run counts until its timeout (04/L-5).
        if self.model.runs[self.model.held[index].run].is_deleted {
            return Ok(());
        }
        let (attempt, number) = (self.model.held.remove(index), self.fresh_number());
        let (task_run_id, attempt_number) = (attempt.task.task_run_id.clone(), attempt.task.attempt_number);
        let error = |kind: pb::LhErrorType| {
            let error = pb::LhTaskError { r#type: kind as i32, message: "broken".to_owned() };
            (TaskStatus::TaskFailed, report_task_run::Result::Error(error))
        };
        let id = self.model.runs[attempt.run].id.clone();
        let (status, result) = match outcome {
            Outcome::Success => {
                self.model.on_attempt_ended(&attempt, Some(number));
                (TaskStatus::TaskSuccess, report_task_run::Result::Output(literal(&format!("int:{number}"))))
            }
            Outcome::Error => {
                self.model.on_attempt_ended(&attempt, None);
                error(pb::LhErrorType::TaskFailure)
            }
            Outcome::Exception => {
                let exception = pb::LhTaskException { name: "declined".to_owned(), ..Default::default() };
                (TaskStatus::TaskException, report_task_run::Result::Exception(exception))
            }
            Outcome::Returned => error(pb::LhErrorType::InternalError),
            Outcome::Undelivered => {
                self.model.on_undelivered(&attempt);
                let unclaim = Kind::UnclaimTask(internal::UnclaimTask { task_run_id, attempt_number });
                self.command("unclaim", &id, unclaim).unwrap();
                return self.observe();
            }
        };
        let (status, result) = (status as i32, Some(result));
        let report = pb::ReportTaskRun { task_run_id, attempt_number, status, result, ..Default::default() };
        let reply = self.command("report", &id, Kind::ReportTask(report));
        require(reply.is_ok(), "an attempt that a worker holds is awaited", || format!("{reply:?}"))?;
        self.observe()
    }

    fn post_event(&mut self, at: usize, name: &str) -> Checked {
        if !self.model.runs[at].is_open() {
            return Ok(());
        }
        let id = self.model.runs[at].id.clone();
        let request = pb::PutExternalEventRequest {
            wf_run_id: Some(id.clone()),
            external_event_def_id: Some(pb::ExternalEventDefId { name: name.to_owned() }),
            guid: Some(format!("event-{}", self.fresh_number())),
            content: Some(literal("int:1")),
            ..Default::default()
        };
        self.command("event", &id, Kind::PutExternalEvent(request)).unwrap();
        self.observe()
    }

    /// Returns the threads of open runs that wait for an event, a condition or a person, with the indexes of their runs.
    fn waiting_threads(&self) -> Vec<(usize, i32)> {
        let waits = |node_run: &&pb::NodeRun| {
            use NodeType::{ExternalEvent, UserTask, WaitForCondition};
            matches!(node_run.node_type, Some(ExternalEvent(_) | UserTask(_) | WaitForCondition(_)))
        };
        let runs = self.model.runs.iter().enumerate().filter(|(_, run)| run.is_open());
        let nodes = runs.flat_map(|(at, run)| run.current_nodes().filter(waits).map(move |node| (at, node)));
        nodes.map(|(at, node_run)| (at, node_run.id.as_ref().unwrap().thread_run_number)).collect()
    }

    fn serve_any(&mut self) -> Checked {
        let waiting = self.waiting_threads();
        if waiting.is_empty() {
            return Ok(());
        }
        let ((at, thread), only_drafts) = (self.random.pick(&waiting), !self.random.one_in(3));
        self.serve(at, thread, only_drafts)
    }

    /// Provides what a thread waits for.
    fn serve(&mut self, at: usize, thread: i32, only_drafts: bool) -> Checked {
        let visit = self.model.runs[at].visits[&thread].last().unwrap();
        match (visit.action(), &visit.node_run.node_type) {
            (Some(Action::Event { .. }), _) => self.post_event(at, "go"),
            (Some(Action::Condition), _) => {
                self.set_variable("flag", at, "flag", literal("bool:true")).and_then(|_| self.observe())
            }
            (_, Some(NodeType::UserTask(pb::UserTaskNodeRun { user_task_run_id: Some(id) }))) => {
                let (id, step) = (id.clone(), visit.node.unwrap().purpose.0);
                if self.fill_in(&id, only_drafts) && only_drafts {
                    let user_task_run = self.client().user_task_run(&id).unwrap();
                    self.model.runs[at].forms.insert(thread, Form { step, user_task_run });
                } else if !only_drafts {
                    self.model.runs[at].forms.remove(&thread);
                }
                self.observe()
            }
            _ => Ok(()),
        }
    }

    /// Claims a user task and saves a draft, or completes it. Returns whether that was accepted.
    fn fill_in(&mut self, id: &pb::UserTaskRunId, only_drafts: bool) -> bool {
        let (user_task_run_id, user_id) = (Some(id.clone()), "clerk".to_owned());
        let results = [("note".to_owned(), literal(&format!("int:{}", self.fresh_number())))].into();
        let requests = match only_drafts {
            true => vec![
                Request::Assign(pb::AssignUserTaskRunRequest {
                    user_task_run_id: user_task_run_id.clone(),
                    override_claim: true,
                    user_id: Some(user_id.clone()),
                    user_group: None,
                }),
                Request::Save(pb::SaveUserTaskRunProgressRequest { user_task_run_id, results, user_id, policy: 0 }),
            ],
            false => vec![Request::Complete(pb::CompleteUserTaskRunRequest { user_task_run_id, results, user_id })],
        };
        requests.into_iter().all(|request| {
            let command = Kind::UserTask(internal::UserTaskCommand { request: Some(request), ..Default::default() });
            self.command("form", id.wf_run_id.as_ref().unwrap(), command).is_ok()
        })
    }

    /// Resumes all threads and provides all that they wait for: every run must end, and leave no task behind.
    pub fn finish(&mut self) -> Checked {
        self.trace(|| "finish".to_owned());
        while self.continue_count()? {}
        self.stopped_threads().into_iter().try_for_each(|(at, thread)| self.resume(at, thread))?;
        for _ in 0..ROUNDS_MAX {
            self.claim_all()?;
            let is_busy =
                |scenario: &Self| scenario.model.runs.iter().any(|run| run.is_open()) || scenario.shards.has_tasks();
            if !is_busy(self) && self.model.held.is_empty() {
                return Ok(());
            }
            (0..self.model.held.len()).rev().try_for_each(|index| self.end_attempt(index, Outcome::Success))?;
            self.waiting_threads().into_iter().try_for_each(|(at, thread)| self.serve(at, thread, false))?;
            self.pass_time(50_000)?;
        }
        let open: Vec<_> =
            self.model.runs.iter().filter(|run| run.is_open()).map(|run| (run.name(), run.status())).collect();
        require(false, "every run ends", || format!("runs or tasks remain: {open:?}"))
    }

    /// Deletes all runs: no stored record may have a key of theirs.
    pub fn erase(&mut self) -> Checked {
        for at in 0..self.model.runs.len() {
            if self.model.runs[at].status().is_some() {
                self.delete(at)?;
            }
        }
        self.settle()?;
        require(!self.shards.stores_contain(MARKER), "erased keys are gone", String::new)
    }
}
