"""Reports the failure of a backup or a restore like other errors of a command."""

from collections.abc import Iterator
from contextlib import contextmanager

from littlehorse._cli.errors import CliError


@contextmanager
def explaining_copy_errors() -> Iterator[None]:
    """Provides the keys for a server's files, and converts a CopyError of the server package to CliError."""
    from littlehorse._server.errors import CopyError
    from littlehorse._server.storage.key_source import use_keys_of_environment

    try:
        use_keys_of_environment()
        yield
    except CopyError as error:
        raise CliError(str(error)) from error
