//! Reads runs as a client does. The model sees the machine through these reads only.

use lh_machine::{pb, read::Read};

use crate::limits::shards::Shards;

/// The public records of all shards.
#[derive(Clone, Copy)]
pub struct Client<'a>(pub &'a Shards);

impl Client<'_> {
    pub fn now_ms(self) -> i64 {
        self.0.now_ms
    }

    pub fn wf_run(self, id: &pb::WfRunId) -> Option<pb::WfRun> {
        self.get(&Read::WfRun(id.clone()))
    }

    pub fn node_run(self, id: &pb::WfRunId, thread_run_number: i32, position: i32) -> Option<pb::NodeRun> {
        self.get(&Read::NodeRun(pb::NodeRunId { wf_run_id: Some(id.clone()), thread_run_number, position }))
    }

    pub fn task_run(self, id: &pb::TaskRunId) -> Option<pb::TaskRun> {
        self.get(&Read::TaskRun(id.clone()))
    }

    pub fn user_task_run(self, id: &pb::UserTaskRunId) -> Option<pb::UserTaskRun> {
        self.get(&Read::UserTaskRun(id.clone()))
    }

    pub fn external_event(self, id: &pb::WfRunId, sent: &pb::PutExternalEventRequest) -> Option<pb::ExternalEvent> {
        let (external_event_def_id, guid) = (sent.external_event_def_id.clone(), sent.guid().to_owned());
        self.get(&Read::ExternalEvent(pb::ExternalEventId { wf_run_id: Some(id.clone()), external_event_def_id, guid }))
    }

    fn get<M: prost::Message + Default>(self, read: &Read) -> Option<M> {
        self.0.read(self.0.shard_of(read.root_id().unwrap()), read)
    }
}

/// Converts a time of the contract to milliseconds.
pub fn milliseconds(time: Option<&prost_types::Timestamp>) -> i64 {
    time.map_or(0, |time| time.seconds * 1000 + i64::from(time.nanos) / 1_000_000)
}

/// Returns whether a run or a thread with this status has ended.
pub fn has_ended(status: pb::LhStatus) -> bool {
    matches!(status, pb::LhStatus::Completed | pb::LhStatus::Error | pb::LhStatus::Exception)
}
