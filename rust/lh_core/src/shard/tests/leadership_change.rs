//! Tests leadership changes: the former leader begins nothing more, and every caller gets a reply.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use lh_machine::{Command, MachineConfig, Read, pb::LhStatus};
use tokio::sync::oneshot;

use super::server::{Setup, TENANT, definitions, run_wf, wf_run_id};
use crate::{
    ports::{GroupRequest, GroupStatus, ReplySender, ShardError, ShardMessage},
    shard::replication::{
        consensus::{Consensus, ConsensusError, EntryId, MemberChange, RaftMessage, ReadIndexOutcome, Ready},
        raft::{Raft, heartbeat},
    },
};

/// A group of one that loses its leadership to a simulated peer, and regains it, under control of the test.
pub struct SwitchableRaft {
    shard: u32,
    raft: Raft,
    control: Arc<LeadershipControl>,
    changes: u64,
}

/// Controls the leadership and records violations.
#[derive(Default)]
pub struct LeadershipControl {
    /// Number of leadership changes that the test has requested; odd = another peer leads.
    pub changes: AtomicU64,
    /// Shards that this server leads.
    leading: Mutex<BTreeSet<u32>>,
    /// Actions of a leader that happened while another peer led.
    violations: Mutex<Vec<String>>,
    /// Numbers of the `Ready` values that each shard has not confirmed. The library keeps a record of each.
    unconfirmed: Mutex<BTreeMap<u32, Vec<u64>>>,
}

impl LeadershipControl {
    /// Records a violation if this server does not lead the shard. Called for every action that only a leader may do.
    pub fn needs_leader(&self, shard: u32, action: &str) {
        if !self.leading.lock().unwrap().contains(&shard) {
            self.violations.lock().unwrap().push(format!("shard {shard}: {action}"));
        }
    }
}

impl SwitchableRaft {
    pub fn new(shard: u32, raft: Raft, control: Arc<LeadershipControl>) -> Self {
        Self { shard, raft, control, changes: 0 }
    }

    fn update_leading(&self) {
        let mut leading = self.control.leading.lock().unwrap();
        if self.raft.is_leader() {
            leading.insert(self.shard)
        } else {
            leading.remove(&self.shard)
        };
    }
}

impl Consensus for SwitchableRaft {
    fn campaign(&mut self) -> Result<(), ConsensusError> {
        self.raft.campaign()
    }

    fn propose(&mut self, payload: Vec<u8>) -> Result<EntryId, ConsensusError> {
        self.control.needs_leader(self.shard, "a proposal");
        self.raft.propose(payload)
    }

    fn skip_commit_broadcast(&mut self, skips: bool) {
        self.raft.skip_commit_broadcast(skips);
    }

    fn step(&mut self, message: &[u8]) -> Result<(), ConsensusError> {
        self.raft.step(message)
    }

    fn report_disconnected(&mut self, peer: u64) {
        self.raft.report_disconnected(peer);
    }

    fn tick(&mut self) {
        if self.changes < self.control.changes.load(SeqCst) {
            self.changes += 1;
            if self.changes % 2 == 1 {
                self.raft.step(&heartbeat(2, 1, self.raft.term() + 1)).unwrap();
            } else {
                self.raft.campaign().unwrap();
            }
        }
        self.update_leading();
    }

    fn keep_alive(&self) -> Vec<RaftMessage> {
        Vec::new() // the simulated leader receives no messages
    }

    fn read_index(&mut self, token: u64) -> ReadIndexOutcome {
        self.raft.read_index(token)
    }

    fn transfer_leader(&mut self, peer: u64) {
        self.raft.transfer_leader(peer);
    }

    fn can_propose(&self) -> bool {
        self.raft.can_propose()
    }

    fn change_members(&mut self, changes: &[MemberChange]) -> Result<EntryId, ConsensusError> {
        self.raft.change_members(changes)
    }

    fn ready(&mut self) -> Option<Ready> {
        let mut ready = self.raft.ready();
        self.update_leading();
        // The simulated leader receives no messages.
        if let Some(ready) = &mut ready {
            ready.messages.clear();
            ready.persisted_messages.clear();
            self.control.unconfirmed.lock().unwrap().entry(self.shard).or_default().push(ready.number);
        }
        ready
    }

    fn on_persist_ready(&mut self, ready: u64) {
        self.control.unconfirmed.lock().unwrap().entry(self.shard).or_default().retain(|number| *number > ready);
        self.raft.on_persist_ready(ready);
    }

    fn advance_apply_to(&mut self, index: u64) {
        self.raft.advance_apply_to(index);
    }

    fn compactable_to(&self) -> EntryId {
        self.raft.compactable_to()
    }

    fn hard_state(&self) -> crate::shard::log::HardState {
        self.raft.hard_state()
    }

    fn last_entry(&self) -> EntryId {
        self.raft.last_entry()
    }

    fn is_sole_voter(&self) -> bool {
        self.raft.is_sole_voter()
    }

    fn status(&self) -> GroupStatus {
        self.raft.status()
    }

    fn leader_id(&self) -> u64 {
        self.raft.leader_id()
    }

    fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    fn term(&self) -> u64 {
        self.raft.term()
    }
}

/// Every kind of request is pending when another peer takes over: each caller gets a reply, even for a command in
/// flight. Acknowledged changes are there when this peer leads again, and in between it neither proposes, claims,
/// arms timers nor sends messages.
#[tokio::test]
async fn a_leader_steps_down_under_load() {
    const RUNS: usize = 200;
    let server = Setup::new(1).start();
    let control = server.effects.control.clone();
    server.define("chain", 1).await.unwrap();
    server.poll();
    server.run("chain", "first").await.unwrap();
    let task = server.effects.task().await;
    // A definition that never reaches the run shard: its caller waits for the acknowledgement, but the starts do not.
    server.setup.clock.advance_ns(crate::shard::limits::MISSED_DEFINITIONS_WAIT_NS);
    server.effects.hold_outbox.store(true, SeqCst);
    let definition = server.send_command(MachineConfig::META_SHARD, definitions("held", 1));
    server.effects.until_held().await;
    for _ in 0..RUNS {
        server.poll();
    }

    let mut starts = Vec::new();
    let ids = |from: usize| (from..from + RUNS).map(|number| format!("run-{number}")).collect::<Vec<_>>();
    for id in ids(0) {
        starts.push((server.send_command(0, run_wf("chain", &id)), id));
    }
    control.changes.store(1, SeqCst);
    server.effects.until_leadership_lost(&[0, MachineConfig::META_SHARD]).await;
    for id in ids(RUNS) {
        starts.push((server.send_command(0, run_wf("chain", &id)), id));
    }
    let error = server.read(0, Read::WfRun(wf_run_id("first"))).await.unwrap_err();
    assert!(matches!(error, ShardError::Unavailable(_)), "{error}");

    control.changes.store(2, SeqCst);
    server.until_led(0).await;
    server.until_led(MachineConfig::META_SHARD).await;
    server.effects.release_outbox();
    assert!(definition.await.unwrap().is_ok(), "all shards have applied it");
    let (mut acknowledged, mut errors) = (Vec::new(), Vec::new());
    for (receiver, id) in starts {
        match receiver.await.expect("every caller gets a reply") {
            Ok(_) => acknowledged.push(id),
            Err(ShardError::Unavailable(reason)) => errors.push(reason),
            Err(other) => panic!("{id}: {other}"),
        }
    }
    assert!(errors.len() >= RUNS, "commands after the change are rejected");
    for id in acknowledged {
        assert_eq!(server.wf_run(&id).await.status(), LhStatus::Running, "{id}");
    }
    server.report(&task).await.unwrap();
    assert_eq!(server.wf_run("first").await.status(), LhStatus::Completed);
    assert_eq!(*control.violations.lock().unwrap(), Vec::<String>::new());
    server.stop().await;
}

/// Also a `Ready` with nothing to sync is confirmed. Otherwise each heartbeat of an idle leader would keep some memory.
#[tokio::test]
async fn an_idle_leader_has_confirmed_every_ready() {
    let server = Setup::new(1).start();
    let control = server.effects.control.clone();
    server.define("chain", 1).await.unwrap();
    server.run("chain", "first").await.unwrap();
    server.stop().await;
    assert!(control.unconfirmed.lock().unwrap()[&0].is_empty(), "{:?}", control.unconfirmed);
}

/// A sole voter relies on the timers of its effects, which are dropped when another peer takes over. After its group
/// has grown, it finds all timers when it leads again.
#[tokio::test]
async fn a_grown_group_keeps_its_timers_after_a_leadership_change() {
    let server = Setup::new(1).start();
    let control = server.effects.control.clone();
    server.propose(MachineConfig::META_SHARD, definitions("sleep", 0)).await.unwrap();
    server.run("sleep", "stored").await.unwrap();
    server.flush(0).await;
    server.run("sleep", "logged").await.unwrap();
    let (reply, receiver) = oneshot::channel();
    let changes = vec![MemberChange::AddLearner(2)];
    server.send(0, ShardMessage::Group(GroupRequest::ChangeMembers { changes, reply }));
    receiver.await.unwrap().unwrap();
    server.run("sleep", "later").await.unwrap();
    control.changes.store(1, SeqCst);
    server.effects.until_leadership_lost(&[0]).await;
    server.effects.forget_timers();
    control.changes.store(2, SeqCst);
    for id in ["stored", "logged", "later"] {
        server.effects.timer(id).await;
    }
    server.stop().await;
}

/// A disconnected caller may have started the run through another server and deleted it, so its command is not
/// forwarded. A request of another server is returned to it, because only that server knows whether the caller still
/// waits.
#[tokio::test]
async fn only_requests_of_waiting_local_callers_are_forwarded() {
    let server = Setup::new(1).start();
    server.effects.control.changes.store(1, SeqCst);
    server.effects.until_leadership_lost(&[0]).await;
    drop(server.send_command(0, run_wf("chain", "abandoned")));
    let (reply, receiver) = oneshot::channel();
    let command = Box::new(Command { tenant: TENANT.to_owned(), kind: Some(run_wf("chain", "of another one")) });
    server.send(0, ShardMessage::Propose { command, reply: Some(ReplySender::for_forwarded(reply)) });
    assert_eq!(receiver.await.unwrap(), Err(ShardError::NotLeader));
    let error = server.run("chain", "awaited").await.unwrap_err();
    assert!(matches!(error, ShardError::Unavailable(_)), "{error}");
    assert_eq!(server.effects.forwarded(), [run_wf("chain", "awaited")]);
    server.stop().await;
}
