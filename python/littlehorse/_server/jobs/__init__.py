"""Runs durable jobs on the leader of the metadata group: bulk jobs, repairs, webhooks."""
