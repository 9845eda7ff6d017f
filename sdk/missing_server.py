"""Takes the place of `littlehorse._server` in the package without the server: importing it says how to get one."""

import sys

_HOW = "install a wheel with the server, or the same git URL or checkout without the folder `sdk` (that needs Rust)"
if sys.platform == "win32":
    _HOW = "it does not run on Windows, so use its container image, or install the whole package in WSL"
elif sys.version_info >= (3, 15):
    _HOW = f"with Python 3.14, {_HOW}"

raise ImportError(f"This needs the server, but only the SDK of littlehorse-engine is installed: {_HOW}.", name=__name__)
