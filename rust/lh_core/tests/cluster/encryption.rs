//! Tests encrypted streams: a server without a certificate of the same signer can neither send nor receive messages.

use std::{path::Path, sync::Arc, time::Duration};

use lh_core::{
    environment::SystemClock,
    frontend::connection::tls::{Certificates, TlsFiles},
    peers::{
        Peers, directory::PeerRecord, handshake::ServerIdentity, security::PeerSecurity, server_status::ServerStatuses,
    },
    ports::{PeerInbox, PeerNetwork, ServerMetrics, ShardMessage},
};
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    time::timeout,
};

use crate::process::TIMEOUT;

const SHARD: u32 = 0;

/// Delay before messages are sent again.
const RESEND_DELAY: Duration = Duration::from_millis(50);

struct Shard(UnboundedSender<Vec<u8>>);

impl PeerInbox for Shard {
    fn deliver_raft_message(&self, message: Vec<u8>) {
        let _ = self.0.send(message);
    }

    fn deliver_request(&self, message: ShardMessage) {
        panic!("unexpected request {message:?}");
    }

    fn on_disconnected(&self, _peer: u64) {}

    fn return_request(&self, message: ShardMessage) {
        panic!("unexpected return of {message:?}");
    }
}

/// Starts a server with this certificate; returns its connections, its address and the messages that it receives.
async fn start(server: u64, certificate: &str) -> (Arc<Peers>, String, UnboundedReceiver<Vec<u8>>) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/certificates");
    let files = TlsFiles {
        certificate: directory.join(format!("{certificate}.pem")),
        key: directory.join(format!("{certificate}.key")),
        client_ca: Some(directory.join("signer.pem")),
    };
    let security = PeerSecurity::Certificates(Arc::new(Certificates::read(files).unwrap()));
    let clock = Arc::new(SystemClock::new());
    let statuses = Arc::new(ServerStatuses::new(clock.clone(), Arc::new(ServerMetrics::new(clock))));
    let peers = Arc::new(Peers::new(ServerIdentity { cluster: [7; 16], server }, security, statuses));
    let (sender, receiver) = unbounded_channel();
    peers.add_inbox(SHARD, Arc::new(Shard(sender)));
    let address = peers.listen("127.0.0.1:0", None).await.unwrap();
    (peers, address, receiver)
}

#[tokio::test]
async fn only_certificates_of_the_cluster_are_accepted() {
    let (one, _, _) = start(1, "server").await;
    let (two, address, mut messages) = start(2, "server").await;
    let (untrusted, untrusted_address, mut untrusted_messages) = start(3, "untrusted").await;
    let record = |address: &str| PeerRecord { address: address.to_owned(), is_removed: false };
    untrusted.update_directory([(2, record(&address))]);
    one.update_directory([(2, record(&address)), (3, record(&untrusted_address))]);
    let received = async {
        loop {
            untrusted.send(SHARD, 2, b"from an untrusted server".to_vec());
            one.send(SHARD, 3, b"a secret".to_vec());
            one.send(SHARD, 2, b"hello".to_vec());
            if let Ok(received) = timeout(RESEND_DELAY, messages.recv()).await {
                return received;
            }
        }
    };
    assert_eq!(timeout(TIMEOUT, received).await.unwrap().unwrap(), b"hello");
    assert!(!two.is_alive(3) && !one.is_alive(3));
    assert!(untrusted_messages.try_recv().is_err());
    [one, two, untrusted].iter().for_each(|peers| peers.close());
}
