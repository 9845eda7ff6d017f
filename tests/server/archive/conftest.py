"""Fixtures of the archive tests: the same settings as in the tests of faults, and an S3 server."""

from tests.server.backup.conftest import address as address
from tests.server.backup.conftest import proxy as proxy
from tests.server.backup.conftest import s3_port as s3_port
from tests.wire.conftest import loop_thread as loop_thread
from tests.wire.conftest import no_client_settings as no_client_settings
