"""Sends the calls of configs that exist before a test to the server of that test (09/E-2500).

A config reads the environment when it is created. One that an application creates on import has therefore read the
address of a real server before any fixture can change the environment.
"""

from __future__ import annotations

from collections.abc import Mapping
from weakref import WeakKeyDictionary

from littlehorse._connection.client_settings import ClientSettings


class Redirection:
    """The server of one test, given by the environment of its clients."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self._address = ClientSettings(environment).address()
        self._replacements: WeakKeyDictionary[ClientSettings, ClientSettings] = WeakKeyDictionary()

    def settings_for(self, own: ClientSettings) -> ClientSettings:
        """Returns what an older config uses during the test. Its certificates and tenant belong to the other server."""
        if own.names_server_of_test(self._address):
            return own
        replacement = self._replacements.get(own)
        if replacement is None:
            replacement = self._replacements.setdefault(own, ClientSettings(self._environment))
        return replacement


current: Redirection | None = None
"""Set by `littlehorse.testing` for the duration of a test."""
