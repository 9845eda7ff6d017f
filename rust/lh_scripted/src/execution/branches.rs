//! Runs the instructions of branches until they wait, and passes failures and cancellations between them.

use lh_proto::admin::{BranchStep, branch_step::Action};

use super::{
    Execution, encode,
    state::{Branch, Exception, Frame, MAIN_BRANCH, Wait},
};
use crate::{
    definitions::{self, END_NODE},
    script::{Instruction, Join, OperationKind},
};

impl Execution<'_> {
    fn branch_mut(&mut self, id: u64) -> &mut Branch {
        self.state.branches.get_mut(&id).expect("only branches that have not ended are executed")
    }

    pub(super) fn continue_at(&mut self, id: u64, place: usize) {
        self.branch_mut(id).place = place;
        self.run(id);
    }

    /// Executes a branch from its instruction until it waits or ends.
    pub(super) fn run(&mut self, id: u64) {
        let script = self.script;
        let branch = self.branch_mut(id);
        branch.wait = Wait::Nothing;
        let place = branch.place;
        match &script.instructions[place] {
            Instruction::Await { .. } | Instruction::Fork { .. } if branch.must_cancel => self.raise_cancellation(id),
            Instruction::Await { kind, .. } => self.begin_operation(id, *kind, place),
            Instruction::Fork { starts, .. } => self.fork(id, starts),
            &Instruction::EnterBlock { handler, is_undo } => {
                branch.frames.push(Frame::Block { handler, is_undo });
                self.continue_at(id, place + 1);
            }
            Instruction::LeaveBlock { after } => {
                branch.frames.pop();
                self.continue_at(id, *after);
            }
            Instruction::LeaveHandler { raises_again } => match branch.frames.pop() {
                Some(Frame::Handler(exception)) if *raises_again => self.raise(id, exception),
                _ => self.continue_at(id, place + 1),
            },
            Instruction::End => self.end(id, None),
        }
    }

    fn begin_operation(&mut self, id: u64, kind: OperationKind, place: usize) {
        let operation = self.state.new_operation();
        self.branch_mut(id).wait = Wait::Operation(operation);
        self.steps.push(BranchStep {
            branch: id,
            operation,
            node_name: self.script.node_name(place).unwrap_or_default(),
            arguments: definitions::arguments(kind, place, self.state.input).map(encode).unwrap_or_default(),
            ..Default::default()
        });
    }

    fn fork(&mut self, id: u64, starts: &[usize]) {
        self.branch_mut(id).wait = Wait::Children(None);
        self.show_join(id);
        let children: Vec<u64> = starts.iter().map(|start| self.state.add_branch(id, *start)).collect();
        for child in children {
            // A branch without operations may have won a race already.
            if self.state.branches.contains_key(&child) {
                self.run(child);
            }
        }
    }

    /// Moves the thread of a branch to the node that shows its wait for other branches, if it has such a wait.
    pub(super) fn show_join(&mut self, id: u64) {
        let joining = self.state.branches.get(&id).filter(|branch| matches!(branch.wait, Wait::Children(_)));
        if let Some(node_name) = joining.and_then(|branch| self.script.node_name(branch.place)) {
            self.add_step(id, &node_name, None);
        }
    }

    pub(super) fn raise_cancellation(&mut self, id: u64) {
        self.branch_mut(id).must_cancel = false;
        self.raise(id, Exception::Cancellation);
    }

    /// Continues at the innermost handler that catches this, or ends the branch with it.
    pub(super) fn raise(&mut self, id: u64, exception: Exception) {
        let branch = self.branch_mut(id);
        while let Some(frame) = branch.frames.pop() {
            if let Frame::Block { handler, is_undo } = frame
                && (is_undo || matches!(exception, Exception::Failure(_)))
            {
                branch.frames.push(Frame::Handler(exception));
                return self.continue_at(id, handler);
            }
        }
        self.end(id, Some(exception));
    }

    /// Cancels a branch. A task, a child run and other branches are waited for, but a sleep or an event is left at once.
    pub(super) fn cancel(&mut self, id: u64) {
        let script = self.script;
        let Some(branch) = self.state.branches.get_mut(&id).filter(|branch| !branch.must_cancel) else { return };
        branch.must_cancel = true;
        match (&branch.wait, script.operation_at(branch.place)) {
            (&Wait::Operation(operation), Some(OperationKind::Task | OperationKind::Child)) => {
                let action = Action::Cancel as i32;
                self.steps.push(BranchStep { action, branch: id, operation, ..Default::default() });
            }
            (&Wait::Operation(operation), _) => {
                self.state.left_operations.insert(operation);
                self.raise_cancellation(id);
            }
            (Wait::Children(_), _) => self.cancel_children(id),
            (Wait::Nothing, _) => {}
        }
    }

    fn cancel_children(&mut self, id: u64) {
        self.state.children(id).into_iter().for_each(|child| self.cancel(child));
    }

    fn end(&mut self, id: u64, exception: Option<Exception>) {
        let Some(parent) = self.branch_mut(id).parent else {
            self.ending.get_or_insert(exception);
            return;
        };
        self.state.branches.remove(&id);
        self.add_step(id, END_NODE, None);
        self.on_child_ended(parent, exception);
    }

    fn on_child_ended(&mut self, id: u64, exception: Option<Exception>) {
        let script = self.script;
        let is_last = self.state.children(id).is_empty();
        let branch = self.branch_mut(id);
        let (&Instruction::Fork { join, after, .. }, Wait::Children(first_failure)) =
            (&script.instructions[branch.place], &mut branch.wait)
        else {
            unreachable!("a branch with children waits for them");
        };
        let cancels_others = match exception {
            Some(Exception::Failure(failure))
                if join == Join::Gather && id == MAIN_BRANCH && branch.frames.is_empty() && failure.is_error() =>
            {
                return self.end(id, Some(Exception::Failure(failure)));
            }
            Some(Exception::Failure(mut failure)) => {
                failure.has_rivals |= join == Join::Race;
                first_failure.get_or_insert(failure);
                true
            }
            Some(Exception::Cancellation) => false,
            None => join == Join::Race,
        };
        match first_failure.clone() {
            _ if !is_last && cancels_others => self.cancel_children(id),
            _ if !is_last => {}
            Some(failure) => self.raise(id, Exception::Failure(failure)),
            None if branch.must_cancel => self.raise_cancellation(id),
            None => self.continue_at(id, after),
        }
    }
}
