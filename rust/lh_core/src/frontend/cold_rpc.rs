//! Passes serialized requests to Python handlers through a bounded queue. No thread of the frontend attaches to Python.

use std::sync::Arc;

use bytes::Bytes;
use hyper::body::Incoming;
use lh_machine::admin::CallerProfile;
use prost::Message;
use tokio::sync::oneshot;
use tonic::Status;

use crate::frontend::{
    Caller, Frontend,
    call_memory::MemoryReservation,
    cold_handler::ColdRequest,
    connection::frames::{EncodedFrames, FrameReader},
    limits,
    routes::Route,
    shard_stopped, status,
};

/// Handles a unary RPC in Python. The handler finishes its work even if the caller disconnects (08/X-4).
pub async fn handle(
    frontend: Arc<Frontend>,
    route: &'static Route,
    caller: Caller,
    reader: FrameReader<Incoming>,
) -> Result<EncodedFrames, Status> {
    let request = reader.read_unary().await?;
    let profile = caller.profile();
    call(&frontend, route, caller, profile, request).await
}

/// Passes a request that has been read to its Python handler, and waits for the response.
pub async fn call(
    frontend: &Frontend,
    route: &'static Route,
    caller: Caller,
    profile: CallerProfile,
    (request, reservation): (Bytes, MemoryReservation),
) -> Result<EncodedFrames, Status> {
    // A small request is copied, because it may wait long, and a slice would keep the whole receive buffer in memory.
    let request = if request.len() < limits::CALL_BYTES { Bytes::copy_from_slice(&request) } else { request };
    let (reply, response) = oneshot::channel();
    let call = ColdRequest {
        rpc: route.name,
        request,
        principal: caller.principal_id().to_owned(),
        profile: profile.encode_to_vec(),
        tenant: caller.tenant,
        reply,
        reservation,
    };
    frontend.parts.cold_handler.enqueue(call).map_err(|error| status::from_shard_error(&error))?;
    let response = response.await.unwrap_or_else(|_| Err(status::from_shard_error(&shard_stopped())))?;
    Ok(EncodedFrames::from_serialized(&response))
}
