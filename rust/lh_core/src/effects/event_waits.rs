//! Keeps calls of `AwaitWorkflowEvent` until the commands that throw their events are committed (05/E-64, E-68). Every
//! server applies these commands, so it does not matter which server leads the shard of the run.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard},
};

use lh_machine::{ThrownEvent, key, pb, read::events::matches_await};
use tokio::sync::oneshot;

use crate::ports;

/// Waiting calls of this server. Each costs an entry here and a suspended future, but no thread.
#[derive(Default)]
pub struct LocalEventWaits {
    state: Mutex<EventWaitState>,
}

#[derive(Default)]
struct EventWaitState {
    /// Waiting calls by the key of their run, then by number, which is the order of arrival.
    waiters_by_run: HashMap<Vec<u8>, BTreeMap<u64, EventWaiter>>,
    /// The run of each waiting call.
    run_of_waiter: HashMap<u64, Vec<u8>>,
    last_number: u64,
}

struct EventWaiter {
    request: pb::AwaitWorkflowEventRequest,
    reply: oneshot::Sender<pb::WorkflowEvent>,
}

impl LocalEventWaits {
    fn lock(&self) -> MutexGuard<'_, EventWaitState> {
        // No code that can panic runs under the lock.
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Sends these events to all calls that wait for them.
    pub fn publish(&self, thrown: Vec<ThrownEvent>) {
        let mut state = self.lock();
        for ThrownEvent { tenant, event } in thrown {
            let Some(run) = event.id.as_ref().and_then(|id| id.wf_run_id.as_ref()) else { continue };
            let key = key::run(&tenant, run);
            let Some(waiters) = state.waiters_by_run.get_mut(&key) else { continue };
            let matching: Vec<(u64, EventWaiter)> =
                waiters.extract_if(.., |_, waiter| matches_await(&waiter.request, &event)).collect();
            if waiters.is_empty() {
                state.waiters_by_run.remove(&key);
            }
            for (number, waiter) in matching {
                state.run_of_waiter.remove(&number);
                // The call may have ended.
                let _ = waiter.reply.send(event.clone());
            }
        }
    }

    /// Returns the number of waiting calls.
    pub fn waiter_count(&self) -> usize {
        self.lock().run_of_waiter.len()
    }
}

impl ports::EventWaitRegistry for LocalEventWaits {
    fn register(
        &self,
        tenant: &str,
        request: pb::AwaitWorkflowEventRequest,
    ) -> (u64, oneshot::Receiver<pb::WorkflowEvent>) {
        let (sender, receiver) = oneshot::channel();
        let key = key::run(tenant, &request.wf_run_id.clone().unwrap_or_default());
        let mut state = self.lock();
        state.last_number += 1;
        let number = state.last_number;
        state.run_of_waiter.insert(number, key.clone());
        state.waiters_by_run.entry(key).or_default().insert(number, EventWaiter { request, reply: sender });
        (number, receiver)
    }

    fn unregister(&self, number: u64) {
        let mut state = self.lock();
        let Some(key) = state.run_of_waiter.remove(&number) else { return };
        let Some(waiters) = state.waiters_by_run.get_mut(&key) else { return };
        waiters.remove(&number);
        if waiters.is_empty() {
            state.waiters_by_run.remove(&key);
        }
    }

    fn close_all(&self) {
        let mut state = self.lock();
        state.waiters_by_run.clear();
        state.run_of_waiter.clear();
    }
}

#[cfg(test)]
#[path = "tests/event_waits.rs"]
mod tests;
