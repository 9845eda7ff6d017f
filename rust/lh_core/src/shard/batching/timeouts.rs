//! Keeps the timers of a batch from timing out attempts whose reports the server has held up (04/E-2800, E-6701).

use std::collections::BTreeSet;

use lh_machine::{
    Command, add_outages,
    internal::{Outage, command::Kind},
    overdue_tasks, pb,
};

use crate::shard::{leader::Leader, replica_core::ReplicaCore, replication::consensus::Consensus};

/// The id of a run and the guid of one of its TaskRuns. Two runs rarely share both, which only delays a timeout.
type TaskName = (String, String);

impl Leader {
    /// Adds the outages of the shard to the timers among the commands of a batch. If a timer would overtake the report
    /// of an attempt that it times out, the wait of that report is an outage too.
    pub(super) fn excuse_outages<C: Consensus>(&self, core: &mut ReplicaCore<C>, commands: &mut [Command]) {
        if !commands.iter().any(|command| matches!(command.kind, Some(Kind::FireTimer(_)))) {
            return;
        }
        // After a pause of the process, a timer may come before the next tick, so the outage is noted here too.
        let outages = core.note_leader().to_vec();
        let (state, now_ms) = (&core.parts.state, core.stamp_ms());
        let mut reported = None;
        for index in 0..commands.len() {
            let is_overtaking = overdue_tasks(state, &commands[index], now_ms)
                .into_iter()
                .any(|id| reported.get_or_insert_with(|| self.reported_tasks(commands)).contains(&task_name(id)));
            if is_overtaking {
                let wait = Outage { from_ms: now_ms - 1, to_ms: now_ms };
                add_outages(state, &mut commands[index], &[outages.as_slice(), &[wait]].concat());
            } else {
                add_outages(state, &mut commands[index], &outages);
            }
        }
    }

    /// Returns the TaskRuns that have a report or a checkpoint in this batch, or in any queue of the leader.
    fn reported_tasks(&self, batch: &[Command]) -> BTreeSet<TaskName> {
        let commands = batch.iter().chain(self.queued_commands().map(|pending| &*pending.command));
        let ids = commands.filter_map(|command| match command.kind.as_ref()? {
            Kind::ReportTask(report) => report.task_run_id.as_ref(),
            Kind::PutCheckpoint(checkpoint) => checkpoint.task_run_id.as_ref(),
            _ => None,
        });
        ids.map(task_name).collect()
    }
}

fn task_name(id: &pb::TaskRunId) -> TaskName {
    (id.wf_run_id.as_ref().map(|run| run.id.clone()).unwrap_or_default(), id.task_guid.clone())
}
