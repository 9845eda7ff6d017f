"""Finds the versions of workflows that are in use, from the stored counts of runs. No run is read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest, ListSchedulesRequest, Schedule
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.version_key import VersionKey
from littlehorse._definitions.spec_extensions import COMPUTING_TASK, is_resumable, needs_worker, step_queue
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse.model import GetLatestWfSpecRequest, LHStatus, Node, TaskDefId, WfSpec, WfSpecId

_OPEN = ("STARTING", "RUNNING", "HALTING", "HALTED")

NO_FIX_IN_RERUN = "To use a fix in the code of a Python workflow, rerun it with the latest version (--migrate)."


def counted(number: int, noun: str) -> str:
    """Returns a number with a noun that has a regular plural."""
    return f"{number:,} {noun}{'s' * (number != 1)}"


@dataclass(eq=False)
class Version:
    """A version with what still needs it. `parents` are the versions in use that start it."""

    spec: WfSpec
    open_runs: int = 0
    failed_runs: int = 0
    """The failed runs that a rescue can continue. They need their version as open runs do (03/E-1401)."""
    schedules: list[str] = field(default_factory=list)
    parents: list[Version] = field(default_factory=list)
    threads: Counter[str] = field(default_factory=Counter)
    """Numbers of the open threads, by the names of their nodes."""
    gets_new_runs: bool = False
    """Whether it is the latest version of another program's workflow, which may start at any time."""

    @property
    def workflow(self) -> str:
        """Name of its workflow."""
        return self.spec.id.name

    @property
    def number(self) -> str:
        """Its number, such as 0.2."""
        return f"{self.spec.id.major_version}.{self.spec.id.revision}"

    @cached_property
    def schemas(self) -> dict[str, Any]:
        """What `schemas_of` returns."""
        return schemas_of(self.spec)

    @cached_property
    def nodes(self) -> list[Node]:
        """The nodes of all threads."""
        return [node for thread in self.spec.thread_specs.values() for node in thread.nodes.values()]

    @property
    def queues(self) -> list[str]:
        """The TaskDefs that it names. The built-in steps of an earlier release have the queue of their workflow."""
        names = {node.task.task_def_id.name for node in self.nodes} - {""}
        if is_resumable(self.spec) and not needs_worker(self.spec):
            names.discard(f"{self.workflow}-{COMPUTING_TASK}")
        return sorted(step_queue(self.workflow) if name == COMPUTING_TASK else name for name in names)

    @property
    def use(self) -> str:
        """Says what needs it, such as `3 open runs and the schedule nightly`."""
        parts = [counted(self.open_runs, "open run")] if self.open_runs else []
        parts += [f"{counted(self.failed_runs, 'failed run')} that can be rescued"] if self.failed_runs else []
        parts += [f"the schedule {each}" for each in self.schedules]
        parts += ["its future runs"] if self.gets_new_runs else []
        for parent in self.parents[:1]:
            users = "runs" if parent.gets_new_runs else "open runs or schedules"
            parts.append(f"the {users} of {parent.workflow} {parent.number}")
        return " and ".join(parts)

    def children(self) -> Iterator[GetLatestWfSpecRequest]:
        """Yields the requests for the versions that it starts."""
        for child in (node.run_child_wf for node in self.nodes):
            if name := child.wf_spec_name or child.wf_spec_var.literal_value.str:
                yield GetLatestWfSpecRequest(
                    name=name, major_version=child.major_version if child.major_version >= 0 else None
                )


def workers_of(call: Call, queue: str) -> int | None:
    """Returns how many workers have called the server for a queue in the last 90 seconds; None without the right."""
    with ignoring(PERMISSION_DENIED):
        group = find(call, RPC.GetTaskWorkerGroup, TaskDefId(name=queue))
        return 0 if group is None else len(group.task_workers)
    return None


class VersionsInUse:
    """The versions that have open or failed runs or schedules, and the versions of their child workflows.

    `workflows` limits the runs and schedules that count; an empty name stands for all. `callers` are further versions
    that count as being in use. Raises grpc.RpcError.

    Two arguments describe a deployment that is being checked. `is_replaced` returns whether a request for a latest
    version will find a new version after it, so that today's latest version is not needed for that request.
    `replaced_schedules` has the ids of the schedules that the deployment stores again, which do not count.
    """

    def __init__(
        self,
        call: Call,
        workflows: Sequence[str] = ("",),
        is_replaced: Callable[[GetLatestWfSpecRequest], bool] = lambda _: False,
        is_exact: bool = True,
        replaced_schedules: Container[str] = (),
        callers: Iterable[WfSpec] = (),
    ) -> None:
        self._call, self._is_replaced = call, is_replaced
        self._found: dict[VersionKey, Version] = {}
        self._latest: dict[bytes, Version | None] = {}
        self.following: list[Schedule] = []
        """The schedules that always start the latest version, if that is being replaced or does not exist."""
        for workflow in workflows:
            # An exact list flushes the shards, so that the counts have the latest runs.
            for schedule in call(RPC.ListSchedules, ListSchedulesRequest(wf_spec=workflow, exact=is_exact)).schedules:
                if schedule.schedule.id.id not in replaced_schedules:
                    self._add_schedule(schedule)
            for count in call(RPC.CountWfRuns, CountWfRunsRequest(wf_spec=workflow, all_days=True)).counts:
                key = count.wf_spec, count.major_version, count.revision
                runs, failed = sum(count.runs.get(each, 0) for each in _OPEN), count.runs.get("ERROR", 0)
                if (runs or failed) and (version := self._version(*key)):
                    version.open_runs += runs
                    version.failed_runs += failed
                    for position in count.standing:
                        if LHStatus.Name(position.status) in _OPEN:
                            version.threads[position.node] += position.threads
        for caller in filter(None, map(self._add, callers)):
            caller.gets_new_runs = True
        pending = list(self._found.values())
        for parent in pending:
            for child in filter(None, map(self._latest_version, parent.children())):
                pending += [] if child in pending else [child]
                child.parents += [] if parent in (child, *child.parents) else [parent]
        self.versions = [version for _, version in sorted(self._found.items())]

    def _add_schedule(self, row: Schedule) -> None:
        name, major = row.schedule.wf_spec_id.name, row.major_version if row.HasField("major_version") else None
        if major is not None and row.HasField("revision"):
            version = self._version(name, major, row.revision)
        elif (version := self._latest_version(GetLatestWfSpecRequest(name=name, major_version=major))) is None:
            self.following.append(row)
        if version is not None:
            version.schedules.append(row.schedule.id.id)

    def _version(self, name: str, major: int, revision: int) -> Version | None:
        if (key := VersionKey(name, major, revision)) in self._found:
            return self._found[key]
        return self._add(find(self._call, RPC.GetWfSpec, WfSpecId(name=name, major_version=major, revision=revision)))

    def _latest_version(self, request: GetLatestWfSpecRequest) -> Version | None:
        if (key := request.SerializeToString()) not in self._latest:
            spec = None if self._is_replaced(request) else find(self._call, RPC.GetLatestWfSpec, request)
            self._latest[key] = self._add(spec)
        return self._latest[key]

    def _add(self, spec: WfSpec | None) -> Version | None:
        if spec is None:
            return None
        return self._found.setdefault(VersionKey.from_id(spec.id), Version(spec))


def version_of_rerun(call: Call, own: WfSpecId) -> str:
    """Says which version a rerun executes if its original has not the latest one; otherwise nothing."""
    latest: WfSpec | None = None
    with ignoring(PERMISSION_DENIED):
        latest = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=own.name))
    if latest is None or latest.id == own:
        return ""
    return (
        f"A rerun executes version {own.major_version}.{own.revision} of {own.name}, like its original, and not the "
        f"latest version {latest.id.major_version}.{latest.id.revision}. {NO_FIX_IN_RERUN}"
    )
