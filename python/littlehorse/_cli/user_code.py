"""Imports and runs code of the user's program, and reports its exceptions in one sentence with file and line."""

from __future__ import annotations

import importlib
import importlib.util
import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from types import ModuleType

import grpc

from littlehorse._cli.bytecode import distrust_old_bytecode, remove_old_bytecode
from littlehorse._cli.errors import CliError
from littlehorse._runs.fallback.tracebacks import is_about_null_bytes

_PACKAGE = Path(__file__).resolve().parents[1]


def import_source(location: str) -> ModuleType:
    """Imports a Python file or module. Raises CliError."""
    path = Path(location)
    is_file = path.suffix == ".py"
    if is_file and not path.is_file():
        raise CliError(f"There is no file {location}.")
    if not is_file and not all(part.isidentifier() for part in location.replace("-", "_").split(".")):
        raise CliError(f"{location} is neither a file that ends with .py nor the name of a module.")
    distrust_old_bytecode()
    with with_user_location(location, location if is_file else None):
        try:
            return _import_file(path) if is_file else _import_module(location)
        except ImportError as error:
            raise CliError(f"{location} cannot be imported: {error}.") from error
        except (SyntaxError, ValueError) as error:
            # Python names neither the file nor the cause, and the class of the error depends on its version.
            if not is_about_null_bytes(error):
                raise
            subject = (
                location if is_file and b"\0" in path.read_bytes() else f"{location}, or a module that it imports,"
            )
            raise CliError(f"{subject} seems to be in UTF-16, which Python cannot read: save it as UTF-8.") from error


def _import_module(name: str) -> ModuleType:
    sys.path.insert(0, str(Path.cwd()))
    return importlib.import_module(name)


def _import_file(path: Path) -> ModuleType:
    """Imports a file under its name in its package, if it has one, and else like a script.

    Either way, it can import the modules next to it and those in the working directory.
    """
    file = path.resolve()
    root, name = place_in_package(file)
    sys.path.insert(0, str(root))
    sys.path += [str(file.parent), str(Path.cwd())]
    if root != file.parent:
        return importlib.import_module(name)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if spec is None or spec.loader is None:
        raise CliError(f"{path} cannot be imported.")
    remove_old_bytecode(spec)
    module = importlib.util.module_from_spec(spec)
    sys.modules[path.stem] = module
    spec.loader.exec_module(module)
    return module


def place_in_package(file: Path) -> tuple[Path, str]:
    """Returns the folder from which a file is imported, and the name of its module."""
    root, parts = file.parent, [] if file.stem == "__init__" else [file.stem]
    while (root / "__init__.py").is_file() and root.name.isidentifier():
        root, parts = root.parent, [root.name, *parts]
    if root == file.parent or "." in file.stem:
        return file.parent, file.stem
    loaded = sys.modules.get(parts[0])
    if loaded is not None and str(root / parts[0]) not in getattr(loaded, "__path__", ()):
        return file.parent, file.stem  # a library has the name of the package
    return root, ".".join(parts)


@contextmanager
def with_user_location(what: str, file: str | None = None) -> Iterator[None]:
    """Converts exceptions of the user's code to CliError. `what` names the code, and `file` its file, if known."""
    try:
        yield
    except CliError, grpc.RpcError:
        raise
    except Exception as error:
        kind, message = type(error).__name__, " ".join(str(error).split())
        raise CliError(f"{what} raised {kind}: {message}{_source_location(error, file)}") from error


@contextmanager
def output_to_stderr() -> Iterator[None]:
    """Sends what the user's code prints to standard error, also from its libraries and child processes."""
    sys.stdout.flush()
    saved = os.dup(1)
    os.dup2(2, 1)
    try:
        with redirect_stdout(sys.stderr):
            yield
    finally:
        sys.stdout.flush()  # the code may have written to `sys.__stdout__`
        os.dup2(saved, 1)
        os.close(saved)


@contextmanager
def without_exit(what: str) -> Iterator[None]:
    """Converts a `sys.exit` of the user's code to CliError."""
    try:
        yield
    except SystemExit as error:
        argument = "" if error.code is None else repr(error.code)
        raise CliError(f"{what} called sys.exit({argument}){_source_location(error, None)}") from error


def _source_location(error: BaseException, file: str | None) -> str:
    """Returns the location in the user's file, or else the innermost frame outside this package."""
    if isinstance(error, SyntaxError):
        return ""  # its message contains the line
    frames = [
        frame
        for frame in traceback.extract_tb(error.__traceback__)
        if not frame.filename.startswith("<frozen") and _PACKAGE not in Path(frame.filename).resolve().parents
    ]
    own = [frame for frame in frames if file is not None and Path(frame.filename).resolve() == Path(file).resolve()]
    frames = own or frames
    return f" ({frames[-1].filename}, line {frames[-1].lineno}, in {frames[-1].name})" if frames else ""
