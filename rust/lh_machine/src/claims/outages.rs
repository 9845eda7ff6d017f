//! Postpones the timeouts of running attempts by the time for which their shard had no leader (04/E-2800).
//!
//! Workers cannot report during such an *outage*. Replicas note outages in memory. The leader adds them to the next
//! timer of a run, so an outage costs nothing for the attempts that are reported before the timer fires.

use crate::{
    Command, State,
    internal::{Deadline, Outage, command, deadline::Kind},
    key,
    run::Run,
};

/// Time in which workers repeat a report, in ms.
const REPORT_INTERVAL_MS: i64 = 2_000;

/// Longest time that workers need to reconnect, in ms. After a shorter outage, their backoff is shorter too.
const RECONNECT_MAX_MS: i64 = 6_000;

/// Adds the outages that a leader knows to the timer of a run in memory, if they postpone any of its timeouts.
pub fn add_outages(state: &State, command: &mut Command, outages: &[Outage]) {
    let Some(command::Kind::FireTimer(timer)) = &mut command.kind else { return };
    let Some(run) = timer.wf_run_id.as_ref().and_then(|id| state.run(&key::run(&command.tenant, id))) else { return };
    let postpones = |outage: &Outage| run.deadlines.iter().any(|it| postponed_ms(run, it, outage).is_some());
    timer.outages = outages.iter().copied().skip_while(|outage| !postpones(outage)).collect();
}

/// Postpones the timeouts of a run. An outage that was applied before has no effect.
pub(crate) fn postpone_timeouts(run: &mut Run, outages: &[Outage]) {
    for outage in outages {
        for index in 0..run.deadlines.len() {
            let Some(due_ms) = postponed_ms(run, &run.deadlines[index], outage) else { continue };
            let deadline = &mut run.deadlines[index];
            deadline.due_ms = due_ms;
            if let Some(Kind::TaskTimeout(timeout)) = &mut deadline.kind {
                timeout.claim.get_or_insert_default().excused_until_ms = outage.to_ms;
            }
        }
    }
}

/// Returns the new time of a deadline, if it is a timeout that was running during the outage.
fn postponed_ms(run: &Run, deadline: &Deadline, outage: &Outage) -> Option<i64> {
    let (at, claim) = super::of_deadline(deadline)?;
    let began_ms = deadline.due_ms - i64::from(run.task(at)?.timeout_seconds) * 1000;
    let lost_ms = outage.to_ms.saturating_sub(outage.from_ms.max(began_ms).max(claim.excused_until_ms));
    if lost_ms <= 0 || deadline.due_ms <= outage.from_ms {
        return None;
    }
    // However little time the attempt had left, its worker must be able to reconnect and repeat its report.
    let reconciled_ms = outage.to_ms.saturating_add(lost_ms.min(RECONNECT_MAX_MS) + REPORT_INTERVAL_MS);
    Some(deadline.due_ms.saturating_add(lost_ms).max(reconciled_ms))
}
