//! Unblocks runs once the faults have stopped: sends the events that they wait for, completes user tasks, resumes
//! stopped threads.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    events::{self, waiting},
    history::{Action, RunView, is_final},
    load::{run_operators, user_task_users},
    random::Random,
    simulation::Simulation,
    specs::SINGLE_USE_EVENT,
};

/// Largest number of events sent to one NodeRun with a correlation key. Other NodeRuns may have taken the first ones.
const EVENTS_MAX: usize = 8;

/// Gives runs what they wait for.
pub struct RunUnblocker {
    simulation: Arc<Simulation>,
    random: Random,
    number: u64,
    /// Number of correlated events that were put for each run and NodeRun.
    sent_events: BTreeMap<(String, (i32, i32)), usize>,
    /// Correlated events that every waiting NodeRun gets.
    shared_events: BTreeSet<String>,
}

impl RunUnblocker {
    /// Creates an unblocker that has sent nothing yet.
    pub fn new(simulation: Arc<Simulation>, random: Random) -> Self {
        Self { simulation, random, number: 0, sent_events: BTreeMap::new(), shared_events: BTreeSet::new() }
    }

    /// Gives a run in this state what it waits for, except what it already has and what happens without help.
    pub async fn unblock(&mut self, run: &str, view: &RunView) {
        if is_final(&view.status) {
            return;
        }
        for thread in view.threads.iter().filter(|thread| thread.is_stopped && !is_final(&thread.status)) {
            run_operators::act(&self.simulation, &mut self.random, run, thread.number, Action::Resume).await;
        }
        for task in view.user_tasks.iter().filter(|task| user_task_users::is_open(task) && task.deadline_ms.is_none()) {
            user_task_users::act(&self.simulation, &mut self.random, &task.task, Action::Complete).await;
        }
        for crate::events::EventWait { thread, position, event: awaits } in waiting(view) {
            if awaits.contains('/') {
                self.correlate(run, (thread, position), awaits).await;
            } else if !has_event(view, thread, position, awaits) {
                self.number += 1;
                let guid = format!("help-{}", self.number);
                events::post(&self.simulation, &mut self.random, run, awaits, &guid, None).await;
            }
        }
    }

    async fn correlate(&mut self, run: &str, node_run: (i32, i32), id: &str) {
        let is_once = id.split('/').next() == Some(SINGLE_USE_EVENT);
        let count = self.sent_events.entry((run.to_owned(), node_run)).or_default();
        if is_once && *count < EVENTS_MAX || !is_once && !self.shared_events.contains(id) {
            *count += 1;
            // A slow disk may delay one read for longer than all attempts take.
            if events::correlate(self.simulation.clone(), id.to_owned(), self.random.fork()).await {
                self.shared_events.insert(id.to_owned());
            }
        }
    }
}

/// Returns whether an event exists that the NodeRun should have taken.
fn has_event(view: &RunView, thread: i32, position: i32, definition: &str) -> bool {
    view.events.iter().any(|event| {
        let is_for = event.thread.is_none_or(|at| at == thread) && event.position.is_none_or(|at| at == position);
        !event.claimed && is_for && event.id.split('/').next() == Some(definition)
    })
}
