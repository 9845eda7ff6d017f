//! Handles `AwaitWorkflowEvent`: returns an event that was thrown, or waits for one (05 section 7.2).

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::HeaderMap;
use lh_machine::{Read, pb};
use tokio::time::sleep;
use tonic::{Code, Status};

use crate::{
    frontend::{
        Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_wf_run_id, limits, placement,
        status,
    },
    ports::EventWaitRegistry,
};

/// Header in which gRPC clients send their deadline.
const TIMEOUT_HEADER: &str = "grpc-timeout";

/// Handles the RPC. It registers the waiter before it reads, so that no event is missed. Errors: `INVALID_ARGUMENT`
/// without WfRun id, `UNAVAILABLE` when the server stops. The caller enforces the deadline.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::AwaitWorkflowEventRequest = decode("AwaitWorkflowEvent", request)?;
    let root = placement::root_id(required_wf_run_id(request.wf_run_id.as_ref(), "wf_run_id")?);
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    let (number, mut event) = frontend.parts.event_waits.register(&caller.tenant, request.clone());
    let _registration = UnregisterOnDrop { waits: frontend.parts.event_waits.clone(), number };
    loop {
        match frontend.read(&shard, caller, Read::AwaitedEvent(request.clone())).await {
            Ok(event) => return Ok(EncodedFrames::from_serialized(&event)),
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(status),
        }
        let published = tokio::select! {
            published = &mut event => published,
            // Only servers that store the shard learn of its events, so other servers repeat the read.
            () = sleep(limits::REMOTE_EVENT_INTERVAL), if shard.is_remote() => continue,
        };
        return match published {
            Ok(event) => Ok(EncodedFrames::encode(&event)),
            Err(_) => Err(status::shutting_down()),
        };
    }
}

/// Removes the waiter when the call ends: answered, cancelled, timed out or disconnected.
struct UnregisterOnDrop {
    waits: Arc<dyn EventWaitRegistry>,
    number: u64,
}

impl Drop for UnregisterOnDrop {
    fn drop(&mut self) {
        self.waits.unregister(self.number);
    }
}

/// Returns how long the call may take: the client's deadline, or a minute if there is none (05/E-66).
pub fn wait_limit(headers: &HeaderMap) -> Duration {
    let client_timeout = headers.get(TIMEOUT_HEADER).and_then(|value| value.to_str().ok()).and_then(parse_grpc_timeout);
    client_timeout.unwrap_or(Duration::from_secs(limits::RPC_DEADLINE_S))
}

/// Parses a timeout of at most eight digits and a unit.
fn parse_grpc_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if number.len() > 8 || !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = number.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(number * 3600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// 05/E-66: the client's deadline applies, even beyond a minute; if it is missing or malformed, it is a minute.
    #[test]
    fn the_clients_deadline_applies() {
        for (text, expected) in [
            ("75S", Duration::from_secs(75)),
            ("3500m", Duration::from_millis(3500)),
            ("2H", Duration::from_secs(7200)),
            ("1M", Duration::from_secs(60)),
            ("100000u", Duration::from_millis(100)),
            ("5n", Duration::from_nanos(5)),
            ("", Duration::from_secs(60)),
            ("S", Duration::from_secs(60)),
            ("-5S", Duration::from_secs(60)),
            ("5s", Duration::from_secs(60)),
            ("123456789S", Duration::from_secs(60)),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(TIMEOUT_HEADER, text.parse().unwrap());
            assert_eq!(wait_limit(&headers), expected, "{text}");
        }
        assert_eq!(wait_limit(&HeaderMap::new()), Duration::from_secs(60));
    }
}
