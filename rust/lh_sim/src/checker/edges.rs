//! Defines which status may follow which (03 section 3.2, 04 section 5). A reader sees some moments only, so two
//! observed statuses may be several edges apart.

/// Each status with those that may directly follow it.
pub type Edges = &'static [(&'static str, &'static [&'static str])];

/// WfRuns: never HALTING (E-222), and STARTING only while a limit lets them wait, in which they can be stopped and
/// resumed. A rescue out of ERROR is checked by the caller.
pub const WF_RUN: Edges = &[
    ("STARTING", &["RUNNING", "HALTED", "ERROR", "EXCEPTION"]),
    ("RUNNING", &["HALTED", "COMPLETED", "ERROR", "EXCEPTION"]),
    ("HALTED", &["STARTING", "RUNNING", "ERROR", "EXCEPTION"]),
    ("COMPLETED", &[]),
    ("ERROR", &[]),
    ("EXCEPTION", &[]),
];

/// ThreadRuns.
pub const THREAD_RUN: Edges = &[
    ("STARTING", &["RUNNING", "HALTED"]),
    ("RUNNING", &["HALTING", "HALTED", "COMPLETED", "ERROR", "EXCEPTION"]),
    ("HALTING", &["HALTED", "ERROR", "EXCEPTION"]),
    ("HALTED", &["STARTING", "RUNNING", "ERROR", "EXCEPTION"]),
    ("COMPLETED", &[]),
    ("ERROR", &[]),
    ("EXCEPTION", &[]),
];

/// NodeRuns. STARTING ends within the command that creates the NodeRun, and so does COMPLETED if an edge fails.
pub const NODE_RUN: Edges = &[
    ("RUNNING", &["HALTING", "HALTED", "COMPLETED", "ERROR", "EXCEPTION"]),
    ("HALTING", &["HALTED", "ERROR", "EXCEPTION"]),
    ("HALTED", &["RUNNING", "ERROR", "EXCEPTION"]),
    ("COMPLETED", &[]),
    ("ERROR", &[]),
    ("EXCEPTION", &[]),
];

/// TaskRuns. They have the status of their last attempt. A claim whose task could not be sent is undone, and a stop
/// withdraws an attempt.
pub const TASK_RUN: Edges = &[
    ("TASK_PENDING", &["TASK_SCHEDULED"]),
    ("TASK_SCHEDULED", &["TASK_RUNNING", "TASK_PENDING"]),
    (
        "TASK_RUNNING",
        &[
            "TASK_PENDING",
            "TASK_SCHEDULED",
            "TASK_SUCCESS",
            "TASK_FAILED",
            "TASK_EXCEPTION",
            "TASK_TIMEOUT",
            "TASK_OUTPUT_SERDE_ERROR",
            "TASK_INPUT_VAR_SUB_ERROR",
        ],
    ),
    ("TASK_SUCCESS", &[]),
    ("TASK_FAILED", &[]),
    ("TASK_EXCEPTION", &[]),
    ("TASK_TIMEOUT", &[]),
    ("TASK_OUTPUT_SERDE_ERROR", &[]),
    ("TASK_INPUT_VAR_SUB_ERROR", &[]),
];

/// Returns whether `status` is one of those in `edges`.
pub fn is_status(edges: Edges, status: &str) -> bool {
    edges.iter().any(|(from, _)| *from == status)
}

/// Returns whether `now` can be observed after `before`: over any number of edges, or none.
pub fn may_follow(edges: Edges, before: &str, now: &str) -> bool {
    if before == now {
        return true;
    }
    // Only a run that has never started can be STARTING again, after a stop.
    if now == "STARTING" {
        return before == "HALTED";
    }
    let mut reached = vec![before];
    let mut checked = 0;
    while let Some(status) = reached.get(checked) {
        let Some((_, next)) = edges.iter().find(|(from, _)| from == status) else { return false };
        next.iter().for_each(|next| {
            if !reached.contains(next) {
                reached.push(next);
            }
        });
        checked += 1;
    }
    reached.contains(&now)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 03 section 3.2, 04 section 5.
    #[test]
    fn over_edges_only() {
        assert!(may_follow(WF_RUN, "HALTED", "COMPLETED"), "by RUNNING");
        assert!(may_follow(THREAD_RUN, "HALTING", "RUNNING"), "by HALTED");
        assert!(!may_follow(WF_RUN, "COMPLETED", "RUNNING"), "what is final stays");
        assert!(!may_follow(WF_RUN, "RUNNING", "HALTING"), "E-222");
        assert!(!may_follow(THREAD_RUN, "RUNNING", "STARTING"));
        assert!(!is_status(NODE_RUN, "LOST") && !is_status(WF_RUN, "HALTING") && is_status(WF_RUN, "HALTED"));
        assert!(may_follow(TASK_RUN, "TASK_RUNNING", "TASK_SCHEDULED"), "a claim is undone, or tried again");
        assert!(!may_follow(TASK_RUN, "TASK_FAILED", "TASK_SCHEDULED"));
    }
}
