"""`lh work`: runs the workers for the tasks of a Python file or module.

The command usually runs in several processes. The first becomes the *supervisor* (`supervisor.py`): it never imports
the program, but starts the same command line again in child processes, and replaces them when necessary. A child finds
SUPERVISOR_PIPE in its environment, and reports its `OwnStatus` through that pipe. Under a debugger, or inside another
program, the workers run without a supervisor unless an option needs it.

    work ─► _supervise                                        in the supervisor
    work ─► _work_once ─► _work_and_exit ─► _work             in the process that imports the program

The workers stop for one of three reasons:

* A signal ends the command.
* The process *retires*, as after --max-tasks (`retirement.py`). It asks the supervisor for a successor, and exits.
* With --reload, a file has changed. The three functions then return True, and `work` asks for a successor. After an
  error in the program, `_work_once` waits for such a change instead of ending the command.
"""

from __future__ import annotations

import argparse
import asyncio
import atexit
import contextlib
import gc
import logging
import os
import signal
import sys
from collections.abc import Callable, Collection
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

import grpc

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.deployed.deploy import (
    compile_workflow,
    decorated_among,
    deploy_module,
    listed_tasks,
    static_task_defs,
    task_function,
    workflows_in,
)
from littlehorse._cli.commands.work import signals
from littlehorse._cli.commands.work.own_status import SUPERVISOR_PIPE, OwnStatus
from littlehorse._cli.commands.work.probes import serving_probes
from littlehorse._cli.commands.work.reload import DEV_ADDRESSES, IS_DEMO, POLL_SECONDS, WAITING, Reloader
from littlehorse._cli.commands.work.supervisor import IS_SUCCESSOR, Supervisor
from littlehorse._cli.display.output import CommandResult, print_result
from littlehorse._cli.errors import CliError, explain
from littlehorse._cli.parser import whole_number
from littlehorse._cli.user_code import output_to_stderr, with_user_location, without_exit
from littlehorse._connection.debugger import is_debugged
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse._runs.display.terminal import one_line
from littlehorse._runs.fallback.names import queue_title
from littlehorse.logs import ROOT

if TYPE_CHECKING:
    from littlehorse.worker import Workers

Functions = dict[str, Callable[..., Any]]

_GC_THRESHOLD_OF_3_12 = 700
_GC_THRESHOLD_OF_3_13 = 2_000
_LOG_FORMAT = "%(asctime)s %(levelname)s %(message)s"

_PROCESSES_MAX = 512
"""More processes than any machine has processors for are probably a mistake for --concurrency."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh work`."""
    parser.description = (
        "Run workers for the functions of a Python file or module that have @task or are in TASKS, and for those that "
        "its workflows use. Ctrl-C, SIGTERM or SIGHUP stops them after their current tasks; a second signal stops "
        "them immediately."
    )
    parser.add_argument("source", metavar="FILE.py|MODULE", help="a file or module with the functions of tasks")
    parser.add_argument("--only", action="append", default=[], metavar="TASK", help="only this task; repeatable")
    parser.add_argument(
        "--concurrency",
        action="append",
        default=[],
        type=_concurrency,
        metavar="[TASK=]N",
        help=(
            "maximum number of concurrent tasks of each function, or of one (default: 8, with --in-processes at most "
            "the number of processors); repeatable"
        ),
    )
    parser.add_argument(
        "--total-concurrency",
        type=whole_number,
        metavar="N",
        help="maximum number of concurrent tasks in all (default: 32 for the functions without --concurrency)",
    )
    parser.add_argument(
        "--drain",
        type=float,
        default=7.0,
        metavar="SECONDS",
        help="how long running tasks may take to finish at shutdown before they are handed back to the server; tasks "
        "without retries get until their timeouts, or fail if this is 0 (default: 7)",
    )
    parser.add_argument(
        "--heartbeat-timeout",
        type=_heartbeat_timeout,
        metavar="SECONDS",
        help=(
            "time without contact after which async functions and those in processes are cancelled and fail; 0 = only "
            "after their own timeout (default: a worker counts as dead 15 seconds after its connection has closed)"
        ),
    )
    parser.add_argument(
        "--in-processes",
        action="append",
        default=[],
        metavar="TASK",
        help="run this CPU-heavy function in separate processes; repeatable",
    )
    _add_process_arguments(parser)


def _add_process_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--processes",
        type=_process_count,
        metavar="N",
        help="run all functions in each of N worker processes, and replace those that die; the limits of "
        "--concurrency apply to each process",
    )
    parser.add_argument("--max-tasks", type=_limit, metavar="N", help="replace a process after about N tasks")
    parser.add_argument(
        "--max-memory", type=_limit, metavar="MB", help="replace a process that uses more megabytes than this"
    )
    parser.add_argument(
        "--health",
        type=_address,
        metavar="HOST:PORT",
        help="serve /liveness, /readiness and /metrics at this address, such as 0.0.0.0:1823",
    )
    parser.add_argument("--reload", action="store_true", help="restart when a Python file changes; for development")
    parser.add_argument("--deploy", action="store_true", help="deploy the file first, and again after each reload")


def work(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Runs the workers until a signal ends them."""
    descriptor = os.environ.pop(SUPERVISOR_PIPE, None)  # a task that starts `lh work` must not inherit it
    if descriptor is not None:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C may come from both the terminal and the supervisor
    elif _needs_supervisor(arguments):
        sys.exit(_supervise(connection, arguments))  # the processes have printed their results
    if os.environ.pop(IS_SUCCESSOR, "") and not arguments.reload:
        arguments.deploy = False  # that would revert whatever has been deployed since the command began
    status = OwnStatus(descriptor)
    reloader = Reloader(arguments.source) if arguments.reload else None
    with (
        output_to_stderr() if arguments.output == "json" else contextlib.nullcontext(),
        serving_probes(None if status.is_supervised else arguments.health, lambda: [status.read()]),
    ):
        must_restart = _work_once(connection, arguments, reloader, status)
    if must_restart and reloader is not None:
        logging.shutdown()
        sys.stdout.flush()
        status.update(wants_successor=True)
        status.is_replaced.wait()
        os._exit(0)  # the threads of the old code must not keep their ports and files from the new code
    if status.facts.wants_successor:
        sys.exit(0)
    return CommandResult({}, [], "The workers have ended.")


def _needs_supervisor(arguments: argparse.Namespace) -> bool:
    """Returns False if the workers belong in this process: as in another program or a debugger. Raises CliError."""
    if arguments.max_memory and sys.platform == "win32":
        raise CliError("--max-memory needs Linux or macOS: use --max-tasks instead.")
    if arguments.processes or arguments.max_tasks or arguments.max_memory:
        flag = "--processes" if arguments.processes else "--max-tasks" if arguments.max_tasks else "--max-memory"
        if arguments.reload:
            raise CliError(f"{flag} is for production and --reload for development: use one of them.")
        if not _is_own_program():
            raise CliError(f"{flag} needs the program `lh`: start `lh work` several times instead.")
        return True
    if arguments.reload:
        return _exists(arguments.source)
    return _is_own_program() and not (is_debugged() or sys.gettrace() or sys.getprofile())


def _supervise(connection: Connection, arguments: argparse.Namespace) -> int:
    """Runs this command again in child processes, and returns the exit code. Raises CliError."""
    from littlehorse._cli.access.command_config import CommandConfig

    count = arguments.processes or (1 if arguments.max_tasks or arguments.max_memory else None)
    # The whole command line keeps the options of Python and the set-up of `manage.py`, which may call `chdir`.
    script = str(getattr(sys.modules["__main__"], "__file__", ""))
    _, first, *others = sys.orig_argv
    command = [sys.executable, script if script.endswith(os.sep + first) else first, *others]
    source = arguments.source if arguments.reload else None
    supervisor = Supervisor(command, _child_environment(), CommandConfig(connection.settings), count, source)
    with serving_probes(arguments.health, supervisor.statuses):
        code = supervisor.run()
    if supervisor.ends_with_child and -code in signals.stop_signals():  # systemd takes that for a clean stop
        signal.signal(-code, signal.SIG_DFL)
        atexit.register(signal.raise_signal, -code)
    # A negative code is a signal, which shells report as 128 plus its number.
    return code if code >= 0 else 128 - code


def _child_environment() -> dict[str, str]:
    """Keeps `opentelemetry-instrument` in effect, whose `sitecustomize` takes its own folder out of PYTHONPATH."""
    file = Path(getattr(sys.modules.get("sitecustomize"), "__file__", None) or "")
    if "opentelemetry" not in file.parts:
        return dict(os.environ)
    return os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [str(file.parent), os.environ.get("PYTHONPATH")]))}


def _is_own_program() -> bool:
    """Returns False in a program that calls `main`: it may have other arguments, its own set-up and further work."""
    return any(map(Path(sys.argv[0]).match, ["lh", "lh.exe", "littlehorse/_cli/main.py"]))


def _relieve_garbage_collector() -> None:
    """Makes garbage collection cheaper: it skips the imported modules, and runs less often.

    Most objects of a batch of tasks are freed by reference counting a moment later, so collecting early is wasted work.
    """
    gc.freeze()
    if gc.get_threshold()[0] == _GC_THRESHOLD_OF_3_12:  # the application has not chosen its own
        gc.set_threshold(_GC_THRESHOLD_OF_3_13)


def _work_once(
    connection: Connection, arguments: argparse.Namespace, reloader: Reloader | None, status: OwnStatus
) -> bool:
    """Runs the present code; returns whether the process must start again."""
    from littlehorse.durable.debugging import without_shortcuts_if
    from littlehorse.durable.deploying.deployment import compiling_once

    try:
        with (
            without_exit(arguments.source) if arguments.reload else contextlib.nullcontext(),
            without_shortcuts_if(arguments.deploy and is_debugged()),
            compiling_once(),
        ):
            module = _import_and_deploy(connection, arguments)
            functions = _functions(module, arguments.source)
        if not functions and arguments.deploy and reloader is not None:
            print(f"{arguments.source} has no tasks, so it needs no workers.", WAITING, *_dev_addresses(), flush=True)
        else:
            workers, names = _create_workers(connection, arguments, module, functions)
            greeting = f"Working on {names} for the server at {connection.settings.address}. Press Ctrl-C to stop."
            if DEV_ADDRESSES in os.environ:
                greeting = " ".join([f"Working on {arguments.source} until you press Ctrl-C.", *_dev_addresses()])
            if _is_own_program():
                _relieve_garbage_collector()
            workers._processes.megabytes_max = arguments.max_memory
            return asyncio.run(_work_and_exit(workers, greeting, reloader, status, arguments))
    except CliError as error:
        if reloader is None or not _exists(arguments.source):
            raise
        lines = [*_dev_addresses(), f"lh: {one_line(str(error))}", *error.details, WAITING]
        print(*lines, sep="\n", file=sys.stderr, flush=True)
        reloader.add_files_of(error)
    reloader.wait_for_change()
    return True


def _dev_addresses() -> list[str]:
    """Returns what `lh dev` says about its server and its dashboard, if anything."""
    addresses = os.environ.get(DEV_ADDRESSES)
    return [addresses] if addresses else []


def _exists(source: str) -> bool:
    """Returns False for the name of a missing file, which is a mistake in the command line rather than in the code."""
    return not source.endswith(".py") or Path(source).is_file()


def _import_and_deploy(connection: Connection, arguments: argparse.Namespace) -> ModuleType:
    """Imports the user's code, and with --deploy registers it. Raises CliError."""
    from littlehorse._cli.program import import_program

    _reset_logging()
    module = import_program(arguments.source)
    _enable_sdk_loggers()
    if arguments.deploy:
        try:
            is_dev = DEV_ADDRESSES in os.environ
            # With --reload, a developer has chosen each state of the file, also by undoing an edit.
            deployed = deploy_module(
                connection, arguments.source, module, has_workers=True, is_dev=is_dev, goes_back=arguments.reload
            )
        except grpc.RpcError as error:  # a change of the file may correct it
            raise CliError(explain(error, connection.settings.address)) from error
        if DEV_ADDRESSES not in os.environ:
            print_result(deployed, "table")
    return module


def _create_workers(
    connection: Connection, arguments: argparse.Namespace, module: ModuleType, functions: Functions
) -> tuple[Workers, str]:
    """Returns the workers of the chosen functions, and their names. Raises CliError."""
    from littlehorse._cli.access.command_config import CommandConfig
    from littlehorse._cli.program import with_worker_id
    from littlehorse.worker import Workers
    from littlehorse.worker.step_workers import TaskFunctions, built_in_steps_of

    if not functions:
        raise CliError(
            f"{arguments.source} has no tasks: decorate the functions that workers execute with @task, or list them as "
            "in TASKS = {'charge-card': charge_card}."
        )
    if unknown := sorted(set(arguments.only) - functions.keys()):
        raise CliError(f"{arguments.source} has no task {', '.join(unknown)}; it has {', '.join(sorted(functions))}.")
    chosen = {name: function for name, function in functions.items() if not arguments.only or name in arguments.only}
    names, takes_steps = _titles(chosen), not arguments.only or COMPUTING_TASK in chosen
    limits: dict[str, int] = {}
    for name, limit in sorted(arguments.concurrency):  # a limit for all comes first
        if name and name not in chosen:
            raise CliError(f"--concurrency names {name}, but this command works on {names}.")
        limits |= {name: limit} if name else dict.fromkeys(chosen, limit)
    if unknown := sorted(set(arguments.in_processes) - chosen.keys()):
        raise CliError(f"--in-processes names {', '.join(unknown)}, but this command works on {names}.")
    with with_user_location(arguments.source, module.__file__):
        workers = Workers(
            TaskFunctions(chosen, built_in_steps_of(functions) if takes_steps else {}),
            with_worker_id(CommandConfig(connection.settings), module, chosen.values()),
            in_processes=arguments.in_processes,
            drain_seconds=arguments.drain,
            concurrency=limits,
            total_concurrency=arguments.total_concurrency,
            hooks=getattr(module, "TASK_HOOKS", ()),
            heartbeat_timeout=arguments.heartbeat_timeout,
            lifespan=getattr(module, "TASK_LIFESPAN", None),
        )
    _complete_logging()
    return workers, names


def _titles(task_defs: Collection[str]) -> str:
    """Names the tasks, then the workflows whose code the workers run, e.g. "pay, ship and the workflow order"."""
    tasks = [name for name in sorted(task_defs) if queue_title(name) == name]
    titles = sorted(queue_title(name) for name in task_defs if name not in tasks)
    workflows = [title.removeprefix("workflow ") for title in titles if title.startswith("workflow ")]
    others = f"the workflow{'s' * (len(workflows) > 1)} {', '.join(workflows)}" if workflows else ", ".join(titles)
    return " and ".join(filter(None, [", ".join(tasks), others]))


def _reset_logging() -> None:
    """Removes the configuration of `lh`, which would disable a `logging.basicConfig` in the user's code."""
    logging.basicConfig(level=logging.WARNING, handlers=[], force=True)


def _enable_sdk_loggers() -> None:
    """Enables the loggers that `dictConfig` or `fileConfig` has disabled only because `lh` had already created them."""
    if not ROOT.disabled:
        return
    for name, logger in list(ROOT.manager.loggerDict.items()):
        if isinstance(logger, logging.Logger) and name.partition(".")[0] == ROOT.name:
            logger.disabled = False


def _complete_logging() -> None:
    """Keeps the handlers and levels that the user's code has set, and shows the log unless it has its own output."""
    root = logging.getLogger()
    if not root.handlers and root.level == logging.WARNING:
        root.setLevel(logging.INFO)  # people want to see what their workers do
    if DEV_ADDRESSES in os.environ and root.level == logging.INFO and not ROOT.level:
        # Otherwise each worker says that it starts and connects.
        ROOT.setLevel(logging.CRITICAL if IS_DEMO in os.environ else logging.WARNING)
    if all(isinstance(handler, logging.FileHandler | logging.NullHandler) for handler in root.handlers):
        terminal = logging.StreamHandler()
        terminal.setFormatter(logging.Formatter(_LOG_FORMAT))
        root.addHandler(terminal)


async def _work_and_exit(
    workers: Workers, greeting: str, reloader: Reloader | None, status: OwnStatus, arguments: argparse.Namespace
) -> bool:
    """Does the same as `_work`, and limits the time that the process takes to exit afterwards."""
    import littlehorse.worker.settings as settings
    from littlehorse.worker.attempt import undelivered_counts
    from littlehorse.worker.calling.task_threads import exit_soon

    if reloader is not None:
        settings.DELIVERY_SECONDS = 0  # a server for development ends together with its workers
    undelivered_before = undelivered_counts.copy()
    # The exit code, or None if the command goes on. The first value applies if `_work` raises, which does not end a
    # command with --reload.
    code: int | None = 1 if reloader is None else None
    try:
        must_restart = await _work(workers, greeting, reloader, status, arguments)
        if (undelivered := undelivered_counts - undelivered_before) and reloader is None:
            counts = ", ".join(f"{count} of {name}" for name, count in undelivered.items())
            raise CliError(f"No server has confirmed some results: {counts}. The log above names their runs.")
        code = None if must_restart else 0
        return must_restart
    finally:
        if code is not None and _is_own_program():
            exit_soon(code)


async def _start(workers: Workers, stack: contextlib.AsyncExitStack, signalled: asyncio.Task[object]) -> bool:
    """Enters the lifespan and starts the workers; returns False if a signal has cancelled that."""
    try:
        async with asyncio.timeout(None) as limit:

            def cancel(_: object) -> None:
                limit.reschedule(0)

            signalled.add_done_callback(cancel)
            try:
                with with_user_location("TASK_LIFESPAN"):
                    await stack.enter_async_context(workers)
            finally:
                signalled.remove_done_callback(cancel)
    except TimeoutError:
        print("Stopped while TASK_LIFESPAN was starting.", flush=True)
        return False
    return True


async def _work(
    workers: Workers, greeting: str, reloader: Reloader | None, status: OwnStatus, arguments: argparse.Namespace
) -> bool:
    """Runs the workers; returns whether the process must start again. Raises if a worker can never work."""
    from littlehorse._cli.commands.work.retirement import retire_when_due
    from littlehorse.exceptions import TaskSchemaMismatchException
    from littlehorse.worker.calling.task_threads import TaskThreads

    asyncio.get_running_loop().set_default_executor(TaskThreads(None))  # for `asyncio.to_thread`
    status.update(own_signals=[number for number in signals.program_signals() if number not in signals.stop_signals()])
    is_signalled = signals.handle_stop_signals()
    # Each of these tasks stops the workers when it ends. The first waits for a signal.
    ends: list[asyncio.Task[object]] = [asyncio.create_task(is_signalled.wait())]
    async with contextlib.AsyncExitStack() as stack:
        if not await _start(workers, stack, ends[0]):
            return False
        status.on_started(workers)
        stack.callback(status.update, is_stopping=True)
        if reloader is not None:
            ends.append(asyncio.create_task(_wait_for_change(reloader)))
        ready = asyncio.create_task(workers.ready())
        try:
            await asyncio.wait([ready, *ends], return_when=asyncio.FIRST_COMPLETED)
            if ready.done():
                ready.result()
                status.update(has_worked=True)
                print(greeting, flush=True)
                if status.is_supervised:
                    retirement = retire_when_due(workers, status, arguments.max_tasks, arguments.max_memory)
                    ends.append(asyncio.create_task(retirement))
            done, _ = await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        except TaskSchemaMismatchException as error:
            raise CliError(" ".join([f"{error}.", *getattr(error, "__notes__", ())])) from error
        finally:
            for waiting in (ready, *ends):
                waiting.cancel()
    return not is_signalled.is_set() and reloader is not None


async def _wait_for_change(reloader: Reloader) -> None:
    while (path := await asyncio.to_thread(reloader.changed_file)) is None:  # noqa: ASYNC110
        await asyncio.sleep(POLL_SECONDS)
    print(f"{path} has changed. Restarting after the current tasks.", flush=True)


def _functions(module: ModuleType, source: str) -> Functions:
    """Returns the functions of the module's tasks by TaskDef."""
    from littlehorse._cli.program import omissions

    deployment = decorated_among(vars(module).values(), module, source, is_dev=DEV_ADDRESSES in os.environ)
    for text in omissions(module, deployment, listed_tasks(module)):
        print(f"lh: {text}.", file=sys.stderr, flush=True)
    functions = deployment.task_functions()
    functions |= listed_tasks(module)
    for workflow in workflows_in(module, source):
        for name in static_task_defs(compile_workflow(workflow, module)):
            function = task_function(module, name)
            if function is not None:
                functions[name] = function
    return functions


def _heartbeat_timeout(text: str) -> float:
    from littlehorse.worker.calling.heartbeat_timeout import checked_heartbeat_timeout

    try:
        return checked_heartbeat_timeout(float(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def _process_count(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and 0 < int(text) <= _PROCESSES_MAX):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {_PROCESSES_MAX}")
    return int(text)


def _limit(text: str) -> int:
    if (number := whole_number(text)) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1")
    return number


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not (host and port.isascii() and port.isdecimal() and int(port) < 2**16):
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT, such as 127.0.0.1:1823")
    return host.strip("[]"), int(port)


def _concurrency(text: str) -> tuple[str, int]:
    """Parses a limit. Its name is empty if it applies to all functions."""
    name, _, number = text.rpartition("=")
    if not (number.isascii() and number.isdecimal() and int(number) > 0):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1, or TASK=NUMBER")
    return name, int(number)
