//! Finds the limits that concern the attempts of a TaskDef, or the runs of a WfSpec.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::Deref,
    sync::Arc,
};

use crate::{MachineVersion, admin::Limit, key, version::DISTINCT_LIMIT_KEYS};

/// A limit as the shards of runs store it.
#[derive(Debug, Default)]
pub struct DefinedLimit {
    /// Number of the change that has defined it: the same on all shards, and a different one after each change.
    pub uid: u64,
    /// The definition.
    pub limit: Limit,
}

impl DefinedLimit {
    /// Returns whether its pools are named after digests of values.
    pub fn hashes_keys(&self, version: MachineVersion) -> bool {
        self.has_hashed_keys && !self.by.is_empty() && version.is_at_least(DISTINCT_LIMIT_KEYS)
    }

    /// Returns whether it is the pause of a task. No other limit admits nothing.
    pub fn is_pause(&self) -> bool {
        self.running == Some(0)
    }

    /// Returns the name of its pool for a key.
    pub fn pool(&self, key_name: &str) -> String {
        format!("{}/{}/{key_name}", self.name, self.by)
    }
}

impl Deref for DefinedLimit {
    type Target = Limit;

    fn deref(&self) -> &Limit {
        &self.limit
    }
}

/// Limits of all tenants.
#[derive(Debug, Default)]
pub struct LimitIndex {
    /// By meta key.
    limits: BTreeMap<Vec<u8>, Arc<DefinedLimit>>,
    by_tenant: BTreeMap<String, TenantLimits>,
}

#[derive(Debug, Default)]
struct TenantLimits {
    by_task_def: BTreeMap<String, SubjectLimits>,
    by_wf_spec: BTreeMap<String, SubjectLimits>,
}

/// Limits of one TaskDef or WfSpec.
#[derive(Debug, Default)]
pub struct SubjectLimits {
    /// The limit that sets the priority.
    pub priority: Option<Arc<DefinedLimit>>,
    /// The limit that names the value over which work is shared fairly.
    pub fair_by: Option<Arc<DefinedLimit>>,
    /// Limits that need permits, in the order in which they are requested: first the limits with `by`. Otherwise a
    /// backlog for one value, such as one customer, could occupy the permits that all values share while it waits for
    /// its own.
    pub with_permits: Vec<Arc<DefinedLimit>>,
}

/// Limits that concern an attempt or a run.
#[derive(Clone, Copy, Debug)]
pub struct ApplicableLimits<'a> {
    /// Limits of the TaskDef of an attempt, or of the WfSpec of a run.
    own: Option<&'a SubjectLimits>,
    /// Limits of the WfSpec of an attempt: they only order it.
    of_wf_spec: Option<&'a SubjectLimits>,
}

impl<'a> ApplicableLimits<'a> {
    /// Returns the limits that need permits.
    pub fn with_permits(self) -> impl Iterator<Item = &'a DefinedLimit> {
        self.own.into_iter().flat_map(|limits| limits.with_permits.iter().map(AsRef::as_ref))
    }

    /// Returns the limit that sets the priority: that of the TaskDef takes precedence.
    pub fn priority(&self) -> Option<&DefinedLimit> {
        self.find(|limits| limits.priority.as_deref())
    }

    /// Returns the limit that names the value over which the queue is shared fairly.
    pub fn fair_by(&self) -> Option<&DefinedLimit> {
        self.find(|limits| limits.fair_by.as_deref())
    }

    fn find(&self, get: impl Fn(&SubjectLimits) -> Option<&DefinedLimit>) -> Option<&DefinedLimit> {
        self.own.and_then(&get).or_else(|| self.of_wf_spec.and_then(&get))
    }
}

/// Returns whether work needs a permit of the limit.
fn has_permits(limit: &Limit) -> bool {
    limit.running.is_some() || limit.starts > 0
}

/// Returns whether the limit sets a priority.
fn has_priority(limit: &Limit) -> bool {
    limit.priority.is_some() || !limit.priority_by.is_empty()
}

impl LimitIndex {
    /// Returns whether no tenant has a limit.
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// Returns the limits that concern attempts of this TaskDef in runs of this WfSpec; `None` = there are none.
    pub fn of_attempt(&self, tenant: &str, task_def: &str, wf_spec: &str) -> Option<ApplicableLimits<'_>> {
        let limits = self.by_tenant.get(tenant)?;
        let (own, of_wf_spec) = (limits.by_task_def.get(task_def), limits.by_wf_spec.get(wf_spec));
        (own.is_some() || of_wf_spec.is_some()).then_some(ApplicableLimits { own, of_wf_spec })
    }

    /// Returns the limits that concern the start of runs of this WfSpec; `None` = there are none.
    pub fn of_run(&self, tenant: &str, wf_spec: &str) -> Option<ApplicableLimits<'_>> {
        let own = self.by_tenant.get(tenant)?.by_wf_spec.get(wf_spec)?;
        Some(ApplicableLimits { own: Some(own), of_wf_spec: None })
    }

    /// Returns whether the queue of this TaskDef is shared fairly over the values of an input.
    pub fn is_fair(&self, tenant: &str, task_def: &str) -> bool {
        let limits = self.by_tenant.get(tenant).and_then(|limits| limits.by_task_def.get(task_def));
        limits.is_some_and(|limits| limits.fair_by.is_some())
    }

    /// Returns the limit with this meta key.
    pub fn get(&self, meta_key: &[u8]) -> Option<&Arc<DefinedLimit>> {
        self.limits.get(meta_key)
    }

    /// Stores or replaces a limit.
    pub fn put(&mut self, meta_key: &[u8], uid: u64, limit: Limit) {
        self.limits.insert(meta_key.to_vec(), Arc::new(DefinedLimit { uid, limit }));
        self.update_tenant(meta_key);
    }

    /// Deletes a limit.
    pub fn remove(&mut self, meta_key: &[u8]) {
        self.limits.remove(meta_key);
        self.update_tenant(meta_key);
    }

    /// Rebuilds the index of the tenant that this meta key names.
    fn update_tenant(&mut self, meta_key: &[u8]) {
        let Some((tenant, rest)) = meta_key.get(1..).and_then(key::take_text) else { return };
        let prefix = &meta_key[..meta_key.len() - rest.len()];
        let mut found = TenantLimits::default();
        let of_tenant = self.limits.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        for (_, limit) in of_tenant {
            let (by_name, first) = match limit.task.is_empty() {
                false => (&mut found.by_task_def, &limit.task),
                true => (&mut found.by_wf_spec, &limit.workflow),
            };
            // Pools are named after the limit, so all TaskDefs or WfSpecs of the limit share them.
            for subject in std::iter::once(first).chain(&limit.shared_with) {
                add(by_name.entry(subject.clone()), limit);
            }
        }
        if found.by_task_def.is_empty() && found.by_wf_spec.is_empty() {
            self.by_tenant.remove(&tenant);
        } else {
            self.by_tenant.insert(tenant, found);
        }
    }
}

fn add(limits: Entry<'_, String, SubjectLimits>, limit: &Arc<DefinedLimit>) {
    let limits = limits.or_default();
    if has_priority(limit) {
        limits.priority = Some(limit.clone());
    }
    if !limit.fair_by.is_empty() {
        limits.fair_by = Some(limit.clone());
    }
    if has_permits(limit) {
        limits.with_permits.push(limit.clone());
        // Stable: the limits come in the order of their names.
        limits.with_permits.sort_by_key(|limit| limit.by.is_empty());
    }
}
