//! Keeps the objects of a run by their ids and row numbers, and walks along their stored parts.

use std::ops::{ControlFlow, Index, IndexMut};

use foldhash::{HashMap, HashMapExt};
use pyo3::{PyTraverseError, PyVisit, prelude::*, types::PyDict};

use super::{
    id_of,
    shapes::{Shape, ShapeKind},
};

/// An object with its row, and its parts as they were last stored.
pub(super) struct HeapEntry {
    pub number: i64,
    pub value: Py<PyAny>,
    pub shape: Shape,
    pub kind: ShapeKind,
    pub parts: Vec<Py<PyAny>>,
    /// Where the keys of a dict were among its parts when they were last looked up.
    pub positions: Option<Py<PyDict>>,
    /// The latest write that has its row.
    pub written_in: u64,
    /// The latest walk that has reached it.
    reached_in: u64,
}

impl HeapEntry {
    pub fn new(number: i64, value: Py<PyAny>, shape: Shape, kind: ShapeKind) -> Self {
        Self { number, value, shape, kind, parts: Vec::new(), positions: None, written_in: 0, reached_in: 0 }
    }
}

/// The position of an entry in [`Entries`]. It stays valid until the entry is removed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Slot(usize);

/// The entries of a heap. A removed entry leaves a gap until the whole state is written again.
#[derive(Default)]
pub(super) struct Entries {
    slots: Vec<Option<HeapEntry>>,
    by_id: HashMap<usize, Slot>,
    by_number: HashMap<i64, Slot>,
    pub highest_number: i64,
    walks: u64,
}

/// Which parts of an entry a walk follows.
pub(super) enum Follow {
    /// Those from this position on.
    From(usize),
    /// Only the object with this id.
    Only(usize),
    Nothing,
}

impl Entries {
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            slots: Vec::with_capacity(capacity),
            by_id: HashMap::with_capacity(capacity),
            by_number: HashMap::with_capacity(capacity),
            ..Self::default()
        }
    }

    pub fn len(&self) -> usize {
        self.by_number.len()
    }

    pub fn insert(&mut self, entry: HeapEntry) -> Slot {
        let slot = Slot(self.slots.len());
        self.by_id.insert(id_of(&entry.value), slot);
        self.by_number.insert(entry.number, slot);
        self.slots.push(Some(entry));
        slot
    }

    pub fn remove(&mut self, slot: Slot) {
        if let Some(entry) = self.slots[slot.0].take() {
            self.by_id.remove(&id_of(&entry.value));
            self.by_number.remove(&entry.number);
        }
    }

    pub fn slot_of_object(&self, id: usize) -> Option<Slot> {
        self.by_id.get(&id).copied()
    }

    pub fn slot_of_row(&self, number: i64) -> Option<Slot> {
        self.by_number.get(&number).copied()
    }

    pub fn of_object(&self, id: usize) -> Option<&HeapEntry> {
        self.slot_of_object(id).map(|slot| &self[slot])
    }

    pub fn iter(&self) -> impl Iterator<Item = (Slot, &HeapEntry)> {
        self.slots.iter().enumerate().filter_map(|(position, entry)| Some((Slot(position), entry.as_ref()?)))
    }

    pub fn slots(&self) -> Vec<Slot> {
        let mut slots = Vec::with_capacity(self.len());
        slots.extend(self.iter().map(|(slot, _)| slot));
        slots
    }

    /// Visits the entries of some objects, and of all that they led to when they were last stored, each once.
    pub fn walk(
        &mut self,
        ids: impl IntoIterator<Item = usize>,
        mut visit: impl FnMut(Slot, &HeapEntry) -> PyResult<ControlFlow<(), Follow>>,
    ) -> PyResult<ControlFlow<()>> {
        self.walks += 1;
        let mut pending: Vec<Slot> = ids.into_iter().filter_map(|id| self.slot_of_object(id)).collect();
        while let Some(slot) = pending.pop() {
            let walk = self.walks;
            if std::mem::replace(&mut self[slot].reached_in, walk) == walk {
                continue;
            }
            let entry = &self[slot];
            match visit(slot, entry)? {
                ControlFlow::Break(()) => return Ok(ControlFlow::Break(())),
                ControlFlow::Continue(Follow::From(start)) => {
                    pending.extend(entry.parts.iter().skip(start).filter_map(|part| self.slot_of_object(id_of(part))));
                }
                ControlFlow::Continue(Follow::Only(id)) => pending.extend(self.slot_of_object(id)),
                ControlFlow::Continue(Follow::Nothing) => {}
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    pub fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        for entry in self.slots.iter().flatten() {
            visit.call(&entry.value)?;
            visit.call(&entry.positions)?;
            entry.shape.traverse(visit)?;
            entry.parts.iter().try_for_each(|part| visit.call(part))?;
        }
        Ok(())
    }
}

impl Index<Slot> for Entries {
    type Output = HeapEntry;

    fn index(&self, slot: Slot) -> &HeapEntry {
        self.slots[slot.0].as_ref().expect("no slot is used after its entry was removed")
    }
}

impl IndexMut<Slot> for Entries {
    fn index_mut(&mut self, slot: Slot) -> &mut HeapEntry {
        self.slots[slot.0].as_mut().expect("no slot is used after its entry was removed")
    }
}
