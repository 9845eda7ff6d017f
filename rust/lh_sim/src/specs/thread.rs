//! Builds random threads: chains, branches, loops, tasks, sleeps, child threads.

use std::collections::BTreeMap;

use lh_machine::pb::{self, node::Node, sleep_node::SleepLength, task_node::TaskToExecute};

use super::{COUNTER, INPUT, SpecFeatures, builders, limits, task_def};
use crate::random::Random;

/// Failures for which handlers are defined.
const FAILURES: [&str; 8] = ["any", "any", "error", "exception", "bad", "TASK_ERROR", "TIMEOUT", "USER_TASK_CANCELLED"];

/// A thread under construction. Each step is connected to the open edges.
pub struct ThreadBuilder<'a> {
    pub(super) features: SpecFeatures<'a>,
    nodes: BTreeMap<String, pb::Node>,
    /// Edges without a target, with their source nodes.
    pub(super) open: Vec<(String, pb::Edge)>,
}

impl<'a> ThreadBuilder<'a> {
    /// Creates a thread with an entrypoint.
    pub fn new(features: SpecFeatures<'a>) -> Self {
        let mut builder = Self { features, nodes: BTreeMap::new(), open: Vec::new() };
        builder.plain("entrypoint", Node::Entrypoint(pb::EntrypointNode {}));
        builder
    }

    /// Adds a node as the target of all open edges and returns its name.
    pub(super) fn add(&mut self, kind: &str, node: Node) -> String {
        let name = format!("{}-{kind}", self.nodes.len());
        for (from, mut edge) in self.open.drain(..) {
            edge.sink_node_name.clone_from(&name);
            if let Some(from) = self.nodes.get_mut(&from) {
                from.outgoing_edges.push(edge);
            }
        }
        self.nodes.insert(name.clone(), pb::Node { node: Some(node), ..Default::default() });
        name
    }

    /// Adds a node with a plain outgoing edge and returns its name.
    pub(super) fn plain(&mut self, kind: &str, node: Node) -> String {
        let name = self.add(kind, node);
        self.open = vec![(name.clone(), pb::Edge::default())];
        name
    }

    /// Adds a failure handler to a node with a probability of `percent`.
    pub(super) fn handle(&mut self, name: &str, percent: u64, random: &mut Random) {
        let Some(thread) = self.features.handler.filter(|_| random.chance(percent)) else { return };
        if let Some(node) = self.nodes.get_mut(name) {
            node.failure_handlers.push(builders::handler(random.pick::<&str>(&FAILURES), thread));
        }
    }

    /// Adds a random step, which may have several nodes.
    pub fn step(&mut self, random: &mut Random) {
        let features = self.features;
        match random.within(0..21) {
            0..5 => self.plain_step(random),
            5 => self.branch(random),
            6 => self.repeat(random),
            7..9 if features.child.is_some() => self.children(random),
            9..15 if features.has_events => self.event(random),
            15..18 if features.has_user_tasks => self.user_task(random),
            18..21 if features.child_runs > 0 => self.child_run(random),
            _ => self.plain_step(random),
        }
    }

    fn plain_step(&mut self, random: &mut Random) {
        if random.chance(70) {
            self.task(random);
        } else {
            self.sleep(random);
        }
    }

    fn task(&mut self, random: &mut Random) {
        let name = task_def(random.within(0..self.features.task_defs));
        let backoff = pb::ExponentialBackoffRetryPolicy {
            base_interval_ms: random.within(1..1_500) as i32,
            max_delay_ms: 5_000,
            multiplier: 2.0,
            ..Default::default()
        };
        let node = Node::Task(pb::TaskNode {
            task_to_execute: Some(TaskToExecute::TaskDefId(pb::TaskDefId { name })),
            timeout_seconds: random.within(2..8) as i32,
            retries: random.within(0..5) as i32,
            exponential_backoff: random.chance(50).then_some(backoff),
            variables: vec![limits::input()],
            attempt_options: Vec::new(),
        });
        let name = self.add("task", node);
        self.handle(&name, 50, random);
        self.open = vec![(name.clone(), builders::appending(builders::output_of(&name)))];
    }

    pub(super) fn sleep(&mut self, random: &mut Random) {
        let seconds = builders::literal(random.within(1..8) as i64);
        self.plain("sleep", Node::Sleep(pb::SleepNode { sleep_length: Some(SleepLength::RawSeconds(seconds)) }));
    }

    /// Adds two alternative branches that join again.
    fn branch(&mut self, random: &mut Random) {
        let fork = self.add("nop", Node::Nop(pb::NopNode {}));
        let condition = builders::less_than(INPUT, random.within(0..10) as i64);
        self.open = vec![(fork.clone(), pb::Edge { edge_condition: Some(condition), ..Default::default() })];
        self.plain_step(random);
        let mut first_branch = std::mem::take(&mut self.open);
        self.open = vec![(fork, pb::Edge::default())];
        if random.chance(50) {
            self.plain_step(random);
        }
        self.open.append(&mut first_branch);
        self.plain("nop", Node::Nop(pb::NopNode {}));
    }

    /// Adds a loop around a task or an event. All loops share the counter, so that only the first one repeats.
    fn repeat(&mut self, random: &mut Random) {
        let head = self.add("nop", Node::Nop(pb::NopNode {}));
        let condition = builders::less_than(COUNTER, random.within(1..6) as i64);
        let mutations = vec![builders::mutation(COUNTER, pb::VariableMutationType::Add, builders::literal(1))];
        let again = pb::Edge { edge_condition: Some(condition), variable_mutations: mutations, ..Default::default() };
        self.open = vec![(head.clone(), again)];
        if self.features.has_events && random.chance(50) {
            self.event(random);
        } else {
            self.task(random);
        }
        for (from, mut edge) in std::mem::take(&mut self.open) {
            edge.sink_node_name.clone_from(&head);
            if let Some(from) = self.nodes.get_mut(&from) {
                from.outgoing_edges.push(edge);
            }
        }
        self.open = vec![(head, pb::Edge::default())];
    }

    /// Starts one or two child threads, adds another step in some cases, and mostly waits for the children.
    fn children(&mut self, random: &mut Random) {
        use pb::wait_for_threads_node::{ThreadToWaitFor, ThreadsToWaitFor, ThreadsToWaitForOneOf};
        let Some(child) = self.features.child else { return };
        let mut threads = Vec::new();
        for _ in 0..random.within(1..3) {
            let start = pb::StartThreadNode { thread_spec_name: child.to_owned(), variables: BTreeMap::new() };
            let started = self.plain("start", Node::StartThread(start));
            threads.push(ThreadToWaitFor { thread_run_number: Some(builders::output_of(&started)) });
        }
        if random.chance(40) {
            self.plain_step(random);
        }
        // Without this node the thread waits for its children at its EXIT.
        if random.chance(80) {
            use pb::WaitForThreadsStrategy::{WaitForAll, WaitForAny, WaitForFirst};
            let each = self.features.handler.filter(|_| random.chance(40));
            let wait = pb::WaitForThreadsNode {
                threads_to_wait_for: Some(ThreadsToWaitForOneOf::Threads(ThreadsToWaitFor { threads })),
                per_thread_failure_handlers: each
                    .map(|thread| builders::handler(random.pick::<&str>(&FAILURES), thread))
                    .into_iter()
                    .collect(),
                strategy: *random.pick(&[WaitForAll, WaitForAll, WaitForFirst, WaitForAny]) as i32,
            };
            let name = self.plain("wait", Node::WaitForThreads(wait));
            self.handle(&name, 40, random);
        }
    }

    /// Adds the EXIT node, which fails in some cases, and returns the thread.
    pub fn finish(self, random: &mut Random) -> pb::ThreadSpec {
        let fails = random.chance(12);
        let failure = pb::FailureDef { failure_name: "bad".to_owned(), message: "it is".to_owned(), content: None };
        self.exit(fails.then_some(pb::exit_node::Result::FailureDef(failure)))
    }

    /// Adds an EXIT node with this result and returns the thread.
    pub(super) fn exit(mut self, result: Option<pb::exit_node::Result>) -> pb::ThreadSpec {
        self.add("exit", Node::Exit(pb::ExitNode { result }));
        pb::ThreadSpec { nodes: self.nodes, ..Default::default() }
    }
}
