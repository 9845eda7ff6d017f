//! Generates scripts.

/// Maximum number of brackets around a statement.
const DEPTH_MAX: usize = 2;

/// Returns a script with up to `statements_max` statements outside brackets. `below(limit)` must return a random number
/// below `limit`. The script has the word `child` only if `has_children`.
pub fn random_script(statements_max: usize, has_children: bool, below: &mut dyn FnMut(usize) -> usize) -> String {
    let count = 1 + below(statements_max);
    let mut generator = Generator { has_children, below };
    let mut statements: Vec<String> = Vec::new();
    for _ in 0..count {
        let may_have_shortcut = statements.last().is_none_or(|last| last == "task" || last == "next");
        let is_shortcut = may_have_shortcut && (generator.below)(4) == 0;
        statements.push(if is_shortcut { "next".to_owned() } else { generator.statement(0) });
    }
    statements.join(" ")
}

struct Generator<'a> {
    has_children: bool,
    below: &'a mut dyn FnMut(usize) -> usize,
}

impl Generator<'_> {
    fn statement(&mut self, depth: usize) -> String {
        let has_brackets = depth < DEPTH_MAX && (self.below)(2 + 2 * depth) == 1;
        if !has_brackets {
            return self.operation().to_owned();
        }
        match (self.below)(6) {
            0 => format!("try( {} else {} )", self.block(depth), self.handler()),
            1 => format!("undo( {} else {} )", self.block(depth), self.handler()),
            2 | 3 => format!("gather( {} )", self.branches(depth)),
            4 => format!("group( {} )", self.branches(depth)),
            _ => format!("race( {} )", self.branches(depth)),
        }
    }

    fn operation(&mut self) -> &'static str {
        match (self.below)(10) {
            7 => "sleep",
            8 => "event",
            9 if self.has_children => "child",
            _ => "task",
        }
    }

    fn block(&mut self, depth: usize) -> String {
        let statements: Vec<String> = (0..=(self.below)(2)).map(|_| self.statement(depth + 1)).collect();
        statements.join(" ")
    }

    /// Returns a handler. A rescue can undo one without an operation.
    fn handler(&mut self) -> &'static str {
        if (self.below)(3) == 0 { "" } else { self.operation() }
    }

    fn branches(&mut self, depth: usize) -> String {
        let branches: Vec<String> = (0..2 + (self.below)(2)).map(|_| self.block(depth)).collect();
        branches.join(" | ")
    }
}
