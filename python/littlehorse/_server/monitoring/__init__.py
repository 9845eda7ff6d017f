"""Reports the state of a server to operators: logs, audit log, probes, metrics, problems."""
