//! Implements a map that can track its changes.

use std::{
    collections::{BTreeMap, btree_map},
    ops::Deref,
};

/// A map that records the previous values of changed keys while tracking is on. It dereferences to the plain map.
#[derive(Clone, Debug)]
pub struct TrackedMap<K, V> {
    current: BTreeMap<K, V>,
    /// Previous value of each changed key, `None` = the key was absent. `None` as a whole while tracking is off.
    previous: Option<PreviousValues<K, V>>,
}

/// Previous values of the changed keys.
pub type PreviousValues<K, V> = BTreeMap<K, Option<V>>;

impl<K: Ord + Clone, V: Clone> TrackedMap<K, V> {
    /// Starts tracking. Changes that are already tracked are retained.
    pub fn start_tracking(&mut self) {
        self.previous.get_or_insert_default();
    }

    /// Stops tracking and returns the previous values; `None` if tracking was off.
    pub fn take_previous(&mut self) -> Option<PreviousValues<K, V>> {
        self.previous.take()
    }

    /// Returns the value under this key. A step mostly reads the newest NodeRun, which a search would reach last.
    #[inline]
    pub fn get(&self, key: &K) -> Option<&V> {
        self.get_if_last(key).or_else(|| self.current.get(key))
    }

    /// Returns the value under this key, mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.track(key);
        if self.get_if_last(key).is_some() {
            return self.current.last_entry().map(btree_map::OccupiedEntry::into_mut);
        }
        self.current.get_mut(key)
    }

    /// Inserts a value. Returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.track(&key);
        self.current.insert(key, value)
    }

    /// Removes the value and returns it.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.track(key);
        self.current.remove(key)
    }

    /// Returns the values, mutably and without tracking. The caller must restore any value that it changes.
    pub fn values_mut_untracked(&mut self) -> impl Iterator<Item = &mut V> {
        self.current.values_mut()
    }

    #[inline]
    fn get_if_last(&self, key: &K) -> Option<&V> {
        self.current.last_key_value().filter(|(last, _)| *last == key).map(|(_, value)| value)
    }

    fn track(&mut self, key: &K) {
        if let Some(before) = &mut self.previous
            && !before.contains_key(key)
        {
            before.insert(key.clone(), self.current.get(key).cloned());
        }
    }
}

impl<K, V> Default for TrackedMap<K, V> {
    fn default() -> Self {
        Self { current: BTreeMap::new(), previous: None }
    }
}

impl<K, V> Deref for TrackedMap<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.current
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for TrackedMap<K, V> {
    fn from_iter<T: IntoIterator<Item = (K, V)>>(values: T) -> Self {
        Self { current: values.into_iter().collect(), previous: None }
    }
}

impl<'a, K, V> IntoIterator for &'a TrackedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = btree_map::Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.current.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_keys_are_tracked() {
        let mut map: TrackedMap<i32, i32> = [(1, 10), (2, 20), (3, 30)].into_iter().collect();
        map.insert(4, 40);
        assert_eq!(map.take_previous(), None);
        map.start_tracking();
        map.get_mut(&1).into_iter().for_each(|value| *value = 11);
        map.start_tracking();
        map.insert(1, 12);
        map.insert(5, 50);
        map.remove(&2);
        assert_eq!(map.take_previous(), Some(PreviousValues::from([(1, Some(10)), (2, Some(20)), (5, None)])));
        assert_eq!(map.iter().collect::<Vec<_>>(), [(&1, &12), (&3, &30), (&4, &40), (&5, &50)]);
    }
}
