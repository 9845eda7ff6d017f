//! Executes a script from one wait to the next: applies the outcomes of a request, and collects the steps.
//!
//! This file checks and applies what the server has sent. `branches` runs the instructions, and `state` has what a run
//! stores in between.

mod branches;
mod state;

use std::collections::BTreeMap;

use lh_proto::{
    admin::{
        ActivationFailure, ActivationRequest, ActivationResult, ActivationVariable, BranchStep, MigrationRequest,
        MigrationResult, OperationOutcome, operation_outcome::Kind,
    },
    littlehorse::{self as pb, node::Node, variable_value::Value},
};
use prost::Message;

pub(crate) use self::state::RunState;
use self::state::{Branch, Exception, MAIN_BRANCH, RaisedFailure, Wait};
use crate::{
    ProtocolError,
    definitions::{self, INPUT, RAISE_NODE, RETURN_NODE, START_NODE, TRAIL, to_value},
    rows::{self, RowStyle},
    script::{self, OperationKind, Script},
};

/// One activation in progress.
pub(crate) struct Execution<'a> {
    script: &'a Script,
    request: &'a ActivationRequest,
    state: RunState,
    steps: Vec<BranchStep>,
    /// `None` while the workflow function runs, `Some(None)` once it has returned, and else what it has raised.
    ending: Option<Option<Exception>>,
}

impl<'a> Execution<'a> {
    /// Returns the result of an activation that continues from a state.
    pub(crate) fn activate(
        script: &'a Script,
        request: &'a ActivationRequest,
        state: RunState,
        style: RowStyle,
    ) -> Result<ActivationResult, ProtocolError> {
        let mut execution = Self { script, request, state, steps: Vec::new(), ending: None };
        request.variables.iter().try_for_each(|variable| execution.bind(variable))?;
        if let Some(migration) = &request.migration {
            return execution.migrate(migration);
        }
        if let Some(outcome) = request.outcomes.iter().find(|outcome| outcome.follows_shortcuts) {
            execution.follow_shortcuts(outcome)?;
        }
        execution.deliver_all()?;
        Ok(execution.into_result(style))
    }

    fn bind(&mut self, variable: &ActivationVariable) -> Result<(), ProtocolError> {
        let unreadable = || ProtocolError(format!("the variable cannot be read: {variable:?}"));
        match (variable.name.as_str(), variable.value.as_ref().and_then(|value| value.value.as_ref())) {
            (INPUT, Some(Value::Int(input))) => self.state.input = *input,
            (TRAIL, Some(Value::JsonArr(trail))) => {
                self.state.trail = serde_json::from_str(trail).map_err(|_| unreadable())?;
            }
            (INPUT | TRAIL, _) => return Err(unreadable()),
            _ => {}
        }
        Ok(())
    }

    /// Moves the workflow function to the task that shortcuts have reached (03/E-1132).
    fn follow_shortcuts(&mut self, outcome: &OperationOutcome) -> Result<(), ProtocolError> {
        let main = self.state.branches.get(&MAIN_BRANCH);
        let from = main.map_or(0, |main| main.place);
        let is_reachable = |place: &usize| *place >= from && (from..=*place).all(|at| self.script.is_plain_task(at));
        let place = script::place_of(&outcome.node_name).filter(is_reachable);
        let place = place.ok_or_else(|| ProtocolError(format!("no shortcut leads from {from} to {outcome:?}")))?;
        let main = Branch { place, wait: Wait::Operation(outcome.operation), ..Branch::default() };
        self.state.branches.insert(MAIN_BRANCH, main);
        Ok(())
    }

    fn deliver_all(&mut self) -> Result<(), ProtocolError> {
        let outcomes = &self.request.outcomes;
        if self.state.branches.is_empty() {
            self.state.branches.insert(MAIN_BRANCH, Branch::default());
            if outcomes.iter().any(|outcome| outcome.kind() == Kind::RunCancelled) {
                self.raise(MAIN_BRANCH, Exception::Cancellation);
            } else {
                self.run(MAIN_BRANCH);
            }
        } else if outcomes.iter().any(|outcome| outcome.node_name == START_NODE) {
            return Err(ProtocolError("the run starts a second time".to_owned()));
        }
        for outcome in outcomes.iter().filter(|outcome| outcome.node_name != START_NODE) {
            // After a failure, a rescue delivers the others again.
            if self.ending.is_none() {
                self.deliver(outcome)?;
            }
        }
        Ok(())
    }

    fn deliver(&mut self, outcome: &OperationOutcome) -> Result<(), ProtocolError> {
        if outcome.kind() == Kind::RunCancelled {
            self.cancel(MAIN_BRANCH);
            return Ok(());
        }
        if self.state.left_operations.remove(&outcome.operation) {
            return Ok(());
        }
        let place = self.place_of_awaited(outcome)?;
        match outcome.kind() {
            Kind::Failed => self.raise(outcome.branch, Exception::Failure(failure_of(outcome)?)),
            Kind::Cancelled => self.raise_cancellation(outcome.branch),
            Kind::Outdated => self.run(outcome.branch),
            Kind::Finished | Kind::Skipped | Kind::RunCancelled => {
                if outcome.kind() == Kind::Finished && self.script.operation_at(place) == Some(OperationKind::Task) {
                    self.state.trail.push(text_of(outcome)?.to_owned());
                }
                self.continue_at(outcome.branch, place + 1);
            }
        }
        Ok(())
    }

    /// Returns the place at which a branch waits for this outcome.
    fn place_of_awaited(&self, outcome: &OperationOutcome) -> Result<usize, ProtocolError> {
        let branch = self.state.branches.get(&outcome.branch);
        let is_awaiting = |branch: &&Branch| {
            let names = [self.script.node_name(branch.place), self.script.awaited_node_name(branch.place)];
            branch.wait == Wait::Operation(outcome.operation)
                && names.iter().flatten().any(|name| *name == outcome.node_name)
        };
        let unexpected = || ProtocolError(format!("nothing waits for {outcome:?}; its branch is {branch:?}"));
        branch.filter(is_awaiting).map(|branch| branch.place).ok_or_else(unexpected)
    }

    /// Moves the run to a revision with the same text (03/E-1156). It refuses a replay (03/E-3001).
    fn migrate(mut self, migration: &MigrationRequest) -> Result<ActivationResult, ProtocolError> {
        if migration.replay.is_some() {
            let mut result = ActivationResult::default();
            let replay = result.migration.get_or_insert_default().replay.get_or_insert_default();
            replay.report.get_or_insert_default().refusal = "A script cannot be replayed.".to_owned();
            return Ok(result);
        }
        let mut operation = 0;
        if let Some(shortcut) = &migration.shortcut {
            operation = self.state.new_operation();
            self.follow_shortcuts(&OperationOutcome { operation, ..shortcut.clone() })?;
        }
        let destination = Script::of_header(&migration.header);
        let mut nodes = BTreeMap::from([(START_NODE.to_owned(), START_NODE.to_owned())]);
        for place in 0..self.script.instructions.len() {
            nodes.extend(self.script.node_name(place).zip(destination.node_name(place)));
            nodes.extend(self.script.awaited_node_name(place).zip(destination.awaited_node_name(place)));
        }
        Ok(ActivationResult {
            change: Some(rows::write(self.state, &[], RowStyle::default())),
            migration: Some(MigrationResult { nodes, operation, ..Default::default() }),
            ..Default::default()
        })
    }

    fn into_result(mut self, style: RowStyle) -> ActivationResult {
        let trail = Value::JsonArr(serde_json::to_string(&self.state.trail).expect("texts are JSON"));
        let variable =
            ActivationVariable { name: TRAIL.to_owned(), value: Some(to_value(trail.clone())), ..Default::default() };
        let result = ActivationResult { variables: vec![variable], ..Default::default() };
        match self.ending.take() {
            Some(Some(Exception::Failure(failure))) if failure.is_error() => {
                let failure = ActivationFailure {
                    arguments: encode(definitions::raising(failure.to_json())),
                    operations: vec![failure.operation],
                    has_rivals: failure.has_rivals,
                    ..Default::default()
                };
                return ActivationResult { failure: Some(failure), ..result };
            }
            Some(Some(exception)) => {
                self.add_step(MAIN_BRANCH, RAISE_NODE, Some(definitions::raising(exception.to_json())))
            }
            Some(None) => {
                self.add_step(MAIN_BRANCH, RETURN_NODE, Some(definitions::returning(definitions::literal(trail))));
            }
            None => return self.into_waiting_result(result, style),
        }
        ActivationResult { steps: self.steps, ..result }
    }

    fn into_waiting_result(mut self, result: ActivationResult, style: RowStyle) -> ActivationResult {
        // These threads have left the nodes at which their branches wait for others.
        for branch in [self.request.branch].into_iter().chain(self.request.is_rescued.then_some(MAIN_BRANCH)) {
            if self.steps.iter().all(|step| step.branch != branch) {
                self.show_join(branch);
            }
        }
        let main = &self.state.branches[&MAIN_BRANCH];
        let is_at_plain_task = self.script.is_plain_task(main.place);
        let has_just_entered =
            self.steps.last().is_some_and(|step| step.branch == MAIN_BRANCH && !step.node_name.is_empty());
        ActivationResult {
            allows_shortcuts: is_at_plain_task && has_just_entered,
            needs_cleanup: !is_at_plain_task,
            steps: self.steps,
            change: Some(rows::write(self.state, &self.request.state, style)),
            ..result
        }
    }

    /// Adds a step to a node without an outcome.
    fn add_step(&mut self, branch: u64, node_name: &str, arguments: Option<Node>) {
        let arguments = arguments.map(encode).unwrap_or_default();
        self.steps.push(BranchStep { branch, node_name: node_name.to_owned(), arguments, ..Default::default() });
    }
}

fn encode(node: Node) -> Vec<u8> {
    pb::Node { node: Some(node), ..Default::default() }.encode_to_vec()
}

/// Returns the text or the JSON object in an outcome.
fn text_of(outcome: &OperationOutcome) -> Result<&str, ProtocolError> {
    match outcome.value.as_ref().and_then(|value| value.value.as_ref()) {
        Some(Value::Str(text) | Value::JsonObj(text)) => Ok(text),
        _ => Err(ProtocolError(format!("the outcome has lost its value: {outcome:?}"))),
    }
}

fn failure_of(outcome: &OperationOutcome) -> Result<RaisedFailure, ProtocolError> {
    let object: serde_json::Value = serde_json::from_str(text_of(outcome)?).unwrap_or_default();
    let name = object["name"].as_str().ok_or_else(|| ProtocolError(format!("the failure has no name: {outcome:?}")))?;
    Ok(RaisedFailure {
        name: name.to_owned(),
        operation: outcome.operation,
        node_name: outcome.node_name.clone(),
        thread: outcome.thread_run_number,
        position: outcome.position,
        has_rivals: false,
    })
}
