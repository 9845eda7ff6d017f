//! Checks a history against the rules that docs/contributing/simulator.md lists. The result depends on its lines only.
//!
//! [`check`] indexes the lines once (`HistoryIndex`), and gives that index to one module per subject:
//!
//! * Runs: `starts` (I1-I3), `deletions` (I1, I10), `searches` (I18), and `states` with `edges` (I13, and times).
//! * Tasks: `tasks` (I4, I7, I9, I26), `heartbeats` (I25), `late_reports` (I28), `outages` (I29) and `limits` (I23).
//! * What runs wait for: `events` (I15), `timers` (I10, I11) and `user_tasks`.
//! * `threads` checks handlers, children and stopped runs, and `scripts` checks resumable workflows (I27).
//! * `liveness` checks that everything finishes.
//!
//! Calls about one run take effect in the order in which they were sent, or never.

mod deletions;
mod edges;
mod events;
mod heartbeats;
mod late_reports;
mod limits;
mod liveness;
mod outages;
mod scripts;
mod searches;
mod starts;
mod states;
mod tasks;
mod threads;
mod timers;
mod user_tasks;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Bound,
};

use crate::history::{Action, AttemptView, CallOutcome, HistoryEvent, HistoryRecord, RunView, TaskView};

/// An observation that breaks a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The rule, as docs/contributing/simulator.md names it.
    pub rule: &'static str,
    /// Description of the observation, with ids.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.rule, self.text)
    }
}

/// Amount of work and faults in a history. A history in which hardly anything happened proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Number of acknowledged calls.
    pub acknowledged: usize,
    /// Number of calls whose outcome is unknown.
    pub unknown: usize,
    /// Number of delivered attempts.
    pub delivered: usize,
    /// Number of the results in the trails of completed runs.
    pub results: usize,
    /// Number of activations that the server has taken with the report of a task.
    pub early_activations: usize,
    /// Number of the late results that later attempts have adopted.
    pub late_results: usize,
    /// Number of servers that ended.
    pub server_exits: usize,
    /// Number of other faults and of membership changes.
    pub disturbances: usize,
}

/// The result of one read of a run, with its position in the history.
struct Observation<'h> {
    /// Line of the read.
    line: usize,
    /// Number of lines before the read was sent.
    lines_before_read: usize,
    wall_ms: i64,
    view: Option<&'h RunView>,
    leftovers: &'h [String],
}

/// An operator's action on a run.
struct OperatorAction {
    /// Line at which the call was sent.
    line: usize,
    call: u64,
    thread: i32,
    action: Action,
}

/// A history with indexes.
struct HistoryIndex<'h> {
    lines: &'h [HistoryRecord],
    observations: BTreeMap<&'h str, Vec<Observation<'h>>>,
    operations: BTreeMap<&'h str, Vec<OperatorAction>>,
    /// WfSpecs of runs that clients started.
    specs: BTreeMap<&'h str, &'h str>,
    /// Time after which finished runs of a WfSpec are deleted.
    retention_ms: BTreeMap<&'h str, i64>,
    /// Outcomes by call, with their lines.
    outcomes: BTreeMap<u64, (usize, CallOutcome)>,
    /// Workers whose attempts have a heartbeat timeout.
    sessions: BTreeSet<&'h str>,
    /// The line at which a worker of each run first lost contact.
    silences: BTreeMap<&'h str, usize>,
    /// Wall time at which the simulation had finished.
    finished_ms: Option<i64>,
}

/// Two consecutive views of a run.
struct ViewChange<'h> {
    run: &'h str,
    before: &'h RunView,
    now: &'h RunView,
    /// The line at which `now` was observed.
    line: usize,
}

impl<'h> HistoryIndex<'h> {
    fn new(lines: &'h [HistoryRecord]) -> Self {
        let mut index = Self {
            lines,
            observations: BTreeMap::new(),
            operations: BTreeMap::new(),
            specs: BTreeMap::new(),
            retention_ms: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            sessions: BTreeSet::new(),
            silences: BTreeMap::new(),
            finished_ms: None,
        };
        for (at, line) in lines.iter().enumerate() {
            match &line.event {
                HistoryEvent::Seen { run, asked, view, left } => {
                    index.observations.entry(run).or_default().push(Observation {
                        line: at,
                        lines_before_read: *asked,
                        wall_ms: line.wall_ms,
                        view: view.as_deref(),
                        leftovers: left,
                    })
                }
                HistoryEvent::Operate { call, run, thread, action } => {
                    let operation = OperatorAction { line: at, call: *call, thread: *thread, action: *action };
                    index.operations.entry(run).or_default().push(operation);
                }
                HistoryEvent::Start { run, spec, .. } => {
                    index.specs.insert(run, spec);
                }
                HistoryEvent::Define { spec, retention_ms: Some(retention_ms), .. } => {
                    index.retention_ms.insert(spec, *retention_ms);
                }
                HistoryEvent::Answered { call, outcome } => {
                    index.outcomes.insert(*call, (at, *outcome));
                }
                HistoryEvent::Session { worker } => {
                    index.sessions.insert(worker);
                }
                HistoryEvent::Silent { run } => {
                    index.silences.entry(run).or_insert(at);
                }
                HistoryEvent::Over => index.finished_ms = Some(line.wall_ms),
                _ => {}
            }
        }
        index
    }

    /// Returns whether an attempt with a heartbeat timeout has timed out before its overall timeout.
    fn has_missed_heartbeats(&self, task: &TaskView, attempt: &AttemptView) -> bool {
        let is_early = attempt.start_ms.zip(attempt.end_ms).is_some_and(|(start, end)| end < start + task.timeout_ms);
        attempt.status == "TASK_TIMEOUT" && is_early && self.sessions.contains(attempt.worker.as_str())
    }

    /// Returns the actions of operators on a run.
    fn operations(&self, run: &str) -> &[OperatorAction] {
        self.operations.get(run).map_or(&[], Vec::as_slice)
    }

    /// Returns whether a rescue of this run or of one below it was sent before `line`. Rescuing a child rescues its
    /// parents.
    fn is_rescued_by_operator(&self, run: &str, line: usize) -> bool {
        self.operations_of_tree(run).any(|operation| operation.action == Action::Rescue && operation.line < line)
    }

    /// Returns whether an operator or a late report may have rescued a run before `line`.
    fn is_rescued(&self, run: &str, line: usize) -> bool {
        self.is_rescued_by_operator(run, line) || self.has_silence(run, line) || self.is_rescued_from_above(run, line)
    }

    /// Returns whether a scripted workflow above this run was rescued, which includes its failed children (03/E-1202).
    fn is_rescued_from_above(&self, run: &str, line: usize) -> bool {
        let is_scripted = |above: &str| {
            self.observations.get(above).into_iter().flatten().filter_map(|it| it.view).any(scripts::is_scripted)
        };
        let mut ancestors = run.match_indices('_').map(|(end, _)| &run[..end]);
        ancestors.any(|above| self.is_rescued_by_operator(above, line) && is_scripted(above))
    }

    /// Returns whether a worker of this run or of one below it has lost contact before `line`.
    fn has_silence(&self, run: &str, line: usize) -> bool {
        self.silences.iter().any(|(name, at)| *at < line && is_of_tree(name, run))
    }

    /// Returns the actions of operators on a run and those below it.
    fn operations_of_tree<'a>(&'a self, run: &'a str) -> impl Iterator<Item = &'a OperatorAction> {
        let from = self.operations.range::<str, _>((Bound::Included(run), Bound::Unbounded));
        let near = from.take_while(move |(name, _)| name.starts_with(run));
        near.filter(move |(name, _)| is_of_tree(name, run)).flat_map(|(_, operations)| operations)
    }

    /// Returns the line at which a call was acknowledged: this call or an earlier one has taken effect.
    fn acknowledged(&self, call: u64) -> Option<usize> {
        self.outcomes
            .get(&call)
            .filter(|(_, actual)| matches!(actual, CallOutcome::Ok | CallOutcome::Exists))
            .map(|(line, _)| *line)
    }

    /// Returns the line at which a call had finished, or `usize::MAX` if it never did.
    fn finished_at(&self, call: u64) -> usize {
        self.outcomes.get(&call).map_or(usize::MAX, |(line, _)| *line)
    }

    /// Returns whether the response says that the call was not executed.
    fn is_refused(&self, call: u64) -> bool {
        matches!(self.outcomes.get(&call), Some((_, CallOutcome::Refused | CallOutcome::NotFound)))
    }

    /// Returns the line at which this call ended with `outcome`, if it did.
    fn answered(&self, call: u64, outcome: CallOutcome) -> Option<usize> {
        self.outcomes.get(&call).filter(|(_, actual)| *actual == outcome).map(|(line, _)| *line)
    }

    /// Returns the last view of each run that existed at its last read.
    fn last_views(&self) -> impl Iterator<Item = (&'h str, &'h RunView)> {
        self.observations.iter().filter_map(|(run, observations)| Some((*run, observations.last()?.view?)))
    }

    /// Returns every view of each run with the one before it: the last one that had been observed when the read was
    /// sent.
    fn consecutive_views(&self) -> impl Iterator<Item = ViewChange<'h>> {
        self.observations.iter().flat_map(|(run, observations)| {
            observations.iter().filter_map(|observation| {
                let earlier =
                    &observations[..observations.partition_point(|other| other.line < observation.lines_before_read)];
                let before = earlier.iter().rev().find_map(|other| other.view)?;
                Some(ViewChange { run, before, now: observation.view?, line: observation.line })
            })
        })
    }
}

/// Returns whether `name` is the run or one below it.
fn is_of_tree(name: &str, run: &str) -> bool {
    name.strip_prefix(run).is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
}

/// Returns all violations in this history.
pub fn check(lines: &[HistoryRecord]) -> Vec<Violation> {
    let index = HistoryIndex::new(lines);
    let mut violations = Vec::new();
    starts::check(&index, &mut violations);
    searches::check(&index, &mut violations);
    deletions::check(&index, &mut violations);
    tasks::check(&index, &mut violations);
    heartbeats::check(&index, &mut violations);
    scripts::check(&index, &mut violations);
    late_reports::check(&index, &mut violations);
    outages::check(&index, &mut violations);
    limits::check(&index, &mut violations);
    states::check(&index, &mut violations);
    threads::check(&index, &mut violations);
    events::check(&index, &mut violations);
    user_tasks::check(&index, &mut violations);
    timers::check(&index, &mut violations);
    liveness::check(&index, &mut violations);
    violations
}

/// Returns the runs that were deleted and not started again.
pub fn deleted(lines: &[HistoryRecord]) -> Vec<String> {
    deletions::deleted(&HistoryIndex::new(lines)).into_keys().map(str::to_owned).collect()
}

/// Returns the coverage of a history.
pub fn coverage(lines: &[HistoryRecord]) -> Coverage {
    let index = HistoryIndex::new(lines);
    let completed = index.last_views().filter(|(_, view)| view.status == "COMPLETED");
    let results = completed.filter_map(|(_, view)| view.trail.as_ref()).map(Vec::len).sum();
    let mut coverage = Coverage { results, early_activations: scripts::count_early(&index), ..Coverage::default() };
    coverage.late_results = index.last_views().flat_map(|(_, view)| late_reports::adoptions(view)).count();
    for line in lines {
        match &line.event {
            HistoryEvent::Answered { outcome, .. } => match outcome {
                CallOutcome::Ok => coverage.acknowledged += 1,
                CallOutcome::Unknown => coverage.unknown += 1,
                CallOutcome::Exists | CallOutcome::NotFound | CallOutcome::Refused => {}
            },
            HistoryEvent::Delivered { .. } => coverage.delivered += 1,
            HistoryEvent::Ended { .. } => coverage.server_exits += 1,
            HistoryEvent::Disturbed { .. } => coverage.disturbances += 1,
            _ => {}
        }
    }
    coverage
}
