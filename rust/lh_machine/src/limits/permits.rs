//! Requests and returns the permits of attempts and runs.
//!
//! All attempts and runs request their permits in the same order, and none has a permit while an earlier permit is
//! missing. Therefore, they cannot deadlock.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Requester, permit_pools::shard_of_pool, requester::attempt_holder, run_start};
use crate::{
    Effects,
    admin::limit::WhenFull,
    effects::PendingMessage,
    internal::{
        HeldPermit, PermitDecision, RequestPermit, ReturnPermit, TaskState, UsePermit, receive_message::Message,
    },
    mutants::{self, Mutant},
    pb,
    placement::SlotTable,
    run::{Run, TaskRunRef},
    state::Context,
    version::EARLY_REFUSALS,
};

/// Returns whether the requester has all permits that it needs now. If not, requests the next permit.
///
/// Permits that the requester cannot use are given back: their limit was deleted, has changed since the grant, or now
/// comes after a missing permit in the order of requests. `is_returned` means that the work was admitted before, like a
/// task that a worker has had, and precedes other requests of its priority.
pub fn request_missing(
    run: &mut Run,
    requester: Requester<'_>,
    mut is_returned: bool,
    context: &mut Context<'_>,
) -> bool {
    let needed = requester.needed_permits(run, context, |_| true);
    if needed.is_empty() && requester.state(run).is_none_or(|state| state.permits.is_empty()) {
        return true;
    }
    let Some(state) = requester.state_mut(run) else { return false };
    let order = state.order;
    let mut unneeded = std::mem::take(&mut state.permits);
    let mut usable: Vec<HeldPermit> = Vec::with_capacity(needed.len());
    let mut missing = None;
    for permit in needed {
        let held = unneeded.iter().position(|held| held.pool == permit.pool);
        let is_outdated =
            |held: &HeldPermit| held.is_granted && (held.limit_uid != permit.limit.uid || held.weight != permit.weight);
        match held.filter(|at| !is_outdated(&unneeded[*at])) {
            Some(at) => usable.push(unneeded.remove(at)),
            None => {
                is_returned |= held.is_some();
                missing = Some(permit);
            }
        }
        if missing.is_some() || usable.last().is_some_and(|held| !held.is_granted) {
            break;
        }
    }
    let mut messages: Vec<_> = unneeded.into_iter().filter_map(|held| return_message(run, requester, held)).collect();
    if let Some(permit) = missing {
        let (pool, label, number) = (permit.pool, permit.label, next_number(context));
        let may_be_refused = permit.limit.when_full() == WhenFull::Refuse
            && context.machine_version.is_at_least(EARLY_REFUSALS)
            && run_start::may_be_refused(run, context.machine_version);
        usable.push(HeldPermit { pool: pool.clone(), number, weight: permit.weight, ..Default::default() });
        let holder = requester.holder(run, number);
        messages.push(Message::RequestPermit(RequestPermit {
            pool,
            holder,
            order,
            is_returned,
            label,
            may_be_refused,
            weight: permit.weight,
        }));
    }
    let has_all = usable.iter().all(|held| held.is_granted);
    if let Some(state) = requester.state_mut(run) {
        state.permits = usable;
    }
    send(&run.tenant, messages, context.slots, context.effects);
    has_all
}

/// Returns the number of a new request. It is unique also if the run moves to another shard.
pub(super) fn next_number(context: &mut Context<'_>) -> u64 {
    xxh3_64_with_seed(&context.queues.next_sequence().to_le_bytes(), context.seed)
}

/// Returns the message that returns a permit that was not used, or withdraws the request for it.
pub(super) fn return_message(run: &Run, requester: Requester<'_>, held: HeldPermit) -> Option<Message> {
    let holder = Some(requester.holder(run, held.number)?);
    Some(Message::ReturnPermit(ReturnPermit { pool: held.pool, holder, ..Default::default() }))
}

/// Records a granted permit. Returns false if the requester no longer waits for the permit, in which case it has
/// already sent the message that gives the permit back.
pub fn record_grant(run: &mut Run, message: &PermitDecision) -> bool {
    let Some(holder) = &message.holder else { return false };
    let requester = Requester::of_holder(holder);
    if requester.state(run).is_none() {
        return false;
    }
    let permits = requester.state_mut(run).map(|state| &mut state.permits);
    let granted = permits.and_then(|permits| permits.iter_mut().find(|held| held.number == holder.number));
    if let Some(held) = granted {
        (held.is_granted, held.limit_uid) = (true, message.limit_uid);
        return true;
    }
    false
}

/// Reports to the pools of limits on starts that a worker has got the attempt.
pub fn on_started(run: &Run, requester: Requester<'_>, context: &mut Context<'_>) {
    let counted = requester.needed_permits(run, context, |limit| limit.starts > 0);
    let Some(state) = requester.state(run).filter(|_| !counted.is_empty()) else { return };
    let held = state.permits.iter().filter(|held| counted.iter().any(|counted| counted.pool == held.pool));
    let messages = held.map(|held| {
        Message::UsePermit(UsePermit { pool: held.pool.clone(), holder: requester.holder(run, held.number) })
    });
    send(&run.tenant, messages.collect(), context.slots, context.effects);
}

/// Takes back the start of an attempt that no worker has got. Returns whether the attempt may return to the queue at
/// once. It must ask the limits on starts again, because the period in which they admitted it may be over.
pub fn on_unclaimed(run: &mut Run, requester: Requester<'_>, context: &mut Context<'_>) -> bool {
    let counted = requester.needed_permits(run, context, |limit| limit.starts > 0);
    let Some(state) = requester.state_mut(run) else { return true };
    let is_counted = |held: &mut HeldPermit| counted.iter().any(|counted| counted.pool == held.pool);
    let returned: Vec<_> = state.permits.extract_if(.., is_counted).collect();
    let messages = returned.into_iter().filter_map(|held| return_message(run, requester, held)).collect();
    send(&run.tenant, messages, context.slots, context.effects);
    request_missing(run, requester, true, context)
}

/// Returns the messages that return the permits of an attempt that has ended or was deleted. `hold_ms` is the time for
/// which a worker may still execute it.
pub fn return_messages(task_run: &pb::TaskRun, state: &mut TaskState, at: TaskRunRef, hold_ms: i64) -> Vec<Message> {
    let has_started = task_run.attempts.last().is_some_and(|attempt| attempt.start_time.is_some());
    let mut permits = state.limits.take().map(|limits| limits.permits).unwrap_or_default();
    if task_run.status() == pb::TaskStatus::TaskTimeout && mutants::is_on(Mutant::PermitLostWithHolder) {
        permits.clear();
    }
    let message = |HeldPermit { pool, number, .. }| {
        let holder = Some(attempt_holder(task_run, number, at));
        Message::ReturnPermit(ReturnPermit { pool, holder, has_started, hold_ms })
    };
    permits.into_iter().map(message).collect()
}

/// Sends messages to the shards of their pools.
pub fn send(tenant: &str, messages: Vec<Message>, slots: &SlotTable, effects: &mut Effects) {
    for message in messages {
        let pool = match &message {
            Message::RequestPermit(message) => &message.pool,
            Message::UsePermit(message) => &message.pool,
            Message::ReturnPermit(message) => &message.pool,
            Message::CountPermit(message) => &message.pool,
            _ => unreachable!("only these messages are for pools"),
        };
        let target_shard = shard_of_pool(tenant, pool, slots);
        effects.pending_messages.push(PendingMessage { target_shard, tenant: tenant.to_owned(), message });
    }
}
