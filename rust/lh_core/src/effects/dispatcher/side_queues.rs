//! Gives a side queue the polls of its TaskDef that do not decline its key (04/E-1301).
//!
//! A worker that cannot execute a task declines it under a *key*, and lists that key in its later polls. The task then
//! waits in the *side queue* `TASK@KEY` for a poll that does not list the key.
//!
//! Such tasks may wait for days, so their age gives their shard no precedence over other shards. Local polls wait under
//! the name `TASK`. Only the polls that other servers forward for the side queue wait under `TASK@KEY`.

use std::{collections::BTreeMap, sync::atomic::Ordering};

use lh_machine::{incompatible_tasks, internal::ClaimTask};

use super::{Dispatcher, DispatcherState, PollReservation, WaitingPoll};
use crate::ports::PollDemand;

/// Removes the oldest poll that does not decline the key of a side queue; without a key, the oldest poll of all.
pub fn pop_fitting(polls: &mut BTreeMap<u64, WaitingPoll>, key: Option<&str>) -> Option<(u64, WaitingPoll)> {
    let Some(key) = key else { return polls.pop_first() };
    let number = *polls.iter().find(|(_, poll)| !incompatible_tasks::declines(&poll.fit, key))?.0;
    polls.remove_entry(&number)
}

impl Dispatcher {
    /// Takes the polls for the demand of a side queue.
    pub(super) fn take_side_polls(&self, state: &mut DispatcherState, demand: PollDemand<'_>) -> Vec<ClaimTask> {
        let mut claims = Vec::new();
        let Some((task_def, key)) = incompatible_tasks::parts_of(demand.task_def) else { return claims };
        // The polls that were forwarded for the side queue come first, then the local polls of its TaskDef.
        for name in [demand.task_def, task_def] {
            let Some((tenant, name)) = state.interned_names(demand.tenant, name) else { continue };
            let DispatcherState { queues, streams, reserved, .. } = &mut *state;
            let Some(queue) = queues.get_mut(&tenant).and_then(|queues| queues.get_mut(&name)) else { continue };
            let is_forwarded = *name == *demand.task_def;
            let polls = if is_forwarded { &mut queue.forwarded_polls } else { &mut queue.polls };
            let limit = (demand.queued_tasks - claims.len()).min(polls.len());
            let mut reservation = PollReservation { streams, reserved, tenant: &tenant, task_def: &name };
            let (taken, skipped) = reservation.reserve(limit, || pop_fitting(polls, Some(key)));
            let mut removed = taken.len() + skipped;
            claims.extend(taken.into_iter().map(|it| ClaimTask { task_def_name: demand.task_def.to_owned(), ..it }));
            if is_forwarded {
                removed += std::mem::take(&mut queue.forwarded_polls).len();
                queue.waiting_shards.remove(demand.shard);
            } else if claims.len() < demand.queued_tasks {
                queue.subscribers.add(demand.shard);
            }
            self.waiting.fetch_sub(removed, Ordering::Relaxed);
        }
        claims
    }
}
