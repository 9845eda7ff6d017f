//! Calls the leader of a shard for as long as it leads. A former leader whose disk hangs keeps its connections open, so
//! nothing else would end the wait (03/E-1846).

use std::time::Duration;

use tokio::time::sleep;

use super::{Engine, EngineError};
use crate::ports::{ShardError, shard_name};

/// Time between two checks of the leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl Engine {
    /// Like [`Engine::call_server`], but fails as soon as another server than `server` is known to lead `shard`.
    pub fn call_leader(
        &self,
        shard: u32,
        server: u64,
        rpc: &str,
        request: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>, EngineError> {
        let peers = self.peers()?;
        let response = peers.call(server, rpc, request);
        let outcome = self.run_on_engine(timeout, |effects| {
            Box::pin(async move {
                let leader = move || {
                    let replica = effects.shards.get(shard).filter(|handle| !handle.is_remote());
                    replica.and_then(|handle| handle.leader.get()).or_else(|| peers.statuses.leaders.get(shard))
                };
                let replaced = async move {
                    while leader().is_none_or(|leader| leader == server) {
                        sleep(CHECK_INTERVAL).await;
                    }
                };
                tokio::select! {
                    biased;
                    outcome = response => outcome.map_err(|_| format!("server {server} cannot be reached")),
                    () = replaced => Err(format!("server {server} no longer leads shard {}", shard_name(shard))),
                }
            })
        })?;
        Ok(outcome.map_err(ShardError::Unavailable)??)
    }
}
