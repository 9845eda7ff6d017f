"""Removes client settings of the surrounding environment."""

from tests.wire.conftest import no_client_settings as no_client_settings
