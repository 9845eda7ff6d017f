//! The reference model: the replies that users have received, what they have read, and the rules that follow from both.
//! It uses the messages of the contract, but no code of the machine.
//!
//! | File | Rules |
//! |---|---|
//! | `halts.rs` | nothing begins after a stop; a cancelled run is over |
//! | `attempts.rs` | an attempt has the current values, its retries and its masks |
//! | `history.rs` | a migration preserves what has happened |
//! | `limits.rs` | a limit counts everything that runs, and only that; a run that exists stays |

mod attempts;
mod halts;
mod history;
mod limits;

use std::collections::{BTreeMap, BTreeSet};

pub use attempts::ClaimedAttempt;
pub use history::{Form, Visit};
use lh_machine::pb::{self, node_run::NodeType};
pub use limits::LimitRule;

use super::{
    client::{Client, has_ended},
    compile::Version,
};

/// A broken rule.
#[derive(Debug)]
pub struct Violation {
    pub rule: &'static str,
    pub text: String,
}

pub type Checked = Result<(), Violation>;

/// Returns a violation of the rule unless the condition holds.
pub fn require(holds: bool, rule: &'static str, text: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(Violation { rule, text: text() }) }
}

/// The versions of each workflow, by its name.
pub type Workflows = BTreeMap<&'static str, Vec<Version>>;

/// The inputs of a run, with the corrections since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Inputs {
    pub amount: i64,
    /// `None` = the key is missing.
    pub customer: Option<usize>,
    pub priority: f64,
}

/// What is known about a run.
#[derive(Default)]
pub struct RunModel<'a> {
    pub id: pb::WfRunId,
    pub workflow: &'static str,
    pub inputs: Inputs,
    /// Its keys before corrections.
    pub former_customers: Vec<Option<usize>>,
    /// Index of the run that has started it.
    pub parent: Option<usize>,
    /// The latest response of GetWfRun; `None` = it has not appeared.
    pub wf_run: Option<pb::WfRun>,
    /// Whether a caller has learned that it exists.
    pub is_promised: bool,
    pub is_rerun: bool,
    /// Index of the run of which it is a rerun.
    pub origin: Option<usize>,
    /// Indexes of its latest rerun; of the first run of its key if it is a later one; of the latest if it is the first.
    pub rerun: Option<usize>,
    pub first_of_key: Option<usize>,
    pub latest_of_key: Option<usize>,
    /// Whether a later run has got its key.
    pub is_followed: bool,
    /// It must not begin before this time.
    pub delayed_until_ms: i64,
    pub is_deleted: bool,
    /// Whether it was cancelled or replaced, or a run above it was.
    pub is_cancelled: bool,
    /// Whether it is known to have begun or been rescued, and has not ended since.
    pub is_active: bool,
    /// Stopped threads, with the greatest thread number at the time of the stop.
    pub stopped: BTreeMap<i32, i32>,
    /// Whether machine version 8 has stopped it, which leaves the handlers of failed threads running.
    pub has_old_stop: bool,
    /// Threads that have lost a race.
    pub lost: BTreeSet<i32>,
    /// The NodeRuns of each thread, by position.
    pub visits: BTreeMap<i32, Vec<Visit<'a>>>,
    /// What workers have reported, by thread and position.
    pub results: BTreeMap<(i32, i32), i64>,
    /// Number of failed attempts, by thread and position.
    pub failures: BTreeMap<(i32, i32), usize>,
    /// User tasks that a person has worked on, by thread.
    pub forms: BTreeMap<i32, Form>,
    /// The revision that an accepted migration leaves.
    pub left_revision: Option<i32>,
    /// Whether it was stopped while it waited for a limit, so that the time of its permit is unknown.
    pub was_stopped_waiting: bool,
    /// Whether it may have got a permit, unseen, that it would not get now: a limit or a key has changed since.
    pub may_hold_permits: bool,
}

impl RunModel<'_> {
    /// Returns its threads.
    pub fn threads(&self) -> &[pb::ThreadRun] {
        self.wf_run.as_ref().map_or(&[], |wf_run| &wf_run.thread_runs)
    }

    /// Returns its status; `None` = it does not exist.
    pub fn status(&self) -> Option<pb::LhStatus> {
        self.wf_run.as_ref().filter(|_| !self.is_deleted).map(pb::WfRun::status)
    }

    /// Returns whether it exists and has not ended.
    pub fn is_open(&self) -> bool {
        self.status().is_some_and(|status| !has_ended(status))
    }

    /// Returns its present key and the former ones.
    pub fn customers(&self) -> impl Iterator<Item = Option<usize>> {
        self.former_customers.iter().copied().chain([self.inputs.customer])
    }

    /// Returns its id as clients print it.
    pub fn name(&self) -> String {
        let chain = std::iter::successors(Some(&self.id), |id| id.parent_wf_run_id.as_deref());
        chain.fold(
            String::new(),
            |below, id| if below.is_empty() { id.id.clone() } else { format!("{}_{below}", id.id) },
        )
    }

    /// Returns the NodeRuns at which its threads are, unless they have ended.
    pub fn current_nodes(&self) -> impl Iterator<Item = &pb::NodeRun> {
        let open = self.threads().iter().filter(|thread| !self.is_deleted && !has_ended(thread.status()));
        open.filter_map(|thread| Some(&self.visits.get(&thread.number)?.last()?.node_run))
    }
}

/// All runs, limits and attempts of a scenario.
pub struct Model<'a> {
    pub workflows: &'a Workflows,
    pub runs: Vec<RunModel<'a>>,
    /// Attempts that workers have received and not reported, until their timeout.
    pub held: Vec<ClaimedAttempt>,
    /// All limits that were ever put, in order.
    pub limits: Vec<LimitRule>,
    pub limit_changes: usize,
    /// Whether tasks of `work` have had priorities from the beginning.
    pub has_priorities: bool,
    /// Results of masked tasks.
    pub secrets: BTreeSet<i64>,
    /// Whether machine version 8 applies the commands. It hands out tasks after a stop, and loses masks.
    pub is_before_upgrade: bool,
    /// Number of runs that machine version 8 has started. It records no inputs.
    pub old_runs: usize,
}

impl<'a> Model<'a> {
    pub fn new(workflows: &'a Workflows) -> Self {
        let (runs, held, limits, secrets) = Default::default();
        Self {
            workflows,
            runs,
            held,
            limits,
            limit_changes: 0,
            has_priorities: false,
            secrets,
            is_before_upgrade: false,
            old_runs: 0,
        }
    }

    /// Returns the index of a run.
    pub fn find(&self, id: &pb::WfRunId) -> Option<usize> {
        self.runs.iter().position(|run| run.id == *id)
    }

    /// Reads all runs after a command, and checks what has changed.
    pub fn observe(&mut self, client: Client<'_>) -> Checked {
        self.expire_attempts(client.now_ms());
        let (mut at, mut begun) = (0, Vec::new());
        // Child runs are appended on the way.
        while at < self.runs.len() {
            if self.observe_run(at, client)? {
                begun.push(at);
            }
            at += 1;
        }
        (0..self.runs.len()).try_for_each(|at| self.check_cancelled(at))?;
        (0..self.runs.len()).try_for_each(|at| self.check_key(at, client.now_ms()))?;
        begun.into_iter().try_for_each(|at| self.on_run_begun(at, client.now_ms()))
    }

    /// Checks that a run is not open once another one has its key, and that it has waited for its delay.
    fn check_key(&self, at: usize, now_ms: i64) -> Checked {
        let run = &self.runs[at];
        require(!run.is_followed || !run.is_open(), "never two open runs for one key", || run.name())?;
        let has_begun = run.is_active || run.threads().iter().any(|thread| thread.current_node_position > 0);
        require(!has_begun || now_ms >= run.delayed_until_ms, "a delayed run waits", || run.name())
    }

    /// Returns whether the run has begun, or is back after a failure.
    fn observe_run(&mut self, at: usize, client: Client<'_>) -> Result<bool, Violation> {
        let run = &mut self.runs[at];
        if run.is_deleted {
            return Ok(false);
        }
        let Some(wf_run) = client.wf_run(&run.id) else {
            return require(!run.is_promised, "a run that exists stays", || format!("{} is gone", run.name()))
                .map(|()| false);
        };
        run.is_promised = true;
        if run.wf_run.as_ref() == Some(&wf_run) {
            return Ok(false);
        }
        let before = run.wf_run.replace(wf_run.clone());
        let threads_before = before.as_ref().map_or(&[][..], |before| &before.thread_runs);
        let threads = wf_run.thread_runs.iter().enumerate().map(|(index, thread)| (threads_before.get(index), thread));
        // The NodeRuns of a rerun change when it begins, even if their threads do not.
        let has_new_status = before.as_ref().is_none_or(|before| before.status != wf_run.status);
        let changed: Vec<_> = threads.filter(|(before, thread)| has_new_status || *before != Some(thread)).collect();
        // Threads may advance in the command in which they lose a race.
        changed.iter().try_for_each(|(before, thread)| self.check_progress(at, *before, thread))?;
        for (_, thread) in changed {
            self.read_history(at, thread, before.is_none(), client)?;
            self.add_children(at, thread.number);
        }
        self.on_status(at, before.as_ref().map(pb::WfRun::status))
    }

    fn add_children(&mut self, at: usize, thread: i32) {
        let run = &self.runs[at];
        let started =
            run.visits.get(&thread).into_iter().flatten().filter_map(|visit| match &visit.node_run.node_type {
                Some(NodeType::RunChildWf(child)) => child.child_wf_run_id.clone().zip(child.wf_spec_id.as_ref()),
                _ => None,
            });
        let children: Vec<RunModel<'a>> = started
            .filter(|(id, _)| self.find(id).is_none())
            .map(|(id, wf_spec)| {
                let (workflow, _) = self.workflows.get_key_value(wf_spec.name.as_str()).unwrap();
                RunModel { id, workflow, inputs: run.inputs, parent: Some(at), is_promised: true, ..Default::default() }
            })
            .collect();
        self.runs.extend(children);
    }
}
