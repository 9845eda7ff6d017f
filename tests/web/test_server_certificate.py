"""The web process trusts the certificate of its own server, also after a renewal."""

import asyncio
from pathlib import Path

import grpc
import pytest

from littlehorse._web.server_access import ServerAccess
from littlehorse._web.settings.address import ServerTarget
from littlehorse._web.settings.process import WebSettings
from tests.server.security.certificates import Authority
from tests.server.traces.collector import grpc_collector
from tests.support.driver import DEADLINE_SECONDS


async def statuses(access: ServerAccess) -> list[str]:
    """Calls an RPC that the server lacks, from a thread and from the event loop."""
    with pytest.raises(grpc.RpcError) as raised:
        access.shared.connect().channel.unary_unary("/a/B", None, None)(b"", timeout=DEADLINE_SECONDS)
    call = access.channel().unary_unary("/a/B", None, None)(b"", timeout=DEADLINE_SECONDS)
    return [raised.value.code().name, (await call.code()).name]


def test_both_channels_follow_the_certificate(tmp_path: Path) -> None:
    """The server presents the renewed certificate, while the file still has the previous one."""
    authority = Authority(tmp_path)
    (file, _), (renewed, key) = authority.issue("first", "server"), authority.issue("second", "server")

    async def renew(address: str) -> None:
        access = ServerAccess(WebSettings(ServerTarget(address, file, is_own=True), "127.0.0.1:0"))
        try:
            assert await statuses(access) == ["UNAVAILABLE"] * 2
            renewed.replace(file)
            assert await statuses(access) == ["UNIMPLEMENTED"] * 2
            file.unlink()
            assert await statuses(access) == ["UNIMPLEMENTED"] * 2
        finally:
            await access.close()

    with grpc_collector(grpc.ssl_server_credentials([(key.read_bytes(), renewed.read_bytes())])) as server:
        asyncio.run(renew(server.endpoint.removeprefix("https://")))
