//! Looks up the definitions of one tenant in a snapshot of the metadata for the static checks, and records what was
//! read.

use std::{cell::RefCell, collections::BTreeMap, ops::Bound};

use lh_machine::{
    check::DefinitionLookup,
    internal::SeenEntry,
    key::{self, MetaKind},
    pb,
};
use prost::Message;

use crate::ports::MetaSnapshot;

/// Replaces the tenant in the keys of cluster-scoped metadata.
const CLUSTER_SCOPE: &str = "";

/// A tenant's definitions at one moment.
pub struct DefinitionSnapshot<'a> {
    snapshot: MetaSnapshot,
    tenant: &'a str,
    /// Versions of the keys that were read; 0 = absent.
    read_versions: RefCell<BTreeMap<Vec<u8>, u64>>,
}

impl<'a> DefinitionSnapshot<'a> {
    /// Creates the definitions of `tenant` in this snapshot.
    pub fn new(snapshot: MetaSnapshot, tenant: &'a str) -> Self {
        Self { snapshot, tenant, read_versions: RefCell::default() }
    }

    /// Returns the keys that were read, with their versions. A write that relies on them must expect these versions.
    pub fn into_read_versions(self) -> Vec<SeenEntry> {
        self.read_versions.into_inner().into_iter().map(|(key, version)| SeenEntry { key, version }).collect()
    }

    fn exact<M: Message + Default>(&self, key: Vec<u8>) -> Option<M> {
        let found = self.snapshot.get(&key);
        let version = found.map_or(0, |entry| entry.version);
        let decoded = found.map(|entry| decode(&entry.value));
        self.read_versions.borrow_mut().insert(key, version);
        decoded
    }

    /// Returns the entry with the highest version numbers under this prefix.
    fn latest<M: Message + Default>(&self, prefix: &[u8]) -> Option<M> {
        let end = key_after(prefix);
        let bounds = (Bound::Included(prefix), Bound::Excluded(end.as_slice()));
        let (key, entry) = self.snapshot.range::<_, [u8]>(bounds).next_back()?;
        self.read_versions.borrow_mut().insert(key.clone(), entry.version);
        Some(decode(&entry.value))
    }

    fn key(&self, kind: MetaKind, name: &str, numbers: &[i32]) -> Vec<u8> {
        key::meta(kind, self.tenant, name, numbers)
    }
}

impl DefinitionLookup for DefinitionSnapshot<'_> {
    fn task_def(&self, name: &str) -> Option<pb::TaskDef> {
        self.exact(self.key(MetaKind::TaskDef, name, &[]))
    }

    fn has_task_schema(&self, name: &str) -> bool {
        self.exact::<lh_machine::admin::TaskDefSchema>(self.key(MetaKind::TaskDefSchema, name, &[])).is_some()
    }

    fn external_event_def(&self, name: &str) -> Option<pb::ExternalEventDef> {
        self.exact(self.key(MetaKind::ExternalEventDef, name, &[]))
    }

    fn workflow_event_def(&self, name: &str) -> Option<pb::WorkflowEventDef> {
        self.exact(self.key(MetaKind::WorkflowEventDef, name, &[]))
    }

    fn user_task_def(&self, name: &str, version: Option<i32>) -> Option<pb::UserTaskDef> {
        match version {
            Some(version) => self.exact(self.key(MetaKind::UserTaskDef, name, &[version])),
            None => self.latest(&self.key(MetaKind::UserTaskDef, name, &[])),
        }
    }

    fn struct_def(&self, name: &str, version: Option<i32>) -> Option<pb::StructDef> {
        match version {
            Some(version) => self.exact(self.key(MetaKind::StructDef, name, &[version])),
            None => self.latest(&self.key(MetaKind::StructDef, name, &[])),
        }
    }

    fn wf_spec(&self, name: &str, major: Option<i32>, revision: Option<i32>) -> Option<pb::WfSpec> {
        match (major, revision) {
            (Some(major), Some(revision)) => self.exact(self.key(MetaKind::WfSpec, name, &[major, revision])),
            (Some(major), None) => self.latest(&self.key(MetaKind::WfSpec, name, &[major])),
            (None, _) => self.latest(&self.key(MetaKind::WfSpec, name, &[])),
        }
    }
}

/// Decodes stored metadata. Only this program writes it, so an invalid value is a bug or a damaged disk: no check may
/// pass.
fn decode<M: Message + Default>(value: &[u8]) -> M {
    M::decode(value).unwrap_or_else(|error| panic!("a stored definition cannot be read: {error}"))
}

/// Returns names and values of the entries that belong to no tenant.
pub fn cluster_entries(snapshot: &MetaSnapshot, kind: MetaKind) -> impl Iterator<Item = (String, &[u8])> {
    let prefix = key::meta_prefix(kind, CLUSTER_SCOPE);
    let found = snapshot.range(prefix.clone()..key_after(&prefix));
    found.filter_map(move |(key, entry)| {
        key::take_text(&key[prefix.len()..]).map(|(name, _)| (name, entry.value.as_ref()))
    })
}

/// Returns the first key that does not begin with this prefix (which is not all 0xFF: meta keys begin with a kind).
pub fn key_after(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xFF {
            end.push(last + 1);
            break;
        }
    }
    end
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use lh_machine::state::MetaValue;

    use super::*;

    fn snapshot() -> MetaSnapshot {
        let mut entries = MetaSnapshot::default();
        for (tenant, name, major, revision, version) in [
            ("default", "order", 0, 0, 1),
            ("default", "order", 0, 1, 4),
            ("default", "order", 1, 0, 6),
            ("default", "order-2", 7, 0, 7),
            ("other", "order", 9, 9, 9),
        ] {
            let id = pb::WfSpecId { name: name.into(), major_version: major, revision };
            let value = pb::WfSpec { id: Some(id), ..Default::default() }.encode_to_vec();
            let key = key::meta(MetaKind::WfSpec, tenant, name, &[major, revision]);
            entries.insert(key, MetaValue { version, value: value.into() });
        }
        entries
    }

    fn found(major: Option<i32>, revision: Option<i32>) -> Option<(i32, i32)> {
        let definitions = DefinitionSnapshot::new(snapshot(), "default");
        definitions.wf_spec("order", major, revision).map(|spec| {
            let id = spec.id.unwrap();
            (id.major_version, id.revision)
        })
    }

    /// 03/E-110: latest, latest revision of a major version, exact; other names and tenants are not seen.
    #[test]
    fn versions_of_a_wf_spec() {
        assert_eq!(found(None, None), Some((1, 0)));
        assert_eq!(found(Some(0), None), Some((0, 1)));
        assert_eq!(found(Some(0), Some(0)), Some((0, 0)));
        assert_eq!(found(Some(2), None), None);
        assert_eq!(found(Some(1), Some(5)), None);
    }

    /// A write must expect the versions of everything that a check has read, including absent entries.
    #[test]
    fn records_the_versions_that_were_read() {
        let definitions = DefinitionSnapshot::new(snapshot(), "default");
        definitions.wf_spec("order", None, None).unwrap();
        assert!(definitions.task_def("charge").is_none());
        let mut expected = vec![
            SeenEntry { key: key::meta(MetaKind::WfSpec, "default", "order", &[1, 0]), version: 6 },
            SeenEntry { key: key::meta(MetaKind::TaskDef, "default", "charge", &[]), version: 0 },
        ];
        expected.sort_by(|one, other| one.key.cmp(&other.key));
        assert_eq!(definitions.into_read_versions(), expected);
    }

    #[test]
    fn key_after_a_prefix() {
        assert_eq!(key_after(&[2, 0, 1]), [2, 0, 2]);
        assert_eq!(key_after(&[2, 0xFF]), [3]);
    }
}
