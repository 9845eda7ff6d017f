//! Decides which corrections leave the signatures of a run untouched, because its forms have `shows=` (06/E-6510).
//!
//! A variable is *open* if it had a value when each form opened, and no form has shown it whole. A later value may derive
//! from an answer or from a shown value, so it is covered. So are all other runs of the tree, because the server does not
//! know which of their variables a shown value has come from or gone to.

use crate::{
    internal::{Coverage, ShownValues, coverage::ShownFields},
    pb::VariableValue,
    run::{
        Run, VariableRef,
        history::{shown_values, signed_values},
        related_runs::RelatedRuns,
    },
};

/// Returns the coverage of a run once a form with these values has opened in it; `None` if everything is covered.
pub(crate) fn with_form(run: &Run, shown: &ShownValues, related_runs: &RelatedRuns) -> Option<Coverage> {
    // The value of a helper may come from any variable.
    if !shown.is_declared || shown.values.iter().any(|value| value.is_local) {
        return None;
    }
    let mut coverage = if signed_values::follows_signed_form(run, related_runs) {
        run.history.signed_values.as_ref()?.coverage.clone()?
    } else {
        let has_value = |value: &Option<VariableValue>| value.as_ref().is_some_and(|value| value.value.is_some());
        let assigned = run.variables.iter().filter(|(at, variable)| at.thread == 0 && has_value(&variable.value));
        Coverage { open_variables: assigned.map(|(at, _)| (at.name.clone(), ShownFields::default())).collect() }
    };
    for value in &shown.values {
        if value.field.is_empty() {
            coverage.open_variables.remove(&value.variable);
        } else if let Some(ShownFields { fields }) = coverage.open_variables.get_mut(&value.variable)
            && !fields.contains(&value.field)
        {
            fields.push(value.field.clone());
        }
    }
    Some(coverage)
}

/// Returns whether no signed form covers what a correction changes. `lineage` has the run and its ancestors.
pub(crate) fn is_uncovered<'a>(
    run: &Run,
    mut lineage: impl Iterator<Item = &'a Run>,
    variable: &VariableRef,
    value: &VariableValue,
) -> bool {
    let opened_forms = |run: &Run| run.history.signed_values.as_ref().map_or(0, |signed| signed.opened_forms);
    let coverage = run.history.signed_values.as_ref().and_then(|signed| signed.coverage.as_ref());
    let open = coverage.and_then(|coverage| coverage.open_variables.get(&variable.name));
    let before = run.variables.get(variable).and_then(|variable| variable.value.as_ref());
    let Some((open, before)) = open.zip(before).filter(|_| variable.thread == 0) else { return false };
    // An ancestor that has counted more forms has some outside of this run.
    lineage.all(|above| opened_forms(above) == opened_forms(run))
        && open.fields.iter().all(|field| shown_values::have_same_field(before, value, field))
}
