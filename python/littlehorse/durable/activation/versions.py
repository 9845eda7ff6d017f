"""Finds the code of any version of a workflow, and keeps the programs that were used last."""

from __future__ import annotations

import threading
from collections import OrderedDict
from dataclasses import replace

from littlehorse.connection.admin.workflow_code_pb2 import WfSpecCode
from littlehorse.durable.activation.live import older_functions
from littlehorse.durable.activation.program import OwnCode, Program
from littlehorse.durable.activation.trust import Trust
from littlehorse.durable.format.bundle import LIVE_PARAMETERS, Bundle, digests_in
from littlehorse.model.object_id_pb2 import WfSpecId
from littlehorse.worker.calling.activations import ActivationCall, CannotExecute

PROGRAMS_MAX = 16
"""Number of the versions of one workflow that a worker keeps loaded."""


class Versions:
    """The programs of a workflow. A *header* is the first input of a version's activations, and has its digests."""

    def __init__(self, own: OwnCode) -> None:
        self._own, self._own_header = own, own.bundle.header
        self._programs: OrderedDict[tuple[Trust, str], Program] = OrderedDict()
        self._changing, self._loading = threading.Lock(), threading.Lock()

    def is_own(self, program: Program) -> bool:
        """Returns whether a program has the code that this process has compiled."""
        return program.bundle.code_digest == self._own.bundle.code_digest

    async def program(self, call: ActivationCall, id: WfSpecId, header: str) -> Program:
        """Returns the program of a version. Raises CannotExecute if it cannot be loaded, or must not be."""
        key = Trust.of(call.config, id.name), header
        if (program := self._find(key)) is not None:
            return program
        is_own = digests_in(header) == digests_in(self._own.bundle.header)
        code = None if is_own else await call.rpc("GetWfSpecCode", id)
        try:
            return await call.in_thread(self._load, key, code)
        except CannotExecute as error:
            version = f"version {id.major_version}.{id.revision} of {id.name}"
            raise CannotExecute(f"This worker cannot execute {version}: {error}", is_of_version=True) from error

    async def own_program(self, call: ActivationCall, header: str) -> Program | None:
        """Returns the program of a version if it is exactly the worker's own. Raises CannotExecute."""
        is_own = header == self._own_header
        return await self.program(call, call.task.source.wf_spec_id, header) if is_own else None

    def forget(self, program: Program) -> None:
        """Drops a program, so that the next activation loads it again."""
        with self._changing:
            self._programs = OrderedDict(it for it in self._programs.items() if it[1] is not program)

    def _find(self, key: tuple[Trust, str]) -> Program | None:
        with self._changing:
            if key in self._programs:
                self._programs.move_to_end(key)
            return self._programs.get(key)

    def _load(self, key: tuple[Trust, str], code: WfSpecCode | None) -> Program:
        with self._loading:
            if (program := self._find(key)) is None:
                program = Program(self._own.bundle if code is None else self._bundle(*key, code), self._own)
            with self._changing:
                self._programs[key] = program
                if len(self._programs) > PROGRAMS_MAX:
                    self._programs.popitem(last=False)
            return program

    def _bundle(self, trust: Trust, header: str, code: WfSpecCode) -> Bundle:
        """Returns the stored code. Of a version with the worker's own code, it takes only the computed constants."""
        own, digests = self._own.bundle, digests_in(header)
        is_own = digests[0] == own.code_digest
        if trust.workflow != own.code["workflow"]:
            code.deployer = ""  # of a former child, only a signature shows that it was part of this program
        if not is_own and (refusal := trust.refusal(header, code)):
            raise CannotExecute(refusal)
        try:
            stored = Bundle.from_bytes(code.bundle)
        except ValueError as error:
            raise CannotExecute(f"its stored code is damaged ({error})") from error
        bundle = replace(own, data=stored.data) if is_own else stored
        if (bundle.code_digest, bundle.data_digest) != digests:
            raise CannotExecute("its stored code does not match the digest in its WfSpec")
        if reason := next(older_functions(bundle.lines.get(LIVE_PARAMETERS, {})), None):
            raise CannotExecute(reason)
        return bundle
