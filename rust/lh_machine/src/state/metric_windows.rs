//! Counts events by minute (07/M-1 to M-8), WfSpec version and TaskDef.
//!
//! The current minute is kept in memory and in one record of each flush set. When it ends, each WfSpec version, TaskDef
//! and quota gets a record of the minute, and so do all workflows and all tasks of a tenant together.

use std::collections::BTreeMap;

use super::{CorruptRecord, Writes, decode};
use crate::{
    internal::{CurrentMinute, current_minute::Window},
    key,
    pb::{self, CountAndTiming, MetricWindowType, metric_window::Metric, metric_window_id::Id},
    run::{encoding::record, timestamp},
};

const MINUTE_MS: i64 = 60_000;

/// The windows of the minute of the latest stamp.
#[derive(Debug, Default)]
pub struct MetricWindows {
    /// By WfSpec uid.
    workflows: BTreeMap<u64, WorkflowWindow>,
    /// Indexes into `task_metrics`, by tenant and TaskDef.
    tasks: BTreeMap<String, BTreeMap<String, usize>>,
    task_metrics: Vec<pb::TaskMetrics>,
    /// By tenant and Principal; `None` is the quota of the whole tenant.
    quotas: BTreeMap<(String, Option<String>), pb::QuotaUsageMetrics>,
    /// Whether they have changed since they were last encoded.
    is_changed: bool,
}

#[derive(Debug)]
struct WorkflowWindow {
    tenant: String,
    id: pb::WfSpecId,
    metrics: pb::WfMetrics,
}

/// Counts one event with this latency. The minimum is that of the counted events only (07/M-6).
pub fn record(field: &mut Option<CountAndTiming>, latency_ms: i64) {
    let one = latency_ms.max(0);
    join(field, CountAndTiming { count: 1, min_latency_ms: one, max_latency_ms: one, total_latency_ms: one });
}

fn join(field: &mut Option<CountAndTiming>, other: CountAndTiming) {
    let sum = field.get_or_insert_default();
    if other.count == 0 {
        return;
    }
    let is_first = sum.count == 0;
    sum.min_latency_ms = if is_first { other.min_latency_ms } else { sum.min_latency_ms.min(other.min_latency_ms) };
    sum.max_latency_ms = sum.max_latency_ms.max(other.max_latency_ms);
    sum.total_latency_ms = sum.total_latency_ms.saturating_add(other.total_latency_ms);
    sum.count = sum.count.saturating_add(other.count);
}

impl MetricWindows {
    /// Returns the counters of a WfSpec version.
    pub fn workflow(&mut self, tenant: &str, spec: &crate::spec::CompiledWfSpec) -> &mut pb::WfMetrics {
        self.is_changed = true;
        let new = || WorkflowWindow { tenant: tenant.to_owned(), id: spec.id.clone(), metrics: no_workflows() };
        &mut self.workflows.entry(spec.uid).or_insert_with(new).metrics
    }

    /// Returns the counters of a TaskDef.
    pub fn task(&mut self, tenant: &str, task_def: &str) -> &mut pb::TaskMetrics {
        self.is_changed = true;
        let known = self.tasks.get(tenant).and_then(|tasks| tasks.get(task_def)).copied();
        let index = known.unwrap_or_else(|| self.add_task(tenant.to_owned(), task_def.to_owned(), no_tasks()));
        &mut self.task_metrics[index]
    }

    /// Returns the index of the new counters.
    fn add_task(&mut self, tenant: String, task_def: String, metrics: pb::TaskMetrics) -> usize {
        let index = self.task_metrics.len();
        self.task_metrics.push(metrics);
        self.tasks.entry(tenant).or_default().insert(task_def, index);
        index
    }

    /// Adds to the usage of a quota of this tenant. Returns the window of the current minute, with the total usage.
    pub fn use_quota(
        &mut self,
        tenant: &str,
        id: &pb::QuotaId,
        more: pb::QuotaUsageMetrics,
        stamp_ms: i64,
    ) -> pb::MetricWindow {
        self.is_changed = true;
        let principal = id.principal.as_ref().map(|principal| principal.id.clone());
        let sum = self.quotas.entry((tenant.to_owned(), principal.clone())).or_default();
        sum.requests_observed = sum.requests_observed.saturating_add(more.requests_observed);
        sum.requests_throttled = sum.requests_throttled.saturating_add(more.requests_throttled);
        sum.total_throttle_time_ms = sum.total_throttle_time_ms.saturating_add(more.total_throttle_time_ms);
        window_of_quota(tenant, principal.as_deref(), *sum, start_of(stamp_ms))
    }

    /// Loads the stored record of the current minute.
    ///
    /// # Errors
    /// [`CorruptRecord`] if it cannot be read.
    pub(super) fn load(&mut self, value: &[u8]) -> Result<(), CorruptRecord> {
        for Window { spec_uid, window } in decode::<CurrentMinute>(value)?.windows {
            let Some(pb::MetricWindow { id: Some(id), metric: Some(metric) }) = window else { continue };
            let tenant = id.tenant_id.unwrap_or_default().id;
            match (id.id, metric) {
                (Some(Id::WfSpecId(id)), Metric::Workflow(metrics)) => {
                    self.workflows.insert(spec_uid, WorkflowWindow { tenant, id, metrics });
                }
                (Some(Id::TaskDefId(id)), Metric::Task(metrics)) => {
                    self.add_task(tenant, id.name, metrics);
                }
                (Some(Id::QuotaId(id)), Metric::QuotaUsage(metrics)) => {
                    self.quotas.insert((tenant, id.principal.map(|principal| principal.id)), metrics);
                }
                _ => return Err(CorruptRecord("metrics of something unknown".to_owned())),
            }
        }
        Ok(())
    }

    /// Returns whether there is a change to encode.
    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Encodes the current minute if it has changed since the last set.
    pub(super) fn encode(&mut self, last_stamp_ms: i64, writes: &mut Writes) {
        if !std::mem::take(&mut self.is_changed) {
            return;
        }
        let start_ms = start_of(last_stamp_ms);
        let windows = self.windows(start_ms).map(|(spec_uid, window)| Window { spec_uid, window: Some(window) });
        let open = CurrentMinute { windows: windows.collect() };
        writes.insert(key::open_metrics(), (!open.windows.is_empty()).then(|| record::with_format(&open)));
    }

    /// Ends the minute of the latest stamp and writes a record of each window. Also called when a clock that was ahead
    /// is set back to an earlier minute. `set_backs` counts those events, and keeps the keys of a repeated minute
    /// distinct.
    pub(super) fn close(&mut self, last_stamp_ms: i64, set_backs: u32, writes: &mut Writes) {
        if self.workflows.is_empty() && self.tasks.is_empty() && self.quotas.is_empty() {
            return;
        }
        let start_ms = start_of(last_stamp_ms);
        // An earlier WfSpec may have had the same name and version (02/D-2), so that two windows can have one key.
        let mut closed: BTreeMap<Vec<u8>, pb::MetricWindow> = BTreeMap::new();
        for (_, window) in self.windows(start_ms) {
            let all = pb::MetricWindow {
                id: window.id.clone().map(|id| pb::MetricWindowId { id: None, ..id }),
                metric: window.metric,
            };
            // Quotas have no sum, because one call can count for two of them (07/Q-11).
            let has_all = window.id.as_ref().is_some_and(|id| id.metric_type() != MetricWindowType::QuotaUsageMetric);
            for window in [Some(window), has_all.then_some(all)].into_iter().flatten() {
                let key = window.id.as_ref().map(|id| key_of(id, start_ms, set_backs)).unwrap_or_default();
                match closed.get_mut(&key) {
                    Some(sum) => add(sum, &window),
                    None => drop(closed.insert(key, window)),
                }
            }
        }
        writes.extend(closed.into_iter().map(|(key, window)| (key, Some(record::with_format(&window)))));
        *self = Self { is_changed: true, ..Self::default() };
    }

    /// Returns the windows in their public form (07/M-2), each with the uid of its WfSpec.
    fn windows(&self, start_ms: i64) -> impl Iterator<Item = (u64, pb::MetricWindow)> {
        let workflows = self.workflows.iter().map(move |(uid, it)| {
            let (id, metric) = (Id::WfSpecId(it.id.clone()), Metric::Workflow(it.metrics));
            (*uid, window(&it.tenant, id, MetricWindowType::WorkflowMetric, metric, start_ms))
        });
        let tasks = self.tasks.iter().flat_map(|(tenant, tasks)| tasks.iter().map(move |task| (tenant, task)));
        let tasks = tasks.map(move |(tenant, (name, index))| {
            let id = Id::TaskDefId(pb::TaskDefId { name: name.clone() });
            (0, window(tenant, id, MetricWindowType::TaskMetric, Metric::Task(self.task_metrics[*index]), start_ms))
        });
        let quotas = self.quotas.iter().map(move |((tenant, principal), metrics)| {
            (0, window_of_quota(tenant, principal.as_deref(), *metrics, start_ms))
        });
        workflows.chain(tasks).chain(quotas)
    }
}

fn window(tenant: &str, id: Id, kind: MetricWindowType, metric: Metric, start_ms: i64) -> pb::MetricWindow {
    let id = pb::MetricWindowId {
        id: Some(id),
        tenant_id: Some(pb::TenantId { id: tenant.to_owned() }),
        window_start: Some(timestamp(start_ms)),
        metric_type: Some(kind as i32),
    };
    pb::MetricWindow { id: Some(id), metric: Some(metric) }
}

fn window_of_quota(
    tenant: &str,
    principal: Option<&str>,
    metrics: pb::QuotaUsageMetrics,
    start_ms: i64,
) -> pb::MetricWindow {
    let principal = principal.map(|id| pb::PrincipalId { id: id.to_owned() });
    let id = pb::QuotaId { tenant: Some(pb::TenantId { id: tenant.to_owned() }), principal };
    window(tenant, Id::QuotaId(id), MetricWindowType::QuotaUsageMetric, Metric::QuotaUsage(metrics), start_ms)
}

/// Returns whether two stamps lie in different minutes.
pub(super) fn is_other_minute(one_ms: i64, other_ms: i64) -> bool {
    one_ms.div_euclid(MINUTE_MS) != other_ms.div_euclid(MINUTE_MS)
}

fn start_of(stamp_ms: i64) -> i64 {
    stamp_ms.div_euclid(MINUTE_MS) * MINUTE_MS
}

fn key_of(id: &pb::MetricWindowId, start_ms: i64, set_backs: u32) -> Vec<u8> {
    let tenant = id.tenant_id.as_ref().map_or("", |tenant| &tenant.id);
    let (name, numbers) = match &id.id {
        Some(Id::WfSpecId(id)) => (id.name.as_str(), vec![id.major_version, id.revision]),
        Some(Id::TaskDefId(id)) => (id.name.as_str(), Vec::new()),
        Some(Id::QuotaId(id)) => (id.principal.as_ref().map_or("", |principal| &principal.id), Vec::new()),
        _ => ("", Vec::new()),
    };
    let mut key = key::metrics_prefix(tenant, id.metric_type(), name, &numbers);
    let minute = (start_ms / MINUTE_MS).rem_euclid(key::METRIC_RETENTION_MINUTES) as u32;
    key.extend_from_slice(&minute.to_be_bytes());
    key.extend_from_slice(&set_backs.to_be_bytes());
    key
}

/// Returns empty metrics. All fields of a window are present (07/M-6).
fn no_workflows() -> pb::WfMetrics {
    let mut metrics = pb::WfMetrics::default();
    of_workflow(&mut metrics).into_iter().for_each(|field| *field = Some(CountAndTiming::default()));
    metrics
}

fn no_tasks() -> pb::TaskMetrics {
    let mut metrics = pb::TaskMetrics::default();
    of_task(&mut metrics).into_iter().for_each(|field| *field = Some(CountAndTiming::default()));
    metrics
}

fn of_workflow(metrics: &mut pb::WfMetrics) -> [&mut Option<CountAndTiming>; 8] {
    [
        &mut metrics.started,
        &mut metrics.running_to_completed,
        &mut metrics.running_to_error,
        &mut metrics.running_to_exception,
        &mut metrics.running_to_halting,
        &mut metrics.running_to_halted,
        &mut metrics.halting_to_halted,
        &mut metrics.halted_to_running,
    ]
}

fn of_task(metrics: &mut pb::TaskMetrics) -> [&mut Option<CountAndTiming>; 8] {
    [
        &mut metrics.taskrun_created_to_completed,
        &mut metrics.taskrun_created_to_error,
        &mut metrics.taskrun_created_to_exception,
        &mut metrics.taskattempt_pending_to_scheduled,
        &mut metrics.taskattempt_scheduled_to_running,
        &mut metrics.taskattempt_running_to_error,
        &mut metrics.taskattempt_running_to_success,
        &mut metrics.taskattempt_running_to_exception,
    ]
}

fn add(sum: &mut pb::MetricWindow, other: &pb::MetricWindow) {
    let join_all = |sums: [&mut Option<CountAndTiming>; 8], others: [&mut Option<CountAndTiming>; 8]| {
        sums.into_iter().zip(others).for_each(|(sum, other)| join(sum, other.unwrap_or_default()));
    };
    match (&mut sum.metric, other.metric) {
        (Some(Metric::Workflow(sum)), Some(Metric::Workflow(mut other))) => {
            join_all(of_workflow(sum), of_workflow(&mut other));
        }
        (Some(Metric::Task(sum)), Some(Metric::Task(mut other))) => join_all(of_task(sum), of_task(&mut other)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::CompiledWfSpec;

    fn spec(uid: u64, name: &str) -> CompiledWfSpec {
        let id = pb::WfSpecId { name: name.to_owned(), ..Default::default() };
        CompiledWfSpec::new(uid, pb::WfSpec { id: Some(id), ..Default::default() })
    }

    fn started(writes: &Writes) -> Vec<(String, i32)> {
        let windows = writes.values().flatten().filter_map(|value| decode::<pb::MetricWindow>(value).ok());
        let counts = windows.filter_map(|window| {
            let name = match window.id?.id {
                Some(Id::WfSpecId(id)) => id.name,
                _ => String::new(),
            };
            let Some(Metric::Workflow(metrics)) = window.metric else { return None };
            Some((name, metrics.started?.count))
        });
        counts.collect()
    }

    /// 07/M-6: a counter without events has no minimum.
    #[test]
    fn empty_counters_do_not_affect_the_minimum() {
        let mut field = Some(CountAndTiming::default());
        [7, 3, -1, 5].into_iter().for_each(|latency_ms| record(&mut field, latency_ms));
        join(&mut field, CountAndTiming::default());
        let expected = CountAndTiming { count: 4, min_latency_ms: 0, max_latency_ms: 7, total_latency_ms: 15 };
        assert_eq!(field, Some(expected));
    }

    /// 07/M-2, 02/D-2: a WfSpec that was deleted and put again continues its window, and a tenant has one window for
    /// all of its workflows.
    #[test]
    fn windows_are_those_of_visible_versions() {
        let mut metrics = MetricWindows::default();
        for (uid, name) in [(1, "order"), (2, "order"), (3, "refund")] {
            record(&mut metrics.workflow("default", &spec(uid, name)).started, 0);
        }
        let (mut open, mut writes) = (Writes::new(), Writes::new());
        metrics.encode(61_000, &mut open);
        metrics.close(61_000, 0, &mut writes);
        let expected = [(String::new(), 3), ("order".to_owned(), 2), ("refund".to_owned(), 1)];
        assert_eq!(started(&writes), expected);
        // After a restart, the server continues with the stored record.
        let (mut again, mut later) = (MetricWindows::default(), Writes::new());
        open.values().flatten().for_each(|value| assert_eq!(again.load(value), Ok(())));
        again.close(61_000, 0, &mut later);
        assert_eq!(later, writes);
        metrics.encode(121_000, &mut open);
        assert_eq!(open, Writes::from([(key::open_metrics(), None)]), "the new minute has none");
    }

    /// 07/Q-11: the reports of several servers are added up. There is no window for all quotas of a tenant.
    #[test]
    fn quotas_have_windows_of_their_own() {
        let of = |principal: Option<&str>| pb::QuotaId {
            tenant: Some(pb::TenantId { id: "acme".to_owned() }),
            principal: principal.map(|id| pb::PrincipalId { id: id.to_owned() }),
        };
        let usage =
            pb::QuotaUsageMetrics { requests_observed: 5, requests_throttled: 2, total_throttle_time_ms: 1_100 };
        let mut metrics = MetricWindows::default();
        metrics.use_quota("acme", &of(None), usage, 61_000);
        let both = metrics.use_quota("acme", &of(None), usage, 62_000);
        let of_ann = metrics.use_quota("acme", &of(Some("ann")), usage, 62_000);
        let sum = pb::QuotaUsageMetrics { requests_observed: 10, requests_throttled: 4, total_throttle_time_ms: 2_200 };
        assert_eq!(both.metric, Some(Metric::QuotaUsage(sum)));
        let (mut open, mut writes, mut again) = (Writes::new(), Writes::new(), MetricWindows::default());
        metrics.encode(62_000, &mut open);
        open.values().flatten().for_each(|value| assert_eq!(again.load(value), Ok(())));
        again.close(62_000, 0, &mut writes);
        let stored: Vec<pb::MetricWindow> =
            writes.values().flatten().map(|value| decode(value).unwrap_or_default()).collect();
        assert_eq!(stored, [both, of_ann]);
    }
}
