"""Finds whether the workers of a deployment would trust the stored code of a version, and have what it needs.

A worker executes code other than its own only if it *trusts* that code, usually because it is signed with the worker's
code key (`stored_code.py`). A *resumable* version has frozen code, unlike the WfSpecs of earlier releases.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping

import grpc

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.client_settings import CODE_KEY
from littlehorse._connection.reads import PERMISSION_DENIED, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import activation_header, is_resumable, needs_worker
from littlehorse._runs.versions import Version
from littlehorse.config import LHConfig
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.check.findings import BreakingChange, Findings, Problem
from littlehorse.durable.deploying.check.names import ProgramNames
from littlehorse.durable.deploying.check.worker_supplied_data import edits_of_worker_supplied_data
from littlehorse.durable.deploying.stored_code import ExpectedWorkers
from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.durable.format.own_code import OwnCode
from littlehorse.model import WfSpec

_log = logging.getLogger("littlehorse.workflow")


class CodeCheck:
    """Checks the stored code of versions against the new program, and adds notes to `findings`.

    `own_codes` has the code of the deployment's workflows by name.
    """

    def __init__(
        self, config: LHConfig, findings: Findings, own_codes: Mapping[str, OwnCode], names: ProgramNames
    ) -> None:
        self._config = config
        self._call = calls_on(config.channel(), CALL_SECONDS)
        self._findings = findings
        self._own_codes = own_codes
        self._names = names
        self._workers: dict[str, ExpectedWorkers] = {}
        self._last_read: dict[Version, Bundle | None] = {}
        """The bundle that was read last. That suffices, because the versions are checked one after another."""

    def _bundle(self, version: Version) -> Bundle | None:
        """Returns the stored code of a version, if it has any. Raises grpc.RpcError and ValueError."""
        if version not in self._last_read:
            code = find(self._call, RPC.GetWfSpecCode, version.spec.id)
            self._last_read = {version: None if code is None else Bundle.from_bytes(code.bundle)}
        return self._last_read[version]

    def readable_bundle(self, version: Version) -> Bundle | None:
        """Returns the stored code of a version; None if it has none, or this principal cannot read it."""
        try:
            return self._bundle(version)
        except (grpc.RpcError, ValueError) as error:  # the code of other programs is often not readable
            _log.debug("The code of %s was not read: %s", version.workflow, error)
            return None

    def problems(self, version: Version, defaulted: Mapping[str, str]) -> Iterator[Problem]:
        """Yields why the new workers could not continue the runs of a resumable version."""
        if not needs_worker(version.spec):
            return
        code_digest, _ = digests_in(activation_header(version.spec))
        own_code = self._own_codes.get(version.workflow)
        own = own_code.bundle if own_code else None
        try:
            yield from self._trust_problems(version, own)
            # Even unchanged code may receive changed exception classes, because no digest covers a class that only
            # tasks name.
            bundle = self._bundle(version)
            if bundle is not None:
                yield from self._names.exception_problems(bundle, defaulted)
                yield from self._names.worker_supplied_problems(bundle)
                if version.open_runs or version.failed_runs:
                    yield from edits_of_worker_supplied_data(bundle)
        except (grpc.RpcError, ValueError) as error:
            is_denied = isinstance(error, grpc.RpcError) and error.code() is grpc.StatusCode.PERMISSION_DENIED
            if is_denied and own is not None and code_digest == own.code_digest:
                return  # a program that deploys at each start would warn although nothing has changed
            cause = error.details() if isinstance(error, grpc.RpcError) else error
            where = f"version {version.number} of {version.workflow}"
            self._findings.notes.append(f"The code of {where} cannot be read, so its check is partial: {cause}")

    def check_signature(self, latest: WfSpec) -> None:
        """Adds a breaking change if the workers have a key, and the next version would not be signed with it."""
        name = latest.id.name
        own = self._own_codes.get(name)
        if own is None or not is_resumable(latest) or activation_header(latest) == own.bundle.header:
            return
        with ignoring(PERMISSION_DENIED):  # a principal that may only read cannot deploy either
            workers = ExpectedWorkers(self._config, name, CALL_SECONDS)
            if workers.have_code_key and not workers.accept_own_signature:
                cause = f"signs with another {CODE_KEY}" if self._config.code_keys else f"has no {CODE_KEY}"
                text = f"its workers would not execute the new version, because this deployment {cause}"
                problem = Problem("its code", text, "Deploy with their key, or give them the new key first")
                self._findings.breaking_changes.append(BreakingChange(name, "", 0, "", problem))

    def _trust_problems(self, version: Version, own: Bundle | None) -> Iterator[Problem]:
        """Yields why the new workers would not trust the code or the stored states of a version (03/E-2454).

        `own` is the bundle that the new program compiles for the version's workflow, if it still has that workflow.
        """
        code_digest, data_digest = digests_in(activation_header(version.spec))
        has_own_code = own is not None and code_digest == own.code_digest
        if has_own_code and own is not None and data_digest == own.data_digest:
            return
        if version.workflow not in self._workers:
            self._workers[version.workflow] = ExpectedWorkers(self._config, version.workflow, CALL_SECONDS)
        workers = self._workers[version.workflow]
        if has_own_code and not workers.have_code_key:
            return
        listed = workers.find(version.spec.id)
        if listed is None:
            self._findings.note_on(version, "was registered without its code. Keep a worker of that version")
            return
        reason = workers.code_refusal(listed, is_former_child=own is None)
        if reason is None and not has_own_code and (version.open_runs or version.failed_runs):
            reason = workers.rows_refusal(listed)
            if reason is None and workers.may_have_stray_rows(listed):
                self._findings.notes.append(
                    f"A worker without the application's key has served {version.workflow}. If it has continued runs "
                    f"of version {version.number}, they will wait until you accept them with `lh workflows sign`"
                )
        if reason is not None:
            yield Problem("its code", f"the new workers would not execute it, because {reason}", workers.advice)
