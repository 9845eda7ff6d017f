//! Starts the shards of a server on the engine's threads, adds further ones, and stops them.

use std::{cmp::Ordering, io, sync::Arc, time::Duration};

use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

use crate::{
    effects::{EffectServices, shard_registry::ShardHandles},
    engine::{engine_threads::EngineThreads, fatal_error::FatalError},
    peers::Peers,
    ports::{
        ClaimSource, EffectExecutor, Environment, RunShards, ShardError, ShardHandle, ShardMessage, SharedDiskSpace,
        Store, StoredReplica,
    },
    shard::{self, ShardAdder, ShardsConfig, log::SegmentPins},
};

/// How long shards may take to stop after a fatal error.
const STOP_AFTER_FAILURE_TIMEOUT: Duration = Duration::from_secs(1);

/// Shards that run as tasks of the engine's threads.
pub(super) struct RunningShards {
    /// Free space on the disk.
    pub disk_space: SharedDiskSpace,
    pub refused_reports: crate::ports::RefusedReports,
    pub run: RunShards,
    pub segment_pins: SegmentPins,
    /// Whether no other server had a replica of any shard at the start.
    pub is_single_server: bool,
    pub meta: ShardHandle,
    adder: ShardAdder,
    peers: Arc<Peers>,
    task: JoinHandle<()>,
}

/// A request for another run shard.
pub(super) struct ShardAddition {
    pub shard: u32,
    /// `None` = only other servers store the shard.
    pub replica: Option<Box<StoredReplica>>,
    pub reply: oneshot::Sender<Result<(), ShardError>>,
}

impl RunningShards {
    /// Opens log and stores, starts the shards, and connects the effects with them. The log keeps the segment
    /// `log_retained_from` and all later segments for the archive.
    pub fn open(
        environment: &Environment,
        stores: Vec<Option<Arc<dyn Store>>>,
        effects: &Arc<EffectServices>,
        peers: &Arc<Peers>,
        config: &ShardsConfig,
        (threads, log_retained_from): (&EngineThreads, Option<u64>),
    ) -> io::Result<Self> {
        let executor: Arc<dyn EffectExecutor> = effects.clone();
        let polls: Arc<dyn ClaimSource> = effects.dispatcher.clone();
        let shards = shard::open(environment, stores, &executor, &polls, config).map_err(|error| {
            let kind = if error.is_permanent() { io::ErrorKind::InvalidData } else { io::ErrorKind::Other };
            error.into_io_error(kind)
        })?;
        shards.segment_pins().retain(log_retained_from);
        for (handle, inbox) in shards.handles().iter().zip(shards.peer_inboxes()) {
            peers.add_inbox(handle.shard, inbox);
        }
        let (run, meta) = shards.handles().split_at(config.run_shards as usize);
        let opened = Self {
            refused_reports: config.metrics.refused_reports.clone(),
            disk_space: config.metrics.disk_space.clone(),
            run: run.to_vec().into(),
            segment_pins: shards.segment_pins(),
            is_single_server: shards.is_single_server(),
            meta: meta[0].clone(),
            adder: shards.adder(),
            peers: peers.clone(),
            task: tokio::spawn(shards.run_on(threads.runtimes().to_vec())),
        };
        effects.shards.set_handles(ShardHandles { run: opened.run.clone(), meta: opened.meta.clone() });
        tokio::spawn(effects.timers.clone().run());
        tokio::spawn(effects.dispatcher.clone().run_maintenance());
        Ok(opened)
    }

    /// Starts the next run shard. A shard that the server has already stays as it is.
    pub fn add(&self, ShardAddition { shard, replica, reply }: ShardAddition) {
        let register = |handle, inbox| {
            self.run.push(handle);
            self.peers.add_inbox(shard, inbox);
        };
        let outcome = match shard.cmp(&self.run.count()) {
            Ordering::Less => Ok(()),
            Ordering::Equal => self.adder.add(shard, replica, register).map_err(|error| error.to_string()),
            Ordering::Greater => Err(format!("the shard before shard {shard} is missing")),
        };
        // The receiver may have been dropped.
        let _ = reply.send(outcome.map_err(ShardError::Unavailable));
    }

    /// Waits until every shard has applied its log, because each replies only then.
    pub async fn wait_recovered(&self) -> Result<(), ShardError> {
        let stopped = |_| ShardError::Unavailable("a shard stopped during recovery".to_owned());
        let mut flushes = Vec::new();
        for shard in self.run.iter() {
            let (sender, receiver) = oneshot::channel();
            // A shard that has failed drops the message, which closes the channel.
            let _ = shard.inbox.send(ShardMessage::Flush { reply: sender });
            flushes.push(receiver);
        }
        let (sender, receiver) = oneshot::channel();
        let _ = self.meta.inbox.send(ShardMessage::Metadata { reply: sender });
        receiver.await.map_err(stopped)??;
        for receiver in flushes {
            match receiver.await.map_err(stopped)? {
                // A full disk is no reason not to serve the existing data.
                Ok(()) | Err(ShardError::DiskFull(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Lets every shard finish proposed commands and flush. After a fatal error the time for this is limited, because
    /// no shard can finish without a log. Returns false if shards are still running.
    pub async fn stop(self, failure: &FatalError) -> bool {
        let mut finish = std::pin::pin!(self.finish());
        tokio::select! {
            () = &mut finish => return true,
            () = failure.wait_raised() => {}
        }
        timeout(STOP_AFTER_FAILURE_TIMEOUT, finish).await.is_ok()
    }

    async fn finish(self) {
        drop(self.adder);
        let mut stopped = Vec::new();
        for shard in self.run.iter().chain([&self.meta]) {
            let (sender, receiver) = oneshot::channel();
            let _ = shard.inbox.send(ShardMessage::Stop { reply: sender });
            stopped.push(receiver);
        }
        for receiver in stopped {
            // A closed channel means that the shard has failed earlier and reported why.
            let _ = receiver.await;
        }
        // A panic was reported by the failure hook.
        let _ = self.task.await;
    }
}
