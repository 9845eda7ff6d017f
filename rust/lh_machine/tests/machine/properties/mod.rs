//! Applies random commands to random WfSpecs. After every command, statuses have changed only along allowed edges,
//! nothing has started after the end of its thread, and every run has advanced as far as possible. Replaying the log
//! produces the same bytes, also on a machine that evicts every run after every command, and on one that crashes now
//! and then. At the end all awaited inputs arrive, and no thread that could continue is left. Proves
//! 03/E-202, E-220, E-221, E-301, E-960, E-961, E-962, 04/TW-3, 06/U-49.
//!
//! `PROPERTY_SEEDS=100000` runs more seeds, `PROPERTY_SEED=7` one.

mod change_feed;
mod inputs;
mod model;
pub mod moves;
pub mod random;
pub mod replica;
mod shape;
mod specs;

use std::collections::{BTreeMap, VecDeque};

use inputs::InputGenerator;
use lh_machine::{
    Command, Effects, OutboxMessage,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb,
};
use model::{AllowedChanges, Model, ObservedRun};
use prost::Message;
use random::Random;
use replica::{Replica, TENANT};

use crate::scripted::language;

/// Number of random commands per seed.
const STEPS: usize = 120;

/// Number of seeds of `make test-rest`; each takes more than a second without optimisation.
const SEEDS: u64 = 8;

/// Number of rounds in which all awaited inputs arrive before runs that still advance are considered endless loops.
const ROUNDS: usize = 60;

/// Number of searches for endless loops: the deletion of a run can let another one start to loop.
const DELETIONS: usize = 10;

#[test]
fn properties_hold() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let seeds = match number("PROPERTY_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("PROPERTY_SEEDS").unwrap_or(crate::seeds::count(SEEDS)),
    };
    for seed in seeds {
        let lines = specs::lines(&mut Random::new(seed));
        let outcome = std::panic::catch_unwind(|| Case::new(seed, &lines).run());
        assert!(outcome.is_ok(), "seed {seed} with\n{}", lines.join("\n"));
    }
}

/// State of one seed: the machines, the observed runs, and the inputs.
struct Case {
    random: Random,
    /// Keeps all runs in memory until the end.
    caching: Replica,
    /// Flushes and evicts all runs after every command.
    evicting: Replica,
    /// Restarts from its store now and then.
    crashing: Replica,
    log: Vec<(i64, Command)>,
    model: Model,
    inputs: InputGenerator,
    /// Undelivered messages; the first one is being delivered.
    sent: VecDeque<OutboxMessage>,
    now_ms: i64,
    /// Sequence of the latest definitions.
    definitions: u64,
    /// Number of times that all trees have moved to a new shard. They move in every second case.
    moves: u64,
    may_move: bool,
}

impl Case {
    fn new(seed: u64, lines: &[String]) -> Self {
        let mut case = Self {
            random: Random::new(seed ^ 0x5eed),
            caching: Replica::new(),
            evicting: Replica::new(),
            crashing: Replica::new(),
            log: Vec::new(),
            model: Model::default(),
            inputs: InputGenerator::default(),
            sent: VecDeque::new(),
            now_ms: 1_000,
            definitions: 0,
            moves: 0,
            may_move: seed % 2 == 1,
        };
        for (key, value) in definitions(lines) {
            case.definitions += 1;
            let writes = vec![meta_write::Write { key, value: Some(value) }];
            case.command(Kind::ApplyDefinitions(internal::ApplyDefinitions { sequence: case.definitions, writes }));
        }
        case
    }

    fn run(mut self) {
        for _ in 0..STEPS {
            self.now_ms += self.random.below(80) as i64;
            let kind = self.inputs.next(&mut self.random, &self.model, self.now_ms);
            let changed = self.command(kind);
            if self.random.one_in(3) {
                self.recheck(&changed);
            }
            if self.may_move && self.random.one_in(STEPS / 4) {
                self.move_trees();
            }
        }
        self.finish();
        self.compare_stores();
    }

    /// Applies a command to all machines. Returns the keys of the runs that changed.
    fn command(&mut self, kind: Kind) -> Vec<Vec<u8>> {
        let allowed = AllowedChanges {
            rescue: matches!(kind, Kind::RescueThreadRun(_)),
            unclaim: matches!(kind, Kind::UnclaimTask(_)),
        };
        let command = Command { tenant: TENANT.to_owned(), kind: Some(kind) };
        let effects = self.caching.apply(self.now_ms, &command);
        for other in [&mut self.evicting, &mut self.crashing] {
            let same = other.apply(self.now_ms, &command);
            assert_eq!(describe(&effects), describe(&same), "{command:?}");
        }
        self.inputs.record(&effects);
        if self.random.one_in(9) {
            self.crashing.flush();
            self.crashing.restart();
        }
        let writes = self.evicting.flush();
        self.evicting.state.evict(0);
        self.log.push((self.now_ms, command));
        let mut changed = self.model.update(&writes, allowed);
        changed.iter().for_each(|key| shape::check(&self.model.runs[key]));
        changed.extend(self.deliver(effects.outbox));
        changed.retain(|key| self.model.runs.contains_key(key));
        changed
    }

    /// Delivers messages to the shard itself in order, followed by the messages that result from them. Returns the keys
    /// of the runs that changed.
    fn deliver(&mut self, messages: Vec<OutboxMessage>) -> Vec<Vec<u8>> {
        let is_delivering = !self.sent.is_empty();
        self.sent.extend(messages);
        let mut changed = Vec::new();
        while let Some(message) = self.sent.front().filter(|_| !is_delivering).cloned() {
            changed.extend(self.command(message.command.kind.unwrap()));
            let (target_shard, sequence) = (message.target_shard, message.sequence);
            self.command(Kind::OutboxAcknowledged(internal::OutboxAcknowledged { target_shard, sequence }));
            self.sent.pop_front();
        }
        changed
    }

    /// Checks that a command that only makes a run advance changes nothing: it had advanced as far as possible
    /// (03/E-301).
    fn recheck(&mut self, changed: &[Vec<u8>]) {
        for key in changed {
            let Some(observed) = self.model.runs.get(key) else { continue };
            let Some(thread) = observed.wf_run().thread_runs.iter().find(|thread| !shape::has_manual_halt(thread))
            else {
                continue;
            };
            let request = pb::ResumeWfRunRequest { wf_run_id: Some(observed.id()), thread_run_number: thread.number };
            let before = digest(observed);
            self.command(Kind::ResumeWfRun(request));
            assert_eq!(before, digest(&self.model.runs[key]), "a run had not advanced as far as possible");
        }
    }

    /// Sends all awaited inputs until no run advances any more; then every waiting thread must have a reason to wait.
    /// Runs that loop endlessly are deleted. They are recognised by new NodeRuns, because timers alone can fire without
    /// progress.
    fn finish(&mut self) {
        for _ in 0..DELETIONS {
            let mut half_way = BTreeMap::new();
            for round in 0..ROUNDS {
                if !self.advance_all() {
                    self.model.runs.values().for_each(|observed| shape::check_stuck(&self.model, observed));
                    return;
                }
                if round == ROUNDS / 2 {
                    half_way =
                        self.model.runs.iter().map(|(key, observed)| (key.clone(), observed.nodes.len())).collect();
                }
            }
            let grown = |key: &Vec<u8>, observed: &ObservedRun| {
                half_way.get(key).is_none_or(|nodes| observed.nodes.len() > *nodes)
            };
            let runs = self.model.runs.iter().filter(|(key, observed)| grown(key, observed));
            let looping: Vec<_> = runs.map(|(_, observed)| observed.id()).collect();
            // Their ancestors are deleted too: a looping run may advance only its children for a while.
            for id in looping {
                let mut next = Some(id);
                while let Some(id) = next {
                    next = id.parent_wf_run_id.as_deref().cloned();
                    self.command(Kind::DeleteWfRun(pb::DeleteWfRunRequest { id: Some(id) }));
                }
            }
        }
        panic!("some runs never stop advancing");
    }

    /// Sends all awaited inputs once, or advances the clock to the next timers. Returns false if nothing is left to do.
    fn advance_all(&mut self) -> bool {
        let queues = self.caching.state.queues();
        let claims: usize = queues.iter().map(|queue| queue.length).sum();
        let mut moved = false;
        for kind in self.inputs.unblocking_commands(&self.model, claims) {
            moved |= !self.command(kind).is_empty();
        }
        // Queue entries of deleted runs are dropped one by one (04/TW-18).
        if moved || self.caching.state.queues().iter().any(|queue| queue.length > 0) {
            return true;
        }
        let timers = inputs::earliest_timers(&self.model);
        let is_any = !timers.is_empty();
        for (due_ms, timer) in timers {
            self.now_ms = self.now_ms.max(due_ms);
            self.command(timer);
        }
        is_any
    }

    /// Checks that all machines have the same store, and so has one that replays the log.
    fn compare_stores(mut self) {
        self.caching.flush();
        self.crashing.flush();
        assert_eq!(replica::difference(&self.caching, &self.evicting), Vec::<String>::new(), "caching and evicting");
        assert_eq!(replica::difference(&self.caching, &self.crashing), Vec::<String>::new(), "caching and crashing");
        if self.moves > 0 {
            // The log of the present shard begins in the middle.
            return;
        }
        change_feed::check(&self.caching);
        let mut replayed = Replica::new();
        for (now_ms, command) in &self.log {
            replayed.apply(*now_ms, command);
        }
        replayed.flush();
        assert!(replayed.store == self.caching.store, "the replayed log gives other bytes");
    }
}

fn describe(effects: &Effects) -> String {
    format!("{effects:?}")
}

fn digest(observed: &ObservedRun) -> Vec<u8> {
    let nodes = observed.nodes.values().flat_map(Message::encode_to_vec);
    observed.record.encode_to_vec().into_iter().chain(nodes).collect()
}

fn definitions(lines: &[String]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let key = |kind, name: &str, numbers: &[i32]| key::meta(kind, TENANT, name, numbers);
    let tenant = pb::Tenant {
        output_topic_config: Some(pb::OutputTopicConfig::default()),
        id: Some(pb::TenantId { id: TENANT.into() }),
        ..Default::default()
    };
    let mut definitions = vec![(key::meta(MetaKind::Tenant, "", TENANT, &[]), tenant.encode_to_vec())];
    for words in [["work"].as_slice(), &["other", "n:INT"]] {
        definitions.push((key(MetaKind::TaskDef, words[0], &[]), language::task_def(words).encode_to_vec()));
    }
    for words in [["paid", "INT"].as_slice(), &["brief", "retention=1"], &["stop", "INT", "retention=3"]] {
        definitions.push((key(MetaKind::ExternalEventDef, words[0], &[]), language::event_def(words).encode_to_vec()));
    }
    let workflow_event_def = language::workflow_event_def(&["done", "INT"]);
    definitions.push((key(MetaKind::WorkflowEventDef, "done", &[]), workflow_event_def.encode_to_vec()));
    let field = pb::UserTaskField {
        name: "ok".to_owned(),
        r#type: pb::VariableType::Bool as i32,
        required: true,
        ..Default::default()
    };
    let form = pb::UserTaskDef { name: "form".to_owned(), fields: vec![field], ..Default::default() };
    definitions.push((key(MetaKind::UserTaskDef, "form", &[0]), form.encode_to_vec()));
    for line in lines {
        let (head, body) = line.split_once(" : ").unwrap();
        let mut words = head.splitn(3, ' ').skip(1);
        let name = words.next().unwrap();
        let wf_spec = language::wf_spec(name, words.next().unwrap_or(""), body);
        definitions.push((key(MetaKind::WfSpec, name, &[0, 0]), wf_spec.encode_to_vec()));
    }
    definitions
}
