//! Sends the messages of Raft groups to one server.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use tokio::{
    io::{BufReader, split},
    sync::mpsc::UnboundedReceiver,
    time::sleep,
};

use super::{connection::PeerConnector, frames::Frame, limits, stream_io};

/// Sends queued messages until its task is aborted.
pub async fn send_messages(
    mut connector: PeerConnector,
    mut outgoing: UnboundedReceiver<Frame>,
    queued_bytes: Arc<AtomicUsize>,
) {
    let dequeue = |frame: Frame| {
        queued_bytes.fetch_sub(frame.body.len(), Relaxed);
        Some(frame)
    };
    while connector.wait_wanted().await {
        if let Ok(stream) = connector.connect_until_accepted().await {
            let (reading, writing) = split(stream);
            // The cause does not matter: Raft repeats lost messages, and the stream is opened again.
            tokio::select! {
                () = connector.wait_unused() => continue,
                _broken = stream_io::write_frames(writing, &mut outgoing, dequeue) => {}
                // The other server sends only pings on this stream.
                _broken = stream_io::read_frames(BufReader::new(reading), |_| {}) => {}
            }
        }
        // Messages that have waited until now are obsolete.
        while let Ok(frame) = outgoing.try_recv() {
            dequeue(frame);
        }
        if outgoing.is_closed() {
            return;
        }
        sleep(limits::RECONNECT_DELAY).await;
    }
}
