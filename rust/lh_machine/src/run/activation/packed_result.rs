//! Restores the result of an activation that names its repeated bytes instead of containing them (03/E-6100).
//!
//! A task's result usually becomes an object of the run, a Variable, and an argument of the next task. The worker sends
//! it once, as the output of its report, and the log stays as small.

use crate::{
    admin::PackedResult,
    pb::{self, report_task_run, variable_value::Value},
};

/// Maximum size of a restored result, in bytes: four times the largest value.
const RESULT_BYTES_MAX: usize = 12 << 20;

/// Returns the serialized `ActivationResult`; `None` if a copy is out of range, or if the result is too large.
pub(super) fn unpack(packed: &PackedResult, output: &[u8]) -> Option<Vec<u8>> {
    let copied = packed.copies.iter().try_fold(0_usize, |sum, copy| sum.checked_add(copy.length as usize))?;
    let size = copied.checked_add(packed.literals.len()).filter(|size| *size <= RESULT_BYTES_MAX)?;
    let mut result = Vec::with_capacity(size);
    let mut literals = packed.literals.as_slice();
    for copy in &packed.copies {
        let (preceding, rest) = literals.split_at_checked(copy.preceding_literals as usize)?;
        result.extend_from_slice(preceding);
        literals = rest;
        let source = copy.offset as usize..copy.offset as usize + copy.length as usize;
        if copy.is_from_output {
            result.extend_from_slice(output.get(source)?);
        } else {
            result.get(source.clone())?;
            result.extend_from_within(source);
        }
    }
    result.extend_from_slice(literals);
    Some(result)
}

/// Returns the text, the JSON or the bytes that a task has returned; nothing for other values.
pub(super) fn content_of_output(report: &pb::ReportTaskRun) -> &[u8] {
    let Some(report_task_run::Result::Output(output)) = &report.result else { return &[] };
    match &output.value {
        Some(Value::Str(text) | Value::JsonObj(text) | Value::JsonArr(text)) => text.as_bytes(),
        Some(Value::Bytes(bytes)) => bytes,
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{admin::packed_result::RepeatedBytes, value};

    fn unpacked(copies: &[RepeatedBytes]) -> Option<Vec<u8>> {
        let output = report_task_run::Result::Output(value::of(Value::Str("a page".to_owned())));
        let report = pb::ReportTaskRun { result: Some(output), ..Default::default() };
        let packed = PackedResult { literals: b"<|>".to_vec(), copies: copies.to_vec(), node_names: Vec::new() };
        unpack(&packed, content_of_output(&report))
    }

    const PAGE: RepeatedBytes = RepeatedBytes { preceding_literals: 1, is_from_output: true, offset: 2, length: 4 };

    /// 03/E-6100
    #[test]
    fn copies_come_from_the_output_and_from_the_result() {
        let again = RepeatedBytes { is_from_output: false, offset: 1, ..PAGE };
        assert_eq!(unpacked(&[PAGE, again]).as_deref(), Some(&b"<page|page>"[..]));
    }

    #[test]
    fn invalid_copies_are_refused() {
        assert_eq!(unpacked(&[RepeatedBytes { length: 5, ..PAGE }]), None);
        assert_eq!(unpacked(&[RepeatedBytes { preceding_literals: 4, ..PAGE }]), None);
        assert_eq!(unpacked(&[RepeatedBytes { is_from_output: false, ..PAGE }]), None);
        assert_eq!(unpacked(&[RepeatedBytes { offset: u32::MAX, ..PAGE }]), None);
        let doubling = (0..24).map(|power| RepeatedBytes { length: 1 << power, ..Default::default() });
        assert_eq!(unpacked(&[PAGE].into_iter().chain(doubling).collect::<Vec<_>>()), None);
    }
}
