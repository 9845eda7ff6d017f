"""Finds the code of any version of a workflow, and keeps the programs that are in use.

A run stays on the version with which it began, so a worker also serves versions other than its own. It fetches their
bundles from the server, checks that it may trust them (`trust.py`), and loads each as a `Program`. *Settings* are the
constants that come from the environment: new runs get this worker's values for them.
"""

from __future__ import annotations

import logging
import threading
import time
from dataclasses import dataclass, field, replace

from littlehorse._connection.admin.workflow_code_pb2 import WfSpecCode
from littlehorse._connection.rpc_table import RPC
from littlehorse.durable.activation.execution import RulesUnknown
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.worker_supplied import missing_parameters
from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.durable.serving.comparison import compare, describe_difference
from littlehorse.durable.serving.trust import Trust
from littlehorse.model.object_id_pb2 import WfSpecId
from littlehorse.model.task_run_pb2 import TaskRunSource
from littlehorse.worker.calling.activations import ActivationCall, CannotExecute

VERSIONS_MAX = 256
"""Number of the versions of one workflow that a worker keeps loaded. That is a year of daily releases."""

UNUSED_SECONDS = 600
"""Time without an activation after which a version is dropped when another one is loaded."""

_log = logging.getLogger("littlehorse.workflow")

_Key = tuple[str, tuple[str, ...], str, str]
"""The tenant, the keys, the name of the workflow, and the header."""


@dataclass(slots=True)
class Version:
    """A loaded version of a workflow."""

    program: Program
    """The loaded code, with the settings that new runs get."""
    trust: Trust
    has_own_code: bool
    """Whether it has the code that this process has compiled. Its computed constants may differ."""
    header: str
    last_used: float = 0
    refusal: str = ""
    """The reason why this worker begins no new run of the version; empty if it does (03/E-3313)."""
    has_adopted_runs: bool = False
    """Whether an operator has signed that the unsigned rows of the version's runs may be loaded."""
    resumed_nodes: set[str | None] = field(default_factory=set)
    """The nodes at which runs have waited whose states then had to be loaded. `states.keep` caches runs there."""
    _earlier_rules: dict[tuple[int, int], bool] = field(default_factory=dict)
    """The results of `has_earlier_rules`, by the numbers of the WfSpecs. Several of them may have this header."""

    def has_earlier_rules(self, call: ActivationCall) -> bool:
        """Returns whether the WfSpec of an activation keeps the rules of 0.4.0 (03/E-6450). Raises RulesUnknown.

        A worker does not fetch its own code, so it asks only when one of these rules would affect a run.
        """
        source = call.delivered.source  # that of a preview is still serialized
        id = (TaskRunSource.FromString(source) if isinstance(source, bytes) else source).wf_spec_id
        number = id.major_version, id.revision
        if number not in self._earlier_rules:
            try:
                stored = _readable(call.rpc(RPC.GetWfSpecCode, id))
            except CannotExecute as error:
                raise RulesUnknown(error) from error
            self._earlier_rules[number] = stored is not None and stored.has_earlier_rules
        return self._earlier_rules[number]

    def accepts_unsigned_rows(self, call: ActivationCall) -> bool:
        """Returns whether a worker with a key may load rows that no key of its own has signed (03/E-1126, E-2453)."""
        if not (self.has_own_code or self.has_adopted_runs):  # an operator may have signed the version by now
            code = call.rpc(RPC.GetWfSpecCode, call.task.source.wf_spec_id)
            self.has_adopted_runs = self.trust.has_signed(self.header, code, runs=True)
        return self.has_own_code or self.has_adopted_runs


class Versions:
    """The versions of a workflow. A *header* is the first input of a version's activations, and has its digests."""

    def __init__(self, own: OwnCode) -> None:
        self._own = own
        self.own_header = own.bundle.header
        self.workflow = own.bundle.code["workflow"]
        self._versions: dict[_Key, Version] = {}
        self._loading = threading.Lock()

    def get(self, call: ActivationCall, id: WfSpecId, header: str) -> Version:
        """Returns a version. Raises CannotExecute if it cannot be loaded, or must not be."""
        key = call.host.tenant, call.host.code_keys, id.name, header
        version = self._versions.get(key) or self._load(call, id, key)
        # The version has copies of some of the worker's objects (`durable/services/`). If the program has changed the
        # originals since, the version is loaded again.
        services = version.program.services
        if services.containers and services.is_outdated():
            self.forget(version)
            version = self._load(call, id, key)
        version.last_used = time.monotonic()
        return version

    def forget(self, version: Version) -> None:
        """Drops a version, so that the next activation loads it again."""
        with self._loading:
            self._versions = {key: other for key, other in self._versions.items() if other is not version}

    def _load(self, call: ActivationCall, id: WfSpecId, key: _Key) -> Version:
        tenant, keys, workflow, header = key
        trust = Trust(tenant, workflow, keys)
        number = f"version {id.major_version}.{id.revision} of {workflow}"
        digests = digests_in(header)
        code = None if digests == digests_in(self.own_header) else call.rpc(RPC.GetWfSpecCode, id)
        own = self._own.bundle
        with self._loading:
            if key in self._versions:
                return self._versions[key]
            try:
                program = Program(own if code is None else self._bundle(trust, header, code, own), self._own)
            except CannotExecute as error:
                raise CannotExecute(f"This worker cannot execute {number}: {error}", is_of_version=True) from error
            now = time.monotonic()
            version = Version(program, trust, program.bundle.code_digest == own.code_digest, header, now)
            if workflow == self.workflow:
                self._apply_own_settings(version, number, is_stored=code is not None)
            recent = [item for item in self._versions.items() if item[1].last_used > now - UNUSED_SECONDS]
            recent.sort(key=lambda item: item[1].last_used, reverse=True)
            self._versions = dict(recent[: VERSIONS_MAX - 1]) | {key: version}  # other threads read it without the lock
            return version

    def _apply_own_settings(self, version: Version, number: str, is_stored: bool) -> None:
        """Gives new runs the data of this process, which may also have changed since it has compiled the workflow."""
        bundle = version.program.bundle
        found = compare(
            version.program, bundle.lines.get("provenance") if is_stored else self._own.provenance, self._own
        )
        if found.irreplaceable and is_stored:
            reason = describe_difference(found.irreplaceable, self._own)
            version.refusal = f"This worker cannot begin a run of {number}: {reason}"
        elif found.settings:
            version.program = version.program.with_settings(found.settings)
            names = ", ".join(found.replaced)
            _log.warning("New runs of %s use this worker's values of %s, not those of the deployment", number, names)

    def _bundle(self, trust: Trust, header: str, code: WfSpecCode, own: Bundle) -> Bundle:
        """Returns the stored code. Of a version with the worker's own code, it takes only the computed constants."""
        digests = digests_in(header)
        has_own_code = digests[0] == own.code_digest
        if trust.workflow != self.workflow:
            # This worker serves another workflow only if that was once its child. Who has deployed it does not show
            # that it was part of this program, so it needs a signature.
            code.deployer = ""
        # Constants decide what code does, such as the account of a payout. So a key must have signed them too.
        if (trust.keys or not has_own_code) and (refusal := trust.refusal(header, code)):
            raise CannotExecute(refusal)
        try:
            stored = Bundle.from_bytes(code.bundle)
        except ValueError as error:
            raise CannotExecute(f"its stored code is damaged ({error})") from error
        bundle = stored
        if has_own_code:
            bundle = replace(own, data=stored.data).with_provenance(stored.lines.get("provenance"))
        if (bundle.code_digest, bundle.data_digest) != digests:
            raise CannotExecute("its stored code does not match the digest in its WfSpec")
        if reason := next(missing_parameters(bundle), None):
            raise CannotExecute(reason)
        return bundle


def _readable(code: WfSpecCode | None) -> Bundle | None:
    """Parses a stored bundle before it is verified, only to see which compiler has made it; None if it is damaged."""
    try:
        return None if code is None else Bundle.from_bytes(code.bundle)
    except ValueError:  # loading reports the damage
        return None
