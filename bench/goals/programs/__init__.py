"""The measured workflows. Each task returns the time at which it ran, and each run the times of its tasks."""
