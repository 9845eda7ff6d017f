"""The parts of the server form layers. Imports for types and imports inside functions count like any other."""

import pkgutil
import re
from collections.abc import Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

import pytest

from tests.tidy.source import python_imports, relative, text, tracked

FOLDER = "python/littlehorse/server/"
PACKAGE = "littlehorse.server."

# Folder -> its files and folders, from top to bottom. Each imports only from the rows below its own.
LAYERS: dict[str, Sequence[str]] = {
    "": (
        "__main__",
        "app",
        "server",
        "server_jobs engine_settings",
        "rpc",
        "notifications jobs traces",
        "delivery",
        "services",
        "backup",
        "search",
        "cluster",
        "monitoring",
        "storage tokens",
        "settings permissions job_thread",
        "data_services",
        "definitions engine",
        "engine_port ports errors",
    ),
    "cluster.": (
        "stopped_shards",
        "resharding bootstrap resync cluster_status unsafe_recovery",
        "local_member",
        "placement",
        "transfer compat",
        "membership",
    ),
}

Imports = Mapping[str, set[str]]


def server_imports() -> Imports:
    """Returns for each module of the server the others that it imports, all named relative to the server's package."""
    sources = {
        relative(path).removeprefix(FOLDER).removesuffix(".py").replace("/", "."): text(path)
        for path in tracked(".py")
        if relative(path).startswith(FOLDER)
    }
    modules = {f"{PACKAGE}{module}".removesuffix(".__init__"): module for module in sources}
    return {
        module: {modules[name] for name in python_imports(source) if name in modules}
        for module, source in sources.items()
    }


def violations(imports: Imports, layers: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Describes each module without a layer, each import that does not point down, and one cycle."""
    for folder, rows in layers.items():
        depths = {part: depth for depth, row in enumerate(rows) for part in row.split()} | {"__init__": len(rows)}
        parts = {name: name.removeprefix(folder).partition(".")[0] for name in imports if name.startswith(folder)}
        for module, part in parts.items():
            if part not in depths:
                yield f"{module} has no layer"
                continue
            for other in sorted(imports[module] & parts.keys()):
                if parts[other] != part and depths.get(parts[other], len(rows)) <= depths[part]:
                    yield f"{module} imports {other}"
    try:
        TopologicalSorter(imports).prepare()
    except CycleError as error:
        yield f"cycle of {', '.join(sorted(set(error.args[1])))}"


def test_the_server_has_layers_and_no_cycle() -> None:
    imports = server_imports()
    assert "rpc.table" in imports["server"]
    assert list(violations(imports, LAYERS)) == []


def test_names_in_text_exist() -> None:
    """No type checker sees a module that is named in a string, as for `python -m`, or in a comment."""
    missing = {}
    for path in tracked(".py", ".pyi", ".rs", ".md", ".toml"):
        for name in set(re.findall(r"[`\"](littlehorse\.server(?:\.\w+)+)[`\"]", text(path))):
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
        ({"right.a": {"right.b"}, "right.b": {"right.a"}}, ["cycle of right.a, right.b"]),
    ],
)
def test_violations_are_found(imports: Imports, expected: list[str]) -> None:
    assert list(violations(imports, {"": ("top", "left right"), "left.": ("a", "b")})) == expected
