"""Makes Python look like that of Windows to the package `littlehorse`, if this folder is in PYTHONPATH.

Other packages still see the real system, because their code for Windows cannot run here.
"""

import asyncio
import builtins
import ntpath
import os
import sys
import warnings
from types import ModuleType
from typing import Any, NoReturn

MISSING_MODULES = {"fcntl", "grp", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty"}
MISSING_NAMES = {
    "os": "O_CLOEXEC O_NONBLOCK fchmod fdatasync fork geteuid getuid killpg register_at_fork sched_getaffinity setsid"
    " statvfs sysconf uname",
    "signal": "SIGALRM SIGCHLD SIGHUP SIGKILL SIGPIPE SIGQUIT SIGUSR1 SIGWINCH alarm pause pthread_sigmask setitimer",
    "socket": "AF_UNIX SO_REUSEPORT",
    "sys": "",
    "time": "clock_gettime tzset",
}

_import = builtins.__import__


class ReducedModule(ModuleType):
    """A module of the standard library without the names that Windows lacks."""

    def __getattr__(self, name: str) -> Any:
        if name in MISSING_NAMES[self.__name__].split():
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r} on Windows")
        return "win32" if (self.__name__, name) == ("sys", "platform") else getattr(sys.modules[self.__name__], name)


def import_as_on_windows(name: str, importer: Any = None, *arguments: Any, **keywords: Any) -> ModuleType:
    """Replaces `__import__`."""
    is_ours = (importer or {}).get("__name__", "").startswith("littlehorse")
    if is_ours and name in MISSING_MODULES:
        raise ModuleNotFoundError(f"No module named {name!r} on Windows", name=name)
    module = _import(name, importer, *arguments, **keywords)
    return ReducedModule(name) if is_ours and name in MISSING_NAMES else module


def unsupported(*_arguments: Any) -> NoReturn:
    """Replaces the methods that the event loop of Windows lacks."""
    raise NotImplementedError


builtins.__import__ = import_as_on_windows  # type: ignore[assignment]
os.path.splitdrive = ntpath.splitdrive
for method in ("add_signal_handler", "remove_signal_handler"):
    setattr(asyncio.SelectorEventLoop, method, unsupported)
# The default encoding of files is not UTF-8 there. PYTHONWARNDEFAULTENCODING enables this warning.
warnings.filterwarnings("ignore", category=EncodingWarning)
warnings.filterwarnings("error", category=EncodingWarning, module="littlehorse")
