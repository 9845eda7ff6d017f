"""Stores the frozen code of a workflow with its version, and foresees which versions its workers will execute.

Open runs keep the code of their version, so after a deployment the workers must execute stored code that differs from
their own. They do so only if they trust that code, usually because it is signed with a key that they have. If they do
not, the runs wait. To warn of this in advance, a deployment reads the report in which the workers have listed the ids
of their keys, and compares it with the signatures of each version.

A *stray worker* is a worker that lacks the key of its application's other workers. The server stores its report
separately.

The *code key* is the key in LHC_CODE_KEY. A signature that `adopts_runs` is an operator's statement that the stored
states of a version's runs may be trusted, although no worker with that key has signed them.
"""

from __future__ import annotations

import os

from littlehorse._connection.admin.client import calls_on, rpc_on
from littlehorse._connection.admin.key_proofs import key_proofs
from littlehorse._connection.admin.workflow_code_pb2 import (
    CodeSignature,
    ListWfSpecCodeRequest,
    ListWfSpecCodeResponse,
    PutWfSpecWithCodeRequest,
    WorkerTrust,
)
from littlehorse._connection.client_settings import CODE_KEY
from littlehorse._connection.loopback import is_loopback
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import activation_header, is_resumable
from littlehorse.config import LHConfig
from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.durable.serving.trust import Trust
from littlehorse.model import PutWfSpecRequest, WfSpec, WfSpecId

ListedVersion = ListWfSpecCodeResponse.Version


def put_with_code(
    request: PutWfSpecRequest,
    bundle: Bundle,
    config: LHConfig,
    timeout: float | None,
    application: str = "",
    keeps_callers: bool = False,
    digest: bytes = b"",
) -> WfSpec:
    """Registers a resumable WfSpec with its signed code. Raises grpc.RpcError."""
    put = PutWfSpecWithCodeRequest(
        name=request.name,
        wf_spec=request,
        code={"bundle": bundle.to_bytes()},
        application=application,
        key_proofs=key_proofs(config.code_keys),
        keeps_callers=keeps_callers,
        digest=digest,
    )
    if (signature := Trust.of(config, request.name).sign_code(bundle.header)) is not None:
        put.code.signatures.append(signature)
    stored: WfSpec = rpc_on(config.channel(), RPC.PutWfSpecWithCode)(put, timeout=timeout)
    return stored


def put_without_code(
    request: PutWfSpecRequest, config: LHConfig, timeout: float | None, application: str, digest: bytes = b""
) -> WfSpec:
    """Registers the WfSpec of an agent or of the builder. Raises grpc.RpcError."""
    if not (application or digest):
        return config.stub().PutWfSpec(request, timeout=timeout)
    put = PutWfSpecWithCodeRequest(
        name=request.name,
        wf_spec=request,
        application=application,
        key_proofs=key_proofs(config.code_keys),
        digest=digest,
    )
    stored: WfSpec = rpc_on(config.channel(), RPC.PutWfSpecWithCode)(put, timeout=timeout)
    return stored


def has_code(version: WfSpec, bundle: Bundle) -> bool:
    """Returns whether a stored version has the code of a bundle. Their computed constants may differ."""
    return is_resumable(version) and digests_in(activation_header(version))[0] == bundle.code_digest


def is_far_from_workers(config: LHConfig) -> bool:
    """Returns whether this process seems to deploy for workers on other machines, which lack its key file."""
    return bool(os.environ.get("CI")) or not is_loopback(config.bootstrap_server)


class ExpectedWorkers:
    """Predicts which versions the workers of a workflow will trust, from their last report (03/E-2451).

    If the workers have never reported, or if `have_own_settings` is set, they are assumed to have the settings of this
    process. Raises grpc.RpcError.
    """

    def __init__(
        self, config: LHConfig, workflow: str, timeout: float, have_own_settings: bool = False, call: Call | None = None
    ) -> None:
        call = call or calls_on(config.channel(), timeout)
        self._trust = Trust.of(config, workflow)
        listed = call(RPC.ListWfSpecCode, ListWfSpecCodeRequest(name=workflow))
        self.versions: list[ListedVersion] = list(listed.versions)
        """The resumable versions, the oldest first."""
        reports = self._reports(self.versions)
        self.have_reported = bool(reports)
        self._workers = reports[-1] if reports and not have_own_settings else self._trust.report()

    def _reports(self, versions: list[ListedVersion]) -> list[WorkerTrust]:
        """Returns the reports that are stored with some versions, the oldest first.

        The report of a stray worker counts only if it has this deployment's key and the version's regular report does
        not (03/E-5463).
        """
        reports: list[WorkerTrust] = []
        for code in (version.code for version in versions):
            if code.HasField("workers"):
                reports.append(code.workers)
            has_own_key = code.stray_worker.has_code_key and self._accepts_own_key(code.stray_worker)
            if has_own_key and not self._accepts_own_key(code.workers):
                reports.append(code.stray_worker)
        return reports

    def _accepts_own_key(self, workers: WorkerTrust) -> bool:
        # The first key is the key with which this process signs.
        return any(key_id in workers.key_ids for key_id in self._trust.report().key_ids[:1])

    @property
    def have_code_key(self) -> bool:
        """Whether the workers have LHC_CODE_KEY."""
        return self._workers.has_code_key

    @property
    def advice(self) -> str:
        """The advice on how to make the workers trust the stored versions.

        It covers all workflows, because a deployment warns only once.
        """
        sign = "`lh workflows sign`"
        if not self.have_code_key:
            return f"Give deployments and workers the same {CODE_KEY}, run {sign}, and restart the workers"
        return f"With the {CODE_KEY} of the workers, run {sign}"

    @property
    def accept_own_signature(self) -> bool:
        """Whether the workers accept the key with which this process signs."""
        return self._accepts_own_key(self._workers)

    def find(self, id: WfSpecId) -> ListedVersion | None:
        """Returns the version with this id; None if it is unknown or has no stored code."""
        return next((version for version in self.versions if version.id == id and version.HasField("code")), None)

    def _is_trusted(self, version: ListedVersion, signature: CodeSignature) -> bool:
        """Returns whether the workers are expected to accept a signature of a version."""
        signer = self._trust.signer_id(version.header, signature)
        own_ids = self._trust.report().key_ids
        # An earlier release has made the signature without a key id, and with a key that this process lacks.
        if signer is None and not signature.key_id:
            return any(key_id not in own_ids for key_id in self._workers.key_ids)
        # This process has the named key, and the signature does not match it, so the signature is invalid.
        if signer is None and signature.key_id in own_ids:
            return False
        return (signer or signature.key_id) in self._workers.key_ids

    def _trusted_signatures(self, version: ListedVersion) -> list[CodeSignature]:
        return [signature for signature in version.code.signatures if self._is_trusted(version, signature)]

    def code_refusal(self, version: ListedVersion, is_former_child: bool = False) -> str | None:
        """Returns why workers with other code would not execute a version; None if they would.

        `is_former_child` says that the new program no longer contains the workflow of this version.
        """
        if any(not signature.adopts_runs for signature in self._trusted_signatures(version)):
            return None
        if self.have_code_key:
            return f"it is not signed with their {CODE_KEY}"
        if version.code.deployer and not is_former_child:
            return None
        return f"they have no {CODE_KEY}, and no key of theirs has signed it"

    def may_have_stray_rows(self, version: ListedVersion) -> bool:
        """Returns whether a version's runs may have states from a stray worker that no operator has accepted yet."""
        if not self.have_code_key or any(signature.adopts_runs for signature in self._trusted_signatures(version)):
            return False
        return any(later.code.HasField("stray_worker") for later in self.versions[self.versions.index(version) :])

    def rows_refusal(self, version: ListedVersion) -> str | None:
        """Returns why workers with other code may refuse the stored states of a version's runs, or None.

        Workers with LHC_CODE_KEY also expect signed states, and runs that are older than the key have none.
        """
        signatures = self._trusted_signatures(version)
        if not self.have_code_key or any(signature.adopts_runs for signature in signatures):
            return None
        reports = self._reports(self.versions[: self.versions.index(version) + 1])
        # Workers that start after the next deployment report to that later version. So the last report up to this
        # version is the best evidence of whether its runs were served without a key.
        were_keyless = bool(reports) and not reports[-1].has_code_key
        if were_keyless or version.code.workers.were_keyless or all(signature.is_late for signature in signatures):
            return f"its runs may be older than their {CODE_KEY}"
        return None
