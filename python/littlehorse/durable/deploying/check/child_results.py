"""Decides whether the callers of a workflow can read its result after fields were added or renamed (02/E-5440).

If they can, the new version is a revision, which the callers start at once. Otherwise it is a major version, and the
callers keep starting the old code until they are deployed again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.compatibility import breaks_callers, unadapted
from littlehorse._definitions.spec_schemas import external_children, schemas_of
from littlehorse._runs.versions import Version
from littlehorse._values.schemas.comparison import Kind, differences
from littlehorse.durable.deploying.check import boundaries
from littlehorse.durable.deploying.check.boundaries import Defaulted, Schemas
from littlehorse.durable.deploying.check.findings import Problem
from littlehorse.model import WfSpec, WfSpecId


class ChildResults:
    """Compares the new results of workflows with what their callers expect. Its methods raise grpc.RpcError.

    `workflows` has the new schemas of the deployment's workflows by name.
    """

    def __init__(self, call: Call, workflows: Mapping[str, Schemas]) -> None:
        self._call = call
        self._workflows = workflows

    def can_follow(self, latest: WfSpec, callers: Sequence[Version], defaulted: Callable[[Version], Defaulted]) -> bool:
        """Returns whether no caller of a workflow would misread or lose a part of its new result."""
        name = latest.id.name
        new = self._workflows[name]
        for caller in callers:
            expected = caller.schemas.get("children", {}).get(name)
            if expected is None:  # the server renames nothing for other languages
                return False
            if expected["result"].get("type") != "null" and not _can_read(expected, schemas_of(latest), new):
                return False
            if any(boundaries.passed_on_problems(name, expected, new, defaulted(caller))):
                return False
        return True

    def breaks_earlier_revision(self, latest: WfSpec) -> bool:
        """Returns whether the new schemas break the callers of a revision before the latest.

        The server makes the same comparison, and then registers a major version.
        """
        id = latest.id
        earlier = (WfSpecId(name=id.name, major_version=id.major_version, revision=at) for at in range(id.revision))
        specs = filter(None, (find(self._call, RPC.GetWfSpec, revision) for revision in earlier))
        return any(breaks_callers(schemas_of(spec), self._workflows[id.name]) for spec in specs)

    def started_by(self, version: Version) -> dict[str, Schemas]:
        """Returns the schemas of the stored versions that a version starts as its children."""
        found = {
            child.name: find(self._call, RPC.GetLatestWfSpec, child, PERMISSION_DENIED) for child in version.children()
        }
        return {name: schemas for name, spec in found.items() if spec and (schemas := schemas_of(spec))}

    def lost_fields(self, version: Version, defaulted: Defaulted) -> Iterator[Problem]:
        """Yields the `defaulted` fields that the children of a version already return, and that the version drops."""
        expected = version.schemas.get("children", {})
        for name, stored in self.started_by(version).items() if defaulted else ():
            for problem in (
                boundaries.passed_on_problems(name, expected[name], stored, defaulted) if name in expected else ()
            ):
                yield problem._replace(subject=f"workflow {name}")


def callers_across_programs(child: WfSpec, in_use: Sequence[Version]) -> list[Version]:
    """Returns all versions that start a workflow if any of them belongs to another program, and otherwise none.

    Callers in the same program need no revision, because they are deployed together with the workflow.
    """
    callers = [version for version in in_use if _starts(version, child)]
    return callers if any(child.id.name in external_children(caller.spec) for caller in callers) else []


def _starts(version: Version, child: WfSpec) -> bool:
    starts = (start for start in version.children() if start.name == child.id.name)
    return any(not start.HasField("major_version") or start.major_version == child.id.major_version for start in starts)


def _can_read(expected: Schemas, old: Schemas, new: Schemas) -> bool:
    """Returns whether a caller with the `expected` schemas can read the `new` result of its child.

    A caller that reads a record as a plain dict relies on the `old` field names, although its schema does not list
    them. So each renamed field must either be renamed back for the caller, or be in a part that the caller ignores.
    """
    if not old or any(found.kind is not Kind.UNTYPED for found in unadapted(new["result"], expected["result"])):
        return False
    renamed = [found.path for found in differences(new["result"], old["result"]) if found.kind is Kind.RENAMED]
    seen = {found.path: found.kind for found in differences(new["result"], expected["result"])}

    def is_followed(path: tuple[str, ...]) -> bool:
        is_ignored = any(seen.get(path[: length + 1]) is Kind.DROPPED for length in range(len(path)))
        return is_ignored or seen.get(path) is Kind.RENAMED

    return all(map(is_followed, renamed))
