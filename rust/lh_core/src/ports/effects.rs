//! Defines the effects that a shard triggers after the commit of a batch, and the waits for WorkflowEvents.

use std::time::Duration;

use lh_machine::{
    OutboxMessage, TaskDispatch, ThrownEvent, TimerUpdate, admin::RemovedStep, internal::RunWatch, pb, trace::Span,
};
use tokio::sync::oneshot;

use super::{MetaSnapshot, RunChange, ShardError, ShardMessage, WatchReply, WatchedCommands};

/// Executes effects after the commit. Every replica publishes events and metadata; the other effects are the leader's.
/// The shard's thread makes these calls once per batch; they never block.
pub trait EffectExecutor: Send + Sync {
    /// Sets or removes timers of this shard's runs.
    fn update_timers(&self, shard: u32, timers: Vec<TimerUpdate>);
    /// Writes claimed tasks to the streams of their polls. For a poll that is gone, an `UnclaimTask` is proposed.
    fn dispatch_tasks(&self, shard: u32, tasks: Vec<TaskDispatch>);
    /// Puts polls back at their previous position in the queue, because their claims found no task.
    fn requeue_polls(&self, polls: Vec<u64>);
    /// Puts back polls whose claims have an unknown outcome. If a worker can reconcile its claims, its stream is
    /// closed, which makes it do so.
    fn give_up_polls(&self, polls: Vec<u64>) {
        self.requeue_polls(polls);
    }
    /// Delivers messages to other shards, in order per target, until they are acknowledged.
    fn send_messages(&self, shard: u32, messages: Vec<OutboxMessage>);
    /// Drops the timers and messages of this shard, because another peer leads it. The new leader continues with them.
    fn on_leadership_lost(&self, shard: u32);
    /// Sends these WorkflowEvents to the callers on this server that wait for them.
    fn publish_events(&self, thrown: Vec<ThrownEvent>);
    /// Queues the spans of traced runs for their export.
    fn export_spans(&self, _spans: Vec<Span>) {}
    /// Sends a request to a shard after a delay, because a tree is moving there, or away from it.
    fn resend(&self, _shard: u32, message: ShardMessage, _delay: Duration) {
        message.reject(ShardError::Unavailable("the data of the WfRun are moving to another shard".to_owned()));
    }
    /// Publishes the current metadata to the parts of this server that keep data derived from it.
    fn publish_metadata(&self, snapshot: &MetaSnapshot);

    /// Handles a request about a run of a shard that this server leads.
    fn watch_run(&self, _shard: u32, _request: RunWatch, reply: WatchReply) {
        drop(reply.send(Err(ShardError::Unavailable("runs cannot be watched here".to_owned()))));
    }
    /// Returns the commands whose runs [`Self::on_runs_changed`] must get.
    fn watched_commands(&self) -> WatchedCommands {
        WatchedCommands::None
    }
    /// Notifies the callers that watch these runs. Only the leader calls it.
    fn on_runs_changed(&self, _changes: Vec<RunChange>) {}
    /// Keeps the steps that a run loses when it continues as new, for the clients that follow the run. Only the leader
    /// calls it.
    fn on_steps_removed(&self, _run_key: &[u8], _steps: &[RemovedStep]) {}
}

/// Activity of the effects. A caller that moves the clock waits until they are idle.
pub trait Activity: Send + Sync {
    /// Returns when the next timer is due, in ms since the epoch.
    fn next_due_ms(&self) -> Option<i64>;
    /// Fires the timers that are due after the clock was moved.
    fn on_clock_moved(&self);
    /// Returns whether a timer, a message between shards or a claim is in progress.
    fn is_busy(&self) -> bool;
    /// Returns whether a worker has polled for this TaskDef, and will probably poll again.
    fn has_worker(&self, tenant: &str, task_def: &str) -> bool;
}

/// Calls that wait for WorkflowEvents. The functions never block.
pub trait EventWaitRegistry: Send + Sync {
    /// Registers a waiting call. Returns its number and the channel for the event, which closes if the server stops.
    fn register(
        &self,
        tenant: &str,
        request: pb::AwaitWorkflowEventRequest,
    ) -> (u64, oneshot::Receiver<pb::WorkflowEvent>);

    /// Removes a waiting call; harmless after its event was sent.
    fn unregister(&self, number: u64);

    /// Ends all waits without an event.
    fn close_all(&self);
}
