//! Opens HTTP/2 connections and sends typed calls. Tonic's `Grpc` uses one hyper connection without buffers, balancers
//! or reconnects: the driver shares its cores with the server, so less work in the driver makes the measurement more
//! accurate.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use http::uri::PathAndQuery;
use hyper::{body::Incoming, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use lh_proto::{
    admin::{WorkerSessionRequest, WorkerSessionResponse},
    littlehorse::{PollTaskRequest, PollTaskResponse},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::mpsc,
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming, body::Body, client::Grpc, codegen::Service};
use tonic_prost::ProstCodec;

use crate::load::tls::{self, TlsFiles};

/// Flow-control windows far above what the load needs, so that they do not limit it.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// Interval between two checks of a connection.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of a call outside the load.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// An HTTP/2 connection. Cloning is cheap.
#[derive(Clone)]
pub struct Connection {
    grpc: Grpc<Sender>,
}

#[derive(Clone)]
struct Sender(http2::SendRequest<Body>);

impl Service<http::Request<Body>> for Sender {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

impl Connection {
    /// Connects to `HOST:PORT`. Errors are messages for the user.
    pub async fn open(server: &str) -> Result<Self, String> {
        Self::open_to(server, None).await
    }

    /// Opens `count` connections, to each of the servers in turn. They use TLS if its files are given.
    pub async fn open_spread(servers: &[String], count: usize, files: Option<&TlsFiles>) -> Result<Vec<Self>, String> {
        let mut connections = Vec::new();
        for server in servers.iter().cycle().take(count) {
            connections.push(Self::open_to(server, files).await?);
        }
        Ok(connections)
    }

    async fn open_to(server: &str, files: Option<&TlsFiles>) -> Result<Self, String> {
        let refused = |error: &dyn std::fmt::Display| format!("cannot connect to {server}: {error}");
        let stream = TcpStream::connect(server).await.map_err(|error| refused(&error))?;
        stream.set_nodelay(true).map_err(|error| refused(&error))?;
        match files {
            None => Self::over(stream, server).await,
            Some(files) => {
                let stream = tls::connect(stream, server, files).await.map_err(|error| refused(&error))?;
                Self::over(stream, server).await
            }
        }
    }

    async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, server: &str) -> Result<Self, String> {
        let refused = |error: &dyn std::fmt::Display| format!("cannot connect to {server}: {error}");
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| refused(&error))?;
        // The connection's errors also reach every call on it.
        tokio::spawn(async move { drop(connection.await) });
        let origin = format!("http://{server}").parse().map_err(|error| refused(&error))?;
        Ok(Self { grpc: Grpc::with_origin(Sender(sender), origin) })
    }

    /// Sends a unary call of the contract.
    ///
    /// `path`: `/littlehorse.LittleHorse/<Rpc>`. The message types must be those of the RPC.
    pub async fn unary<Q, R>(&self, path: &'static str, request: Q) -> Result<R, Status>
    where
        Q: prost::Message + Send + Sync + 'static,
        R: prost::Message + Default + Send + Sync + 'static,
    {
        let mut grpc = self.ready().await?;
        let path = PathAndQuery::from_static(path);
        grpc.unary(Request::new(request), path, ProstCodec::<Q, R>::default()).await.map(Response::into_inner)
    }

    /// Does the same as [`Connection::unary`] with a timeout, for calls outside the load.
    ///
    /// Errors are messages with the RPC's name.
    pub async fn request<Q, R>(&self, path: &'static str, request: Q) -> Result<R, String>
    where
        Q: prost::Message + Send + Sync + 'static,
        R: prost::Message + Default + Send + Sync + 'static,
    {
        let rpc = path.rsplit('/').next().unwrap_or(path);
        match tokio::time::timeout(REQUEST_TIMEOUT, self.unary(path, request)).await {
            Ok(response) => response.map_err(|status| format!("{rpc}: {:?} {}", status.code(), status.message())),
            Err(_) => Err(format!("{rpc}: no answer within {} seconds", REQUEST_TIMEOUT.as_secs())),
        }
    }

    /// Opens a PollTask stream, which sends the messages of `polls`.
    pub async fn poll_task(
        &self,
        polls: mpsc::UnboundedReceiver<PollTaskRequest>,
    ) -> Result<Streaming<PollTaskResponse>, Status> {
        let mut grpc = self.ready().await?;
        let path = PathAndQuery::from_static("/littlehorse.LittleHorse/PollTask");
        let requests = Request::new(UnboundedReceiverStream::new(polls));
        grpc.streaming(requests, path, ProstCodec::default()).await.map(Response::into_inner)
    }

    /// Opens a worker session, which sends the messages of `requests`.
    pub async fn worker_session(
        &self,
        requests: mpsc::UnboundedReceiver<WorkerSessionRequest>,
    ) -> Result<Streaming<WorkerSessionResponse>, Status> {
        let mut grpc = self.ready().await?;
        let path = PathAndQuery::from_static("/lhadmin.Admin/WorkerSession");
        let requests = Request::new(UnboundedReceiverStream::new(requests));
        grpc.streaming(requests, path, ProstCodec::default()).await.map(Response::into_inner)
    }

    /// Waits until the server has closed the connection.
    pub async fn ended(&self) {
        let mut connection = self.grpc.clone();
        // An idle connection stays ready, so its end is only visible to a new check.
        while connection.ready().await.is_ok() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn ready(&self) -> Result<Grpc<Sender>, Status> {
        let mut grpc = self.grpc.clone();
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(grpc)
    }
}
