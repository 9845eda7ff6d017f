//! Puts and deletes random limits as the server does: a new one in three steps, between which other things happen
//! (`src/limits/mod.rs`).

use lh_machine::{admin, key::MetaKind};

use super::{
    model::{Checked, LimitRule, Violation},
    scenario::Scenario,
};

/// A count of the work that began before a limit.
pub struct WorkCount {
    limit: admin::Limit,
    /// Ids of the runs that are still to be counted.
    runs: Vec<String>,
}

impl Scenario<'_> {
    /// Puts or deletes a random limit, unless one is being counted.
    pub fn change_limit(&mut self) -> Checked {
        if self.count.is_some() {
            return Ok(());
        }
        let random = &mut self.random;
        let (name, subject) =
            random.pick(&[("tasks", "work"), ("first", "order"), ("second", "order"), ("parts", "part")]);
        let when_full = if subject == "work" { "wait" } else { random.pick(&["wait", "wait", "refuse", "replace"]) };
        let counts_starts = when_full != "replace" && random.one_in(4);
        let rule = LimitRule {
            name,
            subject,
            running: (!counts_starts).then(|| random.pick(&[1, 1, 2])),
            starts: counts_starts.then(|| (random.pick(&[1, 2]), 200_000)),
            is_by_customer: !random.one_in(3),
            when_full,
            ..Default::default()
        };
        let rule = (!random.one_in(5)).then_some(rule);
        self.trace(|| format!("limit {name} {rule:?}"));
        match &rule {
            Some(rule) => self.put_limit(rule),
            None => self.shards.define(MetaKind::Limit, name, &[], None),
        }
        self.model.on_limit(name, rule);
        self.observe()
    }

    fn put_limit(&mut self, rule: &LimitRule) {
        let (task, workflow) = if rule.subject == "work" { (rule.subject, "") } else { ("", rule.subject) };
        let (starts, period_ms) = rule.starts.unwrap_or_default();
        let limit = admin::Limit {
            name: rule.name.to_owned(),
            task: task.to_owned(),
            workflow: workflow.to_owned(),
            running: rule.running.map(|running| running as u32),
            starts: starts as u32,
            period_ms,
            by: if rule.is_by_customer { "key" } else { "" }.to_owned(),
            when_full: admin::limit::WhenFull::from_str_name(&rule.when_full.to_uppercase()).unwrap() as i32,
            ..Default::default()
        };
        let old = self.model.limits.iter().find(|old| old.name == rule.name && !old.is_obsolete);
        let is_counting =
            old.is_none_or(|old| (old.is_by_customer, old.when_full) != (rule.is_by_customer, rule.when_full));
        self.shards.store_limit(&admin::Limit { is_counting, ..limit.clone() });
        if is_counting {
            let has_task = |at: usize| self.model.held.iter().any(|held| held.run == at);
            let runs = self.model.runs.iter().enumerate();
            let found = runs.filter(|(at, run)| if task.is_empty() { run.is_open() } else { has_task(*at) });
            self.count = Some(WorkCount { limit, runs: found.map(|(_, run)| run.name()).collect() });
        }
    }

    /// Executes the next step of a count; returns whether there was one.
    pub fn continue_count(&mut self) -> Result<bool, Violation> {
        let Some(mut count) = self.count.take() else { return Ok(false) };
        let next = count.runs.pop();
        self.trace(|| format!("count {next:?} for {}", count.limit.name));
        if let Some(id) = next {
            self.shards.count_work(&id, &count.limit.name).unwrap();
            self.count = Some(count);
        } else {
            while self.deliver()? {}
            self.shards.store_limit(&count.limit);
        }
        self.observe().map(|()| true)
    }
}
