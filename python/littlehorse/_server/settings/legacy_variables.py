"""Defines the variables of existing LittleHorse deployments (08 section 8): how they are read, and which are ignored.

Settings of Kafka Streams and its storage have no effect (S-1). Listeners and identity providers are settings here, too.
"""

from __future__ import annotations

from fnmatch import fnmatchcase

IGNORED_VARIABLES = (
    "LHS_HEALTH_PATH_*", "LHS_METRICS_LEVEL", "LHS_INSTANCE_ID", "LHS_INTERNAL_*", "LHS_REPLICATION_FACTOR",
    "LHS_STREAMS_*", "LHS_RACK_ID", "LHS_PRODUCER_*", "LHS_CORE_*", "LHS_SHOULD_CREATE_*",
    "LHS_OUTPUT_TOPIC_PARTITIONS", "LHS_*BULK_JOB*", "LHS_X_*", "LHS_KAFKA_*", "LHS_ROCKSDB_*",
    "LHS_*_STATESTORE_CACHE_BYTES", "LHS_*_COMMIT_INTERVAL",
)  # fmt: skip
"""Patterns of variables that are accepted without effect, because this server has no such part."""


def address_of_port(text: str) -> str:
    """Returns the listen address for a port that other machines can reach."""
    return f"0.0.0.0:{text}"


def is_ignored(variable: str) -> bool:
    """Returns whether a variable is known but has no effect."""
    return any(fnmatchcase(variable, pattern) for pattern in IGNORED_VARIABLES)
