"""Reads and writes the objects below an address like `s3://bucket/path`, with the usual AWS settings."""

from __future__ import annotations

import base64
import copy
import functools
import hashlib
import logging
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http import HTTPStatus
from typing import Any

from littlehorse._server.backup.bucket_listing import IncompleteListing, list_all
from littlehorse._server.errors import CopyError

SCHEME = "s3://"
# Time without progress after which a request is repeated. A server that stops waits this long at most.
TIMEOUT_SECONDS = 30
# Attempts of a request, unless the AWS settings have a number.
ATTEMPTS = 5

# S3 refuses temporary credentials with these codes and the status 400.
_TOKEN_CODES = ("ExpiredToken", "InvalidToken", "TokenRefreshRequired")

_CREDENTIALS = "check the AWS credentials and their rights"
_ENDPOINT = "check the network and AWS_ENDPOINT_URL"
_ADVICE = {
    "AccessDenied": _CREDENTIALS,
    "InvalidAccessKeyId": _CREDENTIALS,
    "SignatureDoesNotMatch": _CREDENTIALS,
    "NoCredentialsError": "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE",
    "NoSuchBucket": "create the bucket first",
    "EndpointConnectionError": _ENDPOINT,
    "ConnectTimeoutError": _ENDPOINT,
    "ResponseParserError": _ENDPOINT,
}


def parse_address(address: str) -> tuple[str, str]:
    """Returns the bucket and the path. Raises CopyError, whose text omits the address: it may contain a secret."""
    name, _, path = address.removeprefix(SCHEME).partition("/")
    if not re.fullmatch(r"[A-Za-z0-9._-]{3,255}", name) or "?" in path or not path.isprintable():
        raise CopyError("Write the address as s3://BUCKET/PATH. Credentials and the endpoint come from AWS settings.")
    parts = [part for part in path.split("/") if part]
    if {".", ".."} & set(parts):
        raise CopyError("The path in a bucket must not contain `.` or `..`.")
    return name, "/".join(parts)


@functools.cache
def _model_loader() -> object:
    """Returns one loader for all clients: parsing the description of S3 holds the GIL for a long time."""
    import botocore.loaders

    return botocore.loaders.create_loader()


class _Client:
    """Sends the requests for one bucket.

    botocore reads a credentials file only once per client, so a new client is made when keys may have been rotated.
    """

    def __init__(self, bucket: str, check_cancelled: Callable[[], None]) -> None:
        self._bucket = bucket
        self._check_cancelled = check_cancelled
        self._client = self._connect()

    def request(self, operation: str, **parameters: object) -> dict[str, Any]:
        """Returns the response. If the credentials are refused or missing, reads them again and repeats the request."""
        from botocore.exceptions import ClientError, NoCredentialsError

        try:
            return dict(getattr(self._client, operation)(Bucket=self._bucket, **parameters))
        except (ClientError, NoCredentialsError) as error:
            if isinstance(error, ClientError) and not _refuses_credentials(error.response):
                raise
        self._client = self._connect()
        return dict(getattr(self._client, operation)(Bucket=self._bucket, **parameters))

    def _connect(self) -> Any:
        import botocore.config
        import botocore.session

        session = botocore.session.Session()
        session.register_component("data_loader", _model_loader())
        config = botocore.config.Config(
            connect_timeout=TIMEOUT_SECONDS,
            read_timeout=TIMEOUT_SECONDS,
            retries={"mode": "standard", "total_max_attempts": session.get_config_variable("max_attempts") or ATTEMPTS},
            # Many servers other than AWS reject checksums in trailers. `put` sends Content-MD5 instead.
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        client = session.create_client("s3", config=config)
        check_cancelled = self._check_cancelled
        client.meta.events.register("before-send.s3", lambda **_: check_cancelled())
        return client


def _refuses_credentials(response: dict[str, Any]) -> bool:
    status = response.get("ResponseMetadata", {}).get("HTTPStatusCode")
    return status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN) or response["Error"].get("Code") in _TOKEN_CODES


class Bucket:
    """The objects below one path of a bucket. All methods raise CopyError.

    An object is written by one request, so it exists completely or not at all, and no multipart upload is left behind.
    """

    def __init__(self, address: str, check_cancelled: Callable[[], None] = lambda: None) -> None:
        """`check_cancelled` is called before each request, and may raise CopyError."""
        name, path = parse_address(address)
        self._prefix = f"{path}/" if path else ""
        self.address = f"{SCHEME}{name}/{path}".rstrip("/")
        # botocore is silenced because it logs signed headers, and the output of programs that provide credentials.
        logging.getLogger("botocore").setLevel(logging.CRITICAL)
        try:
            with self._as_copy_errors("opened"):
                self._request = _Client(name, check_cancelled).request
        except ImportError as error:
            raise CopyError("Backups in S3 need an extra: pip install 'littlehorse-engine[s3]'") from error

    def below(self, folder: str) -> Bucket:
        """Returns the objects in a folder, with the same connections."""
        inner = copy.copy(self)
        inner._prefix, inner.address = f"{self._prefix}{folder}/", f"{self.address}/{folder}"
        return inner

    def folders(self) -> list[str]:
        """Returns the sorted names of the folders directly below the path."""
        with self._as_copy_errors("listed"):
            entries = list_all(self._request, self._prefix, Delimiter="/")
        # A server that ignores the delimiter lists the objects in the folders instead.
        return sorted({name.partition("/")[0] for name in entries if "/" in name})

    def put(self, key: str, content: bytes) -> None:
        """Creates or replaces an object. The S3 server rejects content that was changed on the way."""
        digest = base64.b64encode(hashlib.md5(content, usedforsecurity=False).digest()).decode()
        with self._as_copy_errors("written"):
            self._request("put_object", Key=self._prefix + key, Body=content, ContentMD5=digest)

    def get(self, key: str) -> bytes | None:
        """Returns the content of an object; None if it does not exist."""
        from botocore.exceptions import ClientError, IncompleteReadError, ReadTimeoutError, ResponseStreamingError

        attempts = 1
        with self._as_copy_errors("read"):
            while True:
                try:
                    body = self._request("get_object", Key=self._prefix + key)["Body"]
                except ClientError as error:
                    if error.response["Error"].get("Code") == "NoSuchKey":
                        return None
                    raise
                try:
                    with closing(body):
                        return bytes(body.read())
                except IncompleteReadError, ReadTimeoutError, ResponseStreamingError:
                    # The library repeats a request only until the headers of the response have arrived.
                    if attempts == ATTEMPTS:
                        raise
                    attempts += 1

    def sizes(self, folder: str) -> dict[str, int]:
        """Returns the bytes of all objects in a folder ("" = all), by their names within it."""
        prefix = f"{self._prefix}{folder}/" if folder else self._prefix
        with self._as_copy_errors("listed"):
            return {name: size for name, size in list_all(self._request, prefix).items() if size is not None}

    def delete(self, key: str) -> None:
        """Deletes one object. There is no bulk deletion, because S3 servers disagree about its checksum."""
        with self._as_copy_errors("cleaned up"):
            self._request("delete_object", Key=self._prefix + key)

    @contextmanager
    def _as_copy_errors(self, verb: str) -> Iterator[None]:
        """Reports only the code of an error: its text may quote a key, or an endpoint with a password."""
        from botocore.exceptions import BotoCoreError, ClientError
        from botocore.parsers import ResponseParserError

        try:
            yield
        except IncompleteListing as error:
            raise CopyError(f"{self.address} cannot be listed completely by its S3 server: {error}.") from None
        except (BotoCoreError, ClientError, ResponseParserError, ValueError) as error:
            code = error.response["Error"].get("Code") if isinstance(error, ClientError) else type(error).__name__
            advice = f": {_ADVICE[code]}" if code in _ADVICE else ""
            raise CopyError(f"{self.address} cannot be {verb} ({code}){advice}.") from None
