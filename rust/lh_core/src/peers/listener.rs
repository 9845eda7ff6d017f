//! Accepts the streams of other servers.

use std::{io, sync::Arc};

use lh_machine::internal::hello::StreamKind;
use tokio::{
    io::{BufReader, split},
    net::{TcpListener, TcpStream},
    sync::{
        Semaphore,
        mpsc::{UnboundedSender, unbounded_channel},
    },
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    PeerStream, Peers, codec,
    frames::Frame,
    handshake::{self, AcceptedPeer},
    limits, stream_io,
};
use crate::{
    logging::warn,
    ports::{PeerNetwork, ShardMessage},
};

/// Accepts streams of other servers until its task is aborted, which also ends the streams.
pub async fn listen(peers: Arc<Peers>, listener: TcpListener) {
    let handshakes = Arc::new(Semaphore::new(limits::PENDING_HANDSHAKES_MAX));
    let (mut streams, mut last_logged) = (JoinSet::new(), None::<Instant>);
    loop {
        let Ok(permit) = handshakes.clone().acquire_owned().await else { return };
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => {
                    let peers = peers.clone();
                    streams.spawn(async move {
                        let result = timeout(limits::CONNECT_TIMEOUT, accept(&peers, stream)).await;
                        drop(permit);
                        match result {
                            Ok(Ok((peer, stream))) => serve(peers, peer, stream).await,
                            Ok(Err(error)) if is_worth_logging(&error) => return Some((address, error)),
                            // The client has disconnected or sent nothing.
                            Ok(Err(_)) | Err(_) => {}
                        }
                        None
                    });
                }
                // Mostly, the process has no more file descriptors; other connections may free some.
                Err(error) => {
                    warn(format_args!("no other server can connect: {error}"));
                    sleep(limits::CONNECT_TIMEOUT).await;
                }
            },
            Some(ended) = streams.join_next() => {
                if let Ok(Some((address, error))) = ended
                    && last_logged.is_none_or(|at| at.elapsed() >= limits::REFUSAL_LOG_INTERVAL)
                {
                    warn(format_args!("refused {address} as a server: {error}"));
                    last_logged = Some(Instant::now());
                }
            }
        }
    }
}

/// Returns whether the operator must know about an error.
fn is_worth_logging(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData)
}

async fn accept(peers: &Peers, stream: TcpStream) -> io::Result<(AcceptedPeer, Box<dyn PeerStream>)> {
    stream.set_nodelay(true)?;
    let mut stream = peers.security.accept(stream).await?;
    let peer = handshake::accept(&mut stream, peers.identity, |peer| peers.refusal_of(peer)).await?;
    Ok((peer, stream))
}

/// Handles what a server sends until its stream breaks, or until the server has opened a new one.
async fn serve(peers: Arc<Peers>, peer: AcceptedPeer, stream: Box<dyn PeerStream>) {
    let (server, stream_kind) = (peer.server, peer.stream_kind);
    let replaced = peers.on_peer_accepted(peer);
    let (reading, writing) = split(stream);
    let reading = BufReader::with_capacity(limits::WRITE_BYTES, reading);
    let (responses, mut outgoing) = unbounded_channel();
    let handle_frame = |frame: Frame| match stream_kind {
        StreamKind::Raft => {
            if let Some(inbox) = peers.inbox(frame.shard) {
                inbox.deliver_raft_message(frame.body);
            }
        }
        StreamKind::Requests => handle_request(&peers, server, frame, &responses),
    };
    let result = tokio::select! {
        result = stream_io::read_frames(reading, handle_frame) => result,
        result = stream_io::write_frames(writing, &mut outgoing, Some) => result,
        _ = replaced => return,
    };
    if stream_kind == StreamKind::Raft {
        peers.on_disconnected(server);
    }
    if let Err(error) = result
        && error.kind() == io::ErrorKind::InvalidData
    {
        warn(format_args!("closed the stream of server {server}: {error}"));
    }
}

/// Passes a request to its shard, and sends the response.
fn handle_request(peers: &Peers, sender: u64, request: Frame, responses: &UnboundedSender<Frame>) {
    let Frame { shard, number, body } = request;
    let outgoing = responses.clone();
    let send = move |body| {
        // The stream may be broken: then the caller is informed that the outcome is unknown.
        let _ = outgoing.send(Frame { shard, number, body });
    };
    if let (Some(handler), Some((call, response))) = (peers.call_handler.get(), codec::decode_server_call(&body)) {
        handler.enqueue_server_call(call);
        tokio::spawn(async move { send(response.wait(|| None).await) });
        return;
    }
    match (peers.inbox(shard), codec::decode_request(&body, sender)) {
        (Some(inbox), Some((message, response))) => {
            let is_poll = matches!(message, ShardMessage::ForwardPoll { .. });
            inbox.deliver_request(message);
            let (stream, statuses) = (responses.clone(), peers.statuses.clone());
            tokio::spawn(async move {
                tokio::select! {
                    response = response.wait(|| statuses.local_leader(shard)) => send(response),
                    // A task that is claimed from now on could not be returned, so it must go to another poll.
                    () = stream.closed(), if is_poll => {}
                }
            });
        }
        _ => {
            let leads_metadata = || peers.metadata_leader() == Some(peers.identity.server);
            let status = peers.statuses.encode_response(&body, || leads_metadata().then(|| peers.responsive_servers()));
            send(status.unwrap_or_else(codec::unsupported_request));
        }
    }
}
