//! Starts a stream between two servers: one sends its identity and the number of the server that it expects; the other
//! one accepts the stream or replies why not.

use std::{fmt, io};

use lh_machine::internal::{Hello, HelloReply, hello::StreamKind};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{
    frames::{self, Frame, invalid_data},
    limits,
};

/// First bytes of every stream, by which other protocols are recognised at once.
const MAGIC: [u8; 8] = *b"lhpeers\n";

/// Version of the protocol that this release uses.
const PROTOCOL_VERSION: u32 = 1;

/// Identity of a server in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerIdentity {
    /// Identity of the cluster; servers of other clusters are refused.
    pub cluster: [u8; 16],
    /// Number of this server.
    pub server: u64,
}

/// Refusal of a stream by the other server.
#[derive(Debug)]
pub struct StreamRefusal {
    reason: String,
    /// Whether the cluster has removed this server.
    pub is_removed: bool,
    /// Whether another process is connected under the number of this server.
    pub is_duplicate: bool,
}

impl StreamRefusal {
    fn new(reason: String) -> Self {
        Self { reason, is_removed: false, is_duplicate: false }
    }

    /// Creates the refusal of a server that the cluster has removed.
    pub fn for_removed(server: u64) -> Self {
        let reason =
            format!("server {server} was removed from the cluster; its machine can join with an empty data directory");
        Self { is_removed: true, ..Self::new(reason) }
    }

    /// Creates the refusal of a server whose number is in use by the one at `address`.
    pub fn for_duplicate(server: u64, address: &str) -> Self {
        let reason = format!("it is a duplicate of server {server}, which is connected from {address}");
        Self { is_duplicate: true, ..Self::new(reason) }
    }
}

impl fmt::Display for StreamRefusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.reason)
    }
}

impl std::error::Error for StreamRefusal {}

/// A server whose incoming stream has passed the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedPeer {
    /// Number of the server.
    pub server: u64,
    /// HOST:PORT where the server listens for others.
    pub address: String,
    /// Kind of messages on the stream.
    pub stream_kind: StreamKind,
}

/// Sends the identity of this server, and waits until the stream is accepted.
///
/// # Errors
/// `PermissionDenied` with the [`StreamRefusal`] of the other server; other kinds if there is no reply.
pub async fn initiate(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    identity: ServerIdentity,
    address: String,
    to: u64,
    stream_kind: StreamKind,
) -> io::Result<()> {
    let (cluster, stream_kind) = (identity.cluster.to_vec(), stream_kind as i32);
    let hello = Hello { cluster, from: identity.server, to, stream_kind, address, protocol_version: PROTOCOL_VERSION };
    let mut buffer = MAGIC.to_vec();
    Frame { body: hello.encode_to_vec(), ..Frame::default() }.append_to(&mut buffer);
    stream.write_all(&buffer).await?;
    let frame = frames::read_frame(stream, limits::HANDSHAKE_BYTES_MAX).await?;
    let reply = HelloReply::decode(&*frame.body).map_err(|error| invalid_data(error.to_string()))?;
    if reply.refusal_reason.is_empty() {
        return Ok(());
    }
    let HelloReply { refusal_reason: reason, is_removed, is_duplicate, .. } = reply;
    let refusal = StreamRefusal { reason, is_removed, is_duplicate };
    Err(io::Error::new(io::ErrorKind::PermissionDenied, refusal))
}

/// Reads the handshake of another server, and accepts its stream if it belongs to this cluster and `check` has no
/// refusal.
///
/// # Errors
/// `PermissionDenied` with the reason that the other side got, `InvalidData` if it is no server.
pub async fn accept(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    identity: ServerIdentity,
    check: impl Fn(&AcceptedPeer) -> Option<StreamRefusal>,
) -> io::Result<AcceptedPeer> {
    let mut magic = [0; MAGIC.len()];
    tokio::io::AsyncReadExt::read_exact(stream, &mut magic).await?;
    if magic != MAGIC {
        return Err(invalid_data("it does not use the protocol between servers; clients have another port".to_owned()));
    }
    let hello = frames::read_frame(stream, limits::HANDSHAKE_BYTES_MAX).await?;
    let hello = Hello::decode(&*hello.body).map_err(|error| invalid_data(error.to_string()))?;
    let (from, to, stream_kind) = (hello.from, hello.to, hello.stream_kind());
    let peer = AcceptedPeer { server: from, address: hello.address, stream_kind };
    let mismatch = if hello.cluster != identity.cluster {
        Some(format!("server {from} belongs to another cluster"))
    } else if to != identity.server {
        Some(format!("server {from} wants to reach server {to}, but this is server {}", identity.server))
    } else if from == identity.server || from == 0 {
        Some(format!("there is another server {from}: one of the two data directories is a copy of the other"))
    } else {
        None
    };
    let refusal = mismatch.map(StreamRefusal::new).or_else(|| check(&peer));
    let reply = HelloReply {
        refusal_reason: refusal.as_ref().map(StreamRefusal::to_string).unwrap_or_default(),
        protocol_version: PROTOCOL_VERSION.min(hello.protocol_version),
        is_removed: refusal.as_ref().is_some_and(|refusal| refusal.is_removed),
        is_duplicate: refusal.as_ref().is_some_and(|refusal| refusal.is_duplicate),
    };
    let mut buffer = Vec::new();
    Frame { body: reply.encode_to_vec(), ..Frame::default() }.append_to(&mut buffer);
    stream.write_all(&buffer).await?;
    match refusal {
        Some(refusal) => Err(io::Error::new(io::ErrorKind::PermissionDenied, refusal)),
        None => Ok(peer),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::io::duplex;

    use super::*;

    const ONE: ServerIdentity = ServerIdentity { cluster: [7; 16], server: 1 };

    /// Returns the results of both sides of a handshake.
    async fn handshake(from: ServerIdentity, to: u64) -> (io::Result<()>, io::Result<AcceptedPeer>) {
        let (mut client, mut server) = duplex(1 << 10);
        let removed = |peer: &AcceptedPeer| (peer.server == 9).then(|| StreamRefusal::for_removed(9));
        let initiated = initiate(&mut client, from, "127.0.0.1:9".to_owned(), to, StreamKind::Requests);
        tokio::join!(initiated, accept(&mut server, ONE, removed))
    }

    /// A server of another cluster, one with a wrong address, and one that was removed get the reason of
    /// their refusal.
    #[tokio::test]
    async fn refused_servers_get_the_reason() {
        let (initiated, accepted) = handshake(ServerIdentity { server: 2, ..ONE }, 1).await;
        initiated.unwrap();
        let expected = AcceptedPeer { server: 2, address: "127.0.0.1:9".to_owned(), stream_kind: StreamKind::Requests };
        assert_eq!(accepted.unwrap(), expected);
        for (from, to, reason) in [
            (ServerIdentity { cluster: [8; 16], server: 2 }, 1, "server 2 belongs to another cluster"),
            (ServerIdentity { server: 2, ..ONE }, 3, "server 2 wants to reach server 3, but this is server 1"),
            (ONE, 1, "there is another server 1: one of the two data directories is a copy of the other"),
            (
                ServerIdentity { server: 9, ..ONE },
                1,
                "server 9 was removed from the cluster; its machine can join with an empty data directory",
            ),
        ] {
            let (initiated, accepted) = handshake(from, to).await;
            let refusal = initiated.unwrap_err();
            assert_eq!(refusal.to_string(), reason);
            let refusal = refusal.get_ref().and_then(|cause| cause.downcast_ref::<StreamRefusal>()).unwrap();
            assert_eq!(refusal.is_removed, from.server == 9);
            assert_eq!(accepted.unwrap_err().to_string(), reason);
        }
    }

    /// A client that uses the wrong port is refused.
    #[tokio::test]
    async fn other_protocols_are_refused() {
        let (mut client, mut server) = duplex(1 << 10);
        client.write_all(b"PRI * HTTP/2.0\r\n\r\n").await.unwrap();
        let error = accept(&mut server, ONE, |_| None).await.unwrap_err();
        assert!(error.to_string().contains("clients have another port"), "{error}");
    }
}
