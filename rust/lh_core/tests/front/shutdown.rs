//! Tests the shutdown as clients see it (08/F-1, 04/TW-34i).

use std::time::Duration;

use lh_core::ports::{ReplySender, ShardMessage};
use lh_machine::{Reply, pb};
use tokio::net::TcpStream;
use tonic::Code;
use tonic_health::pb::health_check_response::ServingStatus;

use crate::{bench::Bench, frames::Frames};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The report of a task.
fn report() -> pb::ReportTaskRun {
    let wf_run_id = Some(pb::WfRunId { id: "run".into(), parent_wf_run_id: None });
    let task_run_id = Some(pb::TaskRunId { wf_run_id, task_guid: "g".into() });
    pb::ReportTaskRun { task_run_id, ..Default::default() }
}

/// Waits until a shard gets a command; returns the sender of its reply.
async fn next_proposal(bench: &mut Bench) -> ReplySender {
    let (zero, one) = bench.shards.split_at_mut(1);
    loop {
        let message = tokio::select! {
            message = zero[0].recv() => message,
            message = one[0].recv() => message,
        };
        match message {
            Some(ShardMessage::Propose { reply: Some(reply), .. }) => return reply,
            Some(ShardMessage::PollWaiting { .. }) => {}
            other => panic!("unexpected {other:?}"),
        }
    }
}

/// TW-34g, TW-34i: poll streams are closed with UNAVAILABLE, never with OK.
#[tokio::test]
async fn poll_streams_are_closed() {
    let mut bench = Bench::start().await;
    let mut stream = bench.client().await.poll_task().await.unwrap();
    stream.poll("charge");
    bench.next_waiting_poll(0).await;
    let stopped = bench.stop(TIMEOUT);
    let (code, message) = stream.end().await;
    assert_eq!(code, Code::Unavailable);
    assert!(message.contains("shutting down"), "{message}");
    stopped.await.unwrap();
    assert!(TcpStream::connect(bench.address).await.is_err(), "the port is closed");
}

/// F-1: calls in flight finish; new ones are rejected with a text that clients know.
#[tokio::test]
async fn calls_in_flight_finish() {
    let mut bench = Bench::start().await;
    let client = bench.client().await;
    let in_flight = client.clone();
    let call =
        tokio::spawn(async move { in_flight.call::<_, ()>("/littlehorse.LittleHorse/ReportTask", report()).await });
    let reply = next_proposal(&mut bench).await;
    let stopped = bench.stop(TIMEOUT);
    // The same connection still exists, because a call is in flight on it.
    let status = loop {
        match client.call::<_, pb::LittleHorseVersion>("/littlehorse.LittleHorse/GetServerVersion", ()).await {
            Ok(_) => tokio::task::yield_now().await,
            Err(status) => break status,
        }
    };
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert!(!stopped.is_finished());
    reply.send(Ok(Reply::Done)).unwrap();
    call.await.unwrap().unwrap();
    stopped.await.unwrap();
}

/// F-1: a call in flight finishes although its client keeps starting others, of which one would cross the GOAWAY.
#[tokio::test]
async fn new_calls_do_not_break_calls_in_flight() {
    const VERSION: &str = "/littlehorse.LittleHorse/GetServerVersion";
    const REFUSED: &str = "/littlehorse.LittleHorse/MigrateWfSpec";
    let mut bench = Bench::start().await;
    let mut frames = Frames::connect(&bench).await;
    frames.headers(1, VERSION).await;
    frames.headers(3, REFUSED).await;
    assert_eq!(frames.response().await, 3);
    frames.end(3).await;
    let stopped = bench.stop(TIMEOUT);
    for stream in (5..200).step_by(2) {
        frames.headers(stream, REFUSED).await;
        frames.window_update(stream).await;
        frames.end(stream).await;
        assert_eq!(frames.response().await, stream);
    }
    assert!(TcpStream::connect(bench.address).await.is_err(), "the stop has closed the port");
    frames.end(1).await;
    assert_eq!(frames.response().await, 1);
    drop(frames);
    stopped.await.unwrap();
}

/// F-1, 04/TW-37: a worker that has a task while the server stops can still report it, also on a new connection.
/// Published workers try three times within a moment and then give up.
#[tokio::test]
async fn outstanding_tasks_can_be_reported() {
    let mut bench = Bench::start().await;
    let mut stream = bench.client().await.poll_task().await.unwrap();
    stream.poll("charge");
    bench.next_waiting_poll(0).await;
    bench.next_waiting_poll(1).await;
    bench.deliver(bench.take("charge", 1)[0], "g");
    stream.task().await;
    let stopped = bench.stop(TIMEOUT);
    assert_eq!(stream.end().await.0, Code::Unavailable);
    let client = bench.client().await;
    let result = client.call::<_, pb::LittleHorseVersion>("/littlehorse.LittleHorse/GetServerVersion", ()).await;
    assert_eq!(result.unwrap_err().code(), Code::Unavailable);
    let call = tokio::spawn(async move { client.call::<_, ()>("/littlehorse.LittleHorse/ReportTask", report()).await });
    next_proposal(&mut bench).await.send(Ok(Reply::Done)).unwrap();
    call.await.unwrap().unwrap();
    stopped.await.unwrap();
}

/// F-1: a task that is never reported delays a stop for a moment, not for the whole drain.
#[tokio::test]
async fn a_task_without_a_report_does_not_block_the_stop() {
    let mut bench = Bench::start().await;
    let mut stream = bench.client().await.poll_task().await.unwrap();
    stream.poll("charge");
    bench.next_waiting_poll(0).await;
    bench.deliver(bench.take("charge", 1)[0], "g");
    stream.task().await;
    let stopped = bench.stop(Duration::from_secs(3600));
    tokio::time::timeout(TIMEOUT, stopped).await.expect("the stop goes on").unwrap();
}

/// 08/H-2, F-1: a client that watches the health is notified of the stop, and does not delay it.
#[tokio::test]
async fn health_watches_end() {
    let mut bench = Bench::start().await;
    let mut watch = bench.client().await.watch_health().await.unwrap();
    assert_eq!(watch.message().await.unwrap().unwrap().status(), ServingStatus::Serving);
    let stopped = bench.stop(Duration::from_secs(3600));
    assert_eq!(watch.message().await.unwrap().unwrap().status(), ServingStatus::NotServing);
    assert!(watch.message().await.unwrap().is_none());
    drop(watch);
    tokio::time::timeout(TIMEOUT, stopped).await.expect("the drain goes on").unwrap();
}

/// F-1: the drain is limited; calls that are not finished by then are aborted.
#[tokio::test]
async fn the_drain_is_bounded() {
    let mut bench = Bench::start().await;
    let client = bench.client().await;
    let request = pb::RunWfRequest { wf_spec_name: "order".into(), id: Some("a".into()), ..Default::default() };
    let call =
        tokio::spawn(async move { client.call::<_, pb::WfRun>("/littlehorse.LittleHorse/RunWf", request).await });
    let (zero, one) = bench.shards.split_at_mut(1);
    let _unanswered = tokio::select! {
        message = zero[0].recv() => message,
        message = one[0].recv() => message,
    };
    bench.stop(Duration::from_millis(1)).await.unwrap();
    assert!(call.await.unwrap().is_err());
}
