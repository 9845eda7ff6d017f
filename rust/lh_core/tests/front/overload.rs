//! Tests requests beyond the limits of the frontend: connections, calls, large responses that clients do not read. Each
//! is rejected with a clear error, and others are served.

use bytes::Bytes;
use h2::client::SendRequest;
use http::Request;
use lh_core::ports::ShardMessage;
use lh_machine::pb;
use tokio::net::TcpStream;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::{bench::Bench, frames::Frames};

const MEBIBYTE: usize = 1 << 20;
const VERSION: &str = "/littlehorse.LittleHorse/GetServerVersion";

/// Opens a connection whose client reads nothing of a stream beyond the smallest window, unless the test does.
async fn connect(bench: &Bench) -> (SendRequest<Bytes>, tokio::task::JoinHandle<Result<(), h2::Error>>) {
    let stream = TcpStream::connect(bench.address).await.unwrap();
    let (requests, connection) = h2::client::handshake(stream).await.unwrap();
    (requests, tokio::spawn(connection))
}

async fn send(
    bench: &Bench,
    requests: &SendRequest<Bytes>,
    rpc: &str,
    message: Bytes,
) -> Result<h2::client::ResponseFuture, h2::Error> {
    let request = Request::builder()
        .method("POST")
        .uri(format!("http://{}/littlehorse.LittleHorse/{rpc}", bench.address))
        .header("content-type", "application/grpc");
    let mut ready = requests.clone().ready().await?;
    let (response, mut body) = ready.send_request(request.body(()).unwrap(), false)?;
    let mut framed = vec![0];
    framed.extend_from_slice(&(message.len() as u32).to_be_bytes());
    framed.extend_from_slice(&message);
    body.send_data(framed.into(), true)?;
    Ok(response)
}

fn assert_retryable(status: &Status) {
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(status.get_details_retry_info().unwrap().retry_delay.unwrap().as_millis() > 0, "08/Q-8");
}

/// Reliability 4.1: calls on connections beyond the limit are rejected with RetryInfo, and the connections are closed.
/// Existing connections are served, and when one ends, a new one is accepted.
#[tokio::test]
async fn connections_beyond_the_limit() {
    let bench = Bench::start_with(2, 1 << 30).await;
    let client = bench.client().await;
    let _: pb::LittleHorseVersion = client.call(VERSION, ()).await.unwrap();
    let (second, served) = connect(&bench).await;
    let response = send(&bench, &second, "GetServerVersion", Bytes::new()).await.unwrap().await.unwrap();
    assert!(Status::from_header_map(response.headers()).is_none());
    for _ in 0..3 {
        let (third, closed) = connect(&bench).await;
        let response = send(&bench, &third, "GetServerVersion", Bytes::new()).await.unwrap().await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_retryable(&status);
        assert!(status.message().contains("too many connections"), "{status}");
        // The server closes the connection, although the client would keep it open.
        let _ = closed.await.unwrap();
    }
    let _: pb::LittleHorseVersion = client.call(VERSION, ()).await.unwrap();
    served.abort();
    loop {
        let (third, _connection) = connect(&bench).await;
        let response = send(&bench, &third, "GetServerVersion", Bytes::new()).await.unwrap().await.unwrap();
        match Status::from_header_map(response.headers()) {
            Some(status) => assert_retryable(&status),
            None => break,
        }
    }
}

/// 08/Q-8: a call beyond the limit, over all connections, is rejected with RetryInfo; one that ends frees its memory.
#[tokio::test]
async fn calls_beyond_the_limit() {
    let bench = Bench::start_with(10, 16 * 4096).await;
    let mut streams = Vec::new();
    let status = loop {
        match bench.client().await.poll_task().await {
            Ok(stream) => streams.push(stream),
            Err(status) => break status,
        }
    };
    assert_retryable(&status);
    assert_eq!(streams.len(), 8, "half of the memory is for calls of 4 KiB");
    let client = bench.client().await;
    assert_retryable(&client.call::<_, pb::LittleHorseVersion>(VERSION, ()).await.unwrap_err());
    streams.pop();
    while let Err(status) = client.call::<_, pb::LittleHorseVersion>(VERSION, ()).await {
        assert_retryable(&status);
    }
}

/// Large responses that clients do not read have a common limit. A read beyond it is rejected
/// with RetryInfo, the response to a completed write is still sent, and small responses are not affected.
#[tokio::test]
async fn large_responses_that_clients_do_not_read() {
    let mut bench = Bench::start_with(10, 16 * MEBIBYTE).await;
    let (requests, _connection) = connect(&bench).await;
    let mut unread = Vec::new();
    let status = loop {
        let response = send(&bench, &requests, "GetWfSpec", Bytes::new()).await.unwrap();
        let call = bench.cold.recv().await.unwrap();
        call.reply.send(Ok(vec![7; MEBIBYTE])).unwrap();
        drop(call.reservation);
        let response = response.await.unwrap();
        if let Some(status) = Status::from_header_map(response.headers()) {
            break status;
        }
        unread.push(response);
    };
    assert_retryable(&status);
    assert_eq!(unread.len(), 7, "half of the memory is for large messages, which are framed");
    let write_response = send(&bench, &requests, "PutWfSpec", Bytes::new()).await.unwrap();
    bench.cold.recv().await.unwrap().reply.send(Ok(vec![7; MEBIBYTE])).unwrap();
    unread.push(write_response.await.unwrap());
    let _: pb::LittleHorseVersion = bench.client().await.call(VERSION, ()).await.unwrap();
    unread.clear();
    loop {
        let response = send(&bench, &requests, "GetWfSpec", Bytes::new()).await.unwrap();
        bench.cold.recv().await.unwrap().reply.send(Ok(vec![7; MEBIBYTE])).unwrap();
        match Status::from_header_map(response.await.unwrap().headers()) {
            Some(status) => assert_retryable(&status),
            None => break,
        }
    }
}

/// Large requests that wait for Python have the same limit, even if their callers have disconnected (08/X-4).
#[tokio::test]
async fn large_requests_that_wait() {
    let mut bench = Bench::start_with(10, 16 * MEBIBYTE).await;
    let (requests, connection) = connect(&bench).await;
    let mut waiting = Vec::new();
    let mut responses = Vec::new();
    for _ in 0..7 {
        responses.push(send(&bench, &requests, "PutWfSpec", vec![7; MEBIBYTE].into()).await.unwrap());
        waiting.push(bench.cold.recv().await.unwrap());
    }
    let (other, _connection) = connect(&bench).await;
    let too_many = send(&bench, &other, "PutWfSpec", vec![7; 2 * MEBIBYTE].into()).await.unwrap();
    assert_retryable(&Status::from_header_map(too_many.await.unwrap().headers()).unwrap());
    connection.abort();
    let still = send(&bench, &other, "PutWfSpec", vec![7; 2 * MEBIBYTE].into()).await.unwrap();
    assert_retryable(&Status::from_header_map(still.await.unwrap().headers()).unwrap());
    waiting.clear();
    let _taken = send(&bench, &other, "PutWfSpec", vec![7; 2 * MEBIBYTE].into()).await.unwrap();
    assert_eq!(bench.cold.recv().await.unwrap().request.len(), 2 * MEBIBYTE);
}

/// A poll consists of ids and names. A larger one is rejected, and its stream ends.
#[tokio::test]
async fn a_huge_poll() {
    let bench = Bench::start().await;
    let mut stream = bench.client().await.poll_task().await.unwrap();
    stream.poll(&"x".repeat(100_000));
    assert_eq!(stream.end().await.0, Code::InvalidArgument);
}

/// 08/Q-8: while no shard accepts new runs, they are rejected with RetryInfo, and no shard gets a request. A shard that
/// accepts them does.
#[tokio::test]
async fn new_runs_are_rejected_at_the_gate() {
    const RUN_WF: &str = "/littlehorse.LittleHorse/RunWf";
    let mut bench = Bench::start().await;
    let client = bench.client().await;
    let request = pb::RunWfRequest { wf_spec_name: "any".into(), ..Default::default() };
    bench.new_run_gates.iter().for_each(|gate| gate.close_until(u64::MAX));
    let status = client.call::<_, pb::WfRun>(RUN_WF, request.clone()).await.unwrap_err();
    assert_retryable(&status);
    assert!(bench.shards.iter_mut().all(|shard| shard.try_recv().is_err()), "no shard got a request");
    bench.new_run_gates[1].close_until(0);
    tokio::spawn(async move { client.call::<_, pb::WfRun>(RUN_WF, request).await });
    let (first, second) = bench.shards.split_at_mut(1);
    let message = tokio::select! { message = first[0].recv() => message, message = second[0].recv() => message };
    assert!(matches!(message, Some(ShardMessage::Propose { .. })));
}

/// Reliability 4.2: a client whose calls are rejected repeatedly before it has sent their messages violates no rule, so
/// it keeps its connection.
#[tokio::test]
async fn rejections_do_not_close_the_connection() {
    const STREAMS: u32 = 200;
    let bench = Bench::start().await;
    let mut frames = Frames::connect(&bench).await;
    for round in 0..10 {
        let streams: Vec<u32> = (0..STREAMS).map(|number| (round * STREAMS + number) * 2 + 1).collect();
        for stream in &streams {
            frames.headers(*stream, "/littlehorse.LittleHorse/MigrateWfSpec").await;
        }
        for _ in &streams {
            frames.response().await;
        }
        for stream in streams {
            frames.end(stream).await;
        }
    }
    frames.headers(10 * STREAMS * 2 + 1, VERSION).await;
    frames.end(10 * STREAMS * 2 + 1).await;
    frames.response().await;
}
