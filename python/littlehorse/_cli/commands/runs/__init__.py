"""Commands that start, list, describe and correct WfRuns."""
