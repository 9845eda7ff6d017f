//! Updates tenants, principals, quotas and owners from metadata. Only changed entries are decoded, because a cluster
//! can have thousands of principals, and each write of metadata publishes a new snapshot.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use lh_machine::{
    admin::Ownership,
    key::{self, MetaKind},
    pb,
};
use prost::Message;

use super::{
    identity::{ANONYMOUS, IdentitySnapshot},
    quotas::QuotaKey,
};
use crate::ports::MetaSnapshot;

/// Replaces the tenant in the keys of cluster-scoped metadata.
const CLUSTER_SCOPE: &str = "";

impl IdentitySnapshot {
    /// Returns the snapshot for this metadata, which replaces that of `self`.
    pub fn updated(&self, metadata: &MetaSnapshot) -> Self {
        let mut updated = Self { metadata: metadata.clone(), ..self.clone() };
        for change in self.metadata.diff(metadata) {
            if let DiffItem::Remove(key, old) | DiffItem::Update { old: (key, old), .. } = &change
                && let Some((tenant, owned)) = ownership_in(key, &old.value)
            {
                updated.owners.remove(tenant, owned);
            }
            match change {
                DiffItem::Add(key, entry) | DiffItem::Update { new: (key, entry), .. } => {
                    updated.put(key, Some(&entry.value));
                    if let Some((tenant, owned)) = ownership_in(key, &entry.value) {
                        updated.owners.insert(tenant, owned);
                    }
                }
                DiffItem::Remove(key, _) => updated.put(key, None),
            }
        }
        updated.anonymous = updated.principals.get(ANONYMOUS).cloned();
        updated
    }

    /// Applies the write of one metadata entry; `None` = it was deleted.
    fn put(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Some(kind) = key.first().copied().and_then(MetaKind::from_byte) else { return };
        if kind == MetaKind::Application {
            return self.put_application(key, value);
        }
        let prefix = key::meta_prefix(kind, CLUSTER_SCOPE);
        let Some((name, _)) = key.strip_prefix(&*prefix).and_then(key::take_text) else { return };
        match (kind, value) {
            (MetaKind::Tenant, Some(_)) => drop(self.tenants.insert(name)),
            (MetaKind::Tenant, None) => drop(self.tenants.remove(&name)),
            (MetaKind::Principal, Some(value)) => drop(self.principals.insert(name, Arc::new(decode(value)))),
            (MetaKind::Principal, None) => drop(self.principals.remove(&name)),
            (MetaKind::Quota, Some(value)) => {
                self.quotas.put(quota_key(name), decode::<pb::Quota>(value).write_requests_per_second);
            }
            (MetaKind::Quota, None) => self.quotas.remove(&quota_key(name)),
            _ => {}
        }
    }

    fn put_application(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Some((tenant, _)) = key::take_text(&key[1..]) else { return };
        let id = (tenant, key::meta_name(key));
        match value {
            Some(value) => drop(self.applications.insert(id, decode(value))),
            None => drop(self.applications.remove(&id)),
        }
    }
}

/// Returns the tenant and the content of an entry, if it names the owner of a definition.
fn ownership_in(key: &[u8], value: &[u8]) -> Option<(String, Ownership)> {
    let (tenant, _) = key::take_text(key.strip_prefix(&[MetaKind::Ownership as u8])?)?;
    Some((tenant, decode(value)))
}

/// Parses the name of a quota: the tenant, or tenant and principal.
fn quota_key(name: String) -> QuotaKey {
    match name.split_once(' ') {
        Some((tenant, principal)) => (tenant.to_owned(), Some(principal.to_owned())),
        None => (name, None),
    }
}

/// Decodes stored metadata. Only this program writes it, so an invalid value is a bug or a damaged disk: no caller may get
/// rights because of it.
fn decode<M: Message + Default>(value: &[u8]) -> M {
    M::decode(value).unwrap_or_else(|error| panic!("a stored identity cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use lh_machine::state::MetaValue;

    use super::*;

    fn put(metadata: &mut MetaSnapshot, kind: MetaKind, name: &str, value: Vec<u8>) {
        let key = key::meta(kind, CLUSTER_SCOPE, name, &[]);
        let version = metadata.get(&key).map_or(1, |entry| entry.version + 1);
        metadata.insert(key, MetaValue { version, value: value.into() });
    }

    fn principal(id: &str) -> pb::Principal {
        pb::Principal { id: Some(pb::PrincipalId { id: id.into() }), ..Default::default() }
    }

    /// 08/T-3, P-3: the frontend gets the stored tenants and the principal `anonymous`.
    #[test]
    fn stored_identities() {
        let mut metadata = MetaSnapshot::default();
        assert!(IdentitySnapshot::default().updated(&metadata).anonymous.is_none());
        put(&mut metadata, MetaKind::Tenant, "default", Vec::new());
        put(&mut metadata, MetaKind::Tenant, "acme", Vec::new());
        put(&mut metadata, MetaKind::Principal, ANONYMOUS, principal(ANONYMOUS).encode_to_vec());
        put(&mut metadata, MetaKind::Principal, "ann", Vec::new());
        let stored = IdentitySnapshot::default().updated(&metadata);
        assert_eq!(stored.tenants.iter().collect::<Vec<_>>(), ["acme", "default"]);
        assert_eq!(stored.anonymous.as_deref(), Some(&principal(ANONYMOUS)));
        assert_eq!(stored.principals.keys().collect::<Vec<_>>(), ["ann", ANONYMOUS]);
        for name in ["acme", "default"] {
            metadata.remove(&key::meta(MetaKind::Tenant, CLUSTER_SCOPE, name, &[]));
        }
        metadata.remove(&key::meta(MetaKind::Principal, CLUSTER_SCOPE, ANONYMOUS, &[]));
        let stored = stored.updated(&metadata);
        assert!(stored.tenants.is_empty() && stored.anonymous.is_none() && stored.principals.contains_key("ann"));
    }

    /// A change of one principal decodes no other: all others are the same objects as before.
    #[test]
    fn unchanged_identities_are_shared() {
        let mut metadata = MetaSnapshot::default();
        let names: Vec<String> = (0..1_000).map(|number| format!("p{number:03}")).collect();
        names.iter().for_each(|name| put(&mut metadata, MetaKind::Principal, name, principal(name).encode_to_vec()));
        let before = IdentitySnapshot::default().updated(&metadata);
        put(&mut metadata, MetaKind::Principal, "p500", principal("other").encode_to_vec());
        let after = before.updated(&metadata);
        let is_shared = |name: &&String| Arc::ptr_eq(&before.principals[*name], &after.principals[*name]);
        assert_eq!(names.iter().filter(is_shared).count(), 999);
        assert_eq!(*after.principals["p500"], principal("other"));
    }
}
