"""The table of permissions in the specification (08 section 4), independent of the server's own."""

import re
from pathlib import Path

SPECIFICATION = Path(__file__).resolve().parents[3] / "docs/spec/08-security-operations-cli-dashboard.md"
ROW = re.compile(r"\| (none|ACL_\w+)(?: \(global\))? \| (none|[A-Z_]+) \| (.+) \|")
# 08/A-9 has a stricter rule than the table for these.
BETTER = {"CountNodeRun": ("ACL_WORKFLOW", "READ"), "CountTaskRun": ("ACL_TASK", "READ")}

# 08/A-10: another permission that is sufficient.
ALTERNATIVES = {"RegisterTaskWorker": ("ACL_TASK", "RUN"), "RetryTaskNow": ("ACL_TASK", "WRITE_METADATA")}


def grants() -> "dict[str, tuple[str, str] | None]":
    """Returns the resource and action that each RPC needs; None = no permission."""
    found: dict[str, tuple[str, str] | None] = {}
    for resource, action, rpcs in map(re.Match.groups, ROW.finditer(SPECIFICATION.read_text(encoding="utf-8"))):
        for rpc in re.findall(r"`(\w+)`", rpcs):
            assert rpc not in found, rpc
            found[rpc] = BETTER.get(rpc, None if resource == "none" else (resource, action))
    return found
