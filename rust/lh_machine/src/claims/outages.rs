//! Postpones the timeouts of running attempts by the time in which their shard could not take reports (04/E-2800).
//!
//! Replicas note such *outages* in memory. The leader adds them to the next timer of a run, so an outage costs nothing
//! for the attempts that are reported before the timer fires.

use crate::{
    Command, MachineVersion, State,
    internal::{Deadline, FireTimer, Outage, command, deadline::Kind},
    key, pb,
    run::Run,
    version::REPEATED_OUTAGES,
};

/// Time in which workers repeat a report, in ms.
const REPORT_INTERVAL_MS: i64 = 2_000;

/// Longest time that workers need to reconnect, in ms. After a shorter outage, their backoff is shorter too.
const RECONNECT_MAX_MS: i64 = 6_000;

/// The timeout of a running attempt.
#[derive(Clone, Copy)]
pub(crate) struct AttemptTimeout {
    pub due_ms: i64,
    length_ms: i64,
    /// End of the latest outage by which it was postponed; 0 = there was none.
    excused_until_ms: i64,
}

impl AttemptTimeout {
    /// Returns the timeout that a deadline of this TaskRun stands for, if outages can postpone it.
    pub(crate) fn new(deadline: &Deadline, task_run: &pb::TaskRun) -> Option<Self> {
        let (_, claim) = super::of_deadline(deadline)?;
        let length_ms = i64::from(task_run.timeout_seconds) * 1000;
        Some(Self { due_ms: deadline.due_ms, length_ms, excused_until_ms: claim.excused_until_ms })
    }

    fn in_run(run: &Run, deadline: &Deadline) -> Option<Self> {
        Self::new(deadline, run.task(super::of_deadline(deadline)?.0)?)
    }

    /// Returns the timeout after an outage, if it was running during that outage and has not been postponed by it.
    pub(crate) fn postponed(self, outage: &Outage, version: MachineVersion) -> Option<Self> {
        let counted_from_ms = if self.excused_until_ms != 0 && version.is_at_least(REPEATED_OUTAGES) {
            self.excused_until_ms
        } else {
            self.excused_until_ms.max(self.due_ms - self.length_ms)
        };
        let lost_ms = outage.to_ms.saturating_sub(outage.from_ms.max(counted_from_ms));
        if lost_ms <= 0 || self.due_ms <= outage.from_ms {
            return None;
        }
        // However little time the attempt had left, its worker must be able to reconnect and repeat its report.
        let reconciled_ms = outage.to_ms.saturating_add(lost_ms.min(RECONNECT_MAX_MS) + REPORT_INTERVAL_MS);
        let due_ms = self.due_ms.saturating_add(lost_ms).max(reconciled_ms);
        Some(Self { due_ms, excused_until_ms: outage.to_ms, ..self })
    }
}

fn run_of<'a>(state: &'a State, tenant: &str, timer: &FireTimer) -> Option<&'a Run> {
    state.run(&key::run(tenant, timer.wf_run_id.as_ref()?))
}

/// Returns the TaskRuns whose attempts a command may time out at this time.
pub fn overdue_tasks<'a>(state: &'a State, command: &Command, now_ms: i64) -> Vec<&'a pb::TaskRunId> {
    let Some(command::Kind::FireTimer(timer)) = &command.kind else { return Vec::new() };
    let Some(run) = run_of(state, &command.tenant, timer) else { return Vec::new() };
    let due = run.deadlines.iter().filter(|deadline| deadline.due_ms <= now_ms);
    due.filter_map(|deadline| run.task(super::of_deadline(deadline)?.0)?.id.as_ref()).collect()
}

/// Adds the outages that a leader knows to the timer of a run in memory, if they postpone any of its timeouts.
pub fn add_outages(state: &State, command: &mut Command, outages: &[Outage]) {
    let Some(command::Kind::FireTimer(timer)) = &mut command.kind else { return };
    let Some(run) = run_of(state, &command.tenant, timer) else { return };
    let mut outages = outages.to_vec();
    // A timer that was due before an outage and has not fired was held up too, perhaps under a former leader whose
    // outages are unknown.
    if let Some(outage) = outages.iter_mut().find(|outage| outage.to_ms >= timer.due_ms) {
        outage.from_ms = outage.from_ms.min(timer.due_ms - 1);
    }
    let postpones = |outage: &Outage| {
        let mut timeouts = run.deadlines.iter().filter_map(|deadline| AttemptTimeout::in_run(run, deadline));
        timeouts.any(|timeout| timeout.postponed(outage, MachineVersion::CURRENT).is_some())
    };
    timer.outages = outages.into_iter().skip_while(|outage| !postpones(outage)).collect();
}

/// Postpones the timeouts of a run. An outage that was applied before has no effect.
pub(crate) fn postpone_timeouts(run: &mut Run, outages: &[Outage], version: MachineVersion) {
    for outage in outages {
        for index in 0..run.deadlines.len() {
            let timeout = AttemptTimeout::in_run(run, &run.deadlines[index]);
            let Some(postponed) = timeout.and_then(|timeout| timeout.postponed(outage, version)) else { continue };
            let deadline = &mut run.deadlines[index];
            deadline.due_ms = postponed.due_ms;
            if let Some(Kind::TaskTimeout(timeout)) = &mut deadline.kind {
                timeout.claim.get_or_insert_default().excused_until_ms = postponed.excused_until_ms;
            }
        }
    }
}

/// Lets the outages after a correction of the clock count, although earlier ones have ended in what is now the future.
pub(crate) fn on_clock_set_back(deadline: &mut Deadline, now_ms: i64) {
    if let Some(Kind::TaskTimeout(timeout)) = &mut deadline.kind
        && let Some(claim) = &mut timeout.claim
    {
        claim.excused_until_ms = claim.excused_until_ms.min(now_ms);
    }
}
