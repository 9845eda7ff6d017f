//! Checks the spans of a seed, all of whose runs are traced after the upgrade: none is missing, and none is doubled.

use std::collections::BTreeSet;

use lh_machine::{
    pb::node_run::NodeType,
    trace::{Span, SpanSubject},
};

use super::{
    client::milliseconds,
    model::{Checked, require},
    scenario::Scenario,
};

impl Scenario<'_> {
    /// Checks that what clients see as ended has a span with the same status and end.
    pub fn check_ended_spans(&self) -> Checked {
        for run in self.model.runs.iter().filter(|run| !run.is_deleted) {
            let Some(wf_run) = self.client().wf_run(&run.id) else { continue };
            let (id, start_ms) = (lh_machine::key::path(&run.id).join("_"), milliseconds(wf_run.start_time.as_ref()));
            let is_own = |span: &&Span| span.source.wf_run_id == id && span.start_ms >= start_ms;
            let spans: Vec<&Span> = self.shards.spans.iter().filter(is_own).collect();
            if spans.is_empty() {
                continue;
            }
            let last = spans.iter().rfind(|span| matches!(span.subject, SpanSubject::Run { .. }));
            // A rescue that waits for a limit begins a further span, and may leave the run with its earlier end.
            let end_ms = |end| milliseconds(Some(&end)).max(last.map_or(0, |span| span.start_ms));
            let expected = wf_run.end_time.map(|end| (wf_run.status().as_str_name(), end_ms(end)));
            let is_same = expected.is_none() || last.map(|span| (span.status, span.end_ms)) == expected;
            require(is_same, "an ended run has its span", || format!("{id} {expected:?} {last:?}"))?;
            for node_run in run.visits.values().flatten().map(|visit| &visit.node_run) {
                let is_step = !matches!(node_run.node_type, None | Some(NodeType::Entrypoint(_) | NodeType::Exit(_)));
                // The earlier steps of a rerun are copies.
                if !is_step || node_run.end_time.is_none() || milliseconds(node_run.arrival_time.as_ref()) <= start_ms {
                    continue;
                }
                let place = node_run.id.as_ref().map(|id| (id.thread_run_number, id.position));
                let is_it = |span: &&&Span| match &span.subject {
                    SpanSubject::Step { node_ref, .. } => Some((node_ref.thread, node_ref.position)) == place,
                    _ => false,
                };
                let ends: Vec<&str> = spans.iter().filter(is_it).map(|span| span.status).collect();
                let is_once = ends.iter().filter(|status| **status != "UNFINISHED").count() == 1;
                require(is_once, "an ended step has one span", || format!("{id} {place:?} {ends:?}"))?;
            }
        }
        Ok(())
    }

    /// Checks the traces after all runs were deleted.
    pub fn check_whole_traces(&mut self) -> Checked {
        let name = |span: &Span, id: u64| format!("00-{:032x}-{id:016x}-01", span.source.trace_id);
        let mut names = BTreeSet::new();
        for span in &self.shards.spans {
            require(names.insert(name(span, span.id)), "no span is doubled", || format!("{span:?}"))?;
        }
        for span in self.shards.spans.iter().filter(|span| span.parent_id != 0) {
            require(names.contains(&name(span, span.parent_id)), "each span has its parent", || format!("{span:?}"))?;
        }
        for (attempt, traceparent) in &self.shards.traceparents {
            require(names.contains(traceparent), "the span that a worker got exists", || format!("{attempt:?}"))?;
        }
        *self.counts.entry(("span", true)).or_default() += names.len();
        Ok(())
    }
}
