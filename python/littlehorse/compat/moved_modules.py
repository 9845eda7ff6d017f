"""Makes modules that have moved importable under their released paths.

Both paths give the same module object, so old pickles load, and a patch through one path is visible through the other.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType

# Released path -> present path, both without `littlehorse.`. A row for a package covers its modules, unless they have
# rows of their own. Type checkers do not read this table, so a module that the manual names must not move.
MOVED = {
    "admin": "connection.admin",
    "catalog": "client.catalog",
    "cli.access.identity_provider": "connection.openid.client",
    "cli.commands.definitions": "cli.commands._deployed.definitions",
    "cli.commands.deploy": "cli.commands._deployed.deploy",
    "cli.commands.many_runs.applications": "cli.commands._deployed.applications",
    "cli.commands.many_runs.sign": "cli.commands._deployed.sign",
    "cli.commands.many_runs.versions": "cli.commands._deployed.versions",
    "cli.commands.run": "cli.commands.runs._start",
    "cli.commands.tasks.child_process": "cli.commands._work.child_process",
    "cli.commands.tasks.dev": "cli.commands._work.dev",
    "cli.commands.tasks.own_status": "cli.commands._work.own_status",
    "cli.commands.tasks.probes": "cli.commands._work.probes",
    "cli.commands.tasks.process_claims": "cli.commands._work.process_claims",
    "cli.commands.tasks.redefinition": "cli.commands._deployed.redefinition",
    "cli.commands.tasks.reload": "cli.commands._work.reload",
    "cli.commands.tasks.retirement": "cli.commands._work.retirement",
    "cli.commands.tasks.signals": "cli.commands._work.signals",
    "cli.commands.tasks.supervisor": "cli.commands._work.supervisor",
    "cli.commands.tasks.work": "cli.commands._work.work",
    "cli.display.run_tree": "runs.display.run_tree",
    "cli.display.spelling": "runs.display.spelling",
    "cli.display.step_tree": "runs.display.step_tree",
    "cli.display.terminal": "runs.display.terminal",
    "cli.display.tree": "runs.display.tree",
    "cli.input.composites": "values.readers.composites",
    "cli.input.durations": "values.readers.durations",
    "cli.input.json_text": "values.readers.json_text",
    "cli.input.numbers": "values.readers.numbers",
    "cli.input.statuses": "runs.display.statuses",
    "cli.input.timestamps": "values.readers.timestamps",
    "cli.own_version": "own_version",
    "client.job_call": "client._starts.job_call",
    "client.job_registry": "client._starts.job_registry",
    "client.job_workflow": "durable.deploying.job_workflow",
    "client.migration": "_operations.migrate.planning",
    "client.python_migration": "_operations.migrate.python",
    "client.start_options": "client._starts.start_options",
    "client.step_matcher": "_operations.migrate.step_matcher",
    "client.workflow_call": "client._starts.workflow_call",
    "client_settings": "connection.client_settings",
    "connection.admin.backoffs": "_operations.queues",
    "connection.admin.purges": "_operations.queues",
    "connection_trouble": "connection.trouble",
    "converter": "values.converter",
    "dashboard": "web.dashboard",
    "definitions.limit": "durable.limit",
    "durable._service_names": "durable._services.names",
    "durable.activation.arguments.spelled_calls": "durable.activation.arguments.bound_calls",
    "durable.activation.borders": "durable.activation.boundaries",
    "durable.activation.bundle": "durable.format.bundle",
    "durable.activation.early": "durable.serving.early",
    "durable.activation.live": "durable.activation.worker_supplied",
    "durable.activation.transfer": "durable.serving.transfer",
    "durable.activation.trust": "durable.serving.trust",
    "durable.activation.versions": "durable.serving.versions",
    "durable.activation.worker": "durable.serving.worker",
    "durable.check": "durable.deploying.check",
    "durable.compiler.classes": "durable.compiler.freezing.classes",
    "durable.compiler.constants": "durable.compiler.freezing.constants",
    "durable.compiler.derivation": "durable.compiler.masking.derivation",
    "durable.compiler.derived_calls": "durable.compiler.masking.derived_calls",
    "durable.compiler.flow": "durable.compiler.spec.flow",
    "durable.compiler.forms": "durable.compiler.variants",
    "durable.compiler.freezing.choices": "durable.compiler.freezing.settings.choices",
    "durable.compiler.freezing.installed": "text.installed",
    "durable.compiler.freezing.live": "durable.compiler.freezing.worker_supplied",
    "durable.compiler.freezing.origins": "durable.analysis.origins",
    "durable.compiler.freezing.replaced": "durable.analysis.replaced",
    "durable.compiler.freezing.services": "durable.compiler.freezing.settings.services",
    "durable.compiler.freezing.settings.origins": "durable.analysis.origins",
    "durable.compiler.freezing.settings.replaced": "durable.analysis.replaced",
    "durable.compiler.freezing.sources": "durable.analysis.sources",
    "durable.compiler.graph": "durable.compiler.spec.graph",
    "durable.compiler.guessed_types": "durable.compiler.spec.guessed_types",
    "durable.compiler.interfaces": "durable.compiler.spec.interfaces",
    "durable.compiler.library_effects": "durable.compiler.masking.library_effects",
    "durable.compiler.live": "durable.compiler.freezing.worker_supplied",
    "durable.compiler.lowering.templates": "durable.compiler.syntax.templates",
    "durable.compiler.masked_defaults": "durable.compiler.spec.masked_defaults",
    "durable.compiler.masked_sources": "durable.compiler.masking.masked_sources",
    "durable.compiler.names": "durable.analysis.names",
    "durable.compiler.origins": "durable.analysis.origins",
    "durable.compiler.places": "durable.compiler.spec.call_sites",
    "durable.compiler.provenance": "durable.compiler.freezing.settings.provenance",
    "durable.compiler.source_map": "durable.compiler.spec.source_map",
    "durable.compiler.sources": "durable.analysis.sources",
    "durable.compiler.spec.places": "durable.compiler.spec.call_sites",
    "durable.compiler.syntax.names": "durable.analysis.names",
    "durable.compiler.syntax.trees": "durable.analysis.trees",
    "durable.compiler.trees": "durable.analysis.trees",
    "durable.deploying.check.borders": "durable.deploying.check.boundaries",
    "durable.deployment": "durable.deploying.deployment",
    "durable.job_options": "durable.deploying.job_options",
    "durable.job_workflow": "durable.deploying.job_workflow",
    "durable.machine.django_locale": "integrations.django.locale",
    "durable.machine.tape": "durable.machine.recorded_values",
    "durable.migration.outlines": "durable.format.outlines",
    "durable.mock_calls": "durable._mocks.mock_calls",
    "durable.replacements": "durable._mocks.replacements",
    "durable.services": "durable._services.copies",
    "durable.stored_code": "durable.deploying.stored_code",
    "durable.task_schemas": "durable.deploying.task_schemas",
    "durable.values.annotations": "values.passing.annotations",
    "durable.values.arguments": "values.passing.arguments",
    "durable.values.contents": "values.passing.contents",
    "durable.values.differences": "values.passing.differences",
    "durable.values.direct_calls": "values.compiled.direct_calls",
    "durable.values.losses": "values.compat.losses",
    "durable.values.passing": "values.passing.passage",
    "durable.values.types": "values.passing.types",
    "durable.values.unions": "values.passing.unions",
    "http_api": "web.api",
    "http_api.readers": "client.catalog.readers",
    "http_api.repetitions": "client._repetitions",
    "http_server": "connection.http_server",
    "integrations.sqlalchemy.forms": "integrations.sqlalchemy.encodings",
    "integrations.sqlalchemy.held": "integrations.sqlalchemy.retained",
    "limit": "durable.limit",
    "loopback": "connection.loopback",
    "properties_file": "text.properties_file",
    "proxies": "connection.proxies",
    "pydantic_ai.agent_workflow": "agents.agent_workflow",
    "pydantic_ai.dependencies": "agents.dependencies",
    "pydantic_ai.in_memory": "agents.in_memory",
    "pydantic_ai.journal": "agents.journal",
    "pydantic_ai.recorded_values": "agents.recorded_values",
    "pydantic_ai.step_context": "agents.step_context",
    "reexport": "compat.reexport",
    "run_ids": "text.run_ids",
    "runs.story.copies": "_operations.correct.copies",
    "runs.story.corrections": "_operations.correct.effects",
    "runs.story.declared_variables": "runs._declared.variables",
    "runs.story.error_causes": "runs.fallback.messages",
    "runs.story.event_schema": "runs._declared.schemas",
    "runs.story.final_failure": "runs.story.outcome",
    "runs.story.find_step": "_operations.rerun.find_step",
    "runs.story.generated_names": "runs.fallback.names",
    "runs.story.kept_values": "_operations.correct.kept_values",
    "runs.story.repeated_steps": "_operations.rerun.repeated_steps",
    "runs.story.rescue_target": "_operations.rescue.requests",
    "runs.story.root_failure": "runs.story.outcome",
    "runs.story.step_order": "runs._step_order",
    "runs.story.tracebacks": "runs.fallback.tracebacks",
    "server.monitoring.http_server": "connection.http_server",
    "server.search.spellings": "server.search.equivalent_texts",
    "server_choice": "connection.server_choice",
    "story": "runs.story",
    "testing.exploring.story": "testing.exploring.scenario",
    "type_hints": "values.converter.type_hints",
    "typed_text": "text.typed_text",
    "values.borders": "values.boundaries",
    "values.notes.orm": "integrations.sqlalchemy.state",
    "values.passing.direct_calls": "values.compiled.direct_calls",
    "values.passing.row_updates": "integrations.sqlalchemy.recorder",
    "values.registry.forms": "values.registry.encodings",
    "values.registry.libraries": "integrations",
    "values.registry.responses": "values.notes.responses",
    "web.api.readers": "client.catalog.readers",
    "web.api.repetitions": "client._repetitions",
    "web.api.webhooks.definitions": "web_settings.webhooks",
    "web.api.webhooks.signatures": "web_settings.signatures",
    "web.dashboard.address": "web_settings.address",
    "web.dashboard.listener": "web.in_process",
    "web.dashboard.timeline.loops": "runs.calls.graph_loops",
    "web.listening_socket": "web_settings.listening_socket",
    "web.settings": "web_settings.process",
    "web.supervisor": "server.web_supervisor",
    "web.tls": "web_settings.tls",
    "worker.calling.checkpoint_values": "worker._checkpoints.values",
    "worker.calling.checkpoints": "worker._checkpoints.matching",
    "worker.calling.exception_data": "values.raised.writer",
    "worker.calling.exception_libraries": "values.raised.library_objects",
    "worker.calling.expected_schemas": "worker._compatibility.expected_schemas",
    "worker.calling.incompatible_tasks": "worker._compatibility.incompatible_tasks",
    "worker.calling.misfits": "worker._compatibility.incompatible_tasks",
    "worker.calling.unknown_members": "worker._compatibility.unknown_members",
    "worker.calling.written_calls": "worker._compatibility.written_calls",
    "worker.session.apart": "worker.session.quarantine",
    "worker.session.prefetch": "worker._concurrency.prefetch",
    "worker.session.problem_log": "worker._problem_log",
    "worker.session.total_limit": "worker._concurrency.total_limit",
    "worker.slots": "worker._concurrency.slots",
    "workflow_release": "definitions.workflow_release",
    # `from littlehorse.dashboard import address` looks for the module under the present path of its package.
}
_PREFIX = "littlehorse."


def present_path(name: str) -> str | None:
    """Returns the present path of a released path that `MOVED` covers, and None for any other."""
    if not name.startswith(_PREFIX):
        return None
    inner = released = name.removeprefix(_PREFIX)
    while released and released not in MOVED:
        released = released.rpartition(".")[0]
    if not released:
        return None
    moved = _PREFIX + MOVED[released] + inner.removeprefix(released)
    return present_path(moved) or moved


class MovedModuleImporter:
    """The finder and loader of the paths in `MOVED`.

    It must precede Python's own finder, which would load the files of a moved package a second time.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Returns a specification for a released path, and None for any other."""
        present = present_path(name)
        if present is None or find_spec(present) is None:
            return None
        # Deriving from `importlib.abc.Loader` would import `importlib.resources`, which delays every start.
        return ModuleSpec(name, self, loader_state=present)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Lets Python create an empty module, which `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Registers the present module under the released path. An import returns what `sys.modules` has afterwards."""
        assert module.__spec__ is not None
        released, present = module.__name__, module.__spec__.loader_state
        sys.modules[released] = import_module(present)
        # Register the loaded submodules under their released paths, too. Importing one later would set it as an
        # attribute of its package again, and so replace a function of the same name.
        for name, loaded in sys.modules.copy().items():
            if name.startswith(f"{present}.") and present_path(path := released + name.removeprefix(present)) == name:
                sys.modules[path] = loaded

    def get_code(self, name: str) -> CodeType:
        """Returns the program that `python -m` runs for a released path."""
        return compile(f"import runpy; runpy.run_module({present_path(name)!r}, run_name='__main__')", name, "exec")
