//! Generates workflows as trees of steps, and later versions of them. A step keeps its id in every version.

use crate::properties::random::Random;

/// Identifies a step in all versions of its workflow.
pub type StepId = i64;

/// A statement of a workflow.
#[derive(Clone, Debug)]
pub struct Step {
    pub id: StepId,
    pub action: Action,
    /// Whether a handler catches every failure of the step.
    pub has_handler: bool,
}

/// What a step does.
#[derive(Clone, Debug)]
pub enum Action {
    /// `earlier` is a task of the same thread whose result is an input.
    Task {
        retries: usize,
        has_backoff: bool,
        is_masked: bool,
        earlier: Option<StepId>,
    },
    Sleep {
        seconds: i64,
    },
    Event {
        timeout_seconds: Option<i64>,
    },
    Form {
        has_reminder: bool,
    },
    Condition,
    Throw,
    /// Starts two threads and waits for them.
    Fork {
        branches: [Vec<Step>; 2],
        strategy: &'static str,
        handles_each: bool,
    },
    /// Starts a thread for each element of a list, and waits for them.
    ForEach {
        body: Vec<Step>,
        strategy: &'static str,
    },
    Child {
        is_awaited: bool,
    },
    /// Executes its body unless the input `skip` is true.
    If {
        body: Vec<Step>,
    },
    Twice {
        body: Vec<Step>,
    },
}

/// One version of a workflow.
#[derive(Clone, Debug)]
pub struct Program {
    pub steps: Vec<Step>,
    /// The thread that handles failures.
    pub handler: Vec<Step>,
    /// The thread that handles the event `interrupt`.
    pub interrupt: Vec<Step>,
}

/// Creates steps with ids of their own.
pub struct ProgramGenerator<'a> {
    pub random: &'a mut Random,
    pub last_id: StepId,
}

impl ProgramGenerator<'_> {
    /// Returns a workflow with about this many steps at its top level.
    pub fn program(&mut self, steps_max: usize, has_children: bool) -> Program {
        let mut steps = self.block(steps_max, 2, has_children);
        if has_children && self.random.one_in(5) {
            steps.insert(0, self.with_id(Action::Child { is_awaited: true }));
        }
        self.link_results(&mut steps, &mut Vec::new());
        let [handler, interrupt] = [(); 2].map(|()| vec![Step { has_handler: false, ..self.simple_step() }]);
        Program { steps, handler, interrupt }
    }

    /// Returns the next version.
    pub fn next_version(&mut self, old: &Program) -> Program {
        let mut new = old.clone();
        for _ in 0..=self.random.below(2) {
            self.edit(&mut new.steps);
        }
        self.link_results(&mut new.steps, &mut Vec::new());
        new
    }

    fn block(&mut self, steps_max: usize, depth: usize, has_children: bool) -> Vec<Step> {
        (0..=self.random.below(steps_max)).map(|_| self.step(depth, has_children)).collect()
    }

    fn step(&mut self, depth: usize, has_children: bool) -> Step {
        if depth == 0 || !self.random.one_in(3) {
            return self.simple_step();
        }
        let strategy = self.random.pick(&["ALL", "FIRST", "FIRST", "ANY"]);
        let action = match self.random.below(if has_children { 8 } else { 5 }) {
            0 | 1 => {
                let branches = [(); 2].map(|()| self.block(2, depth - 1, has_children));
                Action::Fork { branches, strategy, handles_each: self.random.one_in(4) }
            }
            2 => Action::ForEach { body: self.block(2, 0, false), strategy },
            3 => Action::If { body: self.block(2, depth - 1, has_children) },
            4 => Action::Twice { body: self.block(2, 0, false) },
            _ => Action::Child { is_awaited: !self.random.one_in(4) },
        };
        self.with_id(action)
    }

    fn simple_step(&mut self) -> Step {
        let random = &mut *self.random;
        let action = match random.below(12) {
            0 | 1 => Action::Sleep { seconds: random.pick(&[5, 30, 100]) },
            2 => Action::Event { timeout_seconds: random.pick(&[None, Some(40)]) },
            3 | 4 => Action::Form { has_reminder: random.one_in(2) },
            5 => random.pick(&[Action::Condition, Action::Throw]),
            _ => Action::Task {
                retries: random.pick(&[0, 0, 1, 2]),
                has_backoff: random.one_in(2),
                is_masked: random.one_in(4),
                earlier: None,
            },
        };
        self.with_id(action)
    }

    fn with_id(&mut self, action: Action) -> Step {
        self.last_id += 1;
        Step { id: self.last_id, action, has_handler: self.random.one_in(6) }
    }

    /// Inserts, removes, moves or changes one step of the block or below it.
    fn edit(&mut self, block: &mut Vec<Step>) {
        let (at, branch) = (self.random.below(block.len()), self.random.below(2));
        if self.random.one_in(2) {
            match &mut block[at].action {
                Action::Fork { branches, .. } => return self.edit(&mut branches[branch]),
                Action::ForEach { body, .. } | Action::If { body } | Action::Twice { body } => return self.edit(body),
                Action::Sleep { seconds } => return *seconds += 20,
                _ => {}
            }
        }
        let is_simple = !matches!(block[at].action, Action::Fork { .. } | Action::ForEach { .. } | Action::If { .. });
        match self.random.below(4) {
            0 if is_simple && block.len() > 1 => drop(block.remove(at)),
            1 => {
                let (step, to) = (block.remove(at), self.random.below(block.len() + 1));
                block.insert(to, step);
            }
            _ => block.insert(self.random.below(block.len() + 1), self.simple_step()),
        }
    }

    /// Lets tasks take the results of tasks that always precede them in their thread; `before` lists these.
    fn link_results(&mut self, block: &mut [Step], before: &mut Vec<StepId>) {
        for step in block {
            match &mut step.action {
                Action::Task { earlier, .. } => {
                    earlier.take_if(|id| !before.contains(id));
                    if earlier.is_none() && !before.is_empty() && self.random.one_in(2) {
                        *earlier = Some(self.random.pick(before));
                    }
                    before.push(step.id);
                }
                Action::Fork { branches, .. } => {
                    branches.iter_mut().for_each(|branch| self.link_results(branch, &mut Vec::new()));
                }
                Action::ForEach { body, .. } => self.link_results(body, &mut Vec::new()),
                Action::If { body } => self.link_results(body, &mut before.clone()),
                Action::Twice { body } => self.link_results(body, before),
                _ => {}
            }
        }
    }
}
