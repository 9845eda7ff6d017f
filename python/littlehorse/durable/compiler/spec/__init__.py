"""Builds the WfSpec of a workflow, with its interfaces and its source."""
