//! Chooses the queue of a poll for the built-in steps of one workflow (04/TW-79).
//!
//! The built-in steps of all Python workflows are tasks of the TaskDef `python-step`, but each workflow has its own
//! queue, `python-step/WORKFLOW`. Until all servers support these queues, shards have only the shared queue
//! `python-step`, so the poll waits there.

use std::sync::Arc;

use lh_machine::{step_queues, version::STEP_QUEUES};
use tokio::time::Instant;

use super::{Dispatcher, DispatcherState, ReservedPoll};

impl DispatcherState {
    /// Returns the queue in which a poll for this workflow's steps waits.
    pub(super) fn step_queue(&self, workflow: &str) -> Arc<str> {
        let workflow = if self.separates_steps { workflow } else { "" };
        step_queues::of_worker(lh_machine::extensions::COMPUTING_TASK, workflow).into()
    }
}

impl Dispatcher {
    /// Moves the waiting polls that name a workflow if the machine version of the cluster has changed their queue. Does
    /// nothing unless `used_queue` is a queue of built-in steps.
    pub(super) fn regroup_step_polls(&self, used_queue: &str) {
        if !step_queues::is_step_queue(used_queue) {
            return;
        }
        let mut state = self.lock();
        let separates_steps = self.machine_version.get().is_at_least(STEP_QUEUES);
        if std::mem::replace(&mut state.separates_steps, separates_steps) == separates_steps {
            return;
        }
        let (since, mut moved) = (Instant::now(), Vec::new());
        for (tenant, queues) in &mut state.queues {
            for (task_def, queue) in queues {
                for (number, poll) in std::mem::take(&mut queue.polls) {
                    if poll.workflow.is_empty() {
                        queue.polls.insert(number, poll);
                    } else {
                        moved.push((
                            number,
                            ReservedPoll { poll, since, tenant: tenant.clone(), task_def: task_def.clone() },
                        ));
                    }
                }
            }
        }
        moved.sort_unstable_by_key(|(number, _)| *number);
        let notifications: Vec<_> = moved.into_iter().map(|(number, poll)| state.insert(number, poll)).collect();
        drop(state);
        notifications.into_iter().for_each(|notification| self.notify(notification));
    }
}
