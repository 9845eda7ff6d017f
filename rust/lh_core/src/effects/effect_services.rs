//! Passes the effects of a batch to the services that execute them, in the order of the fields of
//! `lh_machine::Effects`.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use lh_machine::{
    OutboxMessage, TaskDispatch, ThrownEvent, TimerUpdate, admin::RemovedStep, internal::RunWatch, trace::Span,
};

use crate::{
    effects::{
        dispatcher::Dispatcher, event_waits::LocalEventWaits, outbox::Outbox, run_watches::RunWatches,
        shard_registry::ShardRegistry, timers::Timers,
    },
    ports::{
        Activity, Clock, ClusterMachineVersion, EffectExecutor, FailureHandler, MetaSnapshot, RunChange, ShardMessage,
        WatchReply, WatchedCommands,
    },
    traces::Tracer,
};

/// Function that receives each new state of the metadata.
type MetadataListener = Box<dyn Fn(&MetaSnapshot) + Send + Sync>;

/// The services that execute effects: all shards of a server share them. The numbers give the order of the effects.
pub struct EffectServices {
    /// 1. Timers.
    pub timers: Arc<Timers>,
    /// 2. and 3. Waiting polls.
    pub dispatcher: Arc<Dispatcher>,
    /// 4. Messages between shards.
    pub outbox: Arc<Outbox>,
    /// 5. Calls that wait for WorkflowEvents.
    pub event_waits: Arc<LocalEventWaits>,
    /// Calls that watch runs.
    run_watches: RunWatches,
    /// Receives spans; `None` = this server exports none.
    tracer: Option<Arc<Tracer>>,
    /// 6. The listener for metadata.
    metadata_listener: OnceLock<MetadataListener>,
    /// Handles of all shards, for the commands that result from effects.
    pub shards: Arc<ShardRegistry>,
}

impl EffectServices {
    /// Creates the services with this clock. `on_undeliverable` is called with the reason if a message between shards
    /// can never be delivered. Waiting polls may use `poll_bytes` of memory.
    pub fn new(
        clock: Arc<dyn Clock>,
        on_undeliverable: FailureHandler,
        poll_bytes: usize,
        machine_version: ClusterMachineVersion,
    ) -> Self {
        let shards = Arc::new(ShardRegistry::default());
        Self {
            run_watches: RunWatches::new(clock.clone()),
            timers: Arc::new(Timers::new(clock, shards.clone())),
            dispatcher: Arc::new(Dispatcher::new(shards.clone(), poll_bytes, machine_version.clone())),
            outbox: Arc::new(Outbox::new(shards.clone(), on_undeliverable, machine_version)),
            event_waits: Arc::default(),
            tracer: None,
            metadata_listener: OnceLock::new(),
            shards,
        }
    }

    /// Sets the tracer, which gets all spans and samples the runs of schedules.
    pub fn with_tracer(self, tracer: Option<Arc<Tracer>>) -> Self {
        Self { tracer, ..self }
    }

    /// Sets the listener for metadata before the shards run. Only the first call has an effect.
    pub fn set_metadata_listener(&self, listener: impl Fn(&MetaSnapshot) + Send + Sync + 'static) {
        let first = self.metadata_listener.set(Box::new(listener)).is_ok();
        debug_assert!(first, "the metadata listener is set once");
    }
}

impl Activity for EffectServices {
    fn next_due_ms(&self) -> Option<i64> {
        self.timers.next_due_ms()
    }

    fn on_clock_moved(&self) {
        self.timers.on_clock_moved();
    }

    fn is_busy(&self) -> bool {
        self.timers.is_busy() || self.outbox.is_busy() || self.dispatcher.is_busy()
    }

    fn has_worker(&self, tenant: &str, task_def: &str) -> bool {
        self.dispatcher.has_worker(tenant, task_def)
    }
}

impl EffectExecutor for EffectServices {
    fn update_timers(&self, shard: u32, timers: Vec<TimerUpdate>) {
        self.timers.update(shard, timers);
    }

    fn dispatch_tasks(&self, shard: u32, tasks: Vec<TaskDispatch>) {
        self.dispatcher.deliver_tasks(shard, tasks);
    }

    fn requeue_polls(&self, polls: Vec<u64>) {
        self.dispatcher.requeue(polls);
    }

    fn give_up_polls(&self, polls: Vec<u64>) {
        self.dispatcher.give_up(polls);
    }

    fn send_messages(&self, shard: u32, mut messages: Vec<OutboxMessage>) {
        if let Some(tracer) = &self.tracer {
            messages.iter_mut().for_each(|message| tracer.sample_scheduled(&mut message.command));
        }
        self.outbox.send(shard, messages);
    }

    fn on_leadership_lost(&self, shard: u32) {
        self.timers.on_leadership_lost(shard);
        self.outbox.on_leadership_lost(shard);
        self.dispatcher.on_leadership_lost(shard);
        self.run_watches.on_leadership_lost(shard);
    }

    fn publish_events(&self, thrown: Vec<ThrownEvent>) {
        self.event_waits.publish(thrown);
    }

    fn export_spans(&self, spans: Vec<Span>) {
        if let Some(tracer) = &self.tracer {
            tracer.queue.push(spans);
        }
    }

    fn resend(&self, shard: u32, message: ShardMessage, delay: Duration) {
        if delay.is_zero() {
            self.shards.send(shard, message);
            return;
        }
        let shards = self.shards.clone();
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            shards.send(shard, message);
        });
    }

    fn publish_metadata(&self, snapshot: &MetaSnapshot) {
        if let Some(listener) = self.metadata_listener.get() {
            listener(snapshot);
        }
    }

    fn watch_run(&self, shard: u32, request: RunWatch, reply: WatchReply) {
        self.run_watches.handle(shard, request, reply);
    }

    fn watched_commands(&self) -> WatchedCommands {
        self.run_watches.watched_commands()
    }

    fn on_runs_changed(&self, changes: Vec<RunChange>) {
        self.run_watches.on_runs_changed(changes);
    }

    fn on_steps_removed(&self, run_key: &[u8], steps: &[RemovedStep]) {
        self.run_watches.on_steps_removed(run_key, steps);
    }
}
