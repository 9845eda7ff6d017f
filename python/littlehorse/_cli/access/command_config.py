"""Converts the settings of a command to the configuration that functions of the SDK take."""

from __future__ import annotations

from littlehorse._cli.access.connection import REPLY_BYTES_MAX, ConnectionSettings, credentials
from littlehorse._cli.access.stored_login import LoginCredentials
from littlehorse.client_interceptors import OAuthCredentialsProvider
from littlehorse.config import LHConfig


class CommandConfig(LHConfig):
    """Connects to the same server as the command, with the same token. Raises CliError for unusable credentials."""

    def __init__(self, settings: ConnectionSettings) -> None:
        super().__init__()
        if settings.is_tls:
            credentials(settings)
        self._settings = settings.sources.load()
        self._has_token = settings.has_token
        self._login = settings.login

    def _channel_options(self, target: str) -> list[tuple[str, int | str]]:
        # A deployment reads all schedules of the tenant in one response.
        return [*super()._channel_options(target), ("grpc.max_receive_message_length", REPLY_BYTES_MAX)]

    def _shared_tokens(self) -> OAuthCredentialsProvider | None:
        if not self._has_token:
            return None
        return super()._shared_tokens() if self._login is None else LoginCredentials(self._login)
