//! Plans the claims of built-in steps, of which each workflow has its own queue (04/TW-79, TW-80).
//!
//! Built-in steps are the tasks of `python-step` ([`COMPUTING_TASK`]), a TaskDef that all Python workflows share. A
//! queue first takes the polls that name its workflow. The polls that name none go to the remaining tasks of all
//! queues, the oldest queue first.

use std::collections::BTreeMap;

use lh_machine::{State, extensions::COMPUTING_TASK, internal::ClaimTask};

use super::{ClaimPlan, ClaimPlanner, QueueKey};
use crate::{ports::ClaimSource, shard::limits};

/// A queue of steps with the claims that it has got so far.
struct StepQueue {
    key: QueueKey,
    queued: usize,
    expected: usize,
    since_ms: i64,
    polls: Vec<ClaimTask>,
}

impl ClaimPlanner {
    /// Returns whether this is the shared queue, and has steps from before the cluster supported a queue for each
    /// workflow. Claims move such steps to the queues of their workflows.
    pub(super) fn has_steps_to_move(&self, state: &State, tenant: &str, queue: &str) -> bool {
        self.separates_steps && queue == COMPUTING_TASK && state.entry_count(tenant, queue) > 0
    }

    /// Plans the claims of all step queues of a tenant. `hints` has the number of expected tasks of some queues.
    pub(super) fn plan_steps<'a>(
        &mut self,
        now_ms: i64,
        (state, source): (&'a State, &dyn ClaimSource),
        tenant: &str,
        mut hints: BTreeMap<&'a str, usize>,
        plan: &mut ClaimPlan,
    ) {
        for name in state.step_queues(tenant) {
            hints.entry(name).or_default();
        }
        let mut queues = Vec::new();
        for (name, expected) in hints {
            let key = (tenant.to_owned(), name.to_owned());
            if self.fetching.contains(&key) {
                continue;
            }
            let queued = state.entry_count(tenant, name).min(limits::CLAIMS_PER_QUEUE);
            let since_ms = self.since_ms(state, &key).unwrap_or(now_ms);
            let mut queue = StepQueue { key, queued, expected, since_ms, polls: Vec::new() };
            if name != COMPUTING_TASK {
                queue.polls = self.take_polls(source, &queue.key, (queued, expected), &[], since_ms);
            } else if self.separates_steps {
                // These claims only move the entries, so they need no polls.
                queue.polls = vec![ClaimTask { task_def_name: name.to_owned(), ..ClaimTask::default() }; queued];
                queue.expected = 0;
            }
            queues.push(queue);
        }
        queues.sort_by_key(|queue| queue.since_ms);
        self.add_shared_polls(now_ms, source, tenant, &mut queues);
        for StepQueue { key, polls, .. } in queues {
            let polls = self.order_claims(now_ms, state, &key, polls);
            self.claim(state, key, polls, plan);
        }
    }

    /// Distributes the polls that name no workflow, first to queued tasks and then to expected ones.
    fn add_shared_polls(&mut self, now_ms: i64, source: &dyn ClaimSource, tenant: &str, queues: &mut [StepQueue]) {
        let unserved = |queue: &StepQueue| queue.queued.saturating_sub(queue.polls.len());
        let unused = |queue: &StepQueue| queue.queued + queue.expected - queue.polls.len();
        let (queued, total): (usize, usize) = (queues.iter().map(unserved).sum(), queues.iter().map(unused).sum());
        let since_ms = queues.iter().find(|queue| unserved(queue) > 0).map_or(now_ms, |queue| queue.since_ms);
        let shared = (tenant.to_owned(), COMPUTING_TASK.to_owned());
        let mut polls = self.take_polls(source, &shared, (queued, total - queued), &[], since_ms).into_iter();
        for wanted in [unserved, unused] as [fn(&StepQueue) -> usize; 2] {
            for queue in &mut *queues {
                let taken = polls.by_ref().take(wanted(queue));
                queue.polls.extend(taken.map(|poll| ClaimTask { task_def_name: queue.key.1.clone(), ..poll }));
            }
        }
    }
}
