"""Builds and registers the workflow `task-NAME`, whose runs are the jobs of a task (09/PY-60).

A *job* is a call of a task from outside any workflow. The server executes tasks only inside runs, so each job is a run
of a generated workflow. Every job may have its own retries and timeout, but these are constants of a TASK node. The
workflow therefore has one branch for each combination of options that its jobs have used, and the variable
`job-options` selects the branch:

    if job_options == "":                          charge(...)   # no retries, and the default timeout
    elif job_options == "retries=5 timeout=60s":   charge(...)   # with these options

A job with new options registers a new version, which keeps all earlier branches. So the latest version serves all
callers. A run that is started without options, as by a schedule, takes the branch with the options of the task's
decorator, and never the branch of another caller.

In this module, a *branch* is a case of that `if`, and not an asyncio task. The *call rules* of a task say whether its
calls need an argument binding, which travels in the input BINDING_INPUT.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import astuple, dataclass, replace
from functools import lru_cache, partial
from typing import NamedTuple

import grpc

from littlehorse._connection.admin.retry_extensions_pb2 import AttemptOptions, CallExtension
from littlehorse._connection.reads import NOT_FOUND, PERMISSION_DENIED, Call, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.calls import (
    BINDING_INPUT,
    PLAIN_CALLS,
    USUAL_BINDING,
    CallRules,
    binding_variable,
    is_omitted,
    rules_by_name,
)
from littlehorse._definitions.retention import failed_retention_of, require_failed_retention, set_failed_retention
from littlehorse._definitions.retry_policy import UNSUPPORTED_POLICY, attempt_options_of
from littlehorse._definitions.spec_extensions import EXPIRES
from littlehorse._definitions.spec_schemas import task_of_jobs
from littlehorse._definitions.workflow_release import set_release
from littlehorse._runs.fallback.names import named_task
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse.durable.options import DEFAULT_BACKOFF, OPTION_MAX, Backoff, TaskOptions, check_attempts
from littlehorse.durable.values.assignments import argument_binding, literal
from littlehorse.model import (
    GetLatestWfSpecRequest,
    PutWfSpecRequest,
    RunWfRequest,
    TaskDef,
    TaskDefId,
    TaskNode,
    ThreadSpec,
    VariableAssignment,
    VariableDef,
    VariableValue,
    WfSpec,
)
from littlehorse.worker.task_registration import TaskDefDiffers
from littlehorse.workflow.thread import WorkflowThread
from littlehorse.workflow.variables import WfRunVariable
from littlehorse.workflow.workflow import Workflow

DELAY = "delay-seconds"
"""Name of the variable with the delay before the task. No parameter of a Python function can have this name."""
OPTIONS = "job-options"
"""Name of the variable that selects the branch. It is declared only if there are several branches."""

TIMEOUT_SECONDS_DEFAULT = 60
"""The timeout that the server gives to a task without one (04/TW-53)."""
EXACT_BRANCHES_MAX = 32
"""Number of branches from which a new timeout is rounded up to a power of two.

Otherwise a caller that computes its timeouts would add versions without end.
"""

_USUAL_START = "0-entrypoint-ENTRYPOINT"
_START_WITH_FILES = "0-files-ENTRYPOINT"
"""Name of the first node if the files of the jobs are base64. The contract has no field for that."""


@dataclass(frozen=True, slots=True)
class Job:
    """A request to execute a task. Raises ValueError for an invalid option.

    The keys of `inputs` are the input names of the TaskDef. An omitted input gets its stored default, and an option
    that is None gets the task's stored option.
    """

    inputs: Mapping[str, VariableValue]
    retries: int | None = None
    timeout_seconds: int | None = None
    delay_seconds: int = 0
    backoff: Backoff | None = None
    expiry_seconds: int | None = None
    masks_binding: bool = False
    attempt_options: bytes = b""
    """A serialized AttemptOptions."""

    def __post_init__(self) -> None:
        check_attempts(0 if self.retries is None else self.retries, self.timeout_seconds)
        if self.expiry_seconds is not None and not 0 < self.expiry_seconds <= OPTION_MAX:
            raise ValueError(f"expires is {self.expiry_seconds} s: give more than 0, up to {OPTION_MAX:,}")


@dataclass(frozen=True, slots=True)
class _Branch:
    """The constants of one TASK node.

    `nulls` names the inputs that the node passes as a literal None. A variable cannot pass None if it has a default,
    because the default would replace it.
    """

    retries: int = 0
    timeout_seconds: int = TIMEOUT_SECONDS_DEFAULT
    nulls: tuple[str, ...] = ()
    backoff: Backoff = DEFAULT_BACKOFF
    attempt_options: bytes = b""

    @property
    def label(self) -> str:
        """Value of the variable OPTIONS that selects the branch; empty for the default options."""
        if self == _DEFAULT_BRANCH:
            return ""
        words = [f"retries={self.retries}", f"timeout={self.timeout_seconds}s"]
        words += [f"{name}=None" for name in self.nulls]
        if self.backoff != DEFAULT_BACKOFF:
            words.append(f"backoff={self.backoff.initial}s*{self.backoff.multiplier}..{self.backoff.maximum}s")
        if self.backoff.jitter:
            words.append(f"jitter={self.backoff.jitter}")
        if self.backoff.deadline:
            words.append(f"deadline={self.backoff.deadline}s")
        of_worker = AttemptOptions.FromString(self.attempt_options)
        if of_worker.HasField("heartbeat_timeout_ms"):
            words.append(f"heartbeat_timeout={of_worker.heartbeat_timeout_ms / 1000}s")
        if of_worker.HasField("no_retry"):
            words.append(f"no_retry={','.join(of_worker.no_retry.names)}")
        return " ".join(words)


_DEFAULT_BRANCH = _Branch()


def _new_branch(retries: int, timeout_seconds: int | None, backoff: Backoff, nulls: tuple[str, ...] = ()) -> _Branch:
    """Returns a branch that equals the branch which `_branches_of` will read back from its node."""
    backoff = _as_stored(backoff) if retries else DEFAULT_BACKOFF
    return _Branch(retries, timeout_seconds or TIMEOUT_SECONDS_DEFAULT, nulls, backoff)


@lru_cache(256)
def _as_stored(backoff: Backoff) -> Backoff:
    """Returns a backoff with the precision of its message. Every job asks for that, and few backoffs differ."""
    return Backoff.from_message(backoff.to_message())


def _branch_for(
    job: Job, variables: Iterable[VariableDef], branches: Sequence[_Branch], own: _Branch, backoff: Backoff
) -> _Branch:
    """Returns the branch that a job needs, which may not be one of `branches` yet.

    `own` and `backoff` are the task's own options. They apply wherever the job has no option.
    """
    null = VariableValue()
    with_default = [variable.name for variable in variables if variable.default_value.WhichOneof("value")]
    nulls = tuple(name for name in with_default if job.inputs.get(name) == null)
    retries = own.retries if job.retries is None else job.retries
    branch = _new_branch(retries, job.timeout_seconds or own.timeout_seconds, job.backoff or backoff, nulls)
    if job.attempt_options:
        branch = replace(branch, attempt_options=job.attempt_options)
    is_usual = branch.timeout_seconds in (TIMEOUT_SECONDS_DEFAULT, own.timeout_seconds)
    if branch in branches or len(branches) < EXACT_BRANCHES_MAX or is_usual:
        return branch
    power_of_two = 1 << (branch.timeout_seconds - 1).bit_length()
    return replace(branch, timeout_seconds=power_of_two)


def stored_options(options: TaskOptions, with_defaults: bool) -> dict[str, object]:
    """Returns the options that a deployment stores with the schemas of a task.

    A client reads them when it registers the workflow `task-NAME` later. Default options are left out, unless
    `with_defaults` is set. The tasks of an application need that, because the server also applies the stored options to
    calls from other applications.
    """
    own = _new_branch(options.retries, options.timeout_seconds, options.backoff)
    backoff = Backoff.from_message(options.backoff.to_message())  # a job may add retries
    if not with_defaults and not _shapes_jobs(options) and backoff == DEFAULT_BACKOFF:
        return {}
    stored = {"retries": own.retries, "timeout": own.timeout_seconds, "backoff": astuple(backoff)}
    if options.retention_seconds is not None:
        stored["retention"] = options.retention_seconds
    if options.failed_retention_seconds is not None:
        stored["failed_retention"] = options.failed_retention_seconds
    if options.call_rules.needs_binding:
        stored["calls"] = options.call_rules.to_stored()
    return {"options": stored}


def _shapes_jobs(options: TaskOptions) -> bool:
    """Returns whether the workflow of a task depends on more than its TaskDef."""
    own = _new_branch(options.retries, options.timeout_seconds, options.backoff)
    return own != _DEFAULT_BRANCH or options.retention_seconds is not None or options.call_rules.needs_binding


def _deployed_options(call: Call, task_def: TaskDef) -> TaskOptions | None:
    """Returns the `stored_options` of a task, if it has any."""
    try:
        stored = json.loads(call(RPC.GetTaskDefSchema, task_def.id).json or "{}").get("options")
    except grpc.RpcError as error:
        if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
            raise
        return None
    if not stored:
        return None
    backoff = Backoff(*stored["backoff"])
    rules = CallRules.from_stored(stored.get("calls"))
    return TaskOptions(
        stored["retries"],
        backoff,
        stored["timeout"],
        retention_seconds=stored.get("retention"),
        failed_retention_seconds=stored.get("failed_retention"),
        call_rules=rules,
    )


class JobWorkflow:
    """A registered version of the workflow of a task."""

    def __init__(self, task_def: TaskDef, wf_spec: WfSpec) -> None:
        self.task_def = task_def
        self.wf_spec = wf_spec
        thread = _entrypoint(wf_spec)
        self._variables = {variable.var_def.name: variable.var_def for variable in thread.variable_defs}
        self.branches = _branches_of(thread)
        label = self._variables.get(OPTIONS, VariableDef()).default_value.str
        self.own = next((branch for branch in self.branches if branch.label == label), _DEFAULT_BRANCH)
        """The branch with the options of the task, which runs take by default."""
        self.backoff = self.own.backoff
        """The task's own backoff. It is kept separately, because a branch without retries stores none."""
        self.call_rules = rules_by_name(wf_spec)
        self.has_expiry = EXPIRES in self._variables
        self._required = {variable.var_def.name for variable in thread.variable_defs if variable.required}

    def request(self, job: Job) -> RunWfRequest | None:
        """Returns the request that starts a job, without a run id.

        Returns None if this version lacks the job's branch or one of its inputs, so that a new version is needed.
        """
        branch = _branch_for(job, self._variables.values(), self.branches, self.own, self.backoff)
        optional = [variable for variable in self.task_def.input_vars if variable.HasField("default_value")]
        defaults = {variable.name: variable.default_value for variable in optional}
        # A version from before the TaskDef got an optional input serves the jobs that leave it at its default.
        defaults[BINDING_INPUT] = USUAL_BINDING
        variables = {
            name: value
            for name, value in job.inputs.items()
            if name in self._variables or not (value == defaults.get(name) or is_omitted(value))
        }
        # A version from before the TaskDef got a default requires the input.
        variables = {name: defaults[name] for name in defaults.keys() & self._required} | variables
        if job.masks_binding and not self.call_rules.is_masked:
            return None
        if job.expiry_seconds:
            variables[EXPIRES] = VariableValue(int=job.expiry_seconds)
        if branch not in self.branches or not variables.keys() <= self._variables.keys():
            return None
        if branch != self.own and OPTIONS in self._variables:
            variables[OPTIONS] = VariableValue(str=branch.label)
        if job.delay_seconds:
            variables[DELAY] = VariableValue(int=job.delay_seconds)
        id = self.wf_spec.id  # not the latest version, which a concurrent client may have replaced
        return RunWfRequest(
            wf_spec_name=id.name, major_version=id.major_version, revision=id.revision, variables=variables
        )


def encodes_files(spec: WfSpec | PutWfSpecRequest) -> bool:
    """Returns whether the files of a version's jobs are base64, unlike those that 0.4.0 has begun (03/E-6317)."""
    return _START_WITH_FILES in _entrypoint(spec).nodes


def register_job_workflow(call: Call, task_def: TaskDef, job: Job) -> tuple[JobWorkflow, RunWfRequest]:
    """Returns a version that can execute the job, and the request that starts it. Registers a version if necessary.

    Raises grpc.RpcError, and ValueError if the server is too old for an option.
    """
    latest = _find_latest(call, task_def, f"task-{task_def.id.name}")
    known = _DEFAULT_BRANCH if latest is None else latest.own
    registered = TaskOptions(
        known.retries,
        known.backoff,
        known.timeout_seconds,
        retention_seconds=None if latest is None else _retention_seconds(latest.wf_spec),
        failed_retention_seconds=None if latest is None else failed_retention_of(latest.wf_spec),
    )
    options = _deployed_options(call, task_def) or registered
    return _register(call, task_def, job, options, latest)


def job_call_rules(call: Call, task_def: TaskDef) -> CallRules:
    """Returns the call rules of a task for a caller that has not imported its function. Raises grpc.RpcError."""
    latest = _find_latest(call, task_def, f"task-{task_def.id.name}")
    if latest is not None:
        return latest.call_rules
    deployed = (_deployed_options(call, task_def) or TaskOptions()).call_rules
    return replace(deployed, is_wrapped=deployed.needs_binding)


def set_task_options(call: Call, task: str, options: TaskOptions, *, creates: bool) -> None:
    """Updates the workflow `task-NAME` with the inputs of the task's TaskDef, and with these options.

    A missing workflow is registered only if `creates` is set and the options differ from the defaults. Raises the same
    errors as `register_job_workflow`.
    """
    latest = _find_latest(call, TaskDef(), f"task-{task}")
    if latest is None and not (creates and _shapes_jobs(options)):
        return
    if latest is not None and task_of_jobs(latest.wf_spec) is None:  # a workflow of the user has this name
        return
    _register(call, call(RPC.GetTaskDef, TaskDefId(name=task)), None, options, latest)


def _register(
    call: Call, task_def: TaskDef, wanted_job: Job | None, options: TaskOptions, latest: JobWorkflow | None
) -> tuple[JobWorkflow, RunWfRequest]:
    """Returns a version that can execute the job, and the request that starts it.

    The version needs the branches of the latest version, the task's own branch, and the branch of `wanted_job`, if
    there is a job. It is registered only if the latest version differs from that.
    """
    name = f"task-{task_def.id.name}"
    job = wanted_job or Job({})
    own = _new_branch(options.retries, options.timeout_seconds, options.backoff)
    earlier = [] if latest is None else latest.branches
    branches = list(dict.fromkeys([_DEFAULT_BRANCH, *earlier, own]))
    branch = _branch_for(job, task_def.input_vars, branches, own, options.backoff)
    if branch not in branches:
        branches.append(branch)
    has_expiry = bool(job.expiry_seconds) or (latest is not None and latest.has_expiry)
    wanted = _compile(name, task_def, branches, own, has_expiry)
    _mark_files(wanted)
    known_rules = [options.call_rules, PLAIN_CALLS if latest is None else latest.call_rules]
    if BINDING_INPUT in job.inputs or any(rules.needs_binding for rules in known_rules):
        _add_binding(wanted, is_masked=job.masks_binding or any(rules.is_masked for rules in known_rules))
    elif any(is_omitted(input.default_value) for input in task_def.input_vars):
        # A server that would lose the marks of omitted arguments refuses this workflow.
        _pass_binding(wanted, literal(USUAL_BINDING))
    if options.retention_seconds is not None:
        wanted.retention_policy.seconds_after_wf_termination = options.retention_seconds
    set_failed_retention(wanted, options.failed_retention_seconds)
    # The versions that may serve the job: the new version, or else the existing versions if none is registered.
    candidates = [latest]
    if latest is not None:
        latest.backoff = options.backoff
    if latest is None or latest.branches != branches or _interface(latest.wf_spec) != _interface(wanted):
        try:
            registered = JobWorkflow(task_def, call(RPC.PutWfSpec, wanted))
            require_failed_retention(wanted, registered.wf_spec)
            registered.backoff = options.backoff
            candidates = [registered]
        except grpc.RpcError as error:
            if refusal_reason(error).code == "FROZEN_VARIABLE":  # 02/V-6
                raise TaskDefDiffers(
                    error,
                    f"Earlier jobs of {task_def.id.name} had inputs of other types ({error.details()}). Give the task "
                    f"a new name, or delete each version of their workflow: lh workflows delete {name} VERSION",
                ) from error
            if error.code() is not grpc.StatusCode.PERMISSION_DENIED or wanted_job is None:
                raise
            # A caller that may only start runs depends on a version that another caller has registered. Earlier
            # releases used a separate workflow for each number of retries.
            if job.retries:
                candidates.append(_find_latest(call, task_def, f"{name}-{job.retries}-retries"))
            if not any(workflow is not None and workflow.request(job) for workflow in candidates):
                raise
    for workflow in filter(None, candidates):
        if (request := workflow.request(job)) is not None:
            return workflow, request
    # The stored version lacks the branch that was sent, because an older server has dropped a part of its backoff.
    raise ValueError(f"The jobs of {task_def.id.name} cannot have their backoff, because {UNSUPPORTED_POLICY}")


def _mark_files(request: PutWfSpecRequest) -> None:
    nodes = _entrypoint(request).nodes
    nodes[_START_WITH_FILES].CopyFrom(nodes[_USUAL_START])
    del nodes[_USUAL_START]


def register_if_missing(call: Call, workflow: str, *, creates: bool = True) -> None:
    """Registers `task-NAME` unless its latest version has the inputs of the TaskDef (09/PY-60b). Raises grpc.RpcError.

    Does nothing if there is no such task, or if the caller may not read it. Starting the workflow then reports the
    error. Without `creates`, it only replaces an outdated version.
    """
    task = named_task(workflow)
    if not task:
        return
    with ignoring(NOT_FOUND, PERMISSION_DENIED):
        latest = _latest_spec(call, workflow)
        if creates if latest is None else task_of_jobs(latest):  # a workflow of the user may have this name
            register_job_workflow(call, call(RPC.GetTaskDef, TaskDefId(name=task)), Job({}))


def _find_latest(call: Call, task_def: TaskDef, name: str) -> JobWorkflow | None:
    return None if (latest := _latest_spec(call, name)) is None else JobWorkflow(task_def, latest)


def _latest_spec(call: Call, name: str) -> WfSpec | None:
    """Returns the latest version; None if there is none, or the caller may not read it."""
    with ignoring(NOT_FOUND, PERMISSION_DENIED):
        return call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
    return None


def _entrypoint(spec: WfSpec | PutWfSpecRequest) -> ThreadSpec:
    return spec.thread_specs[spec.entrypoint_thread_name]


def _retention_seconds(spec: WfSpec | PutWfSpecRequest) -> int | None:
    return spec.retention_policy.seconds_after_wf_termination if spec.HasField("retention_policy") else None


class _Interface(NamedTuple):
    """What the workflow of jobs takes from its task."""

    variables: list[VariableDef]
    has_result: bool
    retention_seconds: int | None
    failed_retention_seconds: int | None
    encodes_files: bool


def _interface(spec: WfSpec | PutWfSpecRequest) -> _Interface:
    """Returns what a workflow takes from its task: the variables, whether it has a result, and the retention."""
    thread = _entrypoint(spec)
    has_result = any(node.exit.HasField("return_content") for node in thread.nodes.values())
    variables = [variable.var_def for variable in thread.variable_defs]
    return _Interface(variables, has_result, _retention_seconds(spec), failed_retention_of(spec), encodes_files(spec))


def _tasks_of(thread: ThreadSpec) -> list[TaskNode]:
    """Returns the node of each branch, in their order. Their names differ only in the number at their start."""
    names = [name for name, node in thread.nodes.items() if node.HasField("task")]
    return [thread.nodes[name].task for name in sorted(names, key=lambda name: (len(name), name))]


def _branches_of(thread: ThreadSpec) -> list[_Branch]:
    branches = []
    for task in _tasks_of(thread):
        # The task's inputs are the first variables of the thread. A literal in place of such a variable is a None.
        inputs = zip(thread.variable_defs, task.variables, strict=False)
        nulls = tuple(variable.var_def.name for variable, input in inputs if input.HasField("literal_value"))
        backoff = Backoff.from_message(task.exponential_backoff) if task.retries else DEFAULT_BACKOFF
        timeout_seconds = task.timeout_seconds or TIMEOUT_SECONDS_DEFAULT
        branches.append(_Branch(task.retries, timeout_seconds, nulls, backoff, attempt_options_of(task)))
    return branches


def _compile(
    name: str, task_def: TaskDef, branches: Sequence[_Branch], own: _Branch, has_expiry: bool
) -> PutWfSpecRequest:
    """Returns the workflow that takes the inputs of a task, executes it, and returns its result."""

    def execute(branch: _Branch, inputs: list[WfRunVariable], thread: WorkflowThread) -> None:
        result = thread.execute(
            task_def.id.name,
            *(None if input.name in branch.nulls else input for input in inputs),
            retries=branch.retries,
            timeout_seconds=branch.timeout_seconds,
            exponential_backoff=branch.backoff.to_message() if branch.retries else None,
        )
        thread.complete(result)  # a task without a declared result may have any

    def entrypoint(thread: WorkflowThread) -> None:
        inputs = [_declare_input(thread, input) for input in task_def.input_vars]
        delay = thread.declare_int(DELAY, 0)
        if has_expiry:
            thread.declare_int(EXPIRES, 0)
        thread.do_if(delay.is_greater_than(0), lambda then: then.sleep(delay))
        if len(branches) == 1:
            execute(branches[0], inputs, thread)
            return
        options = thread.declare_str(OPTIONS, own.label)
        first, *others = branches
        choice = thread.do_if(options.is_equal_to(first.label), partial(execute, first, inputs))
        for branch in others:
            choice = choice.do_else_if(options.is_equal_to(branch.label), partial(execute, branch, inputs))
        thread.fail("unknown-options", f"This version has no step for the value of {OPTIONS}: use lh run-task")

    request = Workflow(name, entrypoint).compile()
    for task, branch in zip(_tasks_of(_entrypoint(request)), branches, strict=True):
        task.MergeFromString(CallExtension(attempt_options=branch.attempt_options).SerializeToString())
    set_release(request, None)  # programs of all releases share the workflow, and each may add a branch (02/V-8)
    return request


def _add_binding(request: PutWfSpecRequest, is_masked: bool) -> None:
    """Gives the workflow of a task the variable BINDING_INPUT, and passes it on."""
    _entrypoint(request).variable_defs.append(binding_variable(is_masked))
    _pass_binding(request, VariableAssignment(variable_name=BINDING_INPUT))


def _pass_binding(request: PutWfSpecRequest, assignment: VariableAssignment) -> None:
    for node in _entrypoint(request).nodes.values():
        if node.HasField("task"):
            node.task.variables.append(argument_binding(assignment))


def _declare_input(thread: WorkflowThread, input: VariableDef) -> WfRunVariable:
    variable = thread.add_variable(input.name, container_type=input.type_def)
    if not input.HasField("default_value"):
        return variable.required()
    if input.default_value.WhichOneof("value") is not None:
        variable.default_value = input.default_value
    return variable
