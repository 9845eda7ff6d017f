//! Holds the shards and the model of one seed, and passes every command through both.

use std::collections::BTreeMap;

use lh_machine::{
    Effects, Rejection, Reply, admin,
    internal::command::Kind,
    key::{self, MetaKind},
    pb,
};
use prost::Message;

use super::{
    client::Client,
    compile::{self, TASK_INPUTS},
    keys::KeyKind,
    limit_changes::WorkCount,
    model::{Checked, Model, Violation, Workflows},
    program::ProgramGenerator,
    starts::KeyedStart,
};
use crate::{
    limits::shards::Shards,
    properties::random::Random,
    scripted::{language, user_tasks},
};

/// The TaskDefs: with a visible result, with a masked one, and the reminder of user tasks.
pub const TASK_DEFS: [&str; 3] = ["work", "secret", "remind"];

/// Number of versions of the workflow `order`.
pub const VERSIONS: usize = 3;

/// How often each operation had each outcome.
pub type Counts = BTreeMap<(&'static str, bool), usize>;

/// Returns three versions of `order`, which runs `part`, which runs `leaf`.
pub fn workflows(random: &mut Random, key_kind: KeyKind) -> Workflows {
    let mut generator = ProgramGenerator { random, last_id: 0 };
    let compile =
        |program: &_, name, revision, child| compile::compile(program, name, revision, child, &key_kind.definition());
    let mut program = generator.program(5, true);
    let mut versions = vec![compile(&program, "order", 0, "part")];
    for revision in 1..VERSIONS as i32 {
        program = generator.next_version(&program);
        versions.push(compile(&program, "order", revision, "part"));
    }
    let part = compile(&generator.program(2, true), "part", 0, "leaf");
    let leaf = compile(&generator.program(2, false), "leaf", 0, "");
    [("order", versions), ("part", vec![part]), ("leaf", vec![leaf])].into()
}

/// The state of one seed.
pub struct Scenario<'a> {
    pub shards: Shards,
    pub model: Model<'a>,
    pub random: Random,
    pub key_kind: KeyKind,
    /// Whether most attempts fail, so that there are runs to rescue.
    pub is_fragile: bool,
    pub counts: Counts,
    /// Whether each command is printed.
    pub is_traced: bool,
    /// The limit whose work the server is counting.
    pub count: Option<WorkCount>,
    pub keyed_starts: Vec<KeyedStart>,
    last_number: i64,
}

impl<'a> Scenario<'a> {
    /// Creates shards with all definitions.
    pub fn new(workflows: &'a Workflows, mut random: Random, key_kind: KeyKind, is_traced: bool) -> Self {
        let mut shards = Shards::new(1 + random.below(2));
        let mut define = |kind, name: &str, numbers: &[i32], value| shards.define(kind, name, numbers, Some(value));
        for (name, returns) in [("work", "returns=INT"), ("secret", "returns=INT*")] {
            let mut task_def = language::task_def(&[&[name][..], &TASK_INPUTS, &[returns]].concat());
            task_def.input_vars[1].type_def = Some(key_kind.definition());
            define(MetaKind::TaskDef, name, &[], task_def.encode_to_vec());
        }
        define(MetaKind::TaskDef, "remind", &[], language::task_def(&["remind"]).encode_to_vec());
        for name in ["go", "interrupt"] {
            define(MetaKind::ExternalEventDef, name, &[], language::event_def(&[name]).encode_to_vec());
        }
        define(MetaKind::WorkflowEventDef, "done", &[], language::workflow_event_def(&["done"]).encode_to_vec());
        let form = user_tasks::user_task_def(&["-", "0", "note:INT"]);
        define(
            MetaKind::UserTaskDef,
            "form",
            &[0],
            pb::UserTaskDef { name: "form".to_owned(), ..form }.encode_to_vec(),
        );
        // `Shards` has an `order` of its own.
        shards.define(MetaKind::WfSpec, "order", &[0, 0], None);
        let mut define = |kind, name: &str, numbers: &[i32], value| shards.define(kind, name, numbers, Some(value));
        for (name, versions) in workflows {
            for (revision, version) in versions.iter().enumerate() {
                define(MetaKind::WfSpec, name, &[0, revision as i32], version.wf_spec.encode_to_vec());
            }
        }
        for (revision, pair) in workflows["order"].windows(2).enumerate() {
            let name = format!("from-{revision}");
            define(MetaKind::MigrationPlan, &name, &[], compile::plan(&name, &pair[0], &pair[1]).encode_to_vec());
        }
        let mut model = Model::new(workflows);
        model.has_priorities = random.one_in(3);
        if model.has_priorities {
            let (name, task, priority_by) = ("urgency".to_owned(), "work".to_owned(), "priority".to_owned());
            shards.store_limit(&admin::Limit { name, task, priority_by, ..Default::default() });
        }
        let is_fragile = random.one_in(3);
        Self {
            shards,
            model,
            random,
            key_kind,
            is_fragile,
            counts: Counts::new(),
            is_traced,
            count: None,
            keyed_starts: Vec::new(),
            last_number: 1_000,
        }
    }

    pub fn client(&self) -> Client<'_> {
        Client(&self.shards)
    }

    /// Returns a number that no other value of the scenario has.
    pub fn fresh_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    pub fn trace(&self, text: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>8} {}", self.shards.now_ms, text());
        }
    }

    /// Applies a command about a run. The caller records an accepted one in the model, then calls `observe`.
    pub fn command(&mut self, operation: &'static str, id: &pb::WfRunId, kind: Kind) -> Result<Reply, Rejection> {
        self.trace(|| format!("{operation} {}", brief(&kind)));
        let Effects { reply, .. } = self.shards.command(self.shards.shard_of(key::root_id(id)), kind);
        let reply = reply.unwrap();
        self.trace(|| {
            reply.as_ref().map_or_else(|error| format!("  rejected: {}", error.message), |_| "  ok".to_owned())
        });
        *self.counts.entry((operation, reply.is_ok())).or_default() += 1;
        reply
    }

    /// Lets the model read and check all runs.
    pub fn observe(&mut self) -> Checked {
        self.model.observe(Client(&self.shards))
    }

    /// Delivers one message between shards, or fires one timer that is due; returns whether there was one.
    pub fn deliver(&mut self) -> Result<bool, Violation> {
        let pairs = self.shards.messages.iter().filter(|(_, queue)| !queue.is_empty());
        let pairs: Vec<(u32, u32)> = pairs.map(|(pair, _)| *pair).collect();
        if self.shards.next_timer_ms().is_some_and(|due_ms| due_ms <= self.shards.now_ms) {
            self.trace(|| "timer".to_owned());
            self.shards.fire_next();
        } else if pairs.is_empty() {
            return Ok(false);
        } else {
            let pair = self.random.pick(&pairs);
            self.trace(|| format!("message {}", brief(&self.shards.messages[&pair][0].command.kind)));
            self.shards.deliver_one(pair);
        }
        self.observe().map(|()| true)
    }

    /// Delivers all messages, and checks what must hold then.
    pub fn settle(&mut self) -> Checked {
        while self.deliver()? {}
        self.model.check_timeouts(self.shards.now_ms)?;
        if self.count.is_some() { Ok(()) } else { self.model.check_waiting_runs(self.shards.now_ms) }
    }

    /// Moves the clock from timer to timer.
    pub fn pass_time(&mut self, ms: i64) -> Checked {
        let end_ms = self.shards.now_ms + ms;
        self.settle()?;
        while self.shards.now_ms < end_ms {
            self.shards.now_ms = self.shards.next_timer_ms().map_or(end_ms, |due_ms| due_ms.min(end_ms));
            self.observe()?;
            self.settle()?;
        }
        Ok(())
    }
}

/// Prints a message without its empty fields.
pub fn brief(message: &impl std::fmt::Debug) -> String {
    let noise = ["Some(", "WfRunId { id: ", ", parent_wf_run_id: None }", "VariableValue { value: ", ")", "\""];
    noise.iter().fold(format!("{message:?}"), |text, noise| text.replace(noise, ""))
}
