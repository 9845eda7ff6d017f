"""Provides the servers of the fault tests."""

from tests.faults.conftest import set_clock as set_clock
from tests.wire.conftest import fresh_server as fresh_server
