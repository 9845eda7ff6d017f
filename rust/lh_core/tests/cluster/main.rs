//! Tests three servers in processes of their own, with real logs and streams between them on loopback. Whichever one
//! dies, acknowledged writes are preserved, each of the others serves all shards, and runs continue (I1, I2, I6, I20).
#![allow(clippy::unwrap_used)]

mod client;
mod encryption;
mod process;
mod server;

use std::{path::PathBuf, time::Instant};

use client::Client;
use lh_machine::pb::{self, LhStatus};
use process::Process;

/// Number of servers that are killed, one after the other.
const DEATHS: usize = 3;

/// Runs that are started before each kill.
const RUNS: usize = 6;

/// Runs one of the servers, for the test below.
#[test]
#[ignore = "a server of the other test"]
fn one_server() {
    server::run(&std::env::var(process::SERVER_VARIABLE).expect("another test runs this one"));
}

struct Cluster {
    directory: PathBuf,
    /// Addresses where the servers listen for each other.
    peers: Vec<String>,
    servers: Vec<Process>,
    /// Runs whose start was acknowledged.
    runs: Vec<String>,
    _reserved: Vec<tokio::net::TcpSocket>,
}

/// Returns a socket that keeps the kernel from giving its port to others. A server can listen on that port, because the
/// socket does not, and both set SO_REUSEADDR.
fn reserve_port() -> tokio::net::TcpSocket {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket
}

impl Cluster {
    fn start() -> Self {
        let directory = std::env::temp_dir().join(format!("lh-three-servers-{}", std::process::id()));
        let reserved: Vec<_> = (0..3).map(|_| reserve_port()).collect();
        let peers: Vec<String> = reserved.iter().map(|port| port.local_addr().unwrap().to_string()).collect();
        let servers = (1..=3).map(|number| Process::start(number, &directory, &peers)).collect();
        Self { directory, peers, servers, runs: Vec::new(), _reserved: reserved }
    }

    fn client(&self, server: usize) -> Client {
        Client::new(&self.servers[server].address)
    }

    fn alive(&self) -> Vec<usize> {
        (0..self.servers.len()).filter(|server| !self.servers[*server].is_dead).collect()
    }

    /// Starts a run at this server. If a leader has died meanwhile, it is unknown whether the run was started, so the
    /// client retries.
    async fn start_run(&mut self, server: usize) {
        let id = format!("run-{}", self.runs.len());
        self.client(server).start("chain", &id).await;
        self.runs.push(id);
    }

    /// Checks that every running server knows every run.
    async fn check(&self) {
        for server in self.alive() {
            let client = self.client(server);
            for run in &self.runs {
                client.status(run).await;
            }
        }
    }

    fn kill(&mut self, server: usize) {
        self.servers[server].kill();
    }

    fn restart(&mut self, server: usize) {
        self.servers[server] = Process::start(server as u64 + 1, &self.directory, &self.peers);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.servers.clear();
        // A directory that is left behind only takes space.
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

#[tokio::test]
async fn a_cluster_survives_the_death_of_any_server() {
    let mut cluster = Cluster::start();
    // Any server accepts definitions.
    cluster.servers[1].request("define");
    let addresses: Vec<String> = cluster.servers.iter().map(|server| server.address.clone()).collect();
    cluster.servers[2].request(&format!("introduce {}", addresses.join(" ")));
    for server in 0..3 {
        cluster.client(server).wait_for_hosts(3).await;
    }
    for death in 0..DEATHS {
        for run in 0..RUNS {
            cluster.start_run(run % 3).await;
        }
        cluster.check().await;
        // The leader first, then another server, and so on.
        let leader = cluster.servers[0].request("leader").parse::<usize>().unwrap() - 1;
        let victim = (leader + death) % 3;
        cluster.kill(victim);
        let (killed, other) = (Instant::now(), cluster.alive()[death % 2]);
        cluster.start_run(other).await;
        println!("death {death}: the next start was acknowledged after {} ms", killed.elapsed().as_millis());
        cluster.check().await;
        cluster.client(other).wait_for_hosts(2).await;
        cluster.restart(victim);
    }
    // A single worker that knows one server, which does not lead the first shard (04/TW-20).
    let leader = cluster.servers[0].request("leader").parse::<usize>().unwrap() - 1;
    let worker = tokio::spawn(cluster.client((leader + 1) % 3).work("task"));
    let started = Instant::now();
    for run in &cluster.runs {
        while cluster.client(0).status(run).await != LhStatus::Completed {
            tokio::task::yield_now().await;
        }
        assert_eq!(cluster.client(1).status(run).await, LhStatus::Completed, "all servers return the same");
    }
    println!("{} tasks took {} ms", cluster.runs.len(), started.elapsed().as_millis());
    worker.abort();
    // All servers at once: acknowledged writes are on their disks.
    (0..3).for_each(|server| cluster.kill(server));
    (0..3).for_each(|server| cluster.restart(server));
    cluster.check().await;
}

/// The request with which a run is started.
fn start_request(wf_spec: &str, id: &str) -> pb::RunWfRequest {
    pb::RunWfRequest { wf_spec_name: wf_spec.to_owned(), id: Some(id.to_owned()), ..Default::default() }
}
