"""Commands that change many WfRuns: `lh repairs`, `lh runs migrate` and `lh bulk-jobs`."""
