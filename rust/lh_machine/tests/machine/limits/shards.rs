//! Runs the machines of several shards like a server: loads records, delivers messages in order, fires timers, restarts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use lh_machine::{
    Command, Effects, MachineConfig, MachineVersion, OutboxMessage, Rejection, Reply, Stamp, State, admin, apply,
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    load_records, pb, placement,
    read::{FetchedRecords, Read, ReadOutcome, read},
    trace::Span,
};
use prost::Message;

use crate::scripted::language;

pub const TENANT: &str = "default";

/// A claimed task, with the shard of its run.
pub type ClaimedTask = (usize, pb::ScheduledTask);

/// The machines, their stores, and what is between them.
pub struct Shards {
    pub states: Vec<State>,
    stores: Vec<BTreeMap<Vec<u8>, Vec<u8>>>,
    /// Undelivered messages by source and target.
    pub messages: BTreeMap<(u32, u32), VecDeque<OutboxMessage>>,
    timers: Vec<BTreeSet<(i64, Vec<u8>)>>,
    pub now_ms: i64,
    /// Machine version of the next commands.
    pub version: u32,
    /// Runs that were requested by [`Shards::run_wf`], as a search would find them.
    requested: BTreeSet<String>,
    /// All spans so far.
    pub spans: Vec<Span>,
    /// The `traceparent` of each traced attempt that a worker has got, by guid and number.
    pub traceparents: BTreeMap<(String, i32), String>,
    definitions: u64,
    seed: u64,
}

impl Shards {
    /// Creates shards with the TaskDef `charge`, which takes a customer and an urgency, and a workflow that executes it.
    pub fn new(count: usize) -> Self {
        Self::with_version(count, MachineVersion::CURRENT.number())
    }

    /// Creates the same shards as the release with this machine version does.
    pub fn with_version(count: usize, version: u32) -> Self {
        let config = |shard| MachineConfig { shard: shard as u32, run_shards: count as u32 };
        let mut shards = Self {
            states: (0..count).map(|shard| State::new(config(shard))).collect(),
            stores: vec![BTreeMap::new(); count],
            messages: BTreeMap::new(),
            timers: vec![BTreeSet::new(); count],
            now_ms: 1_000_000,
            version,
            requested: BTreeSet::new(),
            spans: Vec::new(),
            traceparents: BTreeMap::new(),
            definitions: 0,
            seed: 0,
        };
        let task_def = language::task_def(&["charge", "customer:STR", "urgency:INT"]);
        shards.define(MetaKind::TaskDef, "charge", &[], Some(task_def.encode_to_vec()));
        let body = "task charge in=$customer in=$urgency -> exit";
        let wf_spec = language::wf_spec("order", "customer:STR urgency:INT", body);
        shards.define(MetaKind::WfSpec, "order", &[0, 0], Some(wf_spec.encode_to_vec()));
        shards
    }

    /// Changes a definition on all shards; `None` deletes it.
    pub fn define(&mut self, kind: MetaKind, name: &str, numbers: &[i32], value: Option<Vec<u8>>) {
        self.definitions += 1;
        let writes = vec![meta_write::Write { key: key::meta(kind, TENANT, name, numbers), value }];
        for shard in 0..self.states.len() {
            let definitions = internal::ApplyDefinitions { sequence: self.definitions, writes: writes.clone() };
            self.command(shard, Kind::ApplyDefinitions(definitions));
        }
    }

    /// Stores a limit of the TaskDef `charge`.
    pub fn put_limit(&mut self, name: &str, limit: admin::Limit) {
        self.store_limit(&admin::Limit { name: name.to_owned(), task: "charge".to_owned(), ..limit });
    }

    /// Stores a limit of the WfSpec `order`.
    pub fn put_run_limit(&mut self, name: &str, limit: admin::Limit) {
        self.store_limit(&admin::Limit { name: name.to_owned(), workflow: "order".to_owned(), ..limit });
    }

    /// Stores a limit as the release with the present machine version does, but counts no work.
    pub fn store_limit(&mut self, limit: &admin::Limit) {
        let limit = admin::Limit { has_hashed_keys: self.version >= 9, ..limit.clone() };
        self.define(MetaKind::Limit, &limit.name, &[], Some(limit.encode_to_vec()));
    }

    /// Stores a limit in the three steps of the server.
    pub fn count_limit(&mut self, limit: &admin::Limit) {
        self.store_limit(&admin::Limit { is_counting: true, ..limit.clone() });
        self.fire_due();
        self.requested.clone().iter().for_each(|id| self.count_work(id, &limit.name).unwrap());
        self.deliver_all();
        self.store_limit(limit);
        self.settle();
    }

    /// Counts a run for a limit.
    pub fn count_work(&mut self, id: &str, limit: &str) -> Result<(), Rejection> {
        let count = internal::CountWork { wf_run_id: Some(run_id(id)), limit: limit.to_owned() };
        self.command(self.shard_of(id), Kind::CountWork(count)).reply.unwrap().map(drop)
    }

    /// Delivers messages and fires due timers until there are none.
    pub fn settle(&mut self) {
        self.deliver_all();
        while self.fire_due() {
            self.deliver_all();
        }
    }

    /// Flushes, and returns whether a key or value of a store contains the text.
    pub fn stores_contain(&mut self, text: &str) -> bool {
        (0..self.states.len()).for_each(|shard| self.restart(shard));
        let mut parts = self.stores.iter().flatten().flat_map(|(key, value)| [key, value]);
        parts.any(|part| part.windows(text.len()).any(|window| window == text.as_bytes()))
    }

    /// Flushes, and returns whether an index entry names the run.
    pub fn is_indexed(&mut self, id: &str) -> bool {
        let shard = self.shard_of(id);
        self.restart(shard);
        self.stores[shard].keys().any(|key| key[0] == key::TABLE_INDEX && key.ends_with(id.as_bytes()))
    }

    /// Returns value and numbers (running, starts, waiting) of each pool of a limit, sorted.
    pub fn uses(&self, limit: &str) -> Vec<(String, [i64; 3])> {
        let request = internal::LimitUseRead { limit: limit.to_owned(), count: 1000 };
        let request = Read::Limits(internal::LimitRead { kind: Some(internal::limit_read::Kind::LimitUse(request)) });
        let mut uses = Vec::new();
        for state in &self.states {
            let ReadOutcome::Done(found) = read(state, TENANT, &request, &FetchedRecords::new(), self.now_ms) else {
                unreachable!("pools are in memory")
            };
            let found = admin::ListLimitUseResponse::decode(&*found.unwrap()).unwrap();
            uses.extend(found.uses.into_iter().map(|it| (it.value, [it.running, it.starts, it.waiting])));
        }
        uses.sort();
        uses
    }

    /// Applies a command as a log entry of its own, and keeps its messages and timers.
    pub fn command(&mut self, shard: usize, kind: Kind) -> Effects {
        let command = Command { tenant: TENANT.to_owned(), kind: Some(kind) };
        let state = &mut self.states[shard];
        load_records(state, &command, |keys| Ok(keys.iter().map(|key| self.stores[shard].get(key).cloned()).collect()))
            .unwrap();
        self.seed += 1;
        let stamp = Stamp { now_ms: self.now_ms, seed: self.seed, machine_version: self.version, copy_number: 0 };
        let effects = apply(state, &stamp, &command);
        self.spans.extend(effects.spans.iter().cloned());
        let attempt = |id: &Option<pb::TaskRunId>, number| (id.clone().unwrap().task_guid, number);
        for task in effects.tasks.iter().map(|it| &it.task).filter(|task| !task.traceparent.is_empty()) {
            self.traceparents.insert(attempt(&task.task_run_id, task.attempt_number), task.traceparent.clone());
        }
        if let Some(Kind::UnclaimTask(unclaim)) = &command.kind {
            self.traceparents.remove(&attempt(&unclaim.task_run_id, unclaim.attempt_number));
        }
        for message in &effects.outbox {
            self.messages.entry((shard as u32, message.target_shard)).or_default().push_back(message.clone());
        }
        for timer in &effects.timers {
            let timer_key = (timer.due_ms, key::timer(timer.due_ms, &timer.tenant, &timer.wf_run_id));
            match timer.is_armed {
                true => self.timers[shard].insert(timer_key),
                false => self.timers[shard].remove(&timer_key),
            };
        }
        effects
    }

    /// Delivers the oldest message of a pair of shards; returns whether there was one.
    pub fn deliver_one(&mut self, pair: (u32, u32)) -> bool {
        let Some(message) = self.messages.get_mut(&pair).and_then(VecDeque::pop_front) else { return false };
        self.command(pair.1 as usize, message.command.kind.unwrap());
        let acknowledged = internal::OutboxAcknowledged { target_shard: pair.1, sequence: message.sequence };
        self.command(pair.0 as usize, Kind::OutboxAcknowledged(acknowledged));
        true
    }

    /// Delivers all messages, and those that result from them.
    pub fn deliver_all(&mut self) {
        while let Some(pair) = self.messages.iter().find(|(_, queue)| !queue.is_empty()).map(|(pair, _)| *pair) {
            self.deliver_one(pair);
        }
    }

    /// Fires all timers that are due; returns whether there was one.
    pub fn fire_due(&mut self) -> bool {
        let mut has_fired = false;
        while self.next_timer_ms().is_some_and(|due_ms| due_ms <= self.now_ms) {
            self.fire_next();
            has_fired = true;
        }
        has_fired
    }

    /// Fires the next timer, even before its time.
    pub fn fire_next(&mut self) {
        let shards = (0..self.states.len()).filter(|shard| !self.timers[*shard].is_empty());
        let shard = shards.min_by_key(|shard| self.timers[*shard].first().cloned()).unwrap();
        let (due_ms, timer) = self.timers[shard].pop_first().unwrap();
        let wf_run_id = key::parse_timer(&timer).unwrap().wf_run_id;
        let timer = internal::FireTimer { wf_run_id: Some(wf_run_id), due_ms, was_missed: false, ..Default::default() };
        self.command(shard, Kind::FireTimer(timer));
    }

    /// Returns the time of the next timer.
    pub fn next_timer_ms(&self) -> Option<i64> {
        self.timers.iter().filter_map(|timers| timers.first()).map(|(due_ms, _)| *due_ms).min()
    }

    /// Replaces a machine by one that loads its store, as after a crash right after a flush.
    pub fn restart(&mut self, shard: usize) {
        let state = &mut self.states[shard];
        for (key, value) in state.take_flush_set().writes {
            match value {
                Some(value) => self.stores[shard].insert(key, value),
                None => self.stores[shard].remove(&key),
            };
        }
        let mut loaded = State::new(state.config.clone());
        for (key, value) in &self.stores[shard] {
            if loaded.needs_table(key[0]) {
                loaded.load(key, value).unwrap();
            }
        }
        let timers = self.stores[shard].keys().filter_map(|key| Some((key::timer_due_ms(key)?, key.clone())));
        self.timers[shard] = timers.collect();
        self.states[shard] = loaded;
    }

    /// Returns whether a task waits in a queue or for a permit.
    pub fn has_tasks(&self) -> bool {
        self.states.iter().any(|state| !state.queues().is_empty() || state.permit_use().waiting > 0)
    }

    /// Flushes, and returns the number of permits and requests in the stores.
    pub fn stored_permits(&mut self) -> usize {
        (0..self.states.len()).for_each(|shard| self.restart(shard));
        self.stores.iter().flat_map(BTreeMap::keys).filter(|key| key[0] == key::TABLE_PERMIT).count()
    }

    /// Returns the shard of a run.
    pub fn shard_of(&self, id: &str) -> usize {
        placement::shard_of(TENANT, key::root_id(&run_id(id)), self.states.len())
    }

    /// Returns the status of a run; `None` = it does not exist.
    pub fn status(&self, id: &str) -> Option<pb::LhStatus> {
        self.wf_run(id).map(|wf_run| wf_run.status())
    }

    /// Returns a run; `None` = it does not exist.
    pub fn wf_run(&self, id: &str) -> Option<pb::WfRun> {
        self.read(self.shard_of(id), &Read::WfRun(run_id(id)))
    }

    /// Returns the response to a read; `None` = it was rejected.
    pub fn read<M: Message + Default>(&self, shard: usize, request: &Read) -> Option<M> {
        let mut fetched = FetchedRecords::new();
        loop {
            match read(&self.states[shard], TENANT, request, &fetched, self.now_ms) {
                ReadOutcome::Done(found) => return Some(M::decode(&*found.ok()?).unwrap()),
                ReadOutcome::Fetch(keys) => {
                    fetched.extend(keys.into_iter().map(|key| (key.clone(), self.stores[shard].get(&key).cloned())));
                }
            }
        }
    }

    /// Starts a run of `order`.
    pub fn start(&mut self, id: &str, customer: &str, urgency: i64) {
        self.try_start(id, customer, urgency).unwrap();
    }

    /// Does the same, and returns the reply.
    pub fn try_start(&mut self, id: &str, customer: &str, urgency: i64) -> Result<Reply, Rejection> {
        let inputs = [("customer", format!("str:{customer}")), ("urgency", format!("int:{urgency}"))];
        self.run_wf("order", id, inputs.map(|(name, text)| (name, language::literal(&text))))
    }

    /// Starts a run of any WfSpec.
    pub fn run_wf<'a>(
        &mut self,
        wf_spec: &str,
        id: &str,
        variables: impl IntoIterator<Item = (&'a str, pb::VariableValue)>,
    ) -> Result<Reply, Rejection> {
        self.requested.insert(id.to_owned());
        let request = pb::RunWfRequest {
            wf_spec_name: wf_spec.to_owned(),
            id: Some(id.to_owned()),
            variables: variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            ..Default::default()
        };
        let run_wf = internal::RunWf { request: Some(request), ..Default::default() };
        self.command(self.shard_of(id), Kind::RunWf(run_wf)).reply.unwrap()
    }

    /// Claims a task of a shard, if there is one.
    pub fn claim(&mut self, shard: usize, takes_oldest: bool) -> Option<ClaimedTask> {
        let claim =
            internal::ClaimTask { task_def_name: "charge".to_owned(), poll_id: 1, takes_oldest, ..Default::default() };
        self.command(shard, Kind::ClaimTask(claim)).tasks.pop().map(|dispatch| (shard, dispatch.task))
    }

    /// Reports a success.
    pub fn report(&mut self, task: &ClaimedTask) {
        assert!(self.try_report(task), "the report was refused");
    }

    /// Does the same for a task whose run may have been deleted; returns whether it exists.
    pub fn try_report(&mut self, (shard, task): &ClaimedTask) -> bool {
        let report = pb::ReportTaskRun {
            task_run_id: task.task_run_id.clone(),
            attempt_number: task.attempt_number,
            status: pb::TaskStatus::TaskSuccess as i32,
            ..Default::default()
        };
        self.command(*shard, Kind::ReportTask(report)).reply.unwrap().is_ok()
    }
}

/// Returns the id with this text, in which underscores separate parents from children.
pub fn run_id(text: &str) -> pb::WfRunId {
    key::wf_run_id(text.split('_')).unwrap()
}

/// Returns the id of the run of a task.
pub fn run_of((_, task): &ClaimedTask) -> String {
    task.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()).map(|id| id.id.clone()).unwrap()
}
