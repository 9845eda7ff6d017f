//! Stores the definitions of a run shard. The metadata group sends them; they are kept in memory and in table `D`.
//!
//! A WfSpec that was deleted or replaced is retained as hidden for the runs that are bound to it (02/D-2, D-3).

use std::{collections::BTreeMap, sync::Arc};

use prost::Message;

use super::CorruptRecord;
use crate::{
    Rejection, admin,
    incompatible_tasks::TaskSchemas,
    internal,
    key::{self, MetaKind},
    limits::LimitIndex,
    pb,
    run::encoding::record,
    schema::Schemas,
    spec::CompiledWfSpec,
    spec_registry,
    value::StructDefs,
};

/// Definitions of all tenants.
#[derive(Debug, Default)]
pub struct Definitions {
    specs: BTreeMap<Vec<u8>, Arc<CompiledWfSpec>>,
    specs_by_uid: BTreeMap<u64, Arc<CompiledWfSpec>>,
    task_defs: BTreeMap<Vec<u8>, Arc<pb::TaskDef>>,
    task_schemas: BTreeMap<Vec<u8>, Schemas>,
    /// The schemas of `task_schemas` as JSON, in the form in which workers get them.
    announced_schemas: BTreeMap<Vec<u8>, TaskSchemas>,
    /// The WfSpecs that take each event, by the key of its definition and by their uids.
    event_receivers: BTreeMap<Vec<u8>, BTreeMap<u64, Arc<CompiledWfSpec>>>,
    struct_defs: BTreeMap<Vec<u8>, pb::StructDef>,
    external_event_defs: BTreeMap<Vec<u8>, Arc<pb::ExternalEventDef>>,
    workflow_event_defs: BTreeMap<Vec<u8>, Arc<pb::WorkflowEventDef>>,
    user_task_defs: BTreeMap<Vec<u8>, Arc<pb::UserTaskDef>>,
    migration_plans: BTreeMap<Vec<u8>, Arc<pb::WorkflowMigrationPlan>>,
    /// Tenants with a change feed, and which changes it includes (07/T-1).
    followed_tenants: BTreeMap<String, pb::OutputTopicConfig>,
    limits: LimitIndex,
    index_key: Vec<u8>,
}

/// The definitions of one tenant, for value checks outside of a run.
pub struct DefinitionsOf<'a> {
    definitions: &'a Definitions,
    tenant: &'a str,
}

impl StructDefs for DefinitionsOf<'_> {
    fn struct_def(&self, id: &pb::StructDefId) -> Option<&pb::StructDef> {
        self.definitions.struct_def(self.tenant, &id.name, id.version)
    }
}

type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

impl Definitions {
    /// Returns the definitions of this tenant only.
    pub fn of<'a>(&'a self, tenant: &'a str) -> DefinitionsOf<'a> {
        DefinitionsOf { definitions: self, tenant }
    }

    /// Returns the TaskDef with this name.
    pub fn task_def(&self, tenant: &str, name: &str) -> Option<Arc<pb::TaskDef>> {
        self.task_defs.get(&key::meta(MetaKind::TaskDef, tenant, name, &[])).cloned()
    }

    /// Returns the schemas of a TaskDef in the form that is sent to a worker whose own schemas differ.
    pub(crate) fn announced_schemas(&self, tenant: &str, name: &str) -> Option<&TaskSchemas> {
        self.announced_schemas.get(&key::meta(MetaKind::TaskDefSchema, tenant, name, &[]))
    }

    /// Returns the schemas of the TaskDef with this name.
    pub fn task_schemas(&self, tenant: &str, name: &str) -> Option<&Schemas> {
        self.task_schemas.get(&key::meta(MetaKind::TaskDefSchema, tenant, name, &[]))
    }

    /// Returns the versions of all WfSpecs that take this event, the newest first.
    pub fn event_receivers(&self, tenant: &str, name: &str) -> impl Iterator<Item = &Arc<CompiledWfSpec>> + use<'_> {
        let receivers = self.event_receivers.get(&key::meta(MetaKind::ExternalEventDef, tenant, name, &[]));
        receivers.into_iter().flat_map(|by_uid| by_uid.values().rev())
    }

    /// Returns all versions of a WfSpec.
    pub fn versions_of(&self, tenant: &str, name: &str) -> impl Iterator<Item = &Arc<CompiledWfSpec>> + use<'_> {
        let prefix = key::meta(MetaKind::WfSpec, tenant, name, &[]);
        self.specs.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, spec)| spec)
    }

    /// Returns the ExternalEventDef with this name.
    pub fn external_event_def(&self, tenant: &str, name: &str) -> Option<Arc<pb::ExternalEventDef>> {
        self.external_event_defs.get(&key::meta(MetaKind::ExternalEventDef, tenant, name, &[])).cloned()
    }

    /// Returns whether a WfSpec with Python rules waits for this event with a correlation key (05/E-86).
    pub fn has_event_series(&self, tenant: &str, name: &str) -> bool {
        let prefix = key::meta_prefix(MetaKind::WfSpec, tenant);
        let mut specs = self.specs.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        specs.any(|(_, spec)| spec.has_python_rules && spec.keyed_events.contains(name))
    }

    /// Returns the WorkflowEventDef with this name.
    pub fn workflow_event_def(&self, tenant: &str, name: &str) -> Option<Arc<pb::WorkflowEventDef>> {
        self.workflow_event_defs.get(&key::meta(MetaKind::WorkflowEventDef, tenant, name, &[])).cloned()
    }

    /// Returns the WorkflowMigrationPlan with this name.
    pub fn migration_plan(&self, tenant: &str, name: &str) -> Option<Arc<pb::WorkflowMigrationPlan>> {
        self.migration_plans.get(&key::meta(MetaKind::MigrationPlan, tenant, name, &[])).cloned()
    }

    /// Returns the StructDef with this exact version.
    pub fn struct_def(&self, tenant: &str, name: &str, version: i32) -> Option<&pb::StructDef> {
        self.struct_defs.get(&key::meta(MetaKind::StructDef, tenant, name, &[version]))
    }

    /// Returns the UserTaskDef with this exact version, or the latest one.
    pub fn user_task_def(&self, tenant: &str, name: &str, version: Option<i32>) -> Option<Arc<pb::UserTaskDef>> {
        if let Some(version) = version {
            return self.user_task_defs.get(&key::meta(MetaKind::UserTaskDef, tenant, name, &[version])).cloned();
        }
        let prefix = key::meta(MetaKind::UserTaskDef, tenant, name, &[]);
        let end = key::meta(MetaKind::UserTaskDef, tenant, name, &[i32::MAX]);
        self.user_task_defs.range(prefix..=end).next_back().map(|(_, found)| found.clone())
    }

    /// Returns the WfSpec that a `RunWf` refers to (03/E-110): the exact version, the latest revision of a major
    /// version, or the latest version. A revision without a major version is ignored.
    pub fn wf_spec(
        &self,
        tenant: &str,
        name: &str,
        major: Option<i32>,
        revision: Option<i32>,
    ) -> Option<Arc<CompiledWfSpec>> {
        self.find_wf_spec(tenant, name, major, revision).cloned()
    }

    /// Returns the WfSpec of [`Self::wf_spec`] by reference.
    pub(crate) fn find_wf_spec(
        &self,
        tenant: &str,
        name: &str,
        major: Option<i32>,
        revision: Option<i32>,
    ) -> Option<&Arc<CompiledWfSpec>> {
        let prefix = match (major, revision) {
            (Some(major), Some(revision)) => {
                return self.specs.get(&key::meta(MetaKind::WfSpec, tenant, name, &[major, revision]));
            }
            (Some(major), None) => key::meta(MetaKind::WfSpec, tenant, name, &[major]),
            (None, _) => key::meta(MetaKind::WfSpec, tenant, name, &[]),
        };
        let mut end = prefix.clone();
        // At most two version numbers, or eight bytes, follow the prefix, so this end is above all their keys.
        end.extend_from_slice(&[0xFF; 9]);
        self.specs.range(prefix..=end).next_back().map(|(_, spec)| spec)
    }

    /// Returns whether any version of any WfSpec of the tenant masks an event.
    pub fn is_event_masked_anywhere(&self, tenant: &str, name: &str) -> bool {
        let prefix = key::meta_prefix(MetaKind::WfSpec, tenant);
        let mut specs = self.specs.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        specs.any(|(_, spec)| spec.masked_events.contains(name))
    }

    /// Returns the definition that a run is bound to.
    pub fn spec_by_uid(&self, uid: u64) -> Option<Arc<CompiledWfSpec>> {
        self.specs_by_uid.get(&uid).cloned()
    }

    /// Returns the limits of all tenants.
    pub fn limits(&self) -> &LimitIndex {
        &self.limits
    }

    /// Returns the key for the digests of masked values. It is empty until a server encrypts its data.
    pub fn index_key(&self) -> &[u8] {
        &self.index_key
    }

    /// Returns whether a tenant has a change feed, which includes at least its definitions (07/T-1, T-8).
    pub fn is_followed(&self, tenant: &str) -> bool {
        self.followed_tenants.contains_key(tenant)
    }

    /// Returns whether the change feed of a tenant includes its runs.
    pub fn is_fully_followed(&self, tenant: &str) -> bool {
        use pb::output_topic_config::OutputTopicRecordingLevel::AllEntityEvents;
        !self.followed_tenants.is_empty()
            && self
                .followed_tenants
                .get(tenant)
                .is_some_and(|config| config.default_recording_level() == AllEntityEvents)
    }

    /// Loads a stored entry. `key` has no table byte.
    pub(crate) fn load(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRecord> {
        let damaged = |what: &str| CorruptRecord(format!("{what} under definition key {key:02x?}"));
        match key.first().map(|byte| (*byte, MetaKind::from_byte(*byte))) {
            Some((key::HIDDEN, _)) => {
                let record: internal::SpecRecord = super::decode(value)?;
                let spec = spec_registry::compile(record.uid, &record.wf_spec).map_err(|_| damaged("WfSpec"))?;
                self.specs_by_uid.insert(record.uid, spec);
            }
            Some((_, Some(MetaKind::WfSpec))) => {
                let record: internal::SpecRecord = super::decode(value)?;
                let spec = spec_registry::compile(record.uid, &record.wf_spec).map_err(|_| damaged("WfSpec"))?;
                self.show(key, spec);
            }
            Some((_, Some(MetaKind::TaskDefSchema))) => {
                self.put_task_schemas(key, &super::decode(value)?);
            }
            Some((_, Some(MetaKind::TaskDef))) => {
                self.task_defs.insert(key.to_vec(), Arc::new(super::decode(value)?));
            }
            Some((_, Some(MetaKind::StructDef))) => {
                self.struct_defs.insert(key.to_vec(), super::decode(value)?);
            }
            Some((_, Some(MetaKind::ExternalEventDef))) => {
                self.external_event_defs.insert(key.to_vec(), Arc::new(super::decode(value)?));
            }
            Some((_, Some(MetaKind::WorkflowEventDef))) => {
                self.workflow_event_defs.insert(key.to_vec(), Arc::new(super::decode(value)?));
            }
            Some((_, Some(MetaKind::UserTaskDef))) => {
                self.user_task_defs.insert(key.to_vec(), Arc::new(super::decode(value)?));
            }
            Some((_, Some(MetaKind::MigrationPlan))) => {
                self.migration_plans.insert(key.to_vec(), Arc::new(super::decode(value)?));
            }
            Some((_, Some(MetaKind::Limit))) => {
                let record: internal::LimitRecord = super::decode(value)?;
                let limit = admin::Limit::decode(&*record.limit).map_err(|_| damaged("limit"))?;
                self.limits.put(key, record.uid, limit);
            }
            Some((_, Some(MetaKind::IndexKey))) => {
                self.index_key = value.strip_prefix(&[key::FORMAT]).ok_or_else(|| damaged("index key"))?.to_vec();
            }
            Some((_, Some(MetaKind::Tenant))) => {
                let tenant: pb::Tenant = super::decode(value)?;
                let name = tenant.id.map(|id| id.id).unwrap_or_default();
                self.followed_tenants.insert(name, tenant.output_topic_config.unwrap_or_default());
            }
            _ => return Err(damaged("entry of an unknown kind")),
        }
        Ok(())
    }

    /// Stores a definition. Kinds that runs never use are ignored.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8], uid: u64, writes: &mut Writes) -> Result<(), Rejection> {
        let damaged = |_| Rejection::invalid("The definition cannot be read.");
        let stored = key::with_table(key::TABLE_DEFINITION, key);
        match key.first().and_then(|byte| MetaKind::from_byte(*byte)) {
            Some(MetaKind::WfSpec) => {
                let spec = spec_registry::compile(uid, value).map_err(damaged)?;
                self.hide(key, writes);
                let record = internal::SpecRecord { uid, wf_spec: value.to_vec(), hidden: false };
                writes.insert(stored, Some(record::with_format(&record)));
                self.show(key, spec);
            }
            Some(MetaKind::TaskDefSchema) => {
                let schema = admin::TaskDefSchema::decode(value).map_err(damaged)?;
                writes.insert(stored, Some(record::with_format(&schema)));
                self.put_task_schemas(key, &schema);
            }
            Some(MetaKind::TaskDef) => {
                let task_def = pb::TaskDef::decode(value).map_err(damaged)?;
                writes.insert(stored, Some(record::with_format(&task_def)));
                self.task_defs.insert(key.to_vec(), Arc::new(task_def));
            }
            Some(MetaKind::StructDef) => {
                let struct_def = pb::StructDef::decode(value).map_err(damaged)?;
                writes.insert(stored, Some(record::with_format(&struct_def)));
                self.struct_defs.insert(key.to_vec(), struct_def);
            }
            Some(MetaKind::ExternalEventDef) => {
                let event_def = pb::ExternalEventDef::decode(value).map_err(damaged)?;
                writes.insert(stored, Some(record::with_format(&event_def)));
                self.external_event_defs.insert(key.to_vec(), Arc::new(event_def));
            }
            Some(MetaKind::WorkflowEventDef) => {
                let event_def = pb::WorkflowEventDef::decode(value).map_err(damaged)?;
                writes.insert(stored, Some(record::with_format(&event_def)));
                self.workflow_event_defs.insert(key.to_vec(), Arc::new(event_def));
            }
            Some(MetaKind::UserTaskDef) => {
                let user_task_def = pb::UserTaskDef::decode(value).map_err(damaged)?;
                writes.insert(stored, Some(record::with_format(&user_task_def)));
                self.user_task_defs.insert(key.to_vec(), Arc::new(user_task_def));
            }
            Some(MetaKind::MigrationPlan) => {
                let plan = pb::WorkflowMigrationPlan::decode(value).map_err(damaged)?;
                writes.insert(stored, Some(record::with_format(&plan)));
                self.migration_plans.insert(key.to_vec(), Arc::new(plan));
            }
            Some(MetaKind::Limit) => {
                let limit = admin::Limit::decode(value).map_err(damaged)?;
                let record = internal::LimitRecord { uid, limit: value.to_vec() };
                writes.insert(stored, Some(record::with_format(&record)));
                self.limits.put(key, uid, limit);
            }
            Some(MetaKind::IndexKey) if key::meta_name(key).is_empty() => {
                writes.insert(stored, Some([&[key::FORMAT], value].concat()));
                self.index_key = value.to_vec();
            }
            _ => {}
        }
        Ok(())
    }

    /// Updates the change feed configuration of a tenant, which may switch the feed off.
    pub(crate) fn put_tenant(&mut self, key: &[u8], value: &[u8], writes: &mut Writes) {
        let is_tenant = key.first().and_then(|byte| MetaKind::from_byte(*byte)) == Some(MetaKind::Tenant);
        let Some(tenant) = is_tenant.then(|| pb::Tenant::decode(value).ok()).flatten() else { return };
        let name = tenant.id.as_ref().map(|id| id.id.clone()).unwrap_or_default();
        let stored = key::with_table(key::TABLE_DEFINITION, key);
        if let Some(config) = tenant.output_topic_config {
            writes.insert(stored, Some(record::with_format(&tenant)));
            self.followed_tenants.insert(name, config);
        } else if self.followed_tenants.remove(&name).is_some() {
            writes.insert(stored, None);
        }
    }

    /// Deletes a definition. StructDef versions remain, because stored values are pinned to them (02/D-3).
    pub(crate) fn delete(&mut self, key: &[u8], writes: &mut Writes) {
        match key.first().and_then(|byte| MetaKind::from_byte(*byte)) {
            Some(MetaKind::WfSpec) => self.hide(key, writes),
            Some(MetaKind::TaskDef) => {
                self.task_defs.remove(key);
                writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
            }
            Some(MetaKind::TaskDefSchema) => {
                self.task_schemas.remove(key);
                self.announced_schemas.remove(key);
                writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
            }
            Some(MetaKind::ExternalEventDef) => {
                self.external_event_defs.remove(key);
                writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
            }
            Some(MetaKind::WorkflowEventDef) => {
                self.workflow_event_defs.remove(key);
                writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
            }
            Some(MetaKind::UserTaskDef) => {
                self.user_task_defs.remove(key);
                writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
            }
            Some(MetaKind::MigrationPlan) => {
                self.migration_plans.remove(key);
                writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
            }
            Some(MetaKind::Limit) => {
                self.limits.remove(key);
                writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
            }
            _ => {}
        }
    }

    /// Compiles the schemas of a TaskDef, which its registration has checked.
    fn put_task_schemas(&mut self, key: &[u8], schema: &admin::TaskDefSchema) {
        self.announced_schemas.remove(key);
        let announced =
            serde_json::from_str(&schema.json).ok().and_then(|it| TaskSchemas::of(it, &serde_json::Value::Null));
        self.announced_schemas.extend(announced.map(|it| (key.to_vec(), it)));
        self.task_schemas.insert(key.to_vec(), Schemas::parse(&schema.json).unwrap_or_default());
    }

    /// Makes a WfSpec available to new runs.
    fn show(&mut self, key: &[u8], spec: Arc<CompiledWfSpec>) {
        for event in event_keys(key, &spec) {
            self.event_receivers.entry(event).or_default().insert(spec.uid, spec.clone());
        }
        self.specs_by_uid.insert(spec.uid, spec.clone());
        self.specs.insert(key.to_vec(), spec);
    }

    /// Hides the WfSpec under this key: no new run can use it, and runs that are bound to it continue.
    fn hide(&mut self, key: &[u8], writes: &mut Writes) {
        let Some(spec) = self.specs.remove(key) else { return };
        for event in event_keys(key, &spec) {
            self.event_receivers.entry(event).or_default().remove(&spec.uid);
        }
        writes.insert(key::with_table(key::TABLE_DEFINITION, key), None);
        let record = internal::SpecRecord { uid: spec.uid, wf_spec: spec.wf_spec.encode_to_vec(), hidden: true };
        writes.insert(key::hidden_wf_spec(spec.uid), Some(record::with_format(&record)));
    }
}

/// Returns the keys of the definitions of the events that the WfSpec under this key takes.
fn event_keys(key: &[u8], spec: &CompiledWfSpec) -> Vec<Vec<u8>> {
    let tenant = key.get(1..).and_then(key::take_text).map(|(tenant, _)| tenant).unwrap_or_default();
    spec.received_events().map(|name| key::meta(MetaKind::ExternalEventDef, &tenant, name, &[])).collect()
}
