//! Tests the series of events of a key, which runs with Python rules read (05 section 6.7).

use std::collections::VecDeque;

use lh_machine::{
    RejectionCode,
    extensions::{BROADCAST, PYTHON_RULES},
};

use super::*;
use crate::properties::random::Random;

/// Returns shards with the WfSpec `collect`. Each event `more` starts a thread that waits one second for a
/// broadcast of the key.
fn shards(delete_after_first: bool) -> Shards {
    shards_with_marks(delete_after_first, &[BROADCAST])
}

fn shards_with_marks(delete_after_first: bool, marks: &[&str]) -> Shards {
    let mut shards = Shards::new(delete_after_first);
    let more = pb::ExternalEventDefId { name: "more".to_owned() };
    let definition = pb::ExternalEventDef { id: Some(more.clone()), ..Default::default() };
    shards.define(key::meta(MetaKind::ExternalEventDef, TENANT, "more", &[]), definition.encode_to_vec());
    let mut entrypoint = sequential([
        Node::ExternalEvent(pb::ExternalEventNode { external_event_def_id: Some(more), ..Default::default() }),
        Node::StartThread(pb::StartThreadNode { thread_spec_name: "waiter".to_owned(), ..Default::default() }),
    ]);
    entrypoint.nodes.get_mut("2-node").unwrap().outgoing_edges[0].sink_node_name = "1-node".to_owned();
    let mut waiter = wait("order-1");
    if let Some(Node::ExternalEvent(node)) = &mut waiter.nodes.get_mut("1-node").unwrap().node {
        node.timeout_seconds = Some(literal(Value::Int(1)));
    }
    let handlers = marks.iter().map(|mark| pb::FailureHandlerDef {
        failure_to_catch: Some(pb::failure_handler_def::FailureToCatch::SpecificFailure((*mark).to_owned())),
        ..Default::default()
    });
    waiter.nodes.get_mut("1-node").unwrap().failure_handlers.extend(handlers);
    let threads = [("entrypoint", entrypoint), ("waiter", waiter), (PYTHON_RULES, sequential([]))];
    let wf_spec = pb::WfSpec {
        id: Some(pb::WfSpecId { name: "collect".to_owned(), ..Default::default() }),
        entrypoint_thread_name: "entrypoint".to_owned(),
        thread_specs: threads.into_iter().map(|(name, thread)| (name.to_owned(), thread)).collect(),
        ..Default::default()
    };
    shards.define(key::meta(MetaKind::WfSpec, TENANT, "collect", &[0, 0]), wf_spec.encode_to_vec());
    shards
}

fn shard_of(run: &str) -> usize {
    placement::shard_of(TENANT, run, 2)
}

fn run_id(run: &str) -> pb::WfRunId {
    pb::WfRunId { id: run.to_owned(), parent_wf_run_id: None }
}

fn payment(event_id: &str, amount: i64) -> Kind {
    Kind::PutCorrelatedEvent(internal::PutCorrelatedEvent {
        key: "order-1".to_owned(),
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        content: Some(pb::VariableValue { value: Some(Value::Int(amount)), type_notes: Vec::new() }),
        event_id: event_id.to_owned(),
    })
}

fn further_wait(run: &str, guid: i64) -> Kind {
    Kind::PutExternalEvent(pb::PutExternalEventRequest {
        wf_run_id: Some(run_id(run)),
        external_event_def_id: Some(pb::ExternalEventDefId { name: "more".to_owned() }),
        guid: Some(guid.to_string()),
        ..Default::default()
    })
}

impl Shards {
    /// Puts an event, and returns the code of its rejection.
    fn pay(&mut self, event_id: &str, amount: i64) -> Option<RejectionCode> {
        self.apply_all(Self::key_shard(), payment(event_id, amount)).err().map(|rejection| rejection.code)
    }

    /// Lets a run, which is started if necessary, wait this many times more. Returns all that it has received.
    fn collect(&mut self, run: &str, waits: usize) -> Vec<i64> {
        drop(self.apply_all(shard_of(run), run_wf("collect", run)));
        for _ in 0..waits {
            self.apply_all(shard_of(run), further_wait(run, self.now_ms)).unwrap();
        }
        let mut events = self.events(run);
        events.sort_by_key(|event| event.created_at.map(|at| (at.seconds, at.nanos)));
        let claimed = events.into_iter().filter(|event| event.claimed).filter_map(|event| event.content?.value);
        claimed.filter_map(|value| if let Value::Int(amount) = value { Some(amount) } else { None }).collect()
    }

    /// Returns the number of a run's waits that have this status.
    fn waits(&self, run: &str, status: pb::LhStatus) -> usize {
        let read = lh_machine::Read::WfRun(run_id(run));
        match lh_machine::read(&self.states[shard_of(run)], TENANT, &read, &Default::default(), self.now_ms) {
            lh_machine::ReadOutcome::Done(Ok(bytes)) => {
                let threads = pb::WfRun::decode(&*bytes).unwrap().thread_runs;
                threads.iter().filter(|thread| thread.number > 0 && thread.status() == status).count()
            }
            other => panic!("unexpected {other:?}"),
        }
    }
}

const RUNS: [&str; 3] = ["a", "b", "c"];

/// Sends events, and lets waits begin and time out while messages are delayed at random. Returns the accepted events.
fn play(shards: &mut Shards, seed: u64) -> Vec<i64> {
    let (runs, mut random) = (RUNS, Random::new(seed));
    let (mut accepted, mut timers) = (Vec::<i64>::new(), VecDeque::new());
    let mut in_transit: [VecDeque<OutboxMessage>; 2] = Default::default();
    runs.iter().for_each(|run| drop(shards.collect(run, 0)));
    for _ in 0..120 {
        let (run, source) = (random.pick(&runs), random.below(2));
        let (shard, command) = match random.below(12) {
            0 => {
                accepted.push(random.below(3) as i64);
                (Shards::key_shard(), payment(&accepted.len().to_string(), accepted[accepted.len() - 1]))
            }
            1 if !accepted.is_empty() => {
                let repeated = random.below(accepted.len());
                let put = payment(&(repeated + 1).to_string(), accepted[repeated]);
                assert!(shards.apply_one(Shards::key_shard(), put).1.is_err(), "seed {seed}");
                continue;
            }
            2..=4 => {
                timers.push_back((run, shards.now_ms + 1001));
                (shard_of(run), further_wait(run, shards.now_ms))
            }
            5 | 6 => {
                let Some((run, due_ms)) = timers.pop_front() else { continue };
                shards.now_ms = shards.now_ms.max(due_ms);
                let timer = internal::FireTimer {
                    wf_run_id: Some(run_id(run)),
                    due_ms,
                    was_missed: false,
                    ..Default::default()
                };
                (shard_of(run), Kind::FireTimer(timer))
            }
            _ => {
                let Some(message) = in_transit[source].pop_front() else { continue };
                let done =
                    internal::OutboxAcknowledged { target_shard: message.target_shard, sequence: message.sequence };
                shards.apply_one(source, Kind::OutboxAcknowledged(done)).1.unwrap();
                (message.target_shard as usize, message.command.kind.unwrap())
            }
        };
        let (sent, reply) = shards.apply_one(shard, command);
        reply.unwrap();
        in_transit[shard].extend(sent);
    }
    let rest = in_transit.into_iter().enumerate().flat_map(|(shard, sent)| sent.into_iter().map(move |it| (shard, it)));
    shards.deliver_all(rest.collect());
    accepted
}

/// 05/E-7050, E-7051: no event is used twice or lost, even if it reaches a run whose wait has just timed out.
#[test]
fn each_event_is_used_by_one_run() {
    let mut received = 0;
    for seed in 0..60 {
        let mut shards = shards_with_marks(false, &[]);
        let mut accepted = play(&mut shards, seed);
        let mut used: Vec<i64> = RUNS.iter().flat_map(|run| shards.collect(run, 0)).collect();
        let is_any_waiting = RUNS.iter().any(|run| shards.waits(run, pb::LhStatus::Running) > 0);
        assert!(used.len() == accepted.len() || !is_any_waiting, "seed {seed}");
        received += used.len();
        used.extend(shards.collect("latecomer", accepted.len() + 1));
        used.sort_unstable();
        accepted.sort_unstable();
        assert_eq!(used, accepted, "seed {seed}");
    }
    assert!(received > 60, "{received} events");
}

/// 05/E-86, E-87, E-88. The model is the list of accepted events: each run has received a prefix of it, and waits only if
/// it has all.
#[test]
fn runs_receive_each_event_once_and_in_order() {
    let (runs, mut timeouts, mut received) = (RUNS, 0, 0);
    for seed in 0..60 {
        let mut shards = shards(false);
        let accepted = play(&mut shards, seed);
        for run in runs {
            let so_far = shards.collect(run, 0);
            assert!(accepted.starts_with(&so_far), "seed {seed}: {so_far:?} of {accepted:?}");
            assert!(so_far == accepted || shards.waits(run, pb::LhStatus::Running) == 0, "seed {seed}");
            assert_eq!(shards.collect(run, accepted.len() - so_far.len() + 1), accepted, "seed {seed}");
            timeouts += shards.waits(run, pb::LhStatus::Error);
            received += so_far.len();
        }
    }
    assert!(timeouts > 60 && received > 60, "{timeouts} timeouts, {received} events");
}

/// 05/E-86, E-87: the contract holds without an id, without a Python workflow, and for the nodes of other workflows.
#[test]
fn only_an_event_with_a_new_id_is_added() {
    let exists = Some(RejectionCode::AlreadyExists);
    let mut plain = Shards::new(false);
    assert_eq!([plain.pay("1", 1), plain.pay("2", 2)], [None, exists]);
    let mut shards = shards(false);
    assert_eq!(
        [shards.pay("1", 1), shards.pay("", 2), shards.pay("1", 1), shards.pay("2", 2)],
        [None, exists, exists, None]
    );
    assert_eq!(shards.pay("1", 3), Some(RejectionCode::InvalidArgument));
    shards.start("built");
    assert_eq!(shards.collect("built", 0), [1]);
    assert_eq!(shards.collect("a", 3), [1, 2]);
}

/// 05/E-87, E-88: a run that is open during the upgrade does not count its event again, nor does the sender's retry.
#[test]
fn an_event_from_before_the_upgrade_counts_once() {
    let mut shards = shards(false);
    shards.machine_version = MachineVersion::from_number(10);
    assert_eq!([shards.pay("1", 10), shards.pay("2", 20)], [None, Some(RejectionCode::AlreadyExists)]);
    assert_eq!(shards.collect("a", 2), [10, 10], "an old log is replayed as it was written");
    assert_eq!(shards.collect("b", 1), [10]);
    shards.machine_version = MachineVersion::CURRENT;
    assert_eq!(shards.collect("b", 2), [10]);
    assert_eq!([shards.pay("1", 10), shards.pay("2", 20)], [Some(RejectionCode::AlreadyExists), None]);
    assert_eq!(shards.collect("b", 0), [10, 20]);
}

/// 05/E-89
#[test]
fn a_full_key_refuses_events_until_it_is_deleted() {
    let mut shards = shards(false);
    (0..1000).for_each(|number| assert_eq!(shards.pay(&number.to_string(), number), None));
    assert_eq!(shards.pay("last", 7), Some(RejectionCode::ResourceExhausted));
    assert_eq!(shards.collect("a", 2), [0, 1]);
    shards.delete();
    assert_eq!(shards.pay("last", 7), None);
    assert_eq!(shards.collect("a", 2), [0, 1, 7]);
}

/// 05/E-89
#[test]
fn events_expire_and_are_deleted_one_by_one() {
    let mut expiring = shards(false);
    expiring.define_event(Some((false, Some(10))));
    for amount in 1..=3 {
        expiring.now_ms += 6000;
        assert_eq!(expiring.pay(&amount.to_string(), amount), None);
    }
    assert_eq!(expiring.collect("a", 3), [2, 3]);
    let mut consumed = shards(true);
    (1..=3).for_each(|amount| assert_eq!(consumed.pay(&amount.to_string(), amount), None));
    assert_eq!(
        [consumed.collect("a", 1), consumed.collect("b", 1), consumed.collect("a", 2)],
        [vec![1], vec![2], vec![1, 3]]
    );
}
