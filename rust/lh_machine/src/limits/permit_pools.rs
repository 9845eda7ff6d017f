//! Stores the permit pools of a shard, and executes the messages of attempts that request, use and return permits.
//!
//! A pool is in the shard that the hash of its name selects, like a correlation key (decision 035). All pools are in
//! memory, so that a changed limit applies to them at once.
//!
//! ```text
//!   shard of the holder                              shard of the pool
//!   needs a permit        ── RequestPermit ──────►   on_request
//!   proceeds or ends      ◄─ PermitDecision ──────   decide: granted, refused or replaced
//!   starts                ── UsePermit ──────────►   on_use
//!   has ended             ── ReturnPermit ───────►   on_return
//! ```
//!
//! Each handler takes the pool out of the state and changes it. `decide` then sends the decisions, sets the pool's one
//! timer, and puts the pool back. The name of a pool begins with the name of its limit and what the limit counts `by`,
//! each followed by a slash; the rest stands for the value.

use std::collections::BTreeMap;

use super::{
    DefinedLimit, limit_key,
    permit_pool::{PermitPool, PoolUse},
    permits,
    resident_pool::ResidentPool,
};
use crate::{
    Effects, MachineVersion, Stamp, State, TimerUpdate,
    effects::PendingMessage,
    internal::{
        CountPermit, PermitDecision, PermitRecord, RequestPermit, ReturnPermit, StoredRecord, UsePermit,
        receive_message::Message,
    },
    invariants::invariant_broken,
    key::{self, MetaKind},
    mutants::{self, Mutant},
    pb,
    placement::{self, SlotTable},
    run::encoding::record,
    state::{CorruptRecord, Writes, decode},
    value::types,
    version::RUNNING_WORK_COUNTS,
};

/// The pools of a shard, by tenant and name.
#[derive(Debug, Default)]
pub struct PermitPools(BTreeMap<String, BTreeMap<String, ResidentPool>>);

impl PermitPools {
    /// Adds a stored record.
    pub fn load(&mut self, tenant: &str, name: &str, sequence: u64, record: PermitRecord) {
        if record.granted_ms != 0 && mutants::is_on(Mutant::PermitForgottenAtRestart) {
            return;
        }
        let mut pool = self.take(tenant, name).unwrap_or_default();
        pool.load(sequence, record);
        self.put(tenant, name, pool);
    }

    /// Records that a timer is armed, if it belongs to a pool.
    pub fn load_timer(&mut self, due_ms: i64, tenant: &str, id: &pb::WfRunId) {
        if let Some(name) = placement::permit_pool(&id.id) {
            let mut pool = self.take(tenant, name).unwrap_or_default();
            pool.armed_ms = due_ms;
            self.put(tenant, name, pool);
        }
    }

    /// Fills [`key::TABLE_POOL_TIMER`] with the timers that an older machine version has armed.
    pub fn list_timers(&self, writes: &mut Writes) {
        for (tenant, pools) in &self.0 {
            for (name, pool) in pools.iter().filter(|(_, pool)| pool.armed_ms() != 0) {
                let timer_key = key::timer(pool.armed_ms(), tenant, &timer_id(name));
                writes.insert(listed_key(&timer_key), Some(Vec::new()));
            }
        }
    }

    /// Returns the pool with this name, if anything has or wants a permit of it.
    pub fn get(&self, tenant: &str, pool: &str) -> Option<&ResidentPool> {
        self.0.get(tenant)?.get(pool)
    }

    /// Returns the pools of a tenant whose names have this prefix.
    pub fn with_prefix<'a>(
        &'a self,
        tenant: &str,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a ResidentPool)> {
        let pools = self.0.get(tenant).into_iter().flat_map(|pools| pools.range(prefix.to_owned()..));
        pools.map(|(name, pool)| (name.as_str(), pool)).take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Returns the numbers of holders of all pools together.
    pub fn total(&self) -> PoolUse {
        self.0.values().flat_map(BTreeMap::values).map(ResidentPool::numbers).fold(PoolUse::default(), |sum, pool| {
            PoolUse {
                running: sum.running + pool.running,
                starts: sum.starts + pool.starts,
                waiting: sum.waiting + pool.waiting,
            }
        })
    }

    fn take(&mut self, tenant: &str, pool: &str) -> Option<PermitPool> {
        self.0.get_mut(tenant)?.remove(pool).map(ResidentPool::into_pool)
    }

    fn put(&mut self, tenant: &str, name: &str, pool: PermitPool) {
        self.0.entry(tenant.to_owned()).or_default().insert(name.to_owned(), ResidentPool::new(pool));
    }
}

/// Queues a request, and grants it if the limit allows.
pub(crate) fn on_request(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &RequestPermit,
    effects: &mut Effects,
) {
    let sequence = state.queues.next_sequence();
    with_pool(state, stamp, tenant, &message.pool, effects, |pool| pool.request(sequence, message, stamp.now_ms));
}

/// Counts work that has not asked for a permit.
pub(crate) fn on_count(state: &mut State, stamp: &Stamp, tenant: &str, message: &CountPermit, effects: &mut Effects) {
    let mut pool = state.permit_pools.take(tenant, &message.pool).unwrap_or_default();
    pool.add_counted(message, stamp.now_ms, || state.queues.next_sequence());
    decide(state, stamp, tenant, &message.pool, pool, effects);
}

/// Counts the start of an attempt.
pub(crate) fn on_use(state: &mut State, stamp: &Stamp, tenant: &str, message: &UsePermit, effects: &mut Effects) {
    let Some(holder) = &message.holder else { return invariant_broken("the message has a holder") };
    with_pool(state, stamp, tenant, &message.pool, effects, |pool| pool.on_started(holder, stamp.now_ms));
}

/// Takes back the permit of an attempt that has ended, or its request.
pub(crate) fn on_return(state: &mut State, stamp: &Stamp, tenant: &str, message: &ReturnPermit, effects: &mut Effects) {
    let Some(holder) = &message.holder else { return invariant_broken("the message has a holder") };
    with_pool(state, stamp, tenant, &message.pool, effects, |pool| {
        pool.give_back(holder, message.has_started, message.hold_ms, stamp);
    });
}

/// Processes the timer of a pool. A timer other than the armed one is stale.
pub(crate) fn on_timer(state: &mut State, stamp: &Stamp, tenant: &str, name: &str, due_ms: i64, effects: &mut Effects) {
    if state.permit_pools.get(tenant, name).is_none_or(|pool| pool.armed_ms() != due_ms) {
        return;
    }
    // The timer will not fire again, even if it came too early because the clock was set back. So it is cancelled here,
    // and `with_pool` arms a new timer if the pool needs one.
    if let Some(mut pool) = state.permit_pools.take(tenant, name) {
        cancel_timer(state, tenant, name, &mut pool, effects);
        put_back(state, tenant, name, pool);
    }
    with_pool(state, stamp, tenant, name, effects, |_| ());
}

/// Applies a changed or deleted limit to its pools: each gets a timer that is due at once, because there may be many.
pub(crate) fn on_limit_changed(state: &mut State, stamp: &Stamp, meta_key: &[u8], effects: &mut Effects) {
    let names =
        meta_key.get(1..).and_then(key::take_text).and_then(|(tenant, rest)| Some((tenant, key::take_text(rest)?.0)));
    let Some((tenant, name)) = names else { return };
    let is_deleted = state.definitions.limits().get(meta_key).is_none();
    let prefix = format!("{name}/");
    // After a limit has counted the running work, there may be a pool for each run. So only the pools that a change can
    // affect get a timer.
    let concerns_all = is_deleted || MachineVersion::from_stamp(stamp).is_before(RUNNING_WORK_COUNTS);
    let is_concerned = |numbers: PoolUse| concerns_all || numbers.waiting > 0 || numbers.starts > 0;
    let pools = state.permit_pools.with_prefix(&tenant, &prefix).filter(|(_, pool)| is_concerned(pool.numbers()));
    let pools: Vec<String> = pools.map(|(name, _)| name.to_owned()).collect();
    for name in pools {
        let Some(mut pool) = state.permit_pools.take(&tenant, &name) else { continue };
        if is_deleted {
            pool.forget_permits();
        }
        cancel_timer(state, &tenant, &name, &mut pool, effects);
        if !pool.is_empty() {
            arm_timer(state, &tenant, &name, &mut pool, stamp.now_ms, effects);
        }
        put_back(state, &tenant, &name, pool);
    }
}

/// Adds the stored records of pools that come from another shard, in the order of their keys.
///
/// # Errors
/// [`CorruptRecord`] for a record that cannot be decoded; then the state is unchanged.
pub(crate) fn import(
    state: &mut State,
    stamp: &Stamp,
    records: &[StoredRecord],
    effects: &mut Effects,
) -> Result<(), CorruptRecord> {
    let mut pools: Vec<(String, String, Vec<PermitRecord>)> = Vec::new();
    for StoredRecord { key, value } in records {
        let key::NumberedKey { tenant, name, .. } =
            key::parse_numbered(key).ok_or_else(|| CorruptRecord("permit key".to_owned()))?;
        let record = decode(value)?;
        match pools.last_mut().filter(|(last_tenant, last, _)| *last_tenant == tenant && *last == name) {
            Some((.., records)) => records.push(record),
            None => pools.push((tenant, name, vec![record])),
        }
    }
    for (tenant, name, records) in pools {
        let is_deleted = limit_of(state, &tenant, &name).is_none();
        let numbered: Vec<_> = records.into_iter().map(|record| (state.queues.next_sequence(), record)).collect();
        with_pool(state, stamp, &tenant, &name, effects, |pool| {
            numbered.into_iter().for_each(|(sequence, record)| pool.import(sequence, record));
            if is_deleted {
                pool.forget_permits();
            }
        });
    }
    Ok(())
}

/// Deletes the pool to which a record belongs, because another shard has it now.
pub(crate) fn release(state: &mut State, key: &[u8], effects: &mut Effects) {
    let Some(key::NumberedKey { tenant, name, .. }) = key::parse_numbered(key) else {
        return invariant_broken("a permit has a numbered key");
    };
    let Some(mut pool) = state.permit_pools.take(&tenant, &name) else { return };
    cancel_timer(state, &tenant, &name, &mut pool, effects);
    pool.clear();
    put_back(state, &tenant, &name, pool);
}

/// Changes a pool, then lets it decide.
fn with_pool(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    name: &str,
    effects: &mut Effects,
    change: impl FnOnce(&mut PermitPool),
) {
    let mut pool = state.permit_pools.take(tenant, name).unwrap_or_default();
    change(&mut pool);
    decide(state, stamp, tenant, name, pool, effects);
}

/// Grants what the limit of a pool allows, and stores the result.
fn decide(state: &mut State, stamp: &Stamp, tenant: &str, name: &str, mut pool: PermitPool, effects: &mut Effects) {
    let mut limit = limit_of(state, tenant, name);
    if let Some(plain_name) = limit_key::plain_name_in(name)
        && let Some(limit) = limit.take_if(|limit| limit.hashes_keys(MachineVersion::from_stamp(stamp)))
    {
        hand_over_starts(state, tenant, &limit, plain_name, &pool, effects);
    }
    let decisions = pool.decide(limit.as_deref().map(|limit| &limit.limit), stamp);
    let limit_uid = limit.map_or(0, |limit| limit.uid);
    for (holder, kind) in decisions.holders {
        let root = holder.wf_run_id.as_ref().map_or("", key::root_id);
        let target_shard = state.slots.route(tenant, root);
        let (pool, holder, kind) = (name.to_owned(), Some(holder), kind as i32);
        let message = Message::PermitDecision(PermitDecision { pool, holder, kind, limit_uid });
        effects.pending_messages.push(PendingMessage { target_shard, tenant: tenant.to_owned(), message });
    }
    // A timer that is armed too early stays, because it only causes one more decision.
    let is_due = pool.armed_ms != 0 && pool.armed_ms <= stamp.now_ms;
    let is_late = decisions.next_ms.is_some_and(|next_ms| pool.armed_ms > next_ms);
    if is_due || is_late || pool.is_empty() {
        cancel_timer(state, tenant, name, &mut pool, effects);
    }
    if let Some(next_ms) = decisions.next_ms.filter(|_| pool.armed_ms == 0) {
        arm_timer(state, tenant, name, &mut pool, next_ms, effects);
    }
    put_back(state, tenant, name, pool);
}

/// Sends the starts in a pool of an older release to the pool that is named after the digest of the same value. The
/// name lacks the type of the value, so the declared type of the input or variable is assumed.
fn hand_over_starts(
    state: &State,
    tenant: &str,
    limit: &DefinedLimit,
    plain_name: &str,
    pool: &PermitPool,
    effects: &mut Effects,
) {
    if pool.numbers().starts == 0 {
        return;
    }
    let of_input = state.definitions.task_def(tenant, &limit.task).and_then(|task_def| {
        types::primitive_of(&types::var_def_type(task_def.input_vars.iter().find(|input| input.name == limit.by)?))
    });
    let kind = of_input.or_else(|| {
        let spec = state.definitions.find_wf_spec(tenant, &limit.workflow, None, None)?;
        types::primitive_of(spec.declared(&spec.wf_spec.entrypoint_thread_name, &limit.by)?)
    });
    // Values of other types had no pools of their own.
    let Some(kind) = kind else { return };
    let successor = limit.pool(&limit_key::hashed_name(limit_key::digest_of_plain_name(plain_name, kind)));
    let message = CountPermit { pool: successor, starts_ms: pool.starts_ms(), ..Default::default() };
    permits::send(tenant, vec![Message::CountPermit(message)], &state.slots, effects);
}

/// Returns the limit of a pool; `None` if it was deleted, or if it has other pools now.
pub(crate) fn limit_of(state: &State, tenant: &str, pool: &str) -> Option<std::sync::Arc<DefinedLimit>> {
    let (name, rest) = pool.split_once('/')?;
    let defined = state.definitions.limits().get(&key::meta(MetaKind::Limit, tenant, name, &[]));
    let limit = defined.or_else(|| super::schedule_limit::named(name))?;
    rest.strip_prefix(limit.by.as_str())?.starts_with('/').then(|| limit.clone())
}

fn put_back(state: &mut State, tenant: &str, name: &str, mut pool: PermitPool) {
    let changes: Vec<_> =
        pool.take_changes().map(|(sequence, record)| (sequence, record.as_ref().map(record::with_format))).collect();
    for (sequence, value) in changes {
        let key = key::permit(tenant, name, sequence);
        match value {
            Some(value) => drop(state.pending_writes.insert(key, Some(value))),
            None => state.delete_numbered(key, sequence),
        }
    }
    if !pool.is_empty() {
        state.permit_pools.put(tenant, name, pool);
    }
}

fn timer_id(pool: &str) -> pb::WfRunId {
    pb::WfRunId { id: placement::permit_root(pool), parent_wf_run_id: None }
}

fn arm_timer(state: &mut State, tenant: &str, name: &str, pool: &mut PermitPool, due_ms: i64, effects: &mut Effects) {
    // 0 means that no timer is armed.
    pool.armed_ms = due_ms.max(1);
    let timer =
        TimerUpdate { due_ms: pool.armed_ms, tenant: tenant.to_owned(), wf_run_id: timer_id(name), is_armed: true };
    update_timer(state, timer, effects);
}

fn cancel_timer(state: &mut State, tenant: &str, name: &str, pool: &mut PermitPool, effects: &mut Effects) {
    let due_ms = std::mem::take(&mut pool.armed_ms);
    if due_ms != 0 {
        let timer = TimerUpdate { due_ms, tenant: tenant.to_owned(), wf_run_id: timer_id(name), is_armed: false };
        update_timer(state, timer, effects);
    }
}

fn update_timer(state: &mut State, timer: TimerUpdate, effects: &mut Effects) {
    let timer_key = key::timer(timer.due_ms, &timer.tenant, &timer.wf_run_id);
    let value = timer.is_armed.then(Vec::new);
    if state.lists_pool_timers() {
        state.pending_writes.insert(listed_key(&timer_key), value.clone());
    }
    state.pending_writes.insert(timer_key, value);
    effects.timers.push(timer);
}

/// Returns the key of the copy from which a pool learns of its timer when the shard opens.
fn listed_key(timer_key: &[u8]) -> Vec<u8> {
    key::with_table(key::TABLE_POOL_TIMER, &timer_key[1..])
}

/// Returns the shard that has a pool.
pub(super) fn shard_of_pool(tenant: &str, pool: &str, slots: &SlotTable) -> u32 {
    slots.route(tenant, &placement::permit_root(pool))
}
