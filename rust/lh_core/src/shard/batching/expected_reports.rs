//! Lets the batches of a replicated shard grow while its workers have enough to do (decision 079).
//!
//! A batch costs a sync on every replica and several messages, however few commands it has. Waiting for more commands
//! costs no throughput as long as the workers still hold most of their tasks. So a batch stays open until it has a
//! share of the reports that are about to come. With few tasks under way, or only slow ones, it never waits.

use std::collections::BTreeSet;

use lh_machine::{Command, TaskDispatch, internal::command::Kind, pb};
use xxhash_rust::xxh3::xxh3_64;

use crate::shard::limits;

/// The tasks that workers have got recently and have not reported, as hashes of their guids.
#[derive(Debug, Default)]
pub struct ExpectedReports {
    /// Number of the current period of [`limits::REPORT_PERIOD_NS`].
    period: u64,
    /// The tasks that were claimed in the current period and in the previous period. Older tasks count as slow, and no
    /// batch waits for them.
    current: BTreeSet<u64>,
    previous: BTreeSet<u64>,
}

impl ExpectedReports {
    /// Records a command that was applied, with the tasks that it has claimed.
    pub fn on_applied(&mut self, command: &Command, claimed: &[TaskDispatch]) {
        match &command.kind {
            // A claim without an origin is for a plain `PollTask` stream, which gets one task per batch. Waiting would
            // slow that worker down, so no reports are expected.
            Some(Kind::ClaimTask(claim)) if claim.origin.is_none() => {
                self.current.clear();
                self.previous.clear();
            }
            Some(Kind::ClaimTask(_)) => {
                self.current.extend(claimed.iter().flat_map(|dispatch| &dispatch.task.task_run_id).map(hash));
            }
            Some(Kind::ReportTask(pb::ReportTaskRun { task_run_id: Some(id), .. })) => {
                let task = hash(id);
                self.current.remove(&task);
                self.previous.remove(&task);
            }
            _ => {}
        }
    }

    /// Returns the number of commands that the next batch should wait for; 0 = it should not wait.
    pub fn wanted_commands(&mut self, now_ns: u64) -> usize {
        let period = now_ns / limits::REPORT_PERIOD_NS;
        for _ in 0..period.saturating_sub(self.period).min(2) {
            self.previous = std::mem::take(&mut self.current);
        }
        self.period = period;
        let expected = self.current.len() + self.previous.len();
        if expected < limits::EXPECTED_REPORTS_MIN { 0 } else { expected / limits::BATCHES_PER_ROUND_OF_TASKS }
    }
}

fn hash(id: &pb::TaskRunId) -> u64 {
    xxh3_64(id.task_guid.as_bytes())
}

#[cfg(test)]
mod tests {
    use std::{collections::VecDeque, sync::atomic::AtomicU64};

    use lh_machine::internal::ClaimTask;

    use super::*;
    use crate::shard::batching::batch_pacer::BatchPacer;

    const COMMIT_NS: u64 = 1_000_000;
    const TASK_NS: u64 = 300_000;

    fn id(task: u64) -> Option<pb::TaskRunId> {
        Some(pb::TaskRunId { task_guid: task.to_string(), ..Default::default() })
    }

    fn claim(expected: &mut ExpectedReports, task: u64, has_session: bool) {
        let claim = ClaimTask { origin: has_session.then(Default::default), ..Default::default() };
        let task = pb::ScheduledTask { task_run_id: id(task), ..Default::default() };
        let command = Command { kind: Some(Kind::ClaimTask(claim)), ..Default::default() };
        expected.on_applied(&command, &[TaskDispatch { poll_id: 0, task }]);
    }

    fn report(expected: &mut ExpectedReports, task: u64) {
        let report = pb::ReportTaskRun { task_run_id: id(task), ..Default::default() };
        expected.on_applied(&Command { kind: Some(Kind::ReportTask(report)), ..Default::default() }, &[]);
    }

    /// Returns the tasks and the batches of one second in which a single worker serves chains of tasks.
    fn serve_chains(chains: u64, has_session: bool) -> (usize, usize) {
        let (mut expected, mut pacer, latest) = (ExpectedReports::default(), BatchPacer::default(), AtomicU64::new(0));
        let mut reports: VecDeque<(u64, u64)> = (0..chains).map(|chain| (0, chain)).collect();
        let (mut now_ns, mut worker_free_ns, mut tasks, mut batches) = (0, 0, 0, 0);
        while now_ns < 1_000_000_000 {
            let ready = reports.iter().take_while(|(at_ns, _)| *at_ns <= now_ns).count();
            if ready == 0 || pacer.wait_ns(now_ns, ready < expected.wanted_commands(now_ns)) > 0 {
                now_ns += TASK_NS / 3;
                continue;
            }
            pacer.on_batch_closed(now_ns, ready, &latest);
            now_ns += COMMIT_NS;
            for (_, task) in reports.drain(..ready).collect::<Vec<_>>() {
                report(&mut expected, task);
                claim(&mut expected, task + chains, has_session);
                worker_free_ns = now_ns.max(worker_free_ns) + TASK_NS;
                reports.push_back((worker_free_ns, task + chains));
            }
            tasks += ready;
            batches += 1;
        }
        (tasks, batches)
    }

    /// 03/E-2710
    #[test]
    fn a_busy_worker_gets_as_many_tasks_in_a_quarter_of_the_batches() {
        let (tasks, batches) = serve_chains(64, true);
        let (tasks_without_waiting, batches_without_waiting) = serve_chains(64, false);
        assert!(tasks * 100 >= tasks_without_waiting * 99, "{tasks} of {tasks_without_waiting}");
        assert!(batches * 4 <= batches_without_waiting, "{batches} of {batches_without_waiting}");
    }

    /// 03/E-2710
    #[test]
    fn a_few_runs_never_wait() {
        for chains in 1..limits::EXPECTED_REPORTS_MIN as u64 {
            assert_eq!(serve_chains(chains, true), serve_chains(chains, false));
        }
    }

    /// 03/E-2710
    #[test]
    fn slow_tasks_and_polls_of_the_contract_end_the_waiting() {
        let mut expected = ExpectedReports::default();
        (0..100).for_each(|task| claim(&mut expected, task, true));
        assert_eq!(expected.wanted_commands(limits::REPORT_PERIOD_NS), 25);
        assert_eq!(expected.wanted_commands(2 * limits::REPORT_PERIOD_NS), 0);
        (100..200).for_each(|task| claim(&mut expected, task, true));
        claim(&mut expected, 200, false);
        assert_eq!(expected.wanted_commands(2 * limits::REPORT_PERIOD_NS), 0);
    }
}
