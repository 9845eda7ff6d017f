//! Sends requests to many shards or servers at once, so that the caller waits for the slowest and not for their sum.

use std::time::Duration;

use lh_machine::MachineConfig;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use super::{Engine, EngineError, GROUP_TIMEOUT};
use crate::ports::{GroupRequest, GroupStatus, ShardError, ShardMessage};

type ReplyReceiver<T> = oneshot::Receiver<Result<T, ShardError>>;

impl Engine {
    /// Returns the group status of each shard, as this server sees it: run shards by number, then the metadata group.
    pub fn group_statuses(&self) -> Result<Vec<(u32, GroupStatus)>, EngineError> {
        let peers = self.peers()?;
        let statuses = self.run_on_engine(GROUP_TIMEOUT, |effects| {
            Box::pin(async move {
                let run_shards = effects.shards.run().map(|handle| (handle.shard, handle.is_remote()));
                let request = |(shard, is_remote): (u32, bool)| {
                    let (reply, receiver) = oneshot::channel();
                    if is_remote {
                        let leader = peers.statuses.leaders.get(shard).unwrap_or_default();
                        // The receiver exists.
                        let _ = reply.send(Ok(GroupStatus { leader, ..GroupStatus::default() }));
                    } else {
                        effects.shards.send(shard, ShardMessage::Group(GroupRequest::Status { reply }));
                    }
                    (shard, receiver)
                };
                let receivers: Vec<_> = run_shards.chain([(MachineConfig::META_SHARD, false)]).map(request).collect();
                let mut statuses = Vec::with_capacity(receivers.len());
                for (shard, receiver) in receivers {
                    let stopped = |_| ShardError::Unavailable("the shard has stopped".to_owned());
                    statuses.push((shard, receiver.await.map_err(stopped)??));
                }
                Ok::<_, ShardError>(statuses)
            })
        })?;
        Ok(statuses?)
    }

    /// Flushes run shards like [`Engine::flush`]; returns those that have succeeded within the timeout.
    pub fn flush_all(&self, shards: Vec<u32>, timeout: Duration) -> Result<Vec<u32>, EngineError> {
        self.run_on_engine(timeout + GROUP_TIMEOUT, |effects| {
            Box::pin(async move {
                // The shards of this thread run only afterwards, so their messages to a server share one write.
                let request = |shard| {
                    let (reply, receiver) = oneshot::channel();
                    effects.shards.send(shard, ShardMessage::Flush { reply });
                    (shard, receiver)
                };
                let flushed = collect_replies(shards.into_iter().map(request).collect(), timeout).await;
                flushed.into_iter().map(|(shard, ())| shard).collect()
            })
        })
    }

    /// Calls a procedure of other servers, each with its own request. Returns the responses of those that have
    /// succeeded within the timeout.
    pub fn call_servers(
        &self,
        rpc: String,
        requests: Vec<(u64, Vec<u8>)>,
        timeout: Duration,
    ) -> Result<Vec<(u64, Vec<u8>)>, EngineError> {
        let peers = self.peers()?;
        self.run_on_engine(timeout + GROUP_TIMEOUT, |_| {
            Box::pin(async move {
                let calls = requests.iter().map(|(server, request)| (*server, peers.call(*server, &rpc, request)));
                let receivers = calls.collect();
                collect_replies(receivers, timeout).await
            })
        })
    }
}

/// Returns the successful replies that arrive within the timeout, each with its key.
async fn collect_replies<K, T>(receivers: Vec<(K, ReplyReceiver<T>)>, timeout: Duration) -> Vec<(K, T)> {
    let deadline = Instant::now() + timeout;
    let mut replies = Vec::with_capacity(receivers.len());
    for (key, receiver) in receivers {
        if let Ok(Ok(Ok(reply))) = timeout_at(deadline, receiver).await {
            replies.push((key, reply));
        }
    }
    replies
}
