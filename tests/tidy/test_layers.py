"""The Python packages form layers. Imports for types and imports inside functions count like any other."""

import pkgutil
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from graphlib import CycleError, TopologicalSorter

import pytest

from littlehorse import _MODULE_OF_FUNCTION as ROOT_NAMES
from tests.tidy.source import python_imports, relative, text, tracked

FOLDER = "python/littlehorse/"
PACKAGE = "littlehorse."

# Folder -> its files and folders, from top to bottom. Each imports only from the rows below its own. `+` joins a
# package and the modules that are part of it, but lie at the root because the published client has them there.
LAYERS: dict[str, Sequence[str]] = {
    "": (
        "django",
        "_cli",
        "_mcp testing",
        "_server",
        "_web shard",
        "pydantic_ai openai_agents langgraph",
        "agents outbox",
        "client",
        "_operations",
        "_integrations",
        "durable",
        "workflow",
        "worker",
        "_runs",
        "_definitions",
        "_values+utils+lh_struct",
        "_connection+config+client_interceptors",
        "_text",
        "logs exceptions _compat _process",
        "model",
    ),
    "durable.": (
        "deployer",
        "deploying",
        "serving",
        "replay",
        "migration",
        "memory",
        "compiler activation",
        "first_compiler state",
        "mocks external_workflows misuse",
        "discovery services",
        "definitions+compiled primitives",
        "library",
        "decorated decorator_arguments",
        "task_defaults",
        "direct",
        "machine",
        "declarations applications",
        "options policy_settings",
        "limit schedule values format awaited_calls signatures debugging",
        "wrappers",
        "written_values declared_keys",
        "analysis",
        "policies refusal",
    ),
    "durable.compiler.": (
        "placement",
        "worker_supplied_settings",
        "pipeline",
        "bundling shortcuts masking",
        "frozen_workflow",
        "spec",
        "freezing lowering",
        "failures",
        "syntax",
    ),
    "worker.": (
        "workers lifecycle",
        "serving",
        "task_worker",
        "connection blocked_loop health",
        "dispatcher",
        "execution reporting batching",
        "task hand_back session+attempt_watch",
        "task_arguments task_registration concurrency problem_log",
        "compatibility",
        "calling+context+task_definition",
        "checkpoints",
        "reports",
        "plain_calls",
        "call_keys",
        "attempt call_arguments",
        "progress",
        "failover transport step_workers",
        "settings",
    ),
    "_operations.": (
        "rescue repairs",
        "rerun",
        "migrate replays",
        "cancel correct delete events forms holds queues schedules stop",
        "refusal",
    ),
    "_runs.": (
        "files ignored_fields unserved_queues",
        "cases display failed_handlers outages replays versions titles search signatures form_json field_names",
        "calls declared",
        "story",
        "step_order",
        "arguments fallback",
    ),
    "_values.": (
        "raised",
        "compiled",
        "readers",
        "schemas",
        "passing",
        "boundaries",
        "notes",
        "registry",
        "converter",
        "files",
        "classes errors",
        "libraries",
    ),
    "_web.": (
        "__main__ in_process arguments",
        "application",
        "dashboard_routes",
        "guard",
        "logins",
        "server_access",
        "api",
        "transfers",
        "request_checks http_listener",
        "dashboard",
        "settings",
    ),
    "_server.": (
        "__main__",
        "app",
        "server",
        "server_jobs engine_settings web_supervisor attempt_drain named_admins",
        "rpc",
        "notifications jobs encryption traces",
        "delivery worker_groups",
        "services",
        "backup",
        "search",
        "cluster",
        "monitoring",
        "storage tokens",
        "settings permissions job_thread",
        "data_services",
        "definitions engine",
        "engine_port",
        "engine_values",
        "ports errors",
    ),
    "_server.cluster.": (
        "stopped_shards replacement",
        "resharding bootstrap resync cluster_status unsafe_recovery failure_report",
        "local_member",
        "placement",
        "transfer compat",
        "membership",
    ),
}
# Packages whose `__init__.py` exports names of their parts.
FACADES = ("durable.__init__", "durable.compiler.__init__", "worker.__init__")

_FOR_TYPES = re.compile(r"^if TYPE_CHECKING:\n(?:(?:    .*)?\n)+", re.MULTILINE)

Imports = Mapping[str, set[str]]


@cache
def package_imports(*, with_types: bool = True) -> Imports:
    """Returns for each module the others that it imports, all named relative to the package."""
    sources = {
        relative(path).removeprefix(FOLDER).removesuffix(".py").replace("/", "."): text(path)
        for path in tracked(".py")
        if relative(path).startswith(FOLDER)
    }
    if not with_types:
        sources = {module: _FOR_TYPES.sub("if False: pass\n", source) for module, source in sources.items()}
    modules = {f"{PACKAGE}{module}".removesuffix(".__init__"): module for module in sources}
    # The root exports names of several layers. An import of such a name is an import of its module.
    del sources["__init__"], modules["littlehorse"]
    modules |= {PACKAGE + name: modules[PACKAGE + home] for name, home in ROOT_NAMES.items()}

    def module_of(name: str) -> str | None:
        """Returns the module or, for a generated one, the package that has this name."""
        return modules.get(name) or (module_of(name.rpartition(".")[0]) if name.endswith("_pb2") else None)

    return {
        module: {other for name in python_imports(source) if (other := module_of(name))}
        for module, source in sources.items()
    }


def ordered_imports() -> Imports:
    """Returns the imports that must point down."""
    imports = {module: set(others) for module, others in package_imports().items()}
    for facade in FACADES:
        folder = facade.removesuffix("__init__")
        imports[facade] = {other for other in imports[facade] if not other.startswith(folder)}
    return imports


def violations(imports: Imports, layers: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Describes each module without a layer, and each import that does not point down."""
    for folder, rows in layers.items():
        places = {
            part: (depth, group) for depth, row in enumerate(rows) for group in row.split() for part in group.split("+")
        } | {"__init__": (len(rows), "")}
        parts = {name: name.removeprefix(folder).partition(".")[0] for name in imports if name.startswith(folder)}
        for module, part in parts.items():
            if part not in places:
                yield f"{module} has no layer"
                continue
            for other in sorted(imports[module] & parts.keys()):
                place = places.get(parts[other], places[part])
                if place != places[part] and place[0] <= places[part][0]:
                    yield f"{module} imports {other}"


def cycle(imports: Imports) -> list[str]:
    """Returns the modules of one cycle, if there is any."""
    try:
        TopologicalSorter(imports).prepare()
    except CycleError as error:
        return sorted(set(error.args[1]))
    return []


def test_python_imports_point_down() -> None:
    imports = package_imports()
    assert "_server.rpc.table" in imports["_server.server"]
    assert "_connection.admin.__init__" in imports["_runs.story.run_data"]
    assert list(violations(ordered_imports(), LAYERS)) == []


@pytest.mark.parametrize(
    "folder",
    [
        "_server.",
        "worker.",
        *(f"durable.{name}." for name in ("analysis", "compiler", "format", "activation", "migration")),
    ],
)
def test_the_modules_of_a_folder_have_no_cycle(folder: str) -> None:
    assert cycle({module: others for module, others in ordered_imports().items() if module.startswith(folder)}) == []


def test_durable_has_no_cycle() -> None:
    """Imports inside functions count, but not those for types."""
    imports = package_imports(with_types=False)
    modules = {name: set(others) for name, others in imports.items() if name.startswith("durable.")}
    del modules["durable.__init__"]
    modules["durable.compiler.shortcuts.search"].remove("durable.compiler.__init__")  # it takes a subpackage from there
    assert len(modules) > 200
    assert cycle({name: others - {name} for name, others in modules.items()}) == []


def test_no_part_of_the_worker_imports_its_exports() -> None:
    imports = package_imports()
    assert [name for name in imports if name.startswith("worker.") and "worker.__init__" in imports[name]] == []


def test_a_cycle_is_found() -> None:
    assert cycle({"a": {"b"}, "b": {"a"}, "c": {"a"}}) == ["a", "b"]


def test_names_in_text_exist() -> None:
    """No type checker sees a module that is named in a string, as for `python -m`, or in a comment."""
    missing = {}
    for path in tracked(".py", ".pyi", ".rs", ".md", ".toml"):
        for name in set(re.findall(r"[`\"](littlehorse\._server(?:\.\w+)+)[`\"]", text(path))):
            try:
                pkgutil.resolve_name(name)
            except (ImportError, AttributeError):
                missing[name] = relative(path)
    assert missing == {}


@pytest.mark.parametrize(
    ("imports", "expected"),
    [
        ({"top": {"left.a"}, "left.a": {"left.b"}, "left.b": set()}, []),
        ({"top": set(), "left.a": {"top"}}, ["left.a imports top"]),
        ({"right": set(), "left.a": {"right"}}, ["left.a imports right"]),
        ({"left.a": set(), "left.b": {"left.a"}}, ["left.b imports left.a"]),
        ({"other": set()}, ["other has no layer"]),
        ({"right": {"joined"}, "joined": {"right"}}, []),
        ({"top": {"left.a"}, "left.a": {"joined"}, "joined": {"top"}}, ["left.a imports joined", "joined imports top"]),
    ],
)
def test_violations_are_found(imports: Imports, expected: list[str]) -> None:
    assert list(violations(imports, {"": ("top", "left right+joined"), "left.": ("a", "b")})) == expected
