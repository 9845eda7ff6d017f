//! Finds the variables of the workflow function whose data has changed, and measures their data.

use std::ops::ControlFlow;

use foldhash::HashMap;
use pyo3::prelude::*;

use super::{
    changes::is_of_machine,
    entries::{Entries, Follow},
    id_of,
    rules::Context,
    writing::WrittenRows,
};

/// The sorted rows of the data in some cells, by the rows of the cells.
#[derive(Default)]
pub(super) struct CellReach(HashMap<i64, Vec<i64>>);

impl CellReach {
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Forgets the cells whose data has one of these rows.
    pub fn forget_changed(&mut self, changed: &[i64]) {
        self.0.retain(|_, rows| !has_any(rows, changed));
    }

    /// Returns the positions of the cells whose data has a written row.
    pub fn changed_cells(
        &mut self,
        context: Context<'_, '_>,
        entries: &mut Entries,
        written: &WrittenRows,
        cells: &[Py<PyAny>],
    ) -> PyResult<Vec<usize>> {
        let mut changed = Vec::new();
        for (position, cell) in cells.iter().enumerate() {
            let Some(entry) = entries.of_object(id_of(cell)) else { continue };
            let number = entry.number;
            let is_assigned = written.contains(entry);
            if !is_assigned && !self.0.contains_key(&number) {
                self.measure(context, entries, cell, None)?;
            }
            if is_assigned || self.0.get(&number).is_some_and(|rows| has_any(rows, &written.numbers)) {
                self.0.remove(&number);
                changed.push(position);
            }
        }
        Ok(changed)
    }

    /// Returns the number of the parts of the data in a cell; `None` as soon as they exceed the limit.
    pub fn measure(
        &mut self,
        context: Context<'_, '_>,
        entries: &mut Entries,
        cell: &Py<PyAny>,
        limit: Option<usize>,
    ) -> PyResult<Option<usize>> {
        let mut size = 0;
        let mut rows = Vec::new();
        let walk = entries.walk([id_of(cell)], |_, entry| {
            size += entry.parts.len();
            rows.push(entry.number);
            if limit.is_some_and(|limit| size > limit) {
                return Ok(ControlFlow::Break(()));
            }
            // A variable only names code, and the objects of the machine.
            let is_named = entry.value.bind(context.py).is_callable() || is_of_machine(context, entry)?;
            Ok(ControlFlow::Continue(if is_named { Follow::Nothing } else { Follow::From(0) }))
        })?;
        if walk.is_break() {
            return Ok(None);
        }
        if let Some(&of_cell) = rows.first() {
            rows.sort_unstable();
            self.0.insert(of_cell, rows);
        }
        Ok(Some(size))
    }
}

fn has_any(sorted: &[i64], numbers: &[i64]) -> bool {
    numbers.iter().any(|number| sorted.binary_search(number).is_ok())
}
