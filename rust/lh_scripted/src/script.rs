//! Translates the text of a script to a list of instructions.
//!
//! | Words | In Python |
//! |---|---|
//! | `task`, `sleep`, `event`, `child` | an `await` of that operation |
//! | `next` | a task that the server reaches by a shortcut, from the start or from a task outside all brackets |
//! | `try( A else B )` | `try: A`, `except Exception: B` |
//! | `undo( A else B )` | `try: A`, `except BaseException: B; raise` |
//! | `gather( A \| B )` | `asyncio.gather`: an error that nothing can catch fails the run at once |
//! | `group( A \| B )` | a TaskGroup: a failure cancels the other branches, and is raised when they have ended |
//! | `race( A \| B )` | a group whose first branch to end also cancels the others, as a timeout does |

use std::{iter::Peekable, str::SplitWhitespace};

/// The kind of an `await`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperationKind {
    Task,
    Sleep,
    Event,
    Child,
}

/// The way in which a branch waits for those that it has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Join {
    Gather,
    Group,
    Race,
}

/// An instruction. Its index in the script is its *place*, and the numbers in it are places.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Instruction {
    /// Starts an operation and waits for it. It `is_guarded` if it is inside brackets.
    Await { kind: OperationKind, is_guarded: bool, is_shortcut: bool },
    /// Starts a branch at each of `starts`, waits for them, and continues at `after`.
    Fork { join: Join, starts: Vec<usize>, after: usize },
    /// Begins a block with a handler. That of an `undo` also catches a cancellation.
    EnterBlock { handler: usize, is_undo: bool },
    /// Ends such a block without a failure.
    LeaveBlock { after: usize },
    /// Ends a handler.
    LeaveHandler { raises_again: bool },
    /// Ends a branch.
    End,
}

/// One version of a workflow.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) revision: i32,
    pub(crate) instructions: Vec<Instruction>,
}

impl Script {
    /// Reads the first input of an activation: the revision, and then the words.
    ///
    /// # Panics
    /// If it is no script, which is a mistake in a test.
    pub(crate) fn of_header(header: &str) -> Self {
        let mut words = header.split_whitespace().peekable();
        let revision = words.next().and_then(|word| word.parse().ok()).expect("a header begins with its revision");
        let mut parser = Parser { words, instructions: Vec::new() };
        parser.statements(false);
        assert_eq!(parser.words.next(), None, "the script {header} has a word too many");
        parser.instructions.push(Instruction::End);
        Self { revision, instructions: parser.instructions }
    }

    /// Returns the name of the node that the instruction at a place enters, if it enters one. It differs in each
    /// revision, so that a migration must rename it.
    pub(crate) fn node_name(&self, place: usize) -> Option<String> {
        let title = match self.instructions.get(place)? {
            Instruction::Await { kind: OperationKind::Task, .. } => "task",
            Instruction::Await { kind: OperationKind::Sleep, .. } => "sleep",
            Instruction::Await { kind: OperationKind::Event, .. } => "event",
            Instruction::Await { kind: OperationKind::Child, .. } => "child",
            Instruction::Fork { .. } => "join",
            _ => return None,
        };
        Some(format!("{place}-r{}-{title}", self.revision))
    }

    /// Returns the name of the node that has the outcome of the instruction at a place. A child has a second one for it.
    pub(crate) fn awaited_node_name(&self, place: usize) -> Option<String> {
        match self.operation_at(place) {
            Some(OperationKind::Child) => Some(format!("{place}-r{}-wait-child", self.revision)),
            _ => self.node_name(place),
        }
    }

    pub(crate) fn operation_at(&self, place: usize) -> Option<OperationKind> {
        match self.instructions.get(place)? {
            Instruction::Await { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    /// Returns whether the instruction at a place is a task outside all brackets, which needs no worker if it fails.
    pub(crate) fn is_plain_task(&self, place: usize) -> bool {
        is_plain_task(self.instructions.get(place))
    }
}

fn is_plain_task(instruction: Option<&Instruction>) -> bool {
    matches!(instruction, Some(Instruction::Await { kind: OperationKind::Task, is_guarded: false, .. }))
}

/// Returns the place of the instruction that a node belongs to.
pub(crate) fn place_of(node_name: &str) -> Option<usize> {
    node_name.split_once('-')?.0.parse().ok()
}

struct Parser<'a> {
    words: Peekable<SplitWhitespace<'a>>,
    instructions: Vec<Instruction>,
}

impl Parser<'_> {
    /// Translates statements up to the word that ends their block.
    fn statements(&mut self, is_guarded: bool) {
        let operation = |kind| Instruction::Await { kind, is_guarded, is_shortcut: false };
        while let Some(word) = self.words.next_if(|word| !matches!(*word, ")" | "|" | "else")) {
            match word {
                "task" => self.instructions.push(operation(OperationKind::Task)),
                "sleep" => self.instructions.push(operation(OperationKind::Sleep)),
                "event" => self.instructions.push(operation(OperationKind::Event)),
                "child" => self.instructions.push(operation(OperationKind::Child)),
                "next" => {
                    let follows_task = self.instructions.is_empty() || is_plain_task(self.instructions.last());
                    assert!(follows_task && !is_guarded, "`next` follows the start or a task outside all brackets");
                    self.instructions.push(Instruction::Await {
                        kind: OperationKind::Task,
                        is_guarded,
                        is_shortcut: true,
                    });
                }
                "try(" => self.block_with_handler(false),
                "undo(" => self.block_with_handler(true),
                "gather(" => self.fork(Join::Gather),
                "group(" => self.fork(Join::Group),
                "race(" => self.fork(Join::Race),
                other => panic!("a script has no word {other}"),
            }
        }
    }

    /// Adds an instruction that is replaced once the places after it are known, and returns its place.
    fn reserve(&mut self) -> usize {
        self.instructions.push(Instruction::End);
        self.instructions.len() - 1
    }

    fn block_with_handler(&mut self, is_undo: bool) {
        let enter = self.reserve();
        self.statements(true);
        let leave = self.reserve();
        assert_eq!(self.words.next(), Some("else"), "a block needs a handler");
        self.statements(true);
        assert_eq!(self.words.next(), Some(")"), "a handler ends with a bracket");
        self.instructions.push(Instruction::LeaveHandler { raises_again: is_undo });
        self.instructions[enter] = Instruction::EnterBlock { handler: leave + 1, is_undo };
        self.instructions[leave] = Instruction::LeaveBlock { after: self.instructions.len() };
    }

    fn fork(&mut self, join: Join) {
        let fork = self.reserve();
        let mut starts = Vec::new();
        loop {
            starts.push(self.instructions.len());
            self.statements(true);
            self.instructions.push(Instruction::End);
            match self.words.next() {
                Some("|") => {}
                Some(")") => break,
                other => panic!("a branch ends with {other:?}"),
            }
        }
        self.instructions[fork] = Instruction::Fork { join, starts, after: self.instructions.len() };
    }
}
