"""Registers one compiled workflow with its bundle.

The compiler produces a WfSpec from the source alone. Some parts of a version depend on the server or on the rest of the
deployment, such as the major version of another team's child workflow, or the version of a form. `Deployment` and
`Plan` store these parts in the attributes of a `Registration`, and `Registration.compile` adds them to the WfSpec.
"""

from __future__ import annotations

import inspect
from functools import cached_property, partial

import grpc

from littlehorse._connection.reads import PERMISSION_DENIED, Call, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.event_types import EVENT_TYPES, EventTypes
from littlehorse._definitions.retention import set_failed_retention
from littlehorse._definitions.spec_extensions import (
    activation_header,
    is_resumable,
    needs_worker,
)
from littlehorse._definitions.spec_schemas import COMPILER_KEY, REVEALING, schemas_of, set_schemas
from littlehorse._definitions.workflow_release import set_release
from littlehorse._definitions.workflow_source import shown_path
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._text.class_names import class_name
from littlehorse._values.raised.writer import attributes_of
from littlehorse.config import LHConfig
from littlehorse.durable.activation.program import Program
from littlehorse.durable.applications import application_of
from littlehorse.durable.compiler import CompiledWorkflow
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.deploying import CALL_SECONDS
from littlehorse.durable.deploying.callees import Binding
from littlehorse.durable.deploying.check.exceptions import Caught, Raised
from littlehorse.durable.deploying.check.names import words_of_bundle
from littlehorse.durable.deploying.stored_code import (
    ExpectedWorkers,
    has_code,
    put_with_code,
    put_without_code,
)
from littlehorse.durable.deploying.stored_definitions import StoredDefinitions
from littlehorse.durable.deploying.task_schemas import FOR_ALL_WORKERS, has_task_def
from littlehorse.durable.format.bundle import COMPILER
from littlehorse.durable.refusal import CompileError, Location
from littlehorse.durable.signatures import plain_classes
from littlehorse.model import GetLatestWfSpecRequest, PutWfSpecRequest, WfSpec
from littlehorse.worker.calling.activations import CannotExecute
from littlehorse.worker.task_registration import ExplainedRefusal
from littlehorse.workflow import Workflow, create_task_def
from littlehorse.workflow.registration import register_workflow


class DeploymentError(ValueError):
    """The definitions contradict each other, or those on the server."""


class Registration(Workflow):
    """A compiled workflow function with the results of its deployment.

    It derives from the builder's `Workflow`, so that the SDK's code for registering a WfSpec accepts it.
    """

    def __init__(self, definition: AnyWorkflow, compiled: CompiledWorkflow) -> None:
        super().__init__(definition.name, lambda thread: None, release=definition.options.release)
        self.definition = definition
        self.compiled = compiled
        self.source = compiled.source
        self.raised: dict[str, object] = {}
        """For each task by name, the attributes of the task's exceptions that this workflow may read.

        A worker whose exception classes lack one of these attributes declines the task (04/E-1547).
        """
        self.exceptions: Raised = {}
        """The exceptions that the workflow may raise. They are recorded only if it belongs to an application."""
        self.caught: Caught = {}
        """The exception classes that the workflow's code names, if it calls functions of other applications."""
        self.form_versions: dict[str, int] = {}
        """The version of each UserTaskDef that the workflow uses, by name."""
        self.event_types: EventTypes | None = None
        """The types of its events, unless it uses those of the shared definitions."""
        self.binding = Binding()
        """The schemas and major versions that the workflow expects of other programs (`callees.py`)."""
        self.keeps_callers = False
        """Whether the check has found that all callers can read the new result despite its added or renamed fields.

        The new version can then be a revision instead of a major version.
        """

    def compile(self) -> PutWfSpecRequest:
        """Returns the compiler's request, completed with the retention, the release and the bound versions."""
        request = PutWfSpecRequest()
        request.CopyFrom(self.compiled.request)
        seconds = self.definition.options.retention_seconds
        if seconds is not None:
            request.retention_policy.seconds_after_wf_termination = seconds
        elif self.definition.options.inherits_retention:
            request.retention_policy.SetInParent()  # a policy without a period (03/E-3221)
        set_failed_retention(request, self.definition.options.failed_retention_seconds)
        if self.release is not None:
            set_release(request, self.release)
        for thread in request.thread_specs.values():
            for start in (node.run_child_wf for node in thread.nodes.values()):
                if start.wf_spec_name in self.binding.major_versions:
                    start.major_version = self.binding.major_versions[start.wf_spec_name]
            for form in (node.user_task for node in thread.nodes.values()):
                if form.user_task_def_name in self.form_versions:
                    form.user_task_def_version = self.form_versions[form.user_task_def_name]
        if self.compiled.code is not None:
            self._complete_schemas(request)
        return request

    def _complete_schemas(self, request: PutWfSpecRequest) -> None:
        """Adds the bindings and the recorded exceptions to the schemas in a request."""
        schemas = schemas_of(request)
        tasks = schemas["tasks"]
        tasks |= {name: dict(expected) for name, expected in self.binding.tasks.items()}
        schemas |= plain_classes(self.definition.signature)
        for part, callees in (("tasks", self.compiled.tasks), ("children", self.compiled.children)):
            for callee in (callee for callee in callees if not callee.is_external and callee.name in schemas[part]):
                schemas[part][callee.name] |= plain_classes(callee.signature)
        for name, needed in self.raised.items():
            # The suffix makes the server pass these schemas to every worker, so that each checks its exceptions.
            tasks[name] |= {"raised": needed, "id": tasks[name]["id"] + FOR_ALL_WORKERS}
        if self.event_types is not None:
            schemas[EVENT_TYPES] = self.event_types
        schemas[COMPILER_KEY] = COMPILER
        schemas[REVEALING] = sorted({task.name for task in self.compiled.tasks if task.reveals})
        if self.exceptions:
            schemas["exceptions"] = self.exceptions
        if self.caught:
            schemas["caught"] = self.caught
        if self.binding.exception_aliases:
            schemas["exception_aliases"] = self.binding.exception_aliases
        for name in self.binding.major_versions:
            schemas["children"][name]["external"] = True
        if self.release is not None and self.definition.application:
            schemas["application"] = self.definition.application
        set_schemas(request, schemas)

    def compile_repeatably(self) -> PutWfSpecRequest:
        """Returns the result of `compile`, which is the same at every call."""
        return self.compile()

    @cached_property
    def _named_classes(self) -> list[type]:
        """The classes that the frozen code names, including those of installed packages.

        The bundle is loaded as a worker would load it. Raises CompileError if that fails.
        """
        code = self.compiled.code
        assert code is not None
        try:
            return list(Program(code.bundle, code, shares_classes=False).classes.values())
        except CannotExecute as error:
            function = inspect.unwrap(self.definition.function).__code__
            reason = f"workers of later versions could not continue the runs of this workflow. {error}"
            raise CompileError(reason, Location(function.co_filename, function.co_firstlineno)) from error

    def record_caught(self, has_declarations: bool) -> None:
        """Sets `caught` to the exception classes of other applications that the workflow's code names.

        `has_declarations` says that the workflow calls an external task or workflow. Its own exception classes are then
        included, because a caller that cannot import the owner's class declares a class of the same name.
        """
        assert self.compiled.code is not None
        installed = [cls for cls in self._named_classes if application_of(cls.__module__)]
        classes = [cls for cls in (*installed, *self.compiled.exceptions) if issubclass(cls, BaseException)]
        if not has_declarations:
            classes = [cls for cls in classes if application_of(cls.__module__) != self.definition.application]
        words = words_of_bundle(self.compiled.code.bundle) if classes else set()
        self.caught = {class_name(cls): sorted(attributes_of(cls) & words) for cls in sorted(classes, key=class_name)}

    def check(self, call: Call) -> None:
        """Raises CompileError for a forgotten `await`, and for code that a later version's worker could not load.

        It also warns if the workflow needs a Python worker, and its stored version did not.
        """
        code = self.compiled.code
        if code is None:
            return
        if self.compiled.forgotten_awaits:
            first, *others = self.compiled.forgotten_awaits
            raise CompileError(first.reason, Location(first.file, first.line), others=others)
        stored = None
        with ignoring(PERMISSION_DENIED):
            stored = self._stored(call)
        self._check_masks(is_deployed=stored is not None and has_code(stored, code.bundle))
        # Loading takes half as long as compiling, and the deployment of the stored version has loaded the same code.
        if stored is None or not is_resumable(stored) or activation_header(stored) != code.bundle.header:
            _ = self._named_classes
        place = self.compiled.worker_location
        if place is not None and stored is not None and not needs_worker(stored):
            self.warn(
                f"Workflow {self.name} now needs a Python worker, because the server cannot execute "
                f"{shown_path(place.file)}:{place.line} by itself. Its new runs wait until `lh work` serves it"
            )

    def is_new_or_stored(self, stored: StoredDefinitions) -> bool:
        """Returns whether the server is known to have no version of this workflow, or this code as the latest."""
        latest, code = stored.known(RPC.GetLatestWfSpec, self.name), self.compiled.code
        if latest is None:
            return stored.is_missing(RPC.GetLatestWfSpec, self.name)
        if code is None:
            return schemas_of(latest) == schemas_of(self.compiled.request)
        return has_code(latest, code.bundle)

    def _check_masks(self, is_deployed: bool) -> None:
        """Raises CompileError for a masked value that readers would see.

        If the same code is already deployed, it only warns, so that the workers of that code can still start.
        """
        if self.compiled.shown_masks and not is_deployed:
            first, *others = self.compiled.shown_masks
            raise CompileError(first.reason, Location(first.file, first.line), others=others)
        for error in self.compiled.shown_masks:
            self.warn(f"Workflow {self.name}: {error}")

    def register(self, config: LHConfig, stored_before: StoredDefinitions, digest: bytes) -> None:
        """Registers the version with its code, unless a later deployment has replaced the code with this `digest`."""
        code = self.compiled.code
        latest = stored_before.known(RPC.GetLatestWfSpec, self.name)
        has_same_code = code is not None and latest is not None and has_code(latest, code.bundle)
        for name, function in self.compiled.steps.items():
            if not (has_same_code and has_task_def(function, name, stored_before)):
                create_task_def(function, name, config, CALL_SECONDS)
        if code is None:
            put = partial(
                put_without_code, config=config, timeout=CALL_SECONDS, application=self.definition.application
            )
            return register_workflow(self, config, CALL_SECONDS, partial(put, digest=digest))
        stored = {setting.name for setting in self.compiled.stored_settings}
        stored |= {choice.name for choice in self.compiled.stored_choices}
        if names := sorted(stored.union(self.compiled.stored_defaults)):
            why = "it has no Python worker" if self.compiled.is_standalone else "its deployment needs them"
            self.warn(f"Workflow {self.name} stores this machine's values of {', '.join(names)}, because {why}")
        for text in self.compiled.warnings:
            self.warn(f"Workflow {self.name}: {text}")
        bundle = code.bundle.with_provenance(code.provenance)
        try:
            put = partial(put_with_code, bundle=bundle, config=config, timeout=CALL_SECONDS, digest=digest)
            put = partial(put, application=self.definition.application, keeps_callers=self.keeps_callers)
            register_workflow(self, config, CALL_SECONDS, put)
        except grpc.RpcError as error:
            if refusal_reason(error).code == "FROZEN_VARIABLE":
                advice = "Give the parameter a new name"
                raise ExplainedRefusal(error, f"Workflow {self.name}: {error.details()}. {advice}") from error
            raise

    def warn_if_untrusted(self, config: LHConfig, call: Call, lacks_shared_key: bool) -> bool:
        """Warns if workers with changed code would not continue the runs of the latest version (03/E-2454).

        A worker executes code other than its own only if it trusts that code, usually by its signature.
        `lacks_shared_key` says that the workers are unlikely to have the key with which this process signs. Returns
        whether this warning was given.
        """
        if self.compiled.code is None or not needs_worker(self.compiled.request):
            return False
        with ignoring(PERMISSION_DENIED):
            workers = ExpectedWorkers(config, self.name, CALL_SECONDS, call=call)
            for latest in workers.versions[-1:]:
                if names := latest.code.workers.difference:
                    self.warn(
                        f"Workflow {self.name}: its workers begin no run of this version, because their environment "
                        f"gives {names} another value. Deploy with their environment"
                    )
                reason = workers.code_refusal(latest)
                if reason is None and lacks_shared_key and not (workers.have_reported or latest.code.deployer):
                    reason = "only a key in the home folder of this machine has signed it"
                if reason is not None:
                    self.warn(
                        f"Workflow {self.name}: workers with changed code will not continue the runs of this version, "
                        f"because {reason}. {workers.advice}"
                    )
                    return True
        return False

    def _stored(self, call: Call) -> WfSpec | None:
        stored: WfSpec | None = find(call, RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=self.name))
        return stored
