"""Fixtures with an S3 server. Each test has a proxy and a path of its own."""

import os
import time
import uuid
from collections.abc import Iterator
from contextlib import closing

import botocore.session
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.s3 import WAIT_SECONDS, FaultyProxy, aws_environment, seaweedfs

BUCKET = "backups"


def use_port(patch: pytest.MonkeyPatch, port: int) -> None:
    """Replaces all AWS settings of this process and its children."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        patch.delenv(name)
    for name, value in aws_environment(port).items():
        patch.setenv(name, value)


@pytest.fixture(scope="package")
def s3_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The port of an S3 server whose bucket accepts objects."""
    with seaweedfs(tmp_path_factory.mktemp("seaweedfs")) as port:
        with pytest.MonkeyPatch.context() as patch:
            use_port(patch, port)
            client = botocore.session.Session().create_client("s3", config=Config(retries={"total_max_attempts": 1}))
        deadline = time.monotonic() + WAIT_SECONDS
        with closing(client):
            while True:
                try:
                    if not client.list_buckets()["Buckets"]:
                        client.create_bucket(Bucket=BUCKET)
                    client.put_object(Bucket=BUCKET, Key="ready", Body=bytes(1 << 20))
                    break
                except (BotoCoreError, ClientError):
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(0.1)
        yield port


@pytest.fixture
def proxy(s3_port: int, monkeypatch: pytest.MonkeyPatch) -> Iterator[FaultyProxy]:
    """The proxy that all S3 clients of the test use."""
    with FaultyProxy(s3_port) as proxy:
        use_port(monkeypatch, proxy.server_port)
        yield proxy
        proxy.shutdown()


@pytest.fixture
def address(proxy: FaultyProxy) -> str:
    """An empty path in the bucket, with characters that need escaping."""
    return f"s3://{BUCKET}/{uuid.uuid4().hex}/a b+ü"
