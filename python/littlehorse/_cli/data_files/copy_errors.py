"""Reports the failure of a backup or a restore like other errors of a command."""

from collections.abc import Iterator
from contextlib import contextmanager

from littlehorse._cli.errors import CliError


@contextmanager
def explaining_copy_errors() -> Iterator[None]:
    """Converts a CopyError of the server package to CliError."""
    from littlehorse._server.errors import CopyError

    try:
        yield
    except CopyError as error:
        raise CliError(str(error)) from error
