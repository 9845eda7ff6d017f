"""Uploads files for a client, and lets the files that it reads find its server."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

import grpc

from littlehorse._values.files.server import ConfiguredBlobs
from littlehorse._values.files.stores import keys_in, remember_source
from littlehorse._values.files.upload import Source, name_for, upload
from littlehorse.client.errors import client_error
from littlehorse.config import LHConfig
from littlehorse.durable.values._form_file import File
from littlehorse.model import VariableValue


def upload_file(config: LHConfig, source: Source, name: str | None, on_progress: Callable[[int], None] | None) -> File:
    """Executes `Client.upload`."""
    name = name_for(source, name)
    try:
        return File(name, cast("bytes", upload(source, ConfiguredBlobs(config), on_progress)))
    except OSError as error:
        if not isinstance(error.__cause__, grpc.RpcError):
            raise
        raise client_error(error.__cause__, config.bootstrap_server) from error.__cause__


def with_source(value: VariableValue, config: LHConfig) -> VariableValue:
    """Returns a value that a client has read, after noting where its files are."""
    if keys := keys_in(value):
        store = ConfiguredBlobs(config)
        for key in keys:
            remember_source(key, store)
    return value
