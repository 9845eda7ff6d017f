//! Decides how long a task pauses before its next attempt (04/TW-56b, E-1630 to E-1633).

use crate::{
    MachineVersion,
    mutants::{self, Mutant},
    pb,
    run::milliseconds,
    version::RETRY_OPTIONS,
};

/// What a worker has reported about the next attempt.
#[derive(Clone, Copy, Debug, Default)]
pub struct RetryAdvice {
    /// There must be no further attempt.
    is_final: bool,
    /// The delay before the next attempt, in place of the delay of the backoff.
    delay_ms: Option<i64>,
}

/// Maximum delay that a report can set, about 30 years. The end of a longer delay might not fit into a timestamp.
const ADVISED_DELAY_MS_MAX: i64 = 1_000_000_000_000;

impl RetryAdvice {
    /// Returns the advice in a report.
    pub fn from_report(report: &pb::ReportTaskRun, version: MachineVersion) -> Self {
        if version.is_before(RETRY_OPTIONS) {
            return Self::default();
        }
        let delay_ms = (report.retry_after_ms > 0).then_some(report.retry_after_ms.min(ADVISED_DELAY_MS_MAX));
        Self { is_final: report.is_final, delay_ms }
    }

    /// Returns the size of the advice in a report. Replicas before machine version 14 do not read it, so it must not
    /// count towards the size of a run.
    pub fn encoded_len(report: &pb::ReportTaskRun) -> usize {
        let (is_final, retry_after_ms) = (report.is_final, report.retry_after_ms);
        prost::Message::encoded_len(&crate::admin::RetryAdvice { is_final, retry_after_ms })
    }
}

/// When the next attempt is queued.
pub(super) enum RetryTime {
    Never,
    Now,
    /// In milliseconds since the epoch.
    At(i64),
}

/// Returns when a TaskRun that has retries left is retried after its k-th failed attempt.
pub(super) fn retry_time(
    task_run: &pb::TaskRun,
    failed_attempts: usize,
    advice: RetryAdvice,
    now_ms: i64,
) -> RetryTime {
    if advice.is_final {
        return RetryTime::Never;
    }
    let policy = task_run.exponential_backoff.filter(|_| !mutants::is_on(Mutant::BackoffSkipped));
    let own_ms = || policy.map(|policy| with_jitter(backoff_ms(&policy, failed_attempts), policy.jitter, task_run));
    let Some(delay_ms) = advice.delay_ms.or_else(own_ms) else { return RetryTime::Now };
    let due_ms = now_ms.saturating_add(delay_ms);
    let created_ms = task_run.scheduled_at.as_ref().map_or(now_ms, milliseconds);
    let is_late = policy.is_some_and(|it| it.deadline_ms > 0 && due_ms.saturating_sub(created_ms) > it.deadline_ms);
    if is_late { RetryTime::Never } else { RetryTime::At(due_ms) }
}

/// Returns `min(trunc(base * multiplier^(k-1)), max)` in milliseconds, the delay after the k-th failed attempt
/// (04/TW-56b). Powers are computed by multiplication, which has bit-identical results on every CPU.
pub fn backoff_ms(policy: &pb::ExponentialBackoffRetryPolicy, failed_attempts: usize) -> i64 {
    let mut delay = f64::from(policy.base_interval_ms);
    for _ in 1..failed_attempts {
        delay *= f64::from(policy.multiplier);
        if delay >= policy.max_delay_ms as f64 {
            break;
        }
    }
    // A cast from float to integer truncates toward zero and saturates.
    (delay as i64).min(policy.max_delay_ms).max(0)
}

/// Shortens a delay by a share of at most `jitter`, which depends only on the ids of the attempt.
fn with_jitter(delay_ms: i64, jitter: f64, task_run: &pb::TaskRun) -> i64 {
    let Some(id) = task_run.id.as_ref().filter(|_| jitter > 0.0) else { return delay_ms };
    let run = id.wf_run_id.as_ref().map_or("", |run| &run.id);
    let ids = format!("{run}/{}/{}", id.task_guid, task_run.attempts.len());
    let share = f64::from(xxhash_rust::xxh3::xxh3_64(ids.as_bytes()) as u32) / f64::from(u32::MAX);
    delay_ms.saturating_sub((delay_ms as f64 * jitter.min(1.0) * share) as i64).max(0)
}
