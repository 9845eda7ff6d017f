//! Limits how many changes a tenant, or one principal in it, may request per second (07 section 10).
//!
//! A quota applies to the whole cluster. Each server grants a share of it, which follows the demand:
//! `quota_reporter.rs` exchanges the usage between the servers once a second.
//!
//! Each change takes a *permit*, and a server gets new permits for every *window* of half a second. A refused call adds
//! to the *debt*, which only lengthens the retry delay that refusals name. The report of a task is never refused.
//! Without a permit, it adds to the *overdraft*, which later windows repay, and which pauses the polls of the caller.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use imbl::OrdMap;
use lh_machine::pb;

/// Length of a window, for which permits are granted together.
const WINDOW: Duration = Duration::from_millis(500);

/// Refused calls count as debt of at most so many windows: a caller that pauses may continue after half a minute. The
/// same limit applies to the overdraft.
const DEBT_WINDOWS: u64 = 60;

/// At most 1 / this of a window's permits repay an overdraft. The rest remains for new requests, so that a tenant with
/// a long queue of tasks can still stop its runs.
const REPAID_SHARE: u64 = 2;

/// One permit, in the units in which permits are counted. In a cluster, a server may get only a fraction of a permit
/// per window, and accumulates these fractions.
const PERMIT: u64 = 1_000;

/// This share of a quota is divided evenly between the servers, whatever the demand: a server without recent demand
/// starts with it.
const EVENLY_SPLIT_SHARE: f64 = 0.1;

/// Purpose of a change, which decides what happens if a quota is exhausted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It requests new work, which can wait.
    NewWork,
    /// It reports about a task that a worker has received. If it were refused, the task would time out and be executed
    /// again, so the quota is overdrawn instead.
    TaskReport,
}

/// All quotas, with their usage on this server.
#[derive(Clone, Debug, Default)]
pub struct Quotas {
    by_id: OrdMap<QuotaKey, Quota>,
}

/// Tenant and principal. Without a principal, the quota applies to the whole tenant.
pub type QuotaKey = (String, Option<String>);

#[derive(Clone, Debug)]
struct Quota {
    per_second: u64,
    usage: SharedQuotaUsage,
}

/// Usage of one quota, which is kept when its rate changes.
#[derive(Clone, Debug, Default)]
pub struct SharedQuotaUsage(Arc<Mutex<QuotaUsage>>);

/// Usage of a quota on this server.
#[derive(Debug, Default)]
struct QuotaUsage {
    /// Start of the window on the server's monotonic clock; `None` before the first call.
    window_start: Option<Duration>,
    /// Permits of this server per window, remaining ones, and the debt of refused calls; all in fractions of a
    /// [`PERMIT`].
    window_permits: u64,
    remaining_permits: u64,
    debt: u64,
    /// Permits that task reports have taken in advance, in fractions of a [`PERMIT`].
    overdraft: u64,
    demand: QuotaDemand,
    /// Usage that was not reported to the cluster yet.
    unreported_usage: pb::QuotaUsageMetrics,
}

/// Recent demand, in which each second weighs half as much as the one after it.
#[derive(Clone, Copy, Debug, Default)]
struct QuotaDemand {
    local: f64,
    cluster: f64,
    /// The current minute in seconds since the epoch, and the requests to all servers within it, as of the last report.
    last_cluster_usage: Option<(i64, i32)>,
}

impl Quotas {
    /// Adds a quota with this rate in changes per second. If it exists, it keeps its usage, so that a change of its
    /// rate grants no new permits.
    pub fn put(&mut self, id: QuotaKey, rate: i32) {
        let usage = self.by_id.get(&id).map(|quota| quota.usage.clone()).unwrap_or_default();
        self.by_id.insert(id, Quota { per_second: u64::try_from(rate).unwrap_or(0), usage });
    }

    /// Removes a quota with its usage.
    pub fn remove(&mut self, id: &QuotaKey) {
        self.by_id.remove(id);
    }

    /// Returns whether there are no quotas.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Charges a change to the quotas of a caller. `servers` returns the number of active servers. Returns the delay
    /// after which the caller may retry: zero = the change is permitted, `None` = the caller has no quota.
    pub fn charge(
        &self,
        tenant: &str,
        principal: &str,
        kind: ChangeKind,
        now: Duration,
        servers: impl Fn() -> usize,
    ) -> Option<Duration> {
        // Both are charged, even if one of them refuses the call.
        self.of_caller(tenant, principal).map(|quota| quota.charge(kind, now, &servers)).max()
    }

    /// Returns whether a principal has a quota of its own in a tenant.
    pub fn has_quota(&self, tenant: &str, principal: &str) -> bool {
        self.by_id.contains_key(&(tenant.to_owned(), Some(principal.to_owned())))
    }

    /// Describes the quotas of a caller for an error message.
    pub fn describe(&self, tenant: &str, principal: &str) -> String {
        let rate = |id: Option<&str>| self.by_id.get(&(tenant.to_owned(), id.map(str::to_owned)));
        let text = |owner: String, quota: &Quota| {
            let unit = if quota.per_second == 1 { "change" } else { "changes" };
            format!("{owner} may make {} {unit} per second.", quota.per_second)
        };
        let of_tenant = rate(None).map(|quota| text(format!("The tenant {tenant}"), quota));
        let of_principal = rate(Some(principal)).map(|quota| text(format!("The principal {principal}"), quota));
        of_tenant.into_iter().chain(of_principal).collect::<Vec<_>>().join(" ")
    }

    /// Returns how long the polls of a caller have to wait, because task reports have overdrawn one of its quotas.
    pub fn poll_delay(&self, tenant: &str, principal: &str, now: Duration, servers: impl Fn() -> usize) -> Duration {
        self.of_caller(tenant, principal).map(|quota| quota.poll_delay(now, &servers)).max().unwrap_or_default()
    }

    fn of_caller(&self, tenant: &str, principal: &str) -> impl Iterator<Item = &Quota> {
        let of_tenant = self.by_id.get(&(tenant.to_owned(), None));
        let of_principal = self.by_id.get(&(tenant.to_owned(), Some(principal.to_owned())));
        [of_tenant, of_principal].into_iter().flatten()
    }

    /// Returns the usage since the last call, by tenant and principal. Unused quotas are left out.
    pub fn take_unreported(&self) -> Vec<UnreportedUsage<'_>> {
        let take = |(id, quota): (_, &Quota)| {
            Some(UnreportedUsage { id, usage: quota.usage.take_unreported()?, shared: quota.usage.clone() })
        };
        self.by_id.iter().filter_map(take).collect()
    }
}

/// The usage of a quota on this server since its last report.
pub struct UnreportedUsage<'a> {
    /// The quota.
    pub id: &'a QuotaKey,
    /// The numbers to report.
    pub usage: pb::QuotaUsageMetrics,
    /// The counters that take the cluster's answer.
    pub shared: SharedQuotaUsage,
}

impl Quota {
    /// Returns the delay after which the caller may retry; zero = the change is permitted.
    fn charge(&self, kind: ChangeKind, now: Duration, servers: &impl Fn() -> usize) -> Duration {
        let mut usage = self.usage.lock();
        self.start_due_window(&mut usage, now, servers);
        let delay = match kind {
            ChangeKind::NewWork => usage.take_permit(),
            ChangeKind::TaskReport => {
                usage.overdraw_permit();
                Duration::ZERO
            }
        };
        let unreported = &mut usage.unreported_usage;
        unreported.requests_observed = unreported.requests_observed.saturating_add(1);
        unreported.requests_throttled = unreported.requests_throttled.saturating_add(i32::from(!delay.is_zero()));
        unreported.total_throttle_time_ms = unreported.total_throttle_time_ms.saturating_add(delay.as_millis() as i64);
        delay
    }

    fn poll_delay(&self, now: Duration, servers: &impl Fn() -> usize) -> Duration {
        let mut usage = self.usage.lock();
        if usage.overdraft > 0 {
            self.start_due_window(&mut usage, now, servers);
        }
        let windows = usage.overdraft.div_ceil((usage.window_permits / REPAID_SHARE).max(1));
        WINDOW * windows.min(DEBT_WINDOWS * REPAID_SHARE) as u32
    }

    fn start_due_window(&self, usage: &mut QuotaUsage, now: Duration, servers: &impl Fn() -> usize) {
        let windows =
            usage.window_start.map_or(1, |start| (now.saturating_sub(start).as_millis() / WINDOW.as_millis()) as u64);
        if windows > 0 {
            // A window is half a second long, so it gets half of the rate.
            let permits = usage.demand.local_share(self.per_second.max(1).div_ceil(2) * PERMIT, servers());
            usage.start_window(now, windows, permits);
        }
    }
}

impl QuotaUsage {
    /// Starts a window with `permits`. `windows` is the number of windows that have passed since the previous start.
    fn start_window(&mut self, now: Duration, windows: u64, permits: u64) {
        let new = permits.saturating_mul(windows);
        let repaid = self.overdraft.min(new / REPAID_SHARE);
        self.overdraft = (self.overdraft - repaid).min(permits.saturating_mul(DEBT_WINDOWS));
        // Whole permits do not accumulate, but a fraction of one counts for the next window.
        self.remaining_permits = match self.window_start {
            None => permits.next_multiple_of(PERMIT),
            Some(_) => self.remaining_permits.saturating_add(new - repaid).min(permits + PERMIT - 1),
        };
        self.debt = self.debt.saturating_sub(new).min(permits.saturating_mul(DEBT_WINDOWS));
        self.window_permits = permits;
        self.window_start = Some(now);
    }

    /// Takes a permit, of a later window if none remains.
    fn overdraw_permit(&mut self) {
        let taken = self.remaining_permits.min(PERMIT);
        self.remaining_permits -= taken;
        self.overdraft = self.overdraft.saturating_add(PERMIT - taken);
    }

    fn take_permit(&mut self) -> Duration {
        if self.remaining_permits >= PERMIT {
            self.remaining_permits -= PERMIT;
            return Duration::ZERO;
        }
        self.debt = self.debt.saturating_add(PERMIT);
        let window_ms = WINDOW.as_millis() as u64;
        Duration::from_millis(
            window_ms.saturating_add(window_ms.saturating_mul(self.debt) / self.window_permits.max(1)),
        )
    }
}

impl SharedQuotaUsage {
    fn lock(&self) -> MutexGuard<'_, QuotaUsage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take_unreported(&self) -> Option<pb::QuotaUsageMetrics> {
        let mut usage = self.lock();
        if usage.unreported_usage.requests_observed == 0 {
            // Without demand on this server, the other servers take over its share.
            usage.demand = QuotaDemand::default();
            return None;
        }
        Some(std::mem::take(&mut usage.unreported_usage))
    }

    /// Records the reply to a report of `local_requests`: the current minute, and the requests to all servers within
    /// it.
    pub fn record_cluster_usage(&self, local_requests: i32, minute_s: i64, cluster_requests: i32) {
        self.lock().demand.record(local_requests, minute_s, cluster_requests);
    }

    /// Adds usage that could not be reported to the next report.
    pub fn restore_unreported(&self, usage: pb::QuotaUsageMetrics) {
        let unreported = &mut self.lock().unreported_usage;
        unreported.requests_observed = unreported.requests_observed.saturating_add(usage.requests_observed);
        unreported.requests_throttled = unreported.requests_throttled.saturating_add(usage.requests_throttled);
        unreported.total_throttle_time_ms =
            unreported.total_throttle_time_ms.saturating_add(usage.total_throttle_time_ms);
    }
}

impl QuotaDemand {
    fn record(&mut self, local_requests: i32, minute_s: i64, cluster_requests: i32) {
        let last = self.last_cluster_usage.replace((minute_s, cluster_requests));
        // The first total is unusable, because it is unknown when the other servers started to count.
        let Some((_, before)) = last.filter(|(before_s, _)| *before_s == minute_s) else { return };
        self.local = self.local / 2.0 + f64::from(local_requests);
        self.cluster = self.cluster / 2.0 + f64::from(cluster_requests.saturating_sub(before).max(local_requests));
    }

    /// Returns the share of `permits` that this one of several servers may grant. The shares of all servers add up to
    /// the whole.
    fn local_share(&self, permits: u64, servers: usize) -> u64 {
        if servers <= 1 {
            return permits;
        }
        let equal_share = 1.0 / servers as f64;
        let demand_share = if self.cluster > 0.0 { self.local / self.cluster } else { equal_share };
        ((permits as f64 * (EVENLY_SPLIT_SHARE * equal_share + (1.0 - EVENLY_SPLIT_SHARE) * demand_share)).round()
            as u64)
            .max(1)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn delays(quotas: &Quotas, principal: &str, at_ms: u64, calls: usize) -> Vec<u64> {
        let now = Duration::from_millis(at_ms);
        let charge = |_| quotas.charge("acme", principal, ChangeKind::NewWork, now, || 1).unwrap();
        (0..calls).map(charge).map(|delay| delay.as_millis() as u64).collect()
    }

    fn quotas_of<const N: usize>(rates: [(QuotaKey, i32); N]) -> Quotas {
        let mut quotas = Quotas::default();
        rates.into_iter().for_each(|(id, rate)| quotas.put(id, rate));
        quotas
    }

    fn quota_of_acme(rate: i32) -> Quotas {
        quotas_of([(("acme".to_owned(), None), rate)])
    }

    /// 07/Q-8: the numbers of the specification; debt decreases with time.
    #[test]
    fn permits_per_window() {
        assert_eq!(delays(&quota_of_acme(2), "ann", 0, 4), [0, 1_000, 1_500, 2_000]);
        let quotas = quota_of_acme(10);
        assert_eq!(delays(&quotas, "ann", 0, 7), [0, 0, 0, 0, 0, 600, 700]);
        assert_eq!(delays(&quotas, "ann", 499, 1), [800]);
        assert_eq!(delays(&quotas, "ann", 500, 6), [0, 0, 0, 0, 0, 600]);
        assert_eq!(quotas.charge("other", "ann", ChangeKind::NewWork, Duration::ZERO, || 1), None);
    }

    /// 07/Q-6: the larger delay counts, and each quota is charged for calls that the other refuses.
    #[test]
    fn two_quotas() {
        let ann = ("acme".to_owned(), Some("ann".to_owned()));
        let quotas = quotas_of([(("acme".to_owned(), None), 10), (ann, 2)]);
        assert_eq!(delays(&quotas, "ann", 0, 3), [0, 1_000, 1_500]);
        assert_eq!(delays(&quotas, "bob", 0, 3), [0, 0, 600]);
        let of_acme = "The tenant acme may make 10 changes per second.";
        assert_eq!(quotas.describe("acme", "bob"), of_acme);
        assert_eq!(
            quotas.describe("acme", "ann"),
            format!("{of_acme} The principal ann may make 2 changes per second.")
        );
    }

    /// 08/Q-4: reports of tasks are never refused. They take the permits of new requests, and further tasks wait until
    /// they are repaid; meanwhile half of the permits remain for other requests.
    #[test]
    fn task_reports_overdraw_a_quota() {
        let quotas = quota_of_acme(8);
        let report = |at_ms| {
            quotas.charge("acme", "ann", ChangeKind::TaskReport, Duration::from_millis(at_ms), || 1).unwrap().is_zero()
        };
        let poll_delay_ms = |at_ms| quotas.poll_delay("acme", "ann", Duration::from_millis(at_ms), || 1).as_millis();
        assert!((0..4).all(|_| report(0)));
        assert_eq!((poll_delay_ms(0), delays(&quotas, "ann", 0, 1)), (0, vec![625]));
        assert!((0..4).all(|_| report(0)), "no permit remains");
        assert_eq!((poll_delay_ms(0), poll_delay_ms(500)), (1_000, 500));
        let is_permitted: Vec<bool> = delays(&quotas, "ann", 500, 3).iter().map(|delay| *delay == 0).collect();
        assert_eq!(is_permitted, [true, true, false]);
        assert_eq!(poll_delay_ms(1_000), 0);
        assert_eq!(quotas.take_unreported()[0].usage.requests_observed, 12, "reports count");
        assert_eq!(quotas.poll_delay("other", "ann", Duration::ZERO, || 1), Duration::ZERO);
    }

    /// Changes of other quotas grant no new permits; a new rate applies from the next window on.
    #[test]
    fn usage_is_carried_over() {
        let before = quota_of_acme(2);
        assert_eq!(delays(&before, "ann", 0, 1), [0]);
        let mut after = before.clone();
        after.put(("acme".to_owned(), None), 2);
        after.put(("other".to_owned(), None), 2);
        assert_eq!(delays(&after, "ann", 0, 1), [1_000]);
        after.remove(&("acme".to_owned(), None));
        assert_eq!(after.charge("acme", "ann", ChangeKind::NewWork, Duration::ZERO, || 1), None);
    }

    /// 07/Q-11: permitted and refused calls, and the announced delays; each is reported once.
    #[test]
    fn usage_is_reported_once() {
        let quotas = quota_of_acme(2);
        assert!(quotas.take_unreported().is_empty());
        assert_eq!(delays(&quotas, "ann", 0, 3), [0, 1_000, 1_500]);
        let usage =
            pb::QuotaUsageMetrics { requests_observed: 3, requests_throttled: 2, total_throttle_time_ms: 2_500 };
        let unreported = quotas.take_unreported();
        assert_eq!((unreported[0].id, unreported[0].usage), (&("acme".to_owned(), None), usage));
        assert!(quotas.take_unreported().is_empty());
        unreported[0].shared.restore_unreported(usage);
        assert_eq!(quotas.take_unreported()[0].usage, usage);
    }

    /// Simulates a cluster whose servers get these calls in every second. Returns the calls that each server permits in
    /// the last `counted` seconds.
    fn permitted_calls(rate: i32, calls_per_second: &[i32], seconds: u64, counted: u64) -> Vec<usize> {
        let servers: Vec<Quotas> = calls_per_second.iter().map(|_| quota_of_acme(rate)).collect();
        let mut passed = vec![0; servers.len()];
        let (mut minute_s, mut cluster_requests) = (0, 0);
        for second in 0..seconds {
            for (server, quotas) in servers.iter().enumerate() {
                for call in 0..calls_per_second[server] {
                    let now =
                        Duration::from_millis(second * 1_000 + 1_000 * call as u64 / calls_per_second[server] as u64);
                    let delay = quotas.charge("acme", "ann", ChangeKind::NewWork, now, || servers.len()).unwrap();
                    passed[server] += usize::from(delay.is_zero() && second + counted >= seconds);
                }
                if second as i64 / 60 * 60 != minute_s {
                    (minute_s, cluster_requests) = (second as i64 / 60 * 60, 0);
                }
                for UnreportedUsage { usage, shared, .. } in quotas.take_unreported() {
                    cluster_requests += usage.requests_observed;
                    shared.record_cluster_usage(usage.requests_observed, minute_s, cluster_requests);
                }
            }
        }
        passed
    }

    /// 07/Q-8: several servers together permit as many calls as one would, wherever callers send them. If all calls go
    /// to one server, it permits nearly the whole quota.
    #[test]
    fn quotas_apply_to_the_whole_cluster() {
        for (rate, calls_per_second, least) in [
            (100, [1_000, 1_000, 1_000], [300, 300, 300]),
            (100, [3_000, 0, 0], [900, 0, 0]),
            (100, [1_500, 500, 0], [690, 240, 0]),
            (2, [50, 50, 50], [5, 5, 5]),
            (2, [50, 0, 0], [17, 0, 0]),
        ] {
            let passed = permitted_calls(rate, &calls_per_second, 90, 10);
            let all = passed.iter().sum::<usize>();
            assert!(all <= 10 * rate as usize + 3, "{rate} {calls_per_second:?}: {passed:?}");
            assert!(
                passed.iter().zip(least).all(|(passed, least)| *passed >= least),
                "{rate} {calls_per_second:?}: {passed:?}"
            );
        }
        assert_eq!(permitted_calls(100, &[1_000], 90, 10), [1_000], "one server alone");
    }

    /// When callers move to another server, most of their quota follows within a few seconds.
    #[test]
    fn shares_follow_demand() {
        let mut demand = QuotaDemand::default();
        assert_eq!(demand.local_share(900, 3), 300);
        let mut cluster_requests = 0;
        for _ in 0..8 {
            cluster_requests += 100;
            demand.record(100, 0, cluster_requests);
        }
        assert_eq!(demand.local_share(900, 3), 840);
        for _ in 0..8 {
            cluster_requests += 101;
            demand.record(1, 0, cluster_requests);
        }
        assert!((30..50).contains(&demand.local_share(900, 3)), "{demand:?}");
        assert_eq!(demand.local_share(900, 1), 900, "the others have gone");
    }
}
