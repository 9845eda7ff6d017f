//! Tests correlated events on two shards. As in the server, messages go from the outbox to the machine of the target
//! and are acknowledged.

mod series;

use std::collections::BTreeMap;

use lh_machine::{
    Command, MachineConfig, MachineVersion, OutboxMessage, Rejection, Reply, Stamp, State, apply,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    load_records,
    pb::{self, node::Node, variable_assignment::Source, variable_value::Value, wait_for_threads_node},
    placement,
};
use prost::Message;

const TENANT: &str = "default";

struct Shards {
    states: Vec<State>,
    stores: [BTreeMap<Vec<u8>, Vec<u8>>; 2],
    now_ms: i64,
    definitions: u64,
    machine_version: MachineVersion,
}

impl Shards {
    fn new(delete_after_first: bool) -> Self {
        let config = |shard| MachineConfig { shard, run_shards: 2 };
        let states = (0..2).map(|shard| State::new(config(shard))).collect();
        let mut shards = Self {
            states,
            stores: Default::default(),
            now_ms: 0,
            definitions: 0,
            machine_version: MachineVersion::CURRENT,
        };
        shards.define_event(Some((delete_after_first, None)));
        let specs = [
            ("wait", [("entrypoint", wait("order-1"))].into()),
            ("refer", [("entrypoint", wait("2026/001~a"))].into()),
            ("forget", [("entrypoint", wait(""))].into()),
            ("beside", [("entrypoint", beside()), ("waiter", wait("order-1"))].into()),
            ("race", [("entrypoint", race()), ("waiter", wait("order-1")), ("quick", sequential([]))].into()),
        ];
        for (name, thread_specs) in specs {
            let thread_specs: BTreeMap<&str, pb::ThreadSpec> = thread_specs;
            let wf_spec = pb::WfSpec {
                id: Some(pb::WfSpecId { name: name.to_owned(), ..Default::default() }),
                entrypoint_thread_name: "entrypoint".to_owned(),
                thread_specs: thread_specs.into_iter().map(|(name, thread)| (name.to_owned(), thread)).collect(),
                ..Default::default()
            };
            shards.define(key::meta(MetaKind::WfSpec, TENANT, name, &[0, 0]), wf_spec.encode_to_vec());
        }
        shards
    }

    /// Defines the event. `config` has whether the first correlation deletes an event, and its time to live in seconds;
    /// `None` = the event cannot be correlated.
    fn define_event(&mut self, config: Option<(bool, Option<i64>)>) {
        let event_def = pb::ExternalEventDef {
            id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
            correlated_event_config: config.map(|(delete_after_first_correlation, ttl_seconds)| {
                pb::CorrelatedEventConfig { ttl_seconds, delete_after_first_correlation }
            }),
            ..Default::default()
        };
        self.define(key::meta(MetaKind::ExternalEventDef, TENANT, "paid", &[]), event_def.encode_to_vec());
    }

    fn define(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.definitions += 1;
        let writes = vec![meta_write::Write { key, value: Some(value) }];
        for shard in 0..2 {
            let definitions = internal::ApplyDefinitions { sequence: self.definitions, writes: writes.clone() };
            self.apply_one(shard, Kind::ApplyDefinitions(definitions)).1.unwrap();
        }
    }

    /// Writes all pending changes to the stores.
    fn flush(&mut self) {
        for (state, store) in self.states.iter_mut().zip(&mut self.stores) {
            for (key, value) in state.take_flush_set().writes {
                match value {
                    Some(value) => store.insert(key, value),
                    None => store.remove(&key),
                };
            }
            state.on_flushed();
        }
    }

    /// Returns the number of entries that the stores have in these tables.
    fn stored(&self, tables: &[u8]) -> usize {
        self.stores.iter().flat_map(|store| store.keys()).filter(|key| tables.contains(&key[0])).count()
    }

    fn apply_one(&mut self, shard: usize, kind: Kind) -> (Vec<OutboxMessage>, Result<Reply, Rejection>) {
        self.now_ms += 1;
        let command = Command { tenant: TENANT.to_owned(), kind: Some(kind) };
        let state = &mut self.states[shard];
        load_records(state, &command, |keys| Ok(keys.iter().map(|key| self.stores[shard].get(key).cloned()).collect()))
            .unwrap();
        let effects = apply(
            state,
            &Stamp { now_ms: self.now_ms, seed: 7, machine_version: self.machine_version.number(), copy_number: 0 },
            &command,
        );
        (effects.outbox, effects.reply.unwrap())
    }

    /// Applies a command and delivers all resulting messages, each of them twice.
    fn apply_all(&mut self, shard: usize, kind: Kind) -> Result<Reply, Rejection> {
        let (sent, reply) = self.apply_one(shard, kind);
        self.deliver(shard, sent);
        reply
    }

    /// Delivers the messages that a shard has sent, and those that result from them.
    fn deliver(&mut self, shard: usize, sent: Vec<OutboxMessage>) {
        self.deliver_all(sent.into_iter().map(|message| (shard, message)).collect());
    }

    /// The same for messages of several shards, each with its source.
    fn deliver_all(&mut self, mut waiting: Vec<(usize, OutboxMessage)>) {
        while !waiting.is_empty() {
            let (source, message) = waiting.remove(0);
            let target = message.target_shard as usize;
            for _ in 0..2 {
                let (more, reply) = self.apply_one(target, message.command.clone().kind.unwrap());
                reply.unwrap();
                waiting.extend(more.into_iter().map(|message| (target, message)));
            }
            let done = internal::OutboxAcknowledged { target_shard: message.target_shard, sequence: message.sequence };
            self.apply_one(source, Kind::OutboxAcknowledged(done)).1.unwrap();
        }
        assert!(self.states.iter().all(|state| state.oldest_undelivered().is_none()));
    }

    fn start(&mut self, id: &str) {
        self.apply_all(placement::shard_of(TENANT, id, 2), run_wf("wait", id)).unwrap();
    }

    /// Returns the shard that stores the correlation key.
    fn key_shard() -> usize {
        placement::shard_of(TENANT, &placement::correlation_root("paid", "order-1"), 2)
    }

    fn put(&mut self) -> Result<pb::CorrelatedEvent, Rejection> {
        self.put_content(None)
    }

    fn put_content(&mut self, content: Option<Value>) -> Result<pb::CorrelatedEvent, Rejection> {
        let request = internal::PutCorrelatedEvent {
            event_id: String::new(),
            key: "order-1".to_owned(),
            external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
            content: content.map(|value| pb::VariableValue { value: Some(value), type_notes: Vec::new() }),
        };
        self.put_request(Self::key_shard(), request)
    }

    fn put_request(
        &mut self,
        key_shard: usize,
        request: internal::PutCorrelatedEvent,
    ) -> Result<pb::CorrelatedEvent, Rejection> {
        match self.apply_all(key_shard, Kind::PutCorrelatedEvent(request))? {
            Reply::CorrelatedEvent(event) => Ok(*event),
            other => panic!("unexpected {other:?}"),
        }
    }

    fn delete(&mut self) {
        let event_def = pb::ExternalEventDefId { name: "paid".to_owned() };
        let id = pb::CorrelatedEventId { key: "order-1".to_owned(), external_event_def_id: Some(event_def) };
        let request = pb::DeleteCorrelatedEventRequest { id: Some(id) };
        self.apply_all(Self::key_shard(), Kind::DeleteCorrelatedEvent(request)).unwrap();
    }

    /// Fires the timer of the correlation key that is due at this time.
    fn fire_timer(&mut self, due_ms: i64) {
        self.now_ms = due_ms;
        let wf_run_id =
            Some(pb::WfRunId { id: placement::correlation_root("paid", "order-1"), parent_wf_run_id: None });
        self.apply_all(
            Self::key_shard(),
            Kind::FireTimer(internal::FireTimer { wf_run_id, due_ms, was_missed: false, ..Default::default() }),
        )
        .unwrap();
    }

    /// Returns the ExternalEvents of a run.
    fn events(&self, id: &str) -> Vec<pb::ExternalEvent> {
        let state = &self.states[placement::shard_of(TENANT, id, 2)];
        let wf_run_id = Some(pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None });
        let read = lh_machine::Read::ExternalEvents(pb::ListExternalEventsRequest { wf_run_id, ..Default::default() });
        match lh_machine::read(state, TENANT, &read, &Default::default(), self.now_ms) {
            lh_machine::ReadOutcome::Done(Ok(bytes)) => pb::ExternalEventList::decode(&*bytes).unwrap().results,
            other => panic!("unexpected {other:?}"),
        }
    }

    fn status(&self, id: &str) -> pb::LhStatus {
        let state = &self.states[placement::shard_of(TENANT, id, 2)];
        let id = pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None };
        let read = lh_machine::Read::WfRun(id);
        match lh_machine::read(state, TENANT, &read, &Default::default(), self.now_ms) {
            lh_machine::ReadOutcome::Done(Ok(bytes)) => pb::WfRun::decode(&*bytes).unwrap().status(),
            other => panic!("unexpected {other:?}"),
        }
    }
}

fn run_wf(wf_spec: &str, id: &str) -> Kind {
    let request = pb::RunWfRequest { wf_spec_name: wf_spec.to_owned(), id: Some(id.to_owned()), ..Default::default() };
    Kind::RunWf(internal::RunWf { request: Some(request), id_is_generated: false, ..Default::default() })
}

/// Returns a thread that waits for an event with this key.
fn wait(key: &str) -> pb::ThreadSpec {
    let event = pb::ExternalEventNode {
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        correlation_key: Some(literal(Value::Str(key.to_owned()))),
        ..Default::default()
    };
    sequential([Node::ExternalEvent(event)])
}

/// Returns a thread that starts the thread `waiter` and waits one second for an event of its own.
fn beside() -> pb::ThreadSpec {
    let start = pb::StartThreadNode { thread_spec_name: "waiter".to_owned(), ..Default::default() };
    let event = pb::ExternalEventNode {
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        timeout_seconds: Some(literal(Value::Int(1))),
        ..Default::default()
    };
    sequential([Node::StartThread(start), Node::ExternalEvent(event)])
}

/// Returns a thread that starts `waiter` and `quick`, waits until one of them is done, and then waits for an event.
fn race() -> pb::ThreadSpec {
    let start =
        |name: &str| Node::StartThread(pb::StartThreadNode { thread_spec_name: name.to_owned(), ..Default::default() });
    let threads = [1, 2]
        .map(|number| wait_for_threads_node::ThreadToWaitFor { thread_run_number: Some(literal(Value::Int(number))) });
    let threads = wait_for_threads_node::ThreadsToWaitFor { threads: threads.into() };
    let wait = pb::WaitForThreadsNode {
        threads_to_wait_for: Some(wait_for_threads_node::ThreadsToWaitForOneOf::Threads(threads)),
        strategy: pb::WaitForThreadsStrategy::WaitForAny as i32,
        ..Default::default()
    };
    let event = pb::ExternalEventNode {
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        ..Default::default()
    };
    sequential([start("waiter"), start("quick"), Node::WaitForThreads(wait), Node::ExternalEvent(event)])
}

fn literal(value: Value) -> pb::VariableAssignment {
    let source = Some(Source::LiteralValue(pb::VariableValue { value: Some(value), type_notes: Vec::new() }));
    pb::VariableAssignment { source, ..Default::default() }
}

/// Returns a thread of an ENTRYPOINT, these nodes and an EXIT.
fn sequential<const N: usize>(nodes: [Node; N]) -> pb::ThreadSpec {
    let begin = ("0-entrypoint".to_owned(), Node::Entrypoint(Default::default()));
    let middle = nodes.into_iter().zip(1..).map(|(node, number)| (format!("{number}-node"), node));
    let end = (format!("{}-exit", N + 1), Node::Exit(Default::default()));
    let mut thread = pb::ThreadSpec::default();
    let mut before: Option<String> = None;
    for (name, node) in [begin].into_iter().chain(middle).chain([end]) {
        if let Some(before) = before.replace(name.clone()) {
            let edge = pb::Edge { sink_node_name: name.clone(), ..Default::default() };
            thread.nodes.get_mut(&before).unwrap().outgoing_edges.push(edge);
        }
        thread.nodes.insert(name, pb::Node { node: Some(node), ..Default::default() });
    }
    thread
}

/// Messages that come in one command act as if each had come alone, also if all of them come twice.
#[test]
fn messages_in_a_group() {
    let mut shards = Shards::new(false);
    let ids: Vec<String> = (0..20).map(|number| format!("run-{number}")).collect();
    let shard_of = |id: &str| placement::shard_of(TENANT, id, 2);
    let deliver = |shards: &mut Shards, source: usize, sent: Vec<OutboxMessage>| {
        let target = sent[0].target_shard;
        assert!(sent.iter().all(|message| message.target_shard == target));
        let last = sent.last().unwrap().sequence;
        let group = internal::MessageGroup { messages: sent.into_iter().map(|message| message.command).collect() };
        let (consequences, reply) = shards.apply_one(target as usize, Kind::MessageGroup(group.clone()));
        reply.unwrap();
        assert_eq!(shards.apply_one(target as usize, Kind::MessageGroup(group)).0, [], "the repetition has no effect");
        let done = internal::OutboxAcknowledged { target_shard: target, sequence: last };
        shards.apply_one(source, Kind::OutboxAcknowledged(done)).1.unwrap();
        (target as usize, consequences)
    };
    for source in 0..2 {
        let own = ids.iter().filter(|id| shard_of(id) == source);
        let sent: Vec<_> = own.flat_map(|id| shards.apply_one(source, run_wf("wait", id)).0).collect();
        assert!(sent.len() > 1);
        assert_eq!(deliver(&mut shards, source, sent).1, []);
    }
    let request = internal::PutCorrelatedEvent {
        event_id: String::new(),
        key: "order-1".to_owned(),
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        content: None,
    };
    let (sent, reply) = shards.apply_one(Shards::key_shard(), Kind::PutCorrelatedEvent(request));
    reply.unwrap();
    let delivered = [0, 1].map(|target| {
        let sent = sent.iter().filter(|message| message.target_shard == target).cloned().collect();
        deliver(&mut shards, Shards::key_shard(), sent)
    });
    let consequences = delivered.into_iter();
    let with_source = |(shard, sent): (usize, Vec<_>)| sent.into_iter().map(move |message| (shard, message));
    shards.deliver_all(consequences.flat_map(with_source).collect());
    for id in &ids {
        assert_eq!(shards.status(id), pb::LhStatus::Completed, "{id}");
    }
}

/// 05/E-47, E-48, E-50, E-51: runs on both shards wait for a later event; messages that are delivered twice take effect
/// once.
#[test]
fn an_event_reaches_the_runs_that_wait_for_its_key() {
    let mut shards = Shards::new(true);
    let runs: Vec<String> = (0..6).map(|number| format!("run-{number}")).collect();
    runs.iter().for_each(|id| shards.start(id));
    assert!(runs.iter().all(|id| shards.status(id) == pb::LhStatus::Running));
    let event = shards.put().unwrap();
    assert_eq!(event.external_events.len(), 6);
    assert!(runs.iter().all(|id| shards.status(id) == pb::LhStatus::Completed));
    // The first correlation has deleted the event: no run waits, and the key can be used again.
    assert!(shards.put().unwrap().external_events.is_empty());
}

/// 05/E-44, E-48: references with `/` and `~` are keys. In the first machine version they were invalid and waiting runs
/// were not registered, and replaying an old log gives the same result. Such a run is registered with its next command.
#[test]
fn any_text_is_a_key() {
    let mut shards = Shards::new(false);
    let key_shard = placement::shard_of(TENANT, &placement::correlation_root("paid", "2026/001~a"), 2);
    let request = internal::PutCorrelatedEvent {
        event_id: String::new(),
        key: "2026/001~a".to_owned(),
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        content: None,
    };
    let shard = placement::shard_of(TENANT, "run-a", 2);
    shards.machine_version = MachineVersion::FIRST;
    let (sent, started) = shards.apply_one(shard, run_wf("refer", "run-a"));
    started.unwrap();
    assert!(sent.is_empty(), "{sent:?}");
    assert_eq!(
        shards.put_request(key_shard, request.clone()).unwrap_err().code,
        lh_machine::RejectionCode::InvalidArgument
    );
    shards.machine_version = MachineVersion::CURRENT;
    let wf_run_id = Some(pb::WfRunId { id: "run-a".to_owned(), parent_wf_run_id: None });
    shards.apply_all(shard, Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id, thread_run_number: 0 })).unwrap();
    assert_eq!(shards.put_request(key_shard, request).unwrap().external_events.len(), 1);
    assert_eq!(shards.status("run-a"), pb::LhStatus::Completed);
}

/// 05/E-44, E-48: no event can have the empty key, so a node that would wait for it fails at once.
#[test]
fn the_empty_key_is_invalid() {
    let mut shards = Shards::new(false);
    let request = internal::PutCorrelatedEvent {
        event_id: String::new(),
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        ..Default::default()
    };
    assert_eq!(shards.put_request(0, request).unwrap_err().code, lh_machine::RejectionCode::InvalidArgument);
    for (machine_version, expected) in
        [(MachineVersion::FIRST, pb::LhStatus::Running), (MachineVersion::CURRENT, pb::LhStatus::Error)]
    {
        shards.machine_version = machine_version;
        let id = format!("run-{}", machine_version.number());
        match shards.apply_all(placement::shard_of(TENANT, &id, 2), run_wf("forget", &id)).unwrap() {
            Reply::WfRun(wf_run) => assert_eq!(wf_run.status(), expected),
            other => panic!("unexpected {other:?}"),
        }
    }
}

/// 05/E-46, E-49, E-51: an event that arrives first is stored, and each run that waits for it later gets it.
#[test]
fn an_event_waits_for_runs() {
    let mut shards = Shards::new(false);
    assert!(shards.put().unwrap().external_events.is_empty());
    for id in ["run-a", "run-b", "run-c"] {
        shards.start(id);
        assert_eq!(shards.status(id), pb::LhStatus::Completed);
    }
    assert_eq!(shards.put().unwrap_err().code, lh_machine::RejectionCode::AlreadyExists);
}

/// 05/E-52, E-55: a deleted run is unregistered. A key without event and without waiting runs leaves no records in the
/// stores, even if its event could no longer be correlated.
#[test]
fn an_unused_key_leaves_no_records() {
    let mut shards = Shards::new(false);
    shards.flush();
    let tables = [key::TABLE_TREE, key::TABLE_INDEX];
    let before = shards.stored(&tables);
    shards.put().unwrap();
    shards.define_event(None);
    shards.start("run-a");
    assert_eq!(shards.status("run-a"), pb::LhStatus::Running);
    shards.flush();
    assert!(shards.stored(&tables) > before);
    shards.delete();
    let id = Some(pb::WfRunId { id: "run-a".to_owned(), parent_wf_run_id: None });
    let shard = placement::shard_of(TENANT, "run-a", 2);
    shards.apply_all(shard, Kind::DeleteWfRun(pb::DeleteWfRunRequest { id })).unwrap();
    shards.flush();
    assert_eq!(shards.stored(&tables), before);
}

/// 05/E-52: a thread that is halted for good after a race takes no event from runs that still wait.
#[test]
fn a_thread_that_is_halted_for_good_is_unregistered() {
    let mut shards = Shards::new(true);
    shards.apply_all(placement::shard_of(TENANT, "run-a", 2), run_wf("race", "run-a")).unwrap();
    assert_eq!(shards.status("run-a"), pb::LhStatus::Running);
    assert!(shards.put().unwrap().external_events.is_empty());
    shards.start("run-b");
    assert_eq!(shards.status("run-b"), pb::LhStatus::Completed);
}

/// Each run gets the whole content within one command. A command that would exhaust the memory is rejected and changes
/// nothing.
#[test]
fn a_large_event_for_many_runs_is_rejected() {
    let mut shards = Shards::new(false);
    let runs: Vec<String> = (0..40).map(|number| format!("run-{number}")).collect();
    runs.iter().for_each(|id| shards.start(id));
    let rejected = shards.put_content(Some(Value::Str("x".repeat(1_000_000)))).unwrap_err();
    assert_eq!(rejected.code, lh_machine::RejectionCode::ResourceExhausted);
    assert!(runs.iter().all(|id| shards.status(id) == pb::LhStatus::Running));
    assert_eq!(shards.put_content(Some(Value::Str("x".repeat(500_000)))).unwrap().external_events.len(), 40);
}

/// 05/E-54: an event is deleted when its time to live ends, correlated or not; ExternalEvents created from it stay. The
/// timer of a deleted event does not affect an event that was put later under the same key.
#[test]
fn an_event_has_a_time_to_live() {
    let mut shards = Shards::new(false);
    shards.define_event(Some((false, Some(1))));
    shards.put().unwrap();
    let first = shards.now_ms + 1000;
    shards.delete();
    shards.now_ms += 500;
    shards.put().unwrap();
    let second = shards.now_ms + 1000;
    shards.fire_timer(first);
    assert_eq!(shards.put().unwrap_err().code, lh_machine::RejectionCode::AlreadyExists);
    shards.start("run-a");
    assert_eq!(shards.status("run-a"), pb::LhStatus::Completed);
    shards.fire_timer(second);
    shards.start("run-b");
    assert_eq!(shards.status("run-b"), pb::LhStatus::Running);
    assert_eq!(shards.events("run-a").len(), 1);
    assert_eq!(shards.put().unwrap().external_events.len(), 1);
}

/// Commands for a run of `beside`: its waiter is stopped, its entrypoint fails and is rescued.
struct RunBesideEvents {
    shard: usize,
    wf_run_id: Option<pb::WfRunId>,
}

impl RunBesideEvents {
    fn new() -> Self {
        let wf_run_id = Some(pb::WfRunId { id: "run-a".to_owned(), parent_wf_run_id: None });
        Self { shard: placement::shard_of(TENANT, "run-a", 2), wf_run_id }
    }

    fn stop_waiter(&self) -> Kind {
        Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id: self.wf_run_id.clone(), thread_run_number: 1 })
    }

    fn resume_waiter(&self) -> Kind {
        Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id: self.wf_run_id.clone(), thread_run_number: 1 })
    }

    /// Returns the timer that ends the wait of the entrypoint after one second.
    fn time_out(&self, shards: &mut Shards, started_ms: i64) -> Kind {
        shards.now_ms = started_ms + 1_000;
        Kind::FireTimer(internal::FireTimer {
            wf_run_id: self.wf_run_id.clone(),
            due_ms: shards.now_ms,
            was_missed: false,
            ..Default::default()
        })
    }

    fn rescue(&self) -> Kind {
        let wf_run_id = self.wf_run_id.clone();
        Kind::RescueThreadRun(pb::RescueThreadRunRequest {
            wf_run_id,
            thread_run_number: 0,
            skip_current_node: false,
            ..Default::default()
        })
    }
}

/// 05/E-50, E-52: a stopped NodeRun keeps its event and claims it when it resumes. It gets no second event although its
/// run failed and was rescued in the meantime.
#[test]
fn a_stopped_node_gets_its_event_once() {
    let (mut shards, run) = (Shards::new(false), RunBesideEvents::new());
    let started_ms = shards.now_ms + 1;
    shards.apply_all(run.shard, run_wf("beside", "run-a")).unwrap();
    shards.apply_all(run.shard, run.stop_waiter()).unwrap();
    assert_eq!(shards.put().unwrap().external_events.len(), 1);
    let time_out = run.time_out(&mut shards, started_ms);
    shards.apply_all(run.shard, time_out).unwrap();
    assert_eq!(shards.status("run-a"), pb::LhStatus::Error);
    let (sent, rescued) = shards.apply_one(run.shard, run.rescue());
    rescued.unwrap();
    assert_eq!(shards.status("run-a"), pb::LhStatus::Running);
    assert!(sent.is_empty(), "it waits for no other event: {sent:?}");
    assert_eq!(shards.events("run-a").iter().map(|event| event.claimed).collect::<Vec<_>>(), [false]);
    shards.apply_all(run.shard, run.resume_waiter()).unwrap();
    assert_eq!(shards.events("run-a").iter().map(|event| event.claimed).collect::<Vec<_>>(), [true]);
}

/// 05/E-50: the same holds for a NodeRun that stops waiting and waits again before its first message has been
/// delivered.
#[test]
fn a_node_that_waits_again_gets_its_event_once() {
    let (mut shards, run) = (Shards::new(false), RunBesideEvents::new());
    shards.put().unwrap();
    let started_ms = shards.now_ms + 1;
    let mut sent = shards.apply_one(run.shard, run_wf("beside", "run-a")).0;
    sent.extend(shards.apply_one(run.shard, run.stop_waiter()).0);
    let time_out = run.time_out(&mut shards, started_ms);
    sent.extend(shards.apply_one(run.shard, time_out).0);
    sent.extend(shards.apply_one(run.shard, run.rescue()).0);
    assert_eq!(sent.len(), 3, "it waits, it does not, it waits: {sent:?}");
    shards.deliver(run.shard, sent);
    assert_eq!(shards.events("run-a").len(), 1);
}
