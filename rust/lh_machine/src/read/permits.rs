//! Reads what waits for limits, and how their permits are used.

use std::cmp::Reverse;

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    view::{ReadView, with_any_run, with_run},
};
use crate::{
    State, admin,
    internal::{LimitRead, LimitState, LimitUseRead, RequestPermit, WaitingWork, limit_read::Kind},
    limits::{
        PoolUse,
        limit_key::shown_value,
        permit_pools,
        requester::{attempt_holder, run_holder},
        run_start,
    },
    run::TaskRunRef,
};

/// Number of pools after which a list is cut to its requested length, because a limit may have millions of values.
const POOLS_PER_MERGE: usize = 10_000;

/// Executes a read of limits.
pub(super) fn read(
    state: &State,
    tenant: &str,
    read: &LimitRead,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    match &read.kind {
        Some(Kind::AwaitedPermit(work)) => awaited_permit(state, tenant, work, fetched),
        Some(Kind::PermitWait(request)) => Ok(permit_wait(state, tenant, request)),
        Some(Kind::LimitUse(request)) => Ok(limits_in_use(state, tenant, request)),
        None => Ok(Vec::new()),
    }
}

/// Returns the request of the permit that a run or the last attempt of a TaskRun waits for, as an
/// `internal.RequestPermit`; empty = it waits for none. `is_returned` is set unless a limit may still refuse the run.
fn awaited_permit(
    state: &State,
    tenant: &str,
    work: &WaitingWork,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let id = work.wf_run_id.clone().unwrap_or_default();
    let see = |view: ReadView<'_>| {
        let awaited = |state: &LimitState| state.permits.iter().find(|held| !held.is_granted).cloned();
        let found = match TaskRunRef::parse(&work.task_guid) {
            None => view
                .limits
                .and_then(run_start::awaited_permit)
                .cloned()
                .map(|held| (run_holder(&id, held.number), held)),
            Some(at) => view.nodes.get(&at.node_run).and_then(|record| {
                let held = at.find_state(record)?.limits.as_deref().and_then(awaited)?;
                Some((attempt_holder(at.find(record)?, held.number, at), held))
            }),
        };
        let is_returned = view.limits.is_none_or(|limits| !limits.may_be_refused);
        let request = found.map(|(holder, held)| RequestPermit {
            pool: held.pool,
            holder: Some(holder),
            is_returned,
            ..Default::default()
        });
        Ok(request.map(|request| request.encode_to_vec()).unwrap_or_default())
    };
    match work.includes_undecided {
        true => with_any_run(state, tenant, &id, fetched, see),
        false => with_run(state, tenant, &id, fetched, see),
    }
}

/// Returns the position of a request in its pool, as an `admin.GetPermitWaitResponse`; empty = it does not wait any
/// more.
fn permit_wait(state: &State, tenant: &str, request: &RequestPermit) -> Vec<u8> {
    let pool = state.permit_pools.get(tenant, &request.pool).map(|pool| pool.to_pool());
    let before = pool.as_ref().and_then(|pool| pool.waiting_before(request.holder.as_ref()?));
    let Some((pool, before)) = pool.zip(before) else { return Vec::new() };
    let limit = permit_pools::limit_of(state, tenant, &request.pool);
    let weight_by = limit.as_ref().map(|limit| limit.weight_by.clone()).unwrap_or_default();
    let (running_max, is_counting) = limit.map(|limit| (limit.running, limit.is_counting)).unwrap_or_default();
    let numbers = pool.numbers();
    let response = admin::GetPermitWaitResponse {
        limit_use: Some(limit_use(&request.pool, numbers, pool.label(request.holder.as_ref()).as_deref())),
        before: before as i64,
        weight_by,
        waits_for_period: !is_counting && running_max.is_none_or(|running_max| numbers.running < running_max as usize),
    };
    response.encode_to_vec()
}

/// Returns how the permits of a limit are used for each value, the longest queue first. If the request names no limit,
/// returns one sum for each limit instead.
fn limits_in_use(state: &State, tenant: &str, request: &LimitUseRead) -> Vec<u8> {
    let prefix = if request.limit.is_empty() { String::new() } else { format!("{}/", request.limit) };
    let lists_values = !request.limit.is_empty();
    // When sums are listed, the interim merges must not truncate: a limit's sum may still grow with later pools.
    let interim = if lists_values { request.clone() } else { LimitUseRead { count: i64::MAX, ..request.clone() } };
    let mut uses = Vec::new();
    for (number, (name, pool)) in state.permit_pools.with_prefix(tenant, &prefix).enumerate() {
        let label = if lists_values { pool.to_pool().label(None) } else { None };
        let mut part = limit_use(name, pool.numbers(), label.as_deref());
        if part.waiting > 0 && !lists_values {
            let pool = pool.to_pool();
            part.waiting_by_task =
                pool.waiting_by_task().map(|(task, waiting)| (task.to_owned(), waiting as i64)).collect();
        }
        uses.push(part);
        if (number + 1).is_multiple_of(POOLS_PER_MERGE) {
            uses = merge_uses(uses, &interim);
        }
    }
    admin::ListLimitUseResponse { uses: merge_uses(uses, request) }.encode_to_vec()
}

/// Adds up the numbers of each limit if the request names none, then sorts and truncates the list.
pub fn merge_uses(uses: Vec<admin::LimitUse>, request: &LimitUseRead) -> Vec<admin::LimitUse> {
    let mut merged: Vec<admin::LimitUse> = Vec::new();
    if request.limit.is_empty() {
        for part in uses {
            match merged.iter_mut().find(|whole| whole.limit == part.limit) {
                Some(whole) => {
                    whole.running += part.running;
                    whole.starts += part.starts;
                    whole.waiting += part.waiting;
                    for (task, waiting) in part.waiting_by_task {
                        *whole.waiting_by_task.entry(task).or_default() += waiting;
                    }
                }
                None => merged.push(admin::LimitUse { by: String::new(), value: String::new(), ..part }),
            }
        }
    } else {
        merged = uses;
    }
    merged.sort_by(|one, other| {
        let rank = |it: &admin::LimitUse| (Reverse(it.waiting), Reverse(it.running));
        rank(one).cmp(&rank(other)).then_with(|| (&one.limit, &one.value).cmp(&(&other.limit, &other.value)))
    });
    merged.truncate(usize::try_from(request.count).unwrap_or(0));
    merged
}

fn limit_use(pool: &str, numbers: PoolUse, label: Option<&str>) -> admin::LimitUse {
    let mut parts = pool.splitn(3, '/').map(str::to_owned);
    let (limit, by) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let PoolUse { running, starts, waiting } = numbers;
    let value = shown_value(pool, label).to_owned();
    let [running, starts, waiting] = [running, starts, waiting].map(|number| number as i64);
    admin::LimitUse { limit, by, value, running, starts, waiting, ..Default::default() }
}
